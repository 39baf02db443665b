//! The TLS of the drivers. That of MySQL is a part of its library, and follows the same rules.
//!
//! By default, it accepts any certificate, because test clusters sign their own, and are reached under other names.
//! A server that asks for a certificate gets one that a program of the run has.
use crate::connection::Failure;
use crate::transport::Stream;
use crate::url::{Host, Trust, Verify};
use openssl::pkcs12::Pkcs12;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{Ssl, SslContext, SslMethod, SslVerifyMode};
use openssl::stack::Stack;
use openssl::x509::{X509, X509VerifyResult};
use splitbrain_core::deploy::Tls;
use std::error::Error;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio_openssl::SslStream;

const KEY_BEGINS: &str = "-----BEGIN PRIVATE KEY-----";

/// Which of the identities of the run this process shows.
static CHOSEN: AtomicUsize = AtomicUsize::new(0);

fn identities() -> Vec<String> {
    let all = std::env::var(Tls::IDENTITIES_VARIABLE).unwrap_or_default();
    all.split(KEY_BEGINS)
        .skip(1)
        .map(|rest| format!("{KEY_BEGINS}{rest}"))
        .collect()
}

pub(crate) fn count_identities() -> usize {
    identities().len()
}

/// Lets the further connections of this process show the next identity.
pub(crate) fn try_next_identity() {
    CHOSEN.fetch_add(1, Ordering::Relaxed);
}

/// Returns the key and the certificates of this process.
fn identity() -> Option<(PKey<Private>, Vec<X509>)> {
    let all = identities();
    let own = all
        .get(CHOSEN.load(Ordering::Relaxed).checked_rem(all.len())?)?
        .as_bytes();
    PKey::private_key_from_pem(own).ok().zip(X509::stack_from_pem(own).ok())
}

/// Returns the identity as an archive of PKCS #12 with an empty password.
pub(crate) fn identity_archive() -> Option<Vec<u8>> {
    let (key, chain) = identity()?;
    let mut issuers = Stack::new().ok()?;
    chain
        .iter()
        .skip(1)
        .try_for_each(|issuer| issuers.push(issuer.clone()))
        .ok()?;
    let archive = Pkcs12::builder().pkey(&key).cert(chain.first()?).ca(issuers).build2("");
    archive.ok()?.to_der().ok()
}

pub(crate) async fn start(stream: Stream, host: &Host, trust: Trust<'_>) -> Result<Stream, Failure> {
    let failed = |why: String| Failure::NotDone(format!("TLS with {} failed: {why}", host.name));
    let mut stream = prepare(stream, host, trust).map_err(|error| failed(error.to_string()))?;
    let Err(error) = Pin::new(&mut stream).connect().await else {
        return Ok(Box::new(stream));
    };
    Err(failed(match stream.ssl().verify_result() {
        result if result == X509VerifyResult::OK || trust.verify == Verify::Nothing => error.to_string(),
        result => format!("the certificate is not valid ({result}): correct the host or the authority in the url"),
    }))
}

fn prepare(stream: Stream, host: &Host, trust: Trust<'_>) -> Result<SslStream<Stream>, Box<dyn Error>> {
    let mut context = SslContext::builder(SslMethod::tls_client())?;
    if let Some(authorities) = trust.authorities {
        context.set_verify(SslVerifyMode::PEER);
        for certificate in X509::stack_from_pem(&read_authorities(authorities)?)? {
            context.cert_store_mut().add_cert(certificate)?;
        }
    }
    if let Some((key, chain)) = identity()
        && let Some((own, issuers)) = chain.split_first()
    {
        context.set_certificate(own)?;
        context.set_private_key(&key)?;
        issuers
            .iter()
            .try_for_each(|issuer| context.add_extra_chain_cert(issuer.clone()))?;
    }
    let mut ssl = Ssl::new(&context.build())?;
    let ip = host.name.parse().ok();
    if ip.is_none() {
        ssl.set_hostname(&host.name)?;
    }
    match (trust.verify, ip) {
        (Verify::AuthorityAndName, Some(ip)) => ssl.param_mut().set_ip(ip)?,
        (Verify::AuthorityAndName, None) => ssl.param_mut().set_host(&host.name)?,
        _ => {}
    }
    Ok(SslStream::new(ssl, stream)?)
}

/// A client in a sidecar cannot open the files of its container, so a variable can supply the text.
pub(crate) fn read_authorities(authorities: &str) -> Result<Vec<u8>, String> {
    match authorities.contains("-----BEGIN ") {
        true => Ok(authorities.into()),
        false => std::fs::read(authorities).map_err(|error| format!("failed to read {authorities}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Url;
    use openssl::{asn1::Asn1Time, hash::MessageDigest, x509::X509Name};

    /// Returns a certificate for the host `db` that signs itself, and its key.
    fn identity() -> (X509, PKey<Private>) {
        let key = PKey::generate_ed25519().unwrap();
        let mut name = X509Name::builder().unwrap();
        name.append_entry_by_text("CN", "db").unwrap();
        let name = name.build();
        let mut made = X509::builder().unwrap();
        made.set_subject_name(&name).unwrap();
        made.set_issuer_name(&name).unwrap();
        made.set_not_before(&Asn1Time::from_unix(0).unwrap()).unwrap();
        made.set_not_after(&Asn1Time::days_from_now(2).unwrap()).unwrap();
        made.set_pubkey(&key).unwrap();
        made.sign(&key, MessageDigest::null()).unwrap();
        (made.build(), key)
    }

    #[tokio::test]
    async fn each_mode_verifies_what_it_names() {
        let (own, key) = identity();
        let other = identity().0;
        let mut context = SslContext::builder(SslMethod::tls_server()).unwrap();
        context.set_certificate(&own).unwrap();
        context.set_private_key(&key).unwrap();
        let context = context.build();
        for (text, authority, is_accepted) in [
            ("postgres://other?sslmode=require", &other, true),
            ("postgres://other?sslmode=verify-ca&sslrootcert=${CA}", &own, true),
            ("postgres://db?sslmode=verify-ca&sslrootcert=${CA}", &other, false),
            ("postgres://db?sslmode=verify-full&sslrootcert=${CA}", &own, true),
            ("postgres://other?sslmode=verify-full&sslrootcert=${CA}", &own, false),
            ("mysql://127.0.0.1?ssl-mode=VERIFY_IDENTITY&ssl-ca=${CA}", &own, false),
        ] {
            let pem = |_: &str| String::from_utf8(authority.to_pem().unwrap()).ok();
            let url = Url::parse(&crate::with_variables(text, pem).unwrap()).unwrap();
            let (near, far) = tokio::io::duplex(1 << 16);
            let mut server = SslStream::new(Ssl::new(&context).unwrap(), far).unwrap();
            let (started, _) = tokio::join!(
                start(Box::new(near), url.host(0), url.trust()),
                Pin::new(&mut server).accept()
            );
            let refusal = started
                .err()
                .map(|error| error.to_string().contains("certificate is not valid"));
            assert_eq!(refusal, (!is_accepted).then_some(true), "{text}");
        }
    }
}
