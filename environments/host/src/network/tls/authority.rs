//! The certificate authority of one run, and the server side of TLS.
use super::pem::Pem;
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{SslAcceptor, SslMethod, SslStream};
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName, SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Name};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{IpAddr, TcpStream};

/// A certificate authority.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Authority {
    /// Its certificate, in the format PEM.
    pub certificate: String,
    key: Pem,
}

/// Accepts the connections to one name. It offers no HTTP/2.
#[derive(Clone)]
pub struct Acceptor(SslAcceptor);

/// Begins a certificate with a new key. It is valid at any time to which a run moves a clock.
fn begin(subject: &str, issuer: Option<&X509>) -> io::Result<(X509Builder, PKey<Private>)> {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
    let key = PKey::from_ec_key(EcKey::generate(&curve)?)?;
    let mut name = X509Name::builder()?;
    let mut serial = BigNum::new()?;
    let mut builder = X509::builder()?;
    name.append_entry_by_nid(Nid::COMMONNAME, subject)?;
    serial.rand(127, MsbOption::ONE, false)?;
    let name = name.build();
    builder.set_version(2)?;
    builder.set_serial_number(&*serial.to_asn1_integer()?)?;
    builder.set_subject_name(&name)?;
    builder.set_issuer_name(issuer.map_or(&*name, |issuer| issuer.subject_name()))?;
    // MongoDB takes the time 0 for an error.
    builder.set_not_before(&*Asn1Time::from_unix(86_400)?)?;
    builder.set_not_after(&*Asn1Time::days_from_now(36_500)?)?;
    builder.set_pubkey(&key)?;
    let identifier = SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?;
    builder.append_extension(identifier)?;
    Ok((builder, key))
}

fn text(pem: Vec<u8>) -> io::Result<String> {
    String::from_utf8(pem).map_err(io::Error::other)
}

impl Authority {
    /// Creates an authority with a new key.
    pub fn create() -> io::Result<Authority> {
        let (mut builder, key) = begin("Splitbrain authority of one run", None)?;
        builder.append_extension(BasicConstraints::new().critical().ca().pathlen(0).build()?)?;
        builder.append_extension(KeyUsage::new().critical().key_cert_sign().build()?)?;
        builder.sign(&key, MessageDigest::sha256())?;
        Ok(Authority {
            certificate: text(builder.build().to_pem()?)?,
            key: Pem(text(key.private_key_to_pem_pkcs8()?)?),
        })
    }

    /// Issues a certificate for a server or a client with these names and addresses.
    pub(super) fn issue(
        &self,
        subject: &str,
        names: &[String],
        addresses: &[IpAddr],
    ) -> io::Result<(X509, PKey<Private>)> {
        let issuer = X509::from_pem(self.certificate.as_bytes())?;
        let (mut builder, key) = begin(subject, Some(&issuer))?;
        let context = builder.x509v3_context(Some(&issuer), None);
        let mut alternatives = SubjectAlternativeName::new();
        names.iter().for_each(|name| _ = alternatives.dns(name));
        addresses
            .iter()
            .for_each(|address| _ = alternatives.ip(&address.to_string()));
        let extensions = [
            AuthorityKeyIdentifier::new().keyid(true).build(&context)?,
            KeyUsage::new().critical().digital_signature().build()?,
            ExtendedKeyUsage::new().server_auth().client_auth().build()?,
        ];
        let alternatives = (!names.is_empty()).then(|| alternatives.build(&context)).transpose()?;
        let mut all = extensions.into_iter().chain(alternatives);
        all.try_for_each(|extension| builder.append_extension(extension))?;
        let signer = PKey::private_key_from_pem(self.key.0.as_bytes())?;
        builder.sign(&signer, MessageDigest::sha256())?;
        Ok((builder.build(), key))
    }

    /// Issues a certificate with these names and addresses. Returns it and its key in the format PEM.
    pub fn issue_pem(&self, subject: &str, names: &[String], addresses: &[IpAddr]) -> io::Result<(String, Pem)> {
        let (certificate, key) = self.issue(subject, names, addresses)?;
        Ok((
            text(certificate.to_pem()?)?,
            Pem(text(key.private_key_to_pem_pkcs8()?)?),
        ))
    }

    /// Returns a server with a certificate for `name`.
    pub fn acceptor(&self, name: &str) -> io::Result<Acceptor> {
        let (certificate, key) = self.issue("Splitbrain stand-in", &[name.into()], &[])?;
        let mut acceptor = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls())?;
        acceptor.set_private_key(&key)?;
        acceptor.set_certificate(&certificate)?;
        Ok(Acceptor(acceptor.build()))
    }
}

impl Acceptor {
    /// The error has the kind `InvalidData` unless the client has just left.
    pub fn accept(&self, socket: TcpStream) -> io::Result<SslStream<TcpStream>> {
        // A client can send its alert without encryption, which then looks like a damaged record.
        let is_refusal = |text: &str| text.contains("SSL routines") && !text.contains("unexpected eof");
        let why = "TLS has failed, so the program may not trust the authority of the run: see `splitbrain man outside`";
        self.0
            .accept(socket)
            .map_err(|error| match is_refusal(&error.to_string()) {
                true => io::Error::new(io::ErrorKind::InvalidData, why),
                false => io::ErrorKind::UnexpectedEof.into(),
            })
    }
}

/// Converts certificates to a key store of Java in the format JKS, which Java also reads without its password.
pub fn java_store(pem: &[u8]) -> io::Result<Vec<u8>> {
    const TRUSTED_CERTIFICATE: u32 = 2;
    let certificates = X509::stack_from_pem(pem)?;
    let mut store = [0xfeed_feed, 2, certificates.len() as u32]
        .map(u32::to_be_bytes)
        .concat();
    let text = |text: &str| [&(text.len() as u16).to_be_bytes()[..], text.as_bytes()].concat();
    for (number, certificate) in certificates.iter().enumerate() {
        let der = certificate.to_der()?;
        let created = 0_u64;
        store.extend(TRUSTED_CERTIFICATE.to_be_bytes());
        store.extend(text(&format!("authority-{number}")));
        store.extend(created.to_be_bytes());
        store.extend(text("X.509"));
        store.extend((der.len() as u32).to_be_bytes());
        store.extend(der);
    }
    // The checksum covers the usual password and a constant of the format.
    let password: Vec<_> = "changeit".encode_utf16().flat_map(u16::to_be_bytes).collect();
    let checksum = openssl::sha::sha1(&[&password[..], &b"Mighty Aphrodite"[..], &store[..]].concat());
    store.extend(checksum);
    Ok(store)
}
