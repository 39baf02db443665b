//! Logs in with SCRAM (RFC 5802 and RFC 7677).
use super::session::{Session, invalid};
use crate::connection::Failure;
use crate::url::mongodb::Mechanism;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, doc};
use openssl::hash::{MessageDigest, hash};
use openssl::{pkcs5::pbkdf2_hmac, pkey::PKey, sign::Signer};
use std::cell::RefCell;
use std::error::Error;
use std::ops::RangeInclusive;

/// The derivation blocks all clients of the host, so its work has an upper limit too.
const ITERATIONS: RangeInclusive<usize> = 4096..=1_000_000;

pub(super) struct Account {
    user: String,
    password: String,
    /// Database that has the account.
    source: String,
    /// The salt and the iterations of the last login, and the key that follows from them.
    derived: RefCell<(String, Vec<u8>)>,
}

fn digest(mechanism: Mechanism) -> MessageDigest {
    match mechanism {
        Mechanism::Sha1 => MessageDigest::sha1(),
        Mechanism::Sha256 => MessageDigest::sha256(),
    }
}

fn binary(text: &str) -> Binary {
    Binary {
        subtype: BinarySubtype::Generic,
        bytes: text.into(),
    }
}

fn payload(reply: &Document) -> Result<String, Failure> {
    Ok(String::from_utf8_lossy(reply.get_binary_generic("payload").map_err(invalid)?).into_owned())
}

impl Account {
    pub fn new(user: String, password: String, source: String) -> Account {
        Account {
            user,
            password,
            source,
            derived: RefCell::default(),
        }
    }

    /// Returns the name under which a server lists the mechanisms of the account.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.source, self.user)
    }

    fn salted_password(&self, mechanism: Mechanism, salt: &str, iterations: usize) -> Result<Vec<u8>, Box<dyn Error>> {
        let parameters = format!("{} {salt} {iterations}", mechanism.name());
        if self.derived.borrow().0 != parameters {
            let password = match mechanism {
                Mechanism::Sha256 => stringprep::saslprep(&self.password).map_err(|_| "the password is invalid")?,
                // With SHA-1, MongoDB stores a hash in the place of the password.
                Mechanism::Sha1 => {
                    let text = format!("{}:mongo:{}", self.user, self.password);
                    let bytes = hash(MessageDigest::md5(), text.as_bytes())?;
                    bytes
                        .iter()
                        .map(|byte| format!("{byte:02x}"))
                        .collect::<String>()
                        .into()
                }
            };
            let digest = digest(mechanism);
            let salt = STANDARD.decode(salt)?;
            let mut key = vec![0; digest.size()];
            pbkdf2_hmac(password.as_bytes(), &salt, iterations, digest, &mut key)?;
            self.derived.replace((parameters, key));
        }
        Ok(self.derived.borrow().1.clone())
    }

    /// Returns the answer to the `challenge` of the server, and the message with which the server must end.
    /// `first` is the first message of the client without its header, and ends with the nonce.
    pub fn prove(&self, mechanism: Mechanism, first: &str, challenge: &str) -> Result<[String; 2], Box<dyn Error>> {
        let field = |text: &'_ str, name: &str| -> Result<String, &str> {
            let found = text.split(',').find_map(|field| field.strip_prefix(name));
            found.map(String::from).ok_or("the challenge is incomplete")
        };
        let nonce = field(challenge, "r=")?;
        let iterations = field(challenge, "i=")?.parse()?;
        if !nonce.starts_with(&field(first, "r=")?) || !ITERATIONS.contains(&iterations) {
            return Err("the challenge has another nonce, or an unusual number of iterations".into());
        }
        let salted = self.salted_password(mechanism, &field(challenge, "s=")?, iterations)?;
        let hmac = |key: &[u8], text: &str| {
            let key = PKey::hmac(key)?;
            Signer::new(digest(mechanism), &key)?.sign_oneshot_to_vec(text.as_bytes())
        };
        let answer = format!("c=biws,r={nonce}");
        let key = hmac(&salted, "Client Key")?;
        let exchange = format!("{first},{challenge},{answer}");
        let signature = hmac(&hash(digest(mechanism), &key)?, &exchange)?;
        let proof: Vec<_> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
        let of_server = hmac(&hmac(&salted, "Server Key")?, &exchange)?;
        Ok([
            format!("{answer},p={}", STANDARD.encode(proof)),
            format!("v={}", STANDARD.encode(of_server)),
        ])
    }

    pub async fn log_in(&self, session: &mut Session, mechanism: Mechanism) -> Result<(), Failure> {
        let mut nonce = [0; 24];
        openssl::rand::rand_bytes(&mut nonce).map_err(invalid)?;
        let user = self.user.replace('=', "=3D").replace(',', "=2C");
        let first = format!("n={user},r={}", STANDARD.encode(nonce));
        let start = doc! { "saslStart": 1, "mechanism": mechanism.name(), "payload": binary(&format!("n,,{first}")) };
        let reply = session.request(&self.source, start).await?;
        let id = reply.get("conversationId").cloned().unwrap_or(Bson::Null);
        let next = |text: &str| doc! { "saslContinue": 1, "conversationId": id.clone(), "payload": binary(text) };
        let [answer, expected] = self.prove(mechanism, &first, &payload(&reply)?).map_err(invalid)?;
        let reply = session.request(&self.source, next(&answer)).await?;
        if payload(&reply)? != expected {
            return Err(invalid("the server does not know the password"));
        } else if !reply.get_bool("done").unwrap_or_default() {
            session.request(&self.source, next("")).await?;
        }
        Ok(())
    }
}
