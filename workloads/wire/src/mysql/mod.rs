//! The protocol of MySQL and MariaDB, version 4.1. This module removes the compression around its packets.

mod login;
mod outcomes;
mod prepared;
mod session;

use crate::cursor::Cursor;
use crate::decoder::{Decoder, Ledger, MAX_STATE, Result};
use crate::event::{Direction, Unreadable};
use crate::stream::Stream;
use session::Session;

#[derive(Default)]
pub struct Mysql {
    session: Session,
    expanded: [Stream; 2],
}

impl Decoder for Mysql {
    fn read(&mut self, direction: Direction, bytes: &[u8], ledger: &mut Ledger) -> Result<usize> {
        let Some(compression) = self.session.compression else {
            return self.session.read(direction, bytes, ledger);
        };
        let length = 7 + Cursor(bytes).little(3).unwrap_or(0) as usize;
        let Some(payload) = bytes.get(7..length) else {
            return Ok(0);
        };
        let payload = if bytes[4..7] == [0; 3] {
            payload
        } else {
            &compression.expand(payload)?
        };
        self.expanded[direction as usize].feed(payload, |bytes| match self.session.held() {
            0..=MAX_STATE => self.session.read(direction, bytes, ledger),
            _ => Err(Unreadable::Limit),
        })?;
        Ok(length)
    }

    fn held(&self) -> usize {
        self.session.held() + self.expanded.iter().map(Stream::held).sum::<usize>()
    }
}
