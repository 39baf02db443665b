//! Opens a TLS connection in the middle, with a certificate that signs itself. The proxy offers no HTTP/2.
use super::Stream;
use std::io;
use std::net::TcpStream;

type Ends = (Box<dyn Stream>, Box<dyn Stream>);

#[cfg(feature = "openssl")]
pub struct Interceptor(openssl::ssl::SslAcceptor, openssl::ssl::SslConnector);

#[cfg(feature = "openssl")]
impl Interceptor {
    pub fn new() -> io::Result<Interceptor> {
        use openssl::ssl::{SslAcceptor, SslConnector, SslMethod, SslVerifyMode};
        use openssl::{asn1::Asn1Time, ec, hash::MessageDigest, nid::Nid, pkey::PKey, x509};
        let curve = ec::EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
        let key = PKey::from_ec_key(ec::EcKey::generate(&curve)?)?;
        let mut name = x509::X509Name::builder()?;
        name.append_entry_by_nid(Nid::COMMONNAME, "splitbrain")?;
        let name = name.build();
        let mut certificate = x509::X509::builder()?;
        certificate.set_subject_name(&name)?;
        certificate.set_issuer_name(&name)?;
        certificate.set_not_before(&*Asn1Time::from_unix(0)?)?;
        certificate.set_not_after(&*Asn1Time::days_from_now(2)?)?;
        certificate.set_pubkey(&key)?;
        certificate.sign(&key, MessageDigest::sha256())?;
        let mut acceptor = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls())?;
        acceptor.set_private_key(&key)?;
        acceptor.set_certificate(&certificate.build())?;
        let mut connector = SslConnector::builder(SslMethod::tls())?;
        // Only a client that verifies no certificate gets this far.
        connector.set_verify(SslVerifyMode::NONE);
        Ok(Interceptor(acceptor.build(), connector.build()))
    }

    /// Completes the handshakes with the client and with the server.
    pub fn open(&self, client: TcpStream, server: TcpStream) -> io::Result<Ends> {
        for socket in [&client, &server] {
            socket.set_read_timeout(Some(std::time::Duration::from_secs(10)))?;
        }
        let client = self.0.accept(client).map_err(io::Error::other)?;
        let name = client.ssl().servername(openssl::ssl::NameType::HOST_NAME);
        let settings = self.1.configure()?.use_server_name_indication(name.is_some());
        let server = settings
            .verify_hostname(false)
            .connect(name.unwrap_or_default(), server);
        Ok((Box::new(client), Box::new(server.map_err(io::Error::other)?)))
    }
}

#[cfg(not(feature = "openssl"))]
pub enum Interceptor {}

#[cfg(not(feature = "openssl"))]
impl Interceptor {
    pub fn new() -> io::Result<Interceptor> {
        Err(io::Error::other("this build has no TLS: enable the feature hosts"))
    }

    pub fn open(&self, _: TcpStream, _: TcpStream) -> io::Result<Ends> {
        match *self {}
    }
}
