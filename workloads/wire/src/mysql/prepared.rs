//! The prepared statements of MySQL, and their binary parameters.

use crate::cursor::{Cursor, signed};
use crate::decoder::{ENTRY, MALFORMED, Result};
use crate::line::Line;
use crate::sql::{self, Dialect, Statement};
use std::collections::BTreeMap;

const DECIMAL: u8 = 0;
const TINY: u8 = 1;
const SHORT: u8 = 2;
const LONG: u8 = 3;
const FLOAT: u8 = 4;
const DOUBLE: u8 = 5;
const NULL: u8 = 6;
const TIMESTAMP: u8 = 7;
const LONGLONG: u8 = 8;
const INT24: u8 = 9;
const DATE: u8 = 10;
const TIME: u8 = 11;
const DATETIME: u8 = 12;
const YEAR: u8 = 13;
const NEWDECIMAL: u8 = 246;
const PARAMETER_COUNT_AVAILABLE: u8 = 8;
const BULK_SENDS_TYPES: u64 = 128;

/// Reads a length-encoded integer.
pub fn number(body: &mut Cursor) -> Result<u64> {
    match body.byte()? {
        0xfc => body.little(2),
        0xfd => body.little(3),
        0xfe => body.little(8),
        byte => Ok(byte.into()),
    }
}

fn text<'a>(body: &mut Cursor<'a>) -> Result<&'a [u8]> {
    let length = number(body)?;
    body.take(length as usize)
}

enum Value<'a> {
    Shown(String),
    Text(&'a [u8]),
}

#[derive(Clone, Copy)]
struct Type {
    code: u8,
    unsigned: bool,
}

impl Type {
    fn list(body: &mut Cursor, count: usize, named: bool) -> Result<Vec<Self>> {
        let mut types = Vec::new();
        for _ in 0..count {
            types.push(Self {
                code: body.byte()?,
                unsigned: body.byte()? & 0x80 != 0,
            });
            if named {
                text(body)?;
            }
        }
        Ok(types)
    }

    fn value<'a>(self, body: &mut Cursor<'a>) -> Result<Value<'a>> {
        let mut integer = |width| {
            let bits = body.little(width);
            bits.map(|bits| {
                if self.unsigned {
                    bits.to_string()
                } else {
                    signed(bits, width).to_string()
                }
            })
        };
        Ok(Value::Shown(match self.code {
            TINY => integer(1)?,
            SHORT | YEAR => integer(2)?,
            LONG | INT24 => integer(4)?,
            LONGLONG => integer(8)?,
            FLOAT => f32::from_bits(body.little(4)? as u32).to_string(),
            DOUBLE => f64::from_bits(body.little(8)?).to_string(),
            NULL => "NULL".into(),
            DECIMAL | NEWDECIMAL => String::from_utf8_lossy(text(body)?).into(),
            TIMESTAMP | DATE | DATETIME | TIME => self.time(Cursor(text(body)?)),
            _ => return text(body).map(Value::Text),
        }))
    }

    /// The client leaves out the fields at the end that are zero.
    fn time(self, mut fields: Cursor) -> String {
        let mut next = |width| fields.little(width).unwrap_or(0);
        let start = match self.code {
            DATE => return format!("'{:04}-{:02}-{:02}'", next(2), next(1), next(1)),
            TIME => format!("{}{:02}", if next(1) == 1 { "-" } else { "" }, next(4) * 24 + next(1)),
            _ => format!("{:04}-{:02}-{:02} {:02}", next(2), next(1), next(1), next(1)),
        };
        format!("'{start}:{:02}:{:02}.{:06}'", next(1), next(1), next(4))
    }
}

type LongData = BTreeMap<usize, Vec<u8>>;

/// Reads a block of parameters. If it has no types, those of the last execution apply.
fn values<'a>(
    body: &mut Cursor<'a>,
    count: u64,
    named: bool,
    types: &mut Vec<Type>,
    long: &'a LongData,
) -> Result<Vec<Value<'a>>> {
    let count = usize::from(u16::try_from(count).or(Err(MALFORMED))?);
    let nulls = body.take(count.div_ceil(8))?;
    if count > 0 && body.byte()? != 0 {
        *types = Type::list(body, count, named)?;
    }
    let value = |index: usize| match long.get(&index) {
        Some(data) => Ok(Value::Text(data)),
        None if nulls[index / 8] & (1 << (index % 8)) != 0 => Ok(Value::Shown("NULL".into())),
        None => types.get(index).ok_or(MALFORMED)?.value(body),
    };
    (0..count).map(value).collect()
}

/// Skips the attributes before the text of a COM_QUERY.
pub fn skip_attributes(body: &mut Cursor) -> Result<()> {
    let count = number(body)?;
    let _sets = number(body)?;
    let long = LongData::new();
    let mut rest = *body;
    values(&mut rest, count, true, &mut Vec::new(), &long)?;
    body.take(body.0.len() - rest.0.len()).map(drop)
}

pub struct Prepared {
    pub statement: Statement,
    pub parameters: u64,
    text: Vec<u8>,
    dialect: Dialect,
    types: Vec<Type>,
    long_data: LongData,
    long_bytes: usize,
}

impl Prepared {
    pub fn new(text: &[u8], dialect: Dialect) -> Self {
        Self {
            statement: Statement::of(text, dialect),
            parameters: sql::placeholders(text, dialect) as u64,
            text: text.into(),
            dialect,
            types: Vec::new(),
            long_data: LongData::new(),
            long_bytes: 0,
        }
    }

    pub fn add_long_data(&mut self, mut body: Cursor) -> Result<()> {
        self.long_data
            .entry(body.little(2)? as usize)
            .or_default()
            .extend_from_slice(body.0);
        self.long_bytes += ENTRY + body.0.len();
        Ok(())
    }

    pub fn reset(&mut self) {
        self.long_data.clear();
        self.long_bytes = 0;
    }

    /// Reads a COM_STMT_EXECUTE after the id of the statement.
    pub fn execute(&mut self, body: &[u8], attributes: bool) -> Result<Line> {
        let mut body = Cursor(body);
        let flags = body.byte()?;
        let _iterations = body.take(4)?;
        let has_count = attributes && (self.parameters > 0 || flags & PARAMETER_COUNT_AVAILABLE != 0);
        let count = if has_count { number(&mut body)? } else { self.parameters };
        let values = values(&mut body, count, attributes, &mut self.types, &self.long_data)?;
        let line = self.line(&values);
        self.reset();
        Ok(line)
    }

    /// Reads the head of MariaDB's COM_STMT_BULK_EXECUTE after the id of the statement.
    pub fn start_bulk(&mut self, body: &mut Cursor) -> Result<()> {
        if body.little(2)? & BULK_SENDS_TYPES != 0 {
            self.types = Type::list(body, self.parameters as usize, false)?;
        }
        if self.types.is_empty() { Err(MALFORMED) } else { Ok(()) }
    }

    pub fn bulk_row(&self, body: &mut Cursor) -> Result<Line> {
        let mut values = Vec::new();
        for kind in &self.types {
            values.push(match body.byte()? {
                0 => kind.value(body)?,
                1 => Value::Shown("NULL".into()),
                _ => Value::Shown("DEFAULT".into()),
            });
        }
        Ok(self.line(&values))
    }

    fn line(&self, values: &[Value]) -> Line {
        sql::line(&self.text, self.dialect, values, |value, line| match value {
            Value::Shown(text) => line.push(text),
            Value::Text(text) => sql::string(text, line),
        })
    }

    pub fn held(&self) -> usize {
        ENTRY + self.text.len() + 2 * self.types.len() + self.long_bytes
    }
}
