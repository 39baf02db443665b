//! Two sessions of TLS, back to back: one with a client, and one with its server. The module has no I/O.
//!
//! The client gets no answer before the server has sent one, so a server that is paused or cut off looks the same as
//! without the tunnel. The answer of the server is read only after the handshake with the client, because it may ask
//! for the client's certificate.
//!
//! In each pair of values, the first one is on its way to the server, and the second one on its way to the client.
use super::keys::{Profile, client};
use foreign_types::ForeignTypeRef;
use openssl::error::ErrorStack;
use openssl::ssl::{ErrorCode, Ssl, SslRef, SslStream};
use std::collections::VecDeque;
use std::io::{self, Read, Write};

#[derive(Default)]
struct Pipe {
    input: VecDeque<u8>,
    output: Vec<u8>,
    is_blocked: bool,
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.is_blocked || self.input.is_empty() {
            true => Err(io::ErrorKind::WouldBlock.into()),
            false => self.input.read(buffer),
        }
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Handshake,
    Open,
    /// The peer has closed its half, or has broken the rules.
    Ended,
}

struct Side {
    stream: SslStream<Pipe>,
    stage: Stage,
    has_said_goodbye: bool,
}

impl Side {
    fn new(session: Ssl) -> Result<Side, ErrorStack> {
        Ok(Side {
            stream: SslStream::new(session, Pipe::default())?,
            stage: Stage::Handshake,
            has_said_goodbye: false,
        })
    }

    fn shake_hands(&mut self) {
        if self.stage == Stage::Handshake {
            self.stage = match self.stream.do_handshake() {
                Ok(()) => Stage::Open,
                Err(error) if error.code() == ErrorCode::WANT_READ => Stage::Handshake,
                Err(_) => Stage::Ended,
            };
        }
    }

    fn read(&mut self) -> Vec<u8> {
        let mut plain = Vec::new();
        if self.stage == Stage::Open {
            let result = self.stream.read_to_end(&mut plain);
            if !result.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                self.stage = Stage::Ended;
            }
        }
        plain
    }
}

/// One connection with TLS, seen from its middle.
pub struct Tunnel {
    profile: Profile,
    client: Side,
    server: Side,
    has_answer: bool,
    /// Whether the client has shown a certificate whose key the run lacks. The server then gets none.
    pub lacks_key: bool,
}

impl Tunnel {
    /// Begins with `hello`, the first message of TLS of the client.
    pub fn new(profile: &Profile, hello: &[u8]) -> io::Result<Tunnel> {
        let mut session = Ssl::new(&profile.to_client)?;
        session.set_accept_state();
        let mut of_client = Side::new(session)?;
        of_client.stream.get_mut().input.extend(hello);
        of_client.shake_hands();
        let mut session = client(&profile.to_server, &profile.hello)?;
        session.set_max_proto_version(of_client.stream.ssl().version2())?;
        let mut of_server = Side::new(session)?;
        of_server.stream.get_mut().is_blocked = true;
        of_server.shake_hands();
        Ok(Tunnel {
            profile: profile.clone(),
            client: of_client,
            server: of_server,
            has_answer: false,
            lacks_key: false,
        })
    }

    /// Takes the next bytes of the network, and returns their plain content.
    pub fn decrypt(&mut self, [requests, answers]: [&[u8]; 2]) -> [Vec<u8>; 2] {
        self.client.stream.get_mut().input.extend(requests);
        self.server.stream.get_mut().input.extend(answers);
        self.has_answer |= !answers.is_empty();
        self.client.shake_hands();
        if self.client.stage == Stage::Open && std::mem::take(&mut self.server.stream.get_mut().is_blocked) {
            self.lacks_key = self.show_certificate().is_none();
        }
        self.server.shake_hands();
        match self.server.stage {
            Stage::Handshake => Default::default(),
            _ => [self.client.read(), self.server.read()],
        }
    }

    /// Gives the server the certificate of the client, if it has one.
    fn show_certificate(&mut self) -> Option<()> {
        let seen = self.client.stream.ssl();
        let Some(certificate) = seen.peer_certificate() else {
            return Some(());
        };
        let key = self.profile.keys.of(&certificate)?;
        // SAFETY: no other reference to the session exists, and these calls leave its stream alone.
        let own = unsafe { SslRef::from_ptr_mut(self.server.stream.ssl().as_ptr()) };
        own.set_certificate(&certificate).and(own.set_private_key(key)).ok()?;
        let mut chain = seen.peer_cert_chain().into_iter().flatten();
        chain.try_for_each(|issuer| own.add_chain_cert(issuer.to_owned())).ok()
    }

    /// Takes plain bytes, and returns the bytes for the network. The end of a half passes only if `may_end` says so.
    pub fn encrypt(&mut self, plain: [&[u8]; 2], may_end: [bool; 2]) -> [Vec<u8>; 2] {
        let has_ended = [self.client.stage, self.server.stage].map(|stage| stage == Stage::Ended);
        for (index, side) in [&mut self.server, &mut self.client].into_iter().enumerate() {
            // After an error, the end of the connection follows.
            let _ = side.stream.write_all(plain[index]);
            if has_ended[index] && may_end[index] && !std::mem::replace(&mut side.has_said_goodbye, true) {
                let _ = side.stream.shutdown();
            }
        }
        let answers = self
            .has_answer
            .then(|| std::mem::take(&mut self.client.stream.get_mut().output));
        [
            std::mem::take(&mut self.server.stream.get_mut().output),
            answers.unwrap_or_default(),
        ]
    }

    /// Whether bytes of the client wait for the handshake with the server.
    pub fn is_behind(&self) -> bool {
        self.client.stage == Stage::Open && self.server.stage == Stage::Handshake
    }

    /// Whether the server has shown another certificate than its profile has.
    pub fn is_outdated(&self) -> bool {
        let shown = self.server.stream.ssl().peer_certificate();
        shown.is_some() && shown != self.profile.certificate
    }
}
