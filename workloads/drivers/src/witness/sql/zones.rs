//! Finds the time zone of leases whose columns have the local time of their holder.
//!
//! A row that was just taken has the present time as its start. Its distance from UTC is then the offset of the zone.
//! A row that is older than the witness counts as UTC if its times fit. Otherwise, only a renewal shows that it is
//! held, and its remaining time stays unknown.
use super::column;
use crate::sql::Row;
use std::collections::BTreeMap;

/// Each offset is a multiple of this number of seconds.
const STEP: f64 = 900.0;
const MAX_OFFSET: f64 = 14.0 * 3600.0;
/// Seconds by which the start of a new row may differ from the present time of its zone.
const TOLERANCE: f64 = 60.0;

/// What the last list has shown about a row.
struct Seen {
    start: String,
    /// Milliseconds from the start to the expiry. No zone changes them.
    length: i64,
    /// Seconds by which the zone is ahead of UTC.
    offset: Option<f64>,
    is_renewed: bool,
}

/// The rows of one table, by key.
#[derive(Default)]
pub(super) struct Zones(BTreeMap<String, Seen>);

impl Zones {
    /// Turns rows with `local-time` (see `lease_tables.toml`) into rows with the key, the holder and the remaining
    /// time. `is_first` says that the witness has just made contact.
    pub fn correct(&mut self, rows: &[Row], is_first: bool) -> Vec<Row> {
        let mut old = std::mem::take(&mut self.0);
        let corrected = |row: &Row| {
            let seconds = |index| column(row, index)?.parse::<f64>().ok();
            let key = column(row, 0)?;
            let left = seconds(2)?;
            let ahead = seconds(3)?;
            let start = column(row, 4)?;
            let length = ((left - ahead) * 1e3) as i64;
            let zone = (ahead / STEP).round() * STEP;
            let is_now = !is_first && zone.abs() <= MAX_OFFSET && (ahead - zone).abs() < TOLERANCE;
            let utc = ((0.0..STEP).contains(&left) || (-STEP..TOLERANCE).contains(&ahead)).then_some(0.0);
            let (offset, is_renewed) = match old.remove(key) {
                Some(seen) if seen.start == start => match length - seen.length {
                    2.. => (seen.offset.or(utc), true),
                    ..=-2 => (seen.offset, false),
                    _ => (seen.offset, seen.is_renewed),
                },
                _ if is_now => (Some(zone), false),
                seen => (seen.and_then(|seen| seen.offset).or(utc), false),
            };
            self.0.insert(
                key.into(),
                Seen {
                    start: start.into(),
                    length,
                    offset,
                    is_renewed,
                },
            );
            let rest = match offset {
                Some(offset) => vec![Some((left - offset).to_string())],
                None if is_renewed => vec![None, row.get(5)?.clone()],
                None => return None,
            };
            Some([&row[..2], &rest[..]].concat())
        };
        rows.iter().filter_map(corrected).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each list has its time, and the start and the expiry of the row, all in seconds of UTC.
    fn remaining(offset: i64, lists: &[[i64; 3]]) -> String {
        let mut zones = Zones::default();
        let read = |(index, [now, start, expiry]): (usize, &[i64; 3])| {
            let row = [0, 0, expiry + offset - now, start + offset - now, *start, *expiry];
            let rows = zones.correct(&[row.map(|cell| Some(cell.to_string())).into()], index == 0);
            rows.first()
                .map_or("free", |row| column(row, 2).unwrap_or("held"))
                .to_string()
        };
        lists.iter().enumerate().map(read).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_new_lease_has_the_same_times_in_each_zone() {
        let lists = [
            [0, -99_000, -98_000],
            [1, 1, 31],
            [3601, 1, 3631],
            [3632, 1, 3631],
            [4000, 4000, 11_200],
        ];
        for minutes in [0, 60, 345, 840, -210, -720] {
            assert_eq!(remaining(minutes * 60, &lists), "free 30 30 -1 7200", "{minutes}");
        }
    }

    #[test]
    fn an_older_lease_in_another_zone_is_held_from_its_renewal_to_its_release() {
        let lists = [[0, -5, 25], [10, -5, 40], [11, -5, 40], [12, -5, 12]];
        assert_eq!(remaining(0, &lists), "25 30 29 0");
        for offset in [7200, -18_000] {
            assert_eq!(remaining(offset, &lists), "free held held free");
        }
    }
}
