//! Compresses the operations and writes of a run, so that an HTML page can contain a million operations.
//!
//! One JSON object per operation would need 100 MB, and browsers would need seconds to parse it. Therefore, the page
//! contains a table with one column per field, for example the start time. Each column is a list of integers. A column
//! first stores the lowest byte of each integer, then the second byte of each integer, and so on. The high bytes are
//! mostly zero and compress well. The table is compressed by zlib, encoded in base64, and put into a `<script>` element
//! that browsers do not execute. Times are stored in microseconds. Long runs use a coarser unit, so that each time
//! still fits in 32 bits (see [`CompressedTables::time_unit_nanos`]).
use crate::timeline::{Completion, Timeline};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use splitbrain_core::Nanos;
use std::io::Write;

/// Maximum number of rows in the table of operations. A browser decodes the largest tables in about half a second.
const MAX_OPERATIONS: usize = 1_200_000;
const MAX_WRITES: usize = 400_000;

/// Compressed tables for an HTML page, encoded in base64.
pub struct CompressedTables {
    /// Length of one time unit in the columns, in nanoseconds.
    pub time_unit_nanos: u64,
    /// Compressed table of operations.
    pub ops: String,
    /// Number of rows in `ops`.
    pub op_count: usize,
    /// Compressed table of writes that the storage received.
    pub storage_writes: String,
    /// Number of rows in `storage_writes`.
    pub write_count: usize,
}

impl CompressedTables {
    /// Compresses the operations and writes of a timeline.
    pub fn from_timeline(timeline: &Timeline) -> CompressedTables {
        let unit = (timeline.end.0 / u64::from(u32::MAX) + 1).max(1_000);
        let (op_count, ops) = ops(timeline, unit);
        let (write_count, storage_writes) = stores(timeline, unit);
        CompressedTables {
            time_unit_nanos: unit,
            ops,
            op_count,
            storage_writes,
            write_count,
        }
    }
}

/// Compresses the table of operations, which has these columns:
///
/// - start time: 4 bytes, as the difference to the previous row
/// - duration: 4 bytes
/// - event index of the invocation: 4 bytes, as the difference to the previous row
/// - index of the host in [`Timeline::host_timelines`]: 2 bytes
/// - name and outcome of the operation: 1 byte
fn ops(timeline: &Timeline, unit: u64) -> (usize, String) {
    let rows = timeline.detail.downsample_to(MAX_OPERATIONS, &timeline.ops);
    let mut planes = Planes::new(rows.len());
    planes.deltas(rows.iter().map(|r| r.start.0 / unit));
    planes.column(4, rows.iter().map(|r| r.end.since(r.start).0 / unit));
    planes.deltas(rows.iter().map(|r| r.invocation_index));
    planes.column(2, rows.iter().map(|r| r.host_index as u64));
    planes.column(
        1,
        rows.iter()
            .map(|r| u64::from(r.name_index) << 2 | completion_code(r.outcome)),
    );
    (rows.len(), planes.pack())
}

fn completion_code(ended: Completion) -> u64 {
    match ended {
        Completion::Ok => 0,
        Completion::Fail => 1,
        Completion::Info => 2,
        Completion::Pending => 3,
    }
}

/// Compresses the table of storage writes, which has these columns:
///
/// - time of the write: 4 bytes, as the difference to the previous row
/// - sequence number: 4 bytes; 0 if the storage rejected the write
/// - colour number of the leader that wrote: 4 bytes; 0 if its period of leadership is unknown
/// - fencing token: 8 bytes
/// - host that wrote: 2 bytes, as an index into [`Timeline::host_timelines`]
fn stores(timeline: &Timeline, unit: u64) -> (usize, String) {
    let rows = timeline.detail.downsample_to(MAX_WRITES, &timeline.storage_writes);
    let rank = |r: &crate::timeline::StorageWrite| timeline.color_of_write(r).map_or(0, |rank| rank as u64 + 1);
    let mut planes = Planes::new(rows.len());
    planes.deltas(rows.iter().map(|r| r.time.0 / unit));
    planes.column(4, rows.iter().map(|r| r.seq.unwrap_or(0)));
    planes.column(4, rows.iter().copied().map(rank));
    planes.column(8, rows.iter().map(|r| r.token.0));
    planes.column(2, rows.iter().map(|r| r.host_index as u64));
    (rows.len(), planes.pack())
}

pub(crate) struct Planes {
    rows: usize,
    bytes: Vec<u8>,
}

impl Planes {
    pub(crate) fn new(rows: usize) -> Planes {
        Planes {
            rows,
            bytes: Vec::with_capacity(rows * 16),
        }
    }

    pub(crate) fn deltas(&mut self, values: impl Iterator<Item = u64>) {
        let mut last = 0;
        self.column(4, values.map(|v| v - std::mem::replace(&mut last, v)));
    }

    pub(crate) fn column(&mut self, width: usize, values: impl Iterator<Item = u64>) {
        let start = self.bytes.len();
        self.bytes.resize(start + self.rows * width, 0);
        for (row, value) in values.enumerate() {
            let value = value.min(if width == 8 { u64::MAX } else { (1 << (8 * width)) - 1 });
            for plane in 0..width {
                self.bytes[start + plane * self.rows + row] = (value >> (8 * plane)) as u8;
            }
        }
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn pack(self) -> String {
        let mut zlib = ZlibEncoder::new(Vec::with_capacity(self.bytes.len() / 4), Compression::new(5));
        let packed = zlib.write_all(&self.bytes).and_then(|()| zlib.finish());
        STANDARD.encode(packed.expect("a vector takes every write"))
    }
}

/// Divides the run into equal time intervals, and counts the operations in each interval. `bins` is the number of
/// intervals. Returns one list of counts for each outcome (`ok`, `fail`, unknown).
pub fn operations_per_interval(timeline: &Timeline, bins: usize) -> [Vec<u32>; 3] {
    let mut out = [vec![0; bins], vec![0; bins], vec![0; bins]];
    let end = timeline.end.max(Nanos(1)).0 as u128;
    for op in &timeline.ops {
        let bin = (op.start.0 as u128 * bins as u128 / end).min(bins as u128 - 1) as usize;
        out[completion_code(op.outcome).min(2) as usize][bin] += 1;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::ZlibDecoder;
    use std::io::Read;

    fn unpack(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        ZlibDecoder::new(STANDARD.decode(text).unwrap().as_slice())
            .read_to_end(&mut out)
            .unwrap();
        out
    }

    #[test]
    fn planes_start_with_the_low_bytes() {
        let mut planes = Planes::new(3);
        planes.deltas([5, 261, 262].into_iter());
        planes.column(1, [7, 8, 300].into_iter());
        assert_eq!(unpack(&planes.pack()), [5, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7, 8, 255]);
    }

    #[test]
    fn times_of_a_30_day_run_fit() {
        let mut timeline = Timeline {
            end: Nanos::secs(30 * 86_400),
            ..Timeline::default()
        };
        timeline.ops.push(crate::timeline::OperationSpan {
            start: Nanos::ZERO,
            end: timeline.end,
            invocation_index: 0,
            host_index: 0,
            name_index: 0,
            outcome: Completion::Pending,
        });
        let columns = CompressedTables::from_timeline(&timeline);
        let bytes = unpack(&columns.ops);
        let duration = u32::from_le_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]);
        let span = u64::from(duration) * columns.time_unit_nanos;
        assert!(timeline.end.0 - span < columns.time_unit_nanos, "{span}");
    }

    #[test]
    fn density_counts_each_operation_once() {
        let mut timeline = Timeline {
            end: Nanos(100),
            ..Timeline::default()
        };
        for (start, ended) in [
            (0, Completion::Ok),
            (50, Completion::Fail),
            (100, Completion::Info),
            (99, Completion::Pending),
        ] {
            timeline.ops.push(crate::timeline::OperationSpan {
                start: Nanos(start),
                end: Nanos(start),
                invocation_index: 0,
                host_index: 0,
                name_index: 0,
                outcome: ended,
            });
        }
        let [ok, fail, info] = operations_per_interval(&timeline, 4);
        assert_eq!((ok, fail, info), (vec![1, 0, 0, 0], vec![0, 0, 1, 0], vec![0, 0, 0, 2]));
    }
}
