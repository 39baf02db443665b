//! The protocol of MongoDB. A reply names its request.
//!
//! A transaction belongs to a session, which can use several connections. If its end passes another connection, the
//! outcomes of its writes on this one are unknown.

mod change;
mod commands;
mod documents;

use crate::compression::Compression;
use crate::cursor::Cursor;
use crate::decoder::{Decoder, ENTRY, Ledger, MALFORMED, MAX_OPEN, Result};
use crate::event::{Direction, Outcome, Unreadable};
use crate::transaction::Transaction;
use bson::RawDocument;
use commands::{Command, Message, Verb};
use documents::number;
use std::collections::BTreeMap;

const OP_REPLY: u64 = 1;
const OP_QUERY: u64 = 2004;
const OP_COMPRESSED: u64 = 2012;
const OP_MSG: u64 = 2013;
const CHECKSUM_PRESENT: u64 = 1;
const MORE_TO_COME: u64 = 2;

type Session = [u8; 16];

#[derive(Default)]
pub struct Mongodb {
    /// The command of each message id, with the session and the number of its transaction.
    expected: BTreeMap<u64, (Command, Option<(Session, i64)>)>,
    transactions: BTreeMap<Session, (i64, Transaction)>,
}

impl Decoder for Mongodb {
    fn read(&mut self, direction: Direction, bytes: &[u8], ledger: &mut Ledger) -> Result<usize> {
        let whole = Cursor(bytes)
            .little(4)
            .ok()
            .and_then(|length| bytes.get(..length as usize));
        let Some(mut body) = whole.map(Cursor) else {
            return Ok(0);
        };
        let (length, id, answered, mut code) = (body.little(4)?, body.little(4)?, body.little(4)?, body.little(4)?);
        let expanded;
        if code == OP_COMPRESSED {
            (code, _) = (body.little(4)?, body.take(4)?);
            expanded = match body.byte()? {
                0 => body.0.to_vec(),
                1 => Compression::Snappy.expand(body.0)?,
                2 => Compression::Zlib.expand(body.0)?,
                3 => Compression::Zstd.expand(body.0)?,
                _ => return Err(Unreadable::Compressed),
            };
            body = Cursor(&expanded);
        }
        let flags = body.little(4)?;
        let message = message(code, flags, body)?;
        match direction {
            Direction::ToServer => self.request(id, &message, code == OP_MSG && flags & MORE_TO_COME != 0, ledger)?,
            Direction::ToClient => self.answer(answered, message.body, ledger),
        }
        Ok(length as usize)
    }

    fn held(&self) -> usize {
        (self.expected.len() + self.transactions.len()) * ENTRY
    }
}

impl Mongodb {
    fn request(&mut self, id: u64, message: &Message, unanswered: bool, ledger: &mut Ledger) -> Result<()> {
        let transaction = match number(message.body, "autocommit") {
            Some(0) => Some(transaction_of(message.body).ok_or(MALFORMED)?),
            _ => None,
        };
        ledger.in_transaction = transaction.is_some();
        let command = Command::send(message, ledger)?;
        // A reply to a write with `w: 0` hides its errors.
        let concern = message.body.get_document("writeConcern");
        if unanswered || concern.is_ok_and(|concern| number(concern, "w") == Some(0)) {
            command.ids.iter().for_each(|id| ledger.abandon(*id));
            return Ok(());
        }
        self.expected
            .insert(id, (command, transaction))
            .map_or(Ok(()), |_| Err(MALFORMED))
    }

    fn answer(&mut self, id: u64, reply: &RawDocument, ledger: &mut Ledger) {
        // The further replies of a stream answer no request.
        let Some((command, transaction)) = self.expected.remove(&id) else {
            return;
        };
        let outcomes = command.ids.iter().copied().zip(command.outcomes(reply));
        let Some((session, number)) = transaction else {
            return outcomes.for_each(|(id, outcome)| ledger.settle(id, outcome));
        };
        let (previous, mut transaction) = self.transactions.remove(&session).unwrap_or_default();
        if previous != number {
            transaction.end(Outcome::Info, ledger);
        }
        for (id, outcome) in outcomes {
            let end = match (command.verb, outcome) {
                (Verb::Commit, _) | (Verb::Abort, Outcome::Info) => outcome,
                (Verb::Abort, _) => Outcome::Fail,
                _ => {
                    transaction.add(id, outcome, ledger);
                    continue;
                }
            };
            transaction.end(end, ledger);
            return ledger.settle(id, outcome);
        }
        self.transactions.insert(session, (number, transaction));
    }
}

fn transaction_of(command: &RawDocument) -> Option<(Session, i64)> {
    let session = command.get_document("lsid").ok()?.get_binary("id").ok()?;
    Some((session.bytes.try_into().ok()?, number(command, "txnNumber")?))
}

fn message(code: u64, flags: u64, mut rest: Cursor<'_>) -> Result<Message<'_>> {
    let body = match code {
        OP_MSG if flags & CHECKSUM_PRESENT != 0 => return sections(Cursor(rest.take(rest.0.len().saturating_sub(4))?)),
        OP_MSG => return sections(rest),
        OP_QUERY if rest.text()?.ends_with(b".$cmd") => {
            let (_skip_and_limit, query) = (rest.take(8)?, document(&mut rest)?);
            query.get_document("$query").unwrap_or(query)
        }
        OP_REPLY => {
            let _cursor = rest.take(16)?;
            document(&mut rest)?
        }
        _ => return Err(MALFORMED),
    };
    Ok(Message {
        body,
        sequences: Vec::new(),
    })
}

fn sections(mut rest: Cursor<'_>) -> Result<Message<'_>> {
    let (mut body, mut sequences) = (None, Vec::new());
    while let Ok(kind) = rest.byte() {
        match kind {
            0 => body = Some(document(&mut rest)?),
            1 => {
                let mut section = Cursor(sized(&mut rest)?);
                let (_length, name) = (section.take(4)?, section.text()?);
                while !section.0.is_empty() {
                    sequences.push((name, document(&mut section)?));
                    if sequences.len() > MAX_OPEN {
                        return Err(Unreadable::Limit);
                    }
                }
            }
            _ => return Err(MALFORMED),
        }
    }
    Ok(Message {
        body: body.ok_or(MALFORMED)?,
        sequences,
    })
}

/// Takes bytes that start with their own length.
fn sized<'a>(rest: &mut Cursor<'a>) -> Result<&'a [u8]> {
    rest.take(Cursor(rest.0).little(4)? as usize)
}

fn document<'a>(rest: &mut Cursor<'a>) -> Result<&'a RawDocument> {
    RawDocument::from_bytes(sized(rest)?).or(Err(MALFORMED))
}
