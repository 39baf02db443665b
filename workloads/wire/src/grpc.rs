//! One call of gRPC. Each message of the client is a request.

use crate::compression::Compression;
use crate::cursor::{Cursor, decimal};
use crate::decoder::{Access, ENTRY, Ledger, MAX_MESSAGE, Result};
use crate::etcd::{Call, Message, Method};
use crate::event::{Direction, Outcome, Unreadable};
use crate::line::{Line, name};
use crate::protobuf::{self, Content};
use std::collections::VecDeque;

/// The services whose calls are no requests, unless [`Method`] knows them.
const IGNORED: [&str; 5] = [
    "/etcdserverpb.",
    "/v3lockpb.",
    "/v3electionpb.",
    "/grpc.health.",
    "/grpc.reflection.",
];
/// The status codes that say that a call had no effect.
const REFUSALS: [u8; 9] = [3, 5, 6, 7, 9, 10, 11, 12, 16];

enum Service {
    /// Each answer belongs to the oldest open call.
    Etcd(Method, VecDeque<Call>),
    /// Only the status at the end says what the requests did.
    Other { kind: String, path: String, ids: Vec<u64> },
}

pub struct Grpc {
    service: Service,
    /// The start of the next message of each direction.
    incomplete: [Vec<u8>; 2],
}

impl Grpc {
    /// Returns `None` for a call that is not read.
    pub fn open(host: &[u8], path: &str) -> Option<Grpc> {
        let service = match Method::at(path) {
            Some(method) => Service::Etcd(method, VecDeque::new()),
            None if IGNORED.iter().any(|service| path.starts_with(service)) => return None,
            None => Service::Other {
                kind: format!("POST {}", name(host)),
                path: path.into(),
                ids: Vec::new(),
            },
        };
        let incomplete = Default::default();
        Some(Grpc { service, incomplete })
    }

    pub fn read(&mut self, direction: Direction, data: &[u8], ledger: &mut Ledger) -> Result<()> {
        if direction == Direction::ToClient && matches!(self.service, Service::Other { .. }) {
            return Ok(());
        }
        let bytes = &mut self.incomplete[direction as usize];
        bytes.extend_from_slice(data);
        let mut rest = Cursor(bytes);
        loop {
            let mut next = rest;
            match next.byte() {
                Ok(0 | 1) | Err(_) => {}
                Ok(_) => return Err(Unreadable::UnknownProtocol),
            }
            let Ok(message) = next.big(4).and_then(|length| next.take(length as usize)) else {
                break;
            };
            match rest.0[0] {
                0 => self.service.read(direction, message, ledger)?,
                _ => self
                    .service
                    .read(direction, &Compression::Gzip.expand(message)?, ledger)?,
            }
            rest = next;
        }
        let used = bytes.len() - rest.0.len();
        bytes.drain(..used);
        match bytes.len() {
            ..=MAX_MESSAGE => Ok(()),
            _ => Err(Unreadable::Limit),
        }
    }

    /// `status` is `None` if the call was reset.
    pub fn end(self, status: Option<&[u8]>, ledger: &mut Ledger) {
        match self.service {
            Service::Etcd(_, calls) => calls.into_iter().for_each(|call| call.abandon(ledger)),
            Service::Other { ids, .. } => {
                let outcome = match status.and_then(decimal::<u8>) {
                    Some(0) if ids.len() == 1 => Outcome::Ok,
                    Some(0) => Outcome::Undecided,
                    Some(code) if ids.len() == 1 && REFUSALS.contains(&code) => Outcome::Fail,
                    _ => Outcome::Info,
                };
                ids.into_iter().for_each(|id| ledger.settle(id, outcome));
            }
        }
    }

    pub fn held(&self) -> usize {
        let calls = match &self.service {
            Service::Etcd(_, calls) => calls.len() * ENTRY,
            Service::Other { path, .. } => path.len(),
        };
        calls + self.incomplete.iter().map(Vec::capacity).sum::<usize>()
    }
}

impl Service {
    fn read(&mut self, direction: Direction, bytes: &[u8], ledger: &mut Ledger) -> Result<()> {
        let message = Message::Protobuf(Content::Bytes(bytes));
        match (self, direction) {
            (Service::Etcd(method, calls), Direction::ToServer) => {
                calls.push_back(Call::send(*method, message, ledger)?)
            }
            (Service::Etcd(_, calls), Direction::ToClient) => {
                if let Some(call) = calls.pop_front() {
                    call.settle(Some(message), ledger);
                }
            }
            (Service::Other { kind, path, ids }, _) => {
                let mut line = Line::of(format!("{kind}{path} "));
                match protobuf::to_json(bytes) {
                    Ok(fields) => line.push(fields.to_string()),
                    Err(_) => line.push(bytes),
                }
                ids.push(ledger.send(line, kind.clone(), Access::Write(None))?);
            }
        }
        Ok(())
    }
}
