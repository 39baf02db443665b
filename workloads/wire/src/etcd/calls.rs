//! The calls that read or change keys. Each change in each branch of a transaction is one request.

use super::message::{Field, Message};
use crate::decoder::{Access, Ledger, MALFORMED, Result};
use crate::event::{Outcome, Protocol, Unreadable};
use crate::line::Line;
use splitbrain_core::writes::WriteChange;

/// The deepest nesting of transactions.
const MAX_DEPTH: usize = 8;

#[derive(Clone, Copy, PartialEq)]
pub enum Method {
    Range,
    Put,
    Delete,
    Transaction,
}

/// The fields of an operation in a transaction, and those of its result.
const OPERATIONS: [(Method, Field, Field); 3] = [
    (Method::Put, (2, "requestput"), (2, "responseput")),
    (Method::Delete, (3, "requestdeleterange"), (3, "responsedeleterange")),
    (Method::Transaction, (4, "requesttxn"), (4, "responsetxn")),
];

impl Method {
    /// Recognises the paths of gRPC and those of the JSON gateway.
    pub fn at(path: &str) -> Option<Self> {
        let mut services = ["/etcdserverpb.KV/", "/v3/kv/", "/v3beta/kv/"].into_iter();
        match services.find_map(|service| path.strip_prefix(service))? {
            "Range" | "range" => Some(Self::Range),
            "Put" | "put" => Some(Self::Put),
            "DeleteRange" | "deleterange" => Some(Self::Delete),
            "Txn" | "txn" => Some(Self::Transaction),
            _ => None,
        }
    }
}

/// The place of an operation in a transaction.
#[derive(Clone, Copy)]
struct Step {
    is_compared: bool,
    needs_success: bool,
    index: usize,
    result: Field,
}

/// The changes of an unanswered call, each with its request and with the way to its result.
#[derive(Default)]
pub struct Call(Vec<(u64, Method, Vec<Step>)>);

impl Call {
    pub fn send(method: Method, request: Message, ledger: &mut Ledger) -> Result<Self> {
        let mut call = Self::default();
        let transport = std::mem::replace(&mut ledger.protocol, Protocol::Etcd);
        let result = call.add(method, request, Vec::new(), ledger);
        ledger.protocol = transport;
        result.map(|()| call)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add(&mut self, method: Method, request: Message, way: Vec<Step>, ledger: &mut Ledger) -> Result<()> {
        let (verb, second) = match method {
            Method::Range => ("get", "rangeend"),
            Method::Put => ("put", "value"),
            Method::Delete => ("del", "rangeend"),
            Method::Transaction if way.len() == MAX_DEPTH => return Err(Unreadable::Limit),
            Method::Transaction => return self.add_branches(request, &way, ledger),
        };
        let line = Line::of_key(verb, &request.bytes((1, "key"))?, &request.bytes((2, second))?);
        let change = match method == Method::Delete || way.iter().any(|step| step.is_compared) {
            true => WriteChange::Conditional,
            false => WriteChange::Overwrite,
        };
        let access = match method {
            Method::Range => Access::Read,
            _ => Access::Write(Some(change)),
        };
        let id = ledger.send(line, verb.into(), access)?;
        self.0.push((id, method, way));
        Ok(())
    }

    fn add_branches(&mut self, transaction: Message, way: &[Step], ledger: &mut Ledger) -> Result<()> {
        let is_compared = !transaction.all((1, "compare"))?.is_empty();
        for (needs_success, branch) in [(true, (2, "success")), (false, (3, "failure"))] {
            for (index, operation) in transaction.all(branch)?.into_iter().enumerate() {
                for (method, field, result) in OPERATIONS {
                    if let Some(request) = operation.all(field)?.pop() {
                        let step = Step {
                            is_compared,
                            needs_success,
                            index,
                            result,
                        };
                        self.add(method, request, [way, &[step]].concat(), ledger)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// `response` is `None` for an error. A change can take effect even after an error, such as a timeout.
    pub fn settle(self, response: Option<Message>, ledger: &mut Ledger) {
        for (id, method, way) in self.0 {
            let outcome = match response.map(|response| had_effect(method, &way, response)) {
                Some(Ok(true)) => Outcome::Ok,
                Some(Ok(false)) => Outcome::Fail,
                _ => Outcome::Info,
            };
            ledger.settle(id, outcome);
        }
    }

    pub fn abandon(self, ledger: &mut Ledger) {
        self.0.into_iter().for_each(|(id, ..)| ledger.abandon(id));
    }
}

fn had_effect(method: Method, way: &[Step], mut response: Message) -> Result<bool> {
    for step in way {
        if response.is_set((2, "succeeded"))? != step.needs_success {
            return Ok(false);
        }
        let operation = *response.all((3, "responses"))?.get(step.index).ok_or(MALFORMED)?;
        response = operation.all(step.result)?.pop().ok_or(MALFORMED)?;
    }
    Ok(method != Method::Delete || response.is_set((2, "deleted"))?)
}
