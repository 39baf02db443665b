//! Shows the parameters of PostgreSQL as literals.

use crate::cursor::{Cursor, decimal, signed};
use crate::decoder::{MALFORMED, Result};
use crate::line::Line;
use crate::sql::string;
use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};

const BOOL: u32 = 16;
const INT8: u32 = 20;
const INT2: u32 = 21;
const INT4: u32 = 23;
const OID: u32 = 26;
const FLOAT4: u32 = 700;
const FLOAT8: u32 = 701;
const DATE: u32 = 1082;
const TIMESTAMP: u32 = 1114;
const TIMESTAMPTZ: u32 = 1184;
const NUMERIC: u32 = 1700;
const UUID: u32 = 2950;
const JSONB: u32 = 3802;
/// The arrays of these types, and of the types of text.
const ARRAYS: &[u32] = &[
    199, 1000, 1001, 1005, 1007, 1009, 1015, 1016, 1021, 1022, 1115, 1182, 1185, 1231, 2951, 3807,
];
/// The time from which PostgreSQL counts, in UTC.
const EPOCH: DateTime = datetime(2000, 1, 1, 0, 0, 0, 0);

pub struct Parameter<'a> {
    /// The type, or 0 if it is unknown.
    pub oid: u32,
    pub binary: bool,
    pub value: Option<&'a [u8]>,
}

/// Reads a value with its length. NULL is `None`.
pub fn field<'a>(cursor: &mut Cursor<'a>) -> Result<Option<&'a [u8]>> {
    match cursor.big(4)? {
        0xffff_ffff => Ok(None),
        length => cursor.take(length as usize).map(Some),
    }
}

impl Parameter<'_> {
    pub fn show(&self, line: &mut Line) {
        let can_be_number = matches!(self.oid, 0 | INT2 | INT4 | INT8 | OID | FLOAT4 | FLOAT8 | NUMERIC);
        match self.value {
            None => line.push("NULL"),
            Some(value) if self.binary => binary(self.oid, value, line).unwrap_or_else(|_| string(value, line)),
            Some(value) if can_be_number && decimal(value).is_some_and(f64::is_finite) => line.push(value),
            Some(value) => string(value, line),
        }
    }
}

fn binary(oid: u32, value: &[u8], line: &mut Line) -> Result<()> {
    let mut cursor = Cursor(value);
    match (oid, value.len()) {
        (BOOL, 1) => line.show(value != [0]),
        (INT2 | INT4 | INT8, width @ 1..=8) => line.show(signed(cursor.big(width)?, width)),
        (OID, 4) => line.show(cursor.big(4)?),
        (FLOAT4, 4) => line.show(f32::from_bits(cursor.big(4)? as u32)),
        (FLOAT8, 8) => line.show(f64::from_bits(cursor.big(8)?)),
        (DATE, 4) => {
            let midnight = since_epoch(SignedDuration::from_hours(signed(cursor.big(4)?, 4) * 24))?;
            line.show(format_args!("'{}'", midnight.date()));
        }
        (TIMESTAMP | TIMESTAMPTZ, 8) => {
            let moment = since_epoch(SignedDuration::from_micros(cursor.big(8)? as i64))?;
            line.show(format_args!("'{} {:.6}'", moment.date(), moment.time()));
        }
        (NUMERIC, _) => line.push(numeric(cursor)?),
        (UUID, 16) => {
            line.push("'");
            line.uuid(value);
            line.push("'");
        }
        (JSONB, 1..) => string(&value[1..], line),
        _ if ARRAYS.contains(&oid) => array(cursor, line)?,
        _ => string(value, line),
    }
    Ok(())
}

/// Fails for `infinity`, and for a year of more than four digits.
fn since_epoch(duration: SignedDuration) -> Result<DateTime> {
    EPOCH.checked_add(duration).or(Err(MALFORMED))
}

/// A numeric has digits to the base 10,000. `weight` is the exponent of the first one.
fn numeric(mut cursor: Cursor) -> Result<String> {
    let _count = cursor.big(2)?;
    let weight = signed(cursor.big(2)?, 2);
    let sign = match cursor.big(2)? {
        0 => "",
        0x4000 => "-",
        _ => return Err(MALFORMED),
    };
    let scale = cursor.big(2)? as usize;
    let mut digit = |exponent: i64| {
        if exponent > weight {
            0
        } else {
            cursor.big(2).unwrap_or(0)
        }
    };
    let mut text = format!("{sign}{}", digit(weight.max(0)));
    text.extend((0..weight).rev().map(|exponent| format!("{:04}", digit(exponent))));
    if scale > 0 {
        text.push('.');
        let length = text.len() + scale;
        text.extend((1..=scale.div_ceil(4) as i64).map(|place| format!("{:04}", digit(-place))));
        text.truncate(length);
    }
    Ok(text)
}

fn array(mut cursor: Cursor, line: &mut Line) -> Result<()> {
    let dimensions = cursor.big(4)?;
    let _has_nulls = cursor.big(4)?;
    let oid = cursor.big(4)? as u32;
    cursor.take(dimensions as usize * 8)?;
    if ARRAYS.contains(&oid) {
        return Err(MALFORMED);
    }
    line.push("ARRAY[");
    while !cursor.0.is_empty() && !line.is_full() {
        Parameter {
            oid,
            binary: true,
            value: field(&mut cursor)?,
        }
        .show(line);
        line.push(if cursor.0.is_empty() { "" } else { ", " });
    }
    line.push("]");
    Ok(())
}
