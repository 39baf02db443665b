//! The client protocol of ZooKeeper. Only the changes and the reads of nodes are requests.

use crate::cursor::{Cursor, signed};
use crate::decoder::{Access, Decoder, Ledger, MALFORMED, Result};
use crate::event::{Direction, Outcome};
use crate::line::Line;
use splitbrain_core::writes::WriteChange;
use std::collections::BTreeMap;

const CREATES: [i64; 4] = [1, 15, 19, CREATE_WITH_TTL];
const CREATE_WITH_TTL: i64 = 21;
/// The modes of a node that gets a number and outlives its session, such as an item of a queue.
const PERSISTENT_SEQUENTIAL: [i64; 2] = [2, 6];
const DELETE: i64 = 2;
const SET_DATA: i64 = 5;
const CHECK: i64 = 13;
const READS: [(i64, &str); 4] = [(3, "exists"), (4, "get"), (8, "ls"), (12, "ls")];
const MULTI: i64 = 14;
/// The type of each result of a `multi` that has failed.
const ERROR: i64 = -1;
/// The errors about a node, its version or its permissions, and that of a read-only server.
const REFUSALS: [i64; 8] = [-101, -102, -103, -108, -110, -111, -114, -119];

#[derive(Default)]
pub struct Zookeeper {
    /// For each direction, whether its half of the handshake is over.
    connected: [bool; 2],
    /// The operation and the requests of each unanswered call.
    calls: BTreeMap<i64, (i64, Vec<u64>)>,
}

impl Decoder for Zookeeper {
    fn read(&mut self, direction: Direction, bytes: &[u8], ledger: &mut Ledger) -> Result<usize> {
        let Ok(message) = buffer(&mut Cursor(bytes)) else {
            return Ok(0);
        };
        if std::mem::replace(&mut self.connected[direction as usize], true) {
            match direction {
                Direction::ToServer => self.call(&mut Cursor(message), ledger)?,
                Direction::ToClient => self.answer(&mut Cursor(message), ledger)?,
            }
        }
        Ok(4 + message.len())
    }

    fn held(&self) -> usize {
        0
    }
}

impl Zookeeper {
    fn call(&mut self, fields: &mut Cursor, ledger: &mut Ledger) -> Result<()> {
        let call = int(fields)?;
        let operation = int(fields)?;
        let mut requests: Vec<_> = change(operation, false, fields, ledger)?.into_iter().collect();
        if let Some((_, verb)) = READS.into_iter().find(|(number, _)| *number == operation) {
            requests.push(ledger.send(Line::of_key(verb, buffer(fields)?, &[]), verb.into(), Access::Read)?);
        } else if operation == MULTI {
            let mut is_checked = false;
            while let (part, 0, _) = (int(fields)?, fields.byte()?, int(fields)?) {
                match part {
                    CHECK => (_, _, is_checked) = (buffer(fields)?, int(fields)?, true),
                    _ => requests.push(change(part, is_checked, fields, ledger)?.ok_or(MALFORMED)?),
                }
            }
        }
        if !requests.is_empty() {
            self.calls.insert(call, (operation, requests));
        }
        Ok(())
    }

    fn answer(&mut self, fields: &mut Cursor, ledger: &mut Ledger) -> Result<()> {
        let call = int(fields)?;
        let _zxid = fields.take(8)?;
        let error = int(fields)?;
        let (operation, requests) = self.calls.remove(&call).unwrap_or_default();
        let outcome = match error {
            0 if operation == MULTI && int(fields)? == ERROR => Outcome::Fail,
            0 => Outcome::Ok,
            _ if REFUSALS.contains(&error) => Outcome::Fail,
            _ => Outcome::Info,
        };
        requests.into_iter().for_each(|id| ledger.settle(id, outcome));
        Ok(())
    }
}

/// Reads an operation if it changes a node, and returns its request.
fn change(operation: i64, is_checked: bool, fields: &mut Cursor, ledger: &mut Ledger) -> Result<Option<u64>> {
    let verb = match operation {
        DELETE => "delete",
        SET_DATA => "set",
        _ if CREATES.contains(&operation) => "create",
        _ => return Ok(None),
    };
    let path = buffer(fields)?;
    let data = if operation == DELETE { &[] } else { buffer(fields)? };
    if CREATES.contains(&operation) {
        for _ in 0..int(fields)? {
            let _permission = (int(fields)?, buffer(fields)?, buffer(fields)?);
        }
    }
    let version_or_mode = int(fields)?;
    fields.take(if operation == CREATE_WITH_TTL { 8 } else { 0 })?;
    let change = match verb {
        "create" if PERSISTENT_SEQUENTIAL.contains(&version_or_mode) => WriteChange::Addition,
        "set" if version_or_mode == -1 && !is_checked => WriteChange::Overwrite,
        _ => WriteChange::Conditional,
    };
    let line = Line::of_key(verb, path, data);
    ledger.send(line, verb.into(), Access::Write(Some(change))).map(Some)
}

fn int(fields: &mut Cursor) -> Result<i64> {
    Ok(signed(fields.big(4)?, 4))
}

/// The length -1 stands for a missing value.
fn buffer<'a>(fields: &mut Cursor<'a>) -> Result<&'a [u8]> {
    let length = int(fields)?;
    fields.take(length.max(0) as usize)
}
