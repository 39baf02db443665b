//! Limits the length of a history by the memory of this process. The reports need all events of a run in memory.
//!
//! A plan that clearly needs too much memory is refused before the start. The estimate can be too low, so a run also
//! ends when its history reaches the limit.
use crate::error::Error;
use splitbrain_core::{Header, Nanos};
use std::path::Path;

/// Peak memory for each event while a run is judged and its reports are written. Measured: 400 bytes.
const BYTES_PER_EVENT: u64 = 450;
/// Address space that the program and its threads use without a history.
const RESERVED_ADDRESS_SPACE: u64 = 256 << 20;
/// A run is never limited to fewer events, because the free memory of a busy machine changes quickly.
const MIN_EVENTS: u64 = 200_000;

/// The lowest memory limit that applies to this process.
#[derive(Debug, PartialEq)]
pub(crate) struct MemoryLimit {
    name: &'static str,
    bytes: u64,
    pub(crate) max_events: u64,
}

impl MemoryLimit {
    pub(crate) fn of_this_process() -> MemoryLimit {
        MemoryLimit::lowest(|path| std::fs::read_to_string(path).unwrap_or_default())
    }

    fn lowest(read: impl Fn(&Path) -> String) -> MemoryLimit {
        let number = |path: &Path, label: &str| {
            let text = read(path);
            let rest = text.lines().find_map(|line| line.strip_prefix(label))?;
            rest.split_whitespace().next()?.parse::<u64>().ok()
        };
        let limit = |name, bytes: u64, usable: u64| MemoryLimit {
            name,
            bytes,
            max_events: (usable / BYTES_PER_EVENT).max(MIN_EVENTS),
        };
        let mut limits = vec![limit("no limit", u64::MAX, u64::MAX)];
        let free = number("/proc/meminfo".as_ref(), "MemAvailable:").map(|kilobytes| kilobytes << 10);
        limits.extend(free.map(|bytes| limit("the free memory of this machine", bytes, bytes)));
        for (name, label) in [("ulimit -v", "Max address space"), ("ulimit -d", "Max data size")] {
            // A growing vector reserves more address space than it uses.
            let usable = |bytes: u64| bytes.saturating_sub(RESERVED_ADDRESS_SPACE) / 3 * 2;
            let found = number("/proc/self/limits".as_ref(), label);
            limits.extend(found.map(|bytes| limit(name, bytes, usable(bytes))));
        }
        for line in read("/proc/self/cgroup".as_ref()).lines() {
            let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
                [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
                [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
                _ => continue,
            };
            let groups = Path::new(group.trim_start_matches('/')).ancestors();
            let found = groups.filter_map(|group| number(&Path::new(root).join(group).join(file), ""));
            limits.extend(found.map(|bytes| limit("the memory limit of the cgroup", bytes, bytes)));
        }
        let lowest = limits.into_iter().min_by_key(|limit| limit.max_events);
        lowest.expect("the list has a first entry")
    }

    /// Returns an error if the run will probably record more events than fit into the memory.
    pub(crate) fn check(&self, header: &Header) -> Result<(), Error> {
        // Each host is polled about ten times per second, but less often in a large cluster. A client waits for each
        // answer, so it does not reach a very high rate.
        let per_second = 25 * header.hosts.len().min(20) as u64 + (2.4 * header.plan.rate.min(1000.0)) as u64;
        let events = per_second * header.plan.time_limit.0.div_ceil(Nanos::secs(1).0);
        if events <= self.max_events {
            return Ok(());
        }
        Err(Error::usage_error(format!(
            "the run would record about {events} events, but {}: use --time-limit {}m or less, a lower --rate, or \
             several runs with `run --repeat`",
            self.describe(),
            (self.max_events / per_second * 4 / 5 / 60).max(1)
        )))
    }

    /// Returns the reason for ending a run that has reached the limit.
    pub(crate) fn reached(&self) -> String {
        format!(
            "the history is too long, because {}: lower --time-limit or --rate",
            self.describe()
        )
    }

    fn describe(&self) -> String {
        let name = self.name;
        let megabytes = self.bytes >> 20;
        let events = self.max_events;
        format!("{name} ({megabytes} MB) allows only {events} events")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lowest(files: &[(&str, &str)]) -> (&'static str, u64) {
        let read = |path: &Path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == path);
            found.map_or(String::new(), |(_, text)| text.to_string())
        };
        let limit = MemoryLimit::lowest(read);
        (limit.name, limit.bytes >> 20)
    }

    #[test]
    fn the_lowest_limit_applies() {
        let mut files = vec![("/proc/meminfo", "MemFree: 1 kB\nMemAvailable:  8388608 kB\n")];
        assert_eq!(lowest(&files), ("the free memory of this machine", 8192));
        let limits = "Max data size  unlimited  unlimited  bytes\nMax address space  4294967296  unlimited  bytes\n";
        files.push(("/proc/self/limits", limits));
        assert_eq!(lowest(&files), ("ulimit -v", 4096));
        files.push(("/proc/self/cgroup", "4:memory:/job\n0::/ci/job\n"));
        files.push(("/sys/fs/cgroup/ci/job/memory.max", "max\n"));
        files.push(("/sys/fs/cgroup/ci/memory.max", "2147483648\n"));
        assert_eq!(lowest(&files), ("the memory limit of the cgroup", 2048));
        files.push(("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"));
        assert_eq!(lowest(&files), ("the memory limit of the cgroup", 1024));
    }
}
