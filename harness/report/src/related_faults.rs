//! Finds the faults that may have caused an anomaly.
//!
//! A fault is *related* to an anomaly if the fault was active during the anomaly or shortly before it. "Shortly" means
//! within three times the system's election timeout or lease time. The fault can be on any host. For example, the
//! restart of a voter can cause two other hosts to lead in the same epoch.
//!
//! Caveat: a related fault is not a proven cause. `splitbrain shrink` tests which faults are necessary.
use crate::findings::lookback;
use crate::text::{format_time, truncate_text};
use crate::timeline::{FaultSpan, Timeline};
use splitbrain_core::{Anomaly, Header};

/// Returns the faults that were active during `anomaly` or shortly before it. Faults on the hosts of the anomaly come
/// first, followed by the other faults. Within each group, the faults closest in time to the start of the anomaly come
/// first. If no fault is recent enough, returns the last fault before the anomaly.
pub fn related_faults<'a>(header: &Header, timeline: &'a Timeline, anomaly: &Anomaly) -> Vec<&'a FaultSpan> {
    let since = anomaly.from - lookback(&header.promises);
    let spans = timeline
        .faults
        .iter()
        .filter_map(|fault| Some((fault, fault.interval(timeline.end)?)));
    let earlier = spans.filter(|(fault, _)| fault.requested_at <= anomaly.to);
    let mut related: Vec<_> = earlier.clone().filter(|(_, (_, end))| *end >= since).collect();
    if related.is_empty() {
        related.extend(earlier.max_by_key(|(_, (_, end))| *end));
    }
    related.sort_by_key(|(fault, (start, end))| {
        let affects_hosts = fault.targets.iter().any(|host| anomaly.hosts.contains(host));
        (!affects_hosts, (*start - anomaly.from).max(anomaly.from - *end))
    });
    related.into_iter().map(|(fault, _)| fault).collect()
}

/// Describes each fault, for example as `fault 3, pause n1 (2.100 to 4.300 s)`. If there are more than `max` faults, a
/// final string such as `and 2 more` replaces the rest.
pub fn describe_faults(faults: &[&FaultSpan], timeline: &Timeline, max: usize) -> Vec<String> {
    let mut shown = faults[..faults.len().min(max)].to_vec();
    shown.sort_by_key(|fault| fault.active_since);
    let describe = |fault: &&FaultSpan| {
        let (from, to) = fault.interval(timeline.end).unwrap_or_default();
        let number = fault.fault_number;
        let description = truncate_text(&fault.description, 120);
        format!(
            "fault {number}, {description} ({} to {} s)",
            format_time(from),
            format_time(to)
        )
    };
    let omitted = (faults.len() > max).then(|| format!("and {} more", faults.len() - max));
    shown.iter().map(describe).chain(omitted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;
    use splitbrain_core::Nanos;

    #[test]
    fn healed_faults_count_and_the_faults_of_the_hosts_are_first() {
        let made = synthetic::run(Nanos::millis(60));
        let mut timeline = Timeline::of(&made.header, &made.events);
        let mut anomaly = made.verdicts.iter().flat_map(|v| &v.anomalies).next().unwrap().clone();
        let fault = |(fault_number, host, from, to): (u32, &str, u64, u64)| FaultSpan {
            fault_number,
            targets: vec![host.parse().unwrap()],
            requested_at: Nanos::secs(from),
            active_since: Some(Nanos::secs(from)),
            healed: Some(Nanos::secs(to)),
            ..timeline.faults[0].clone()
        };
        let faults = [(1, "n1", 1, 2), (2, "n1", 15, 16), (3, "n2", 19, 25), (4, "n1", 22, 23)];
        timeline.faults = faults.map(fault).to_vec();
        anomaly.hosts = vec!["n1".parse().unwrap()];
        for (start, expected) in [(20, vec![2, 3]), (10, vec![1])] {
            anomaly.from = Nanos::secs(start);
            anomaly.to = Nanos::secs(start + 1);
            let related = related_faults(&made.header, &timeline, &anomaly);
            assert_eq!(
                related.iter().map(|fault| fault.fault_number).collect::<Vec<_>>(),
                expected
            );
        }
    }
}
