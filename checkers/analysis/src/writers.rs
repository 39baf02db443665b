//! Concludes who leads if writes are the only signal. An observer cannot do this, because it does not see the writes.
//!
//! A reign begins with an accepted write. It ends with its process, after the time `idle` without such a write, or when
//! another replica has written alone for a while. The history does not contain these reigns. Its readers get them as
//! ordinary events, each with the position of the event that it precedes, and in the answers of the observers. The
//! reigns that older releases have recorded are replaced.
//!
//! Caveat: a reign lasts beyond its last write, so two reigns that overlap prove nothing.
use crate::returns::Returns;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::writes::WriteEvent;
use splitbrain_core::{Body, Epoch, Event, Kind, Name, Nanos, Plan, Process, Reign, Role, Status, Token};
use std::collections::BTreeMap;

/// Fewest consecutive writes, and their shortest time, with which a replica replaces another one.
const REPLACING_WRITES: u64 = 3;
const REPLACING_TIME: Nanos = Nanos::secs(1);
/// How often one reign can replace a host: at its start, and after a late write. A host that then writes again is a
/// slow rival.
const MAX_REPLACEMENTS: u32 = 2;
/// Time between two searches for idle reigns.
const SWEEP: Nanos = Nanos::millis(100);

/// Passes the events of a run to `visit`, together with the reigns that follow from its writes or its grants.
pub fn with_reigns(plan: &Plan, events: &[Event], mut visit: impl FnMut(&Event)) {
    match DerivedReigns::of(plan) {
        Some(mut reigns) => events.iter().for_each(|event| reigns.read(event, &mut visit)),
        None => events.iter().for_each(visit),
    }
}

/// The reigns that no observer can report.
pub enum DerivedReigns {
    /// Writes are the only signal.
    Writers(Writers),
    /// Work is the only signal.
    Returns(Returns),
}

impl DerivedReigns {
    /// Returns `None` if the observers report all reigns.
    pub fn of(plan: &Plan) -> Option<DerivedReigns> {
        let sources = Sources::of(plan);
        match sources.reign {
            Some(Source::Write) => Some(DerivedReigns::Writers(Writers {
                sources,
                idle: plan.write_idle(),
                ..Writers::default()
            })),
            _ => Returns::of(plan).map(DerivedReigns::Returns),
        }
    }

    /// Passes the changes of the reigns that precede `event` to `visit`, and then the event itself.
    pub fn read(&mut self, event: &Event, visit: &mut dyn FnMut(&Event)) {
        match self {
            DerivedReigns::Writers(writers) => writers.read(event, visit),
            DerivedReigns::Returns(returns) => returns.read(event, visit),
        }
    }
}

/// The reigns of a run whose only signal is its writes.
#[derive(Default)]
pub struct Writers {
    sources: Sources,
    idle: Nanos,
    /// The reigns of each key. A run without keys has the key `""`.
    keys: BTreeMap<String, Vec<Writer>>,
    hosts: BTreeMap<Name, Replica>,
    next_sweep: Nanos,
    /// The elections and the ends of reigns that precede the next event.
    changes: Vec<Body>,
}

struct Writer {
    host: Name,
    reign: Reign,
    since: Nanos,
    last: Nanos,
    /// Highest token of the reign.
    token: Option<Token>,
    /// Time of the first write since the last one of another host, and the number of these writes.
    streak: Option<(Nanos, u64)>,
    replaced: BTreeMap<Name, u32>,
}

/// A process that runs.
#[derive(Default)]
struct Replica {
    started: Nanos,
    /// Number of the keys that it leads. Its own reign lasts while it leads any key.
    keys: usize,
    reign: Reign,
    last_key_reign: Reign,
}

impl Writers {
    fn read(&mut self, event: &Event, visit: &mut dyn FnMut(&Event)) {
        if matches!(
            event.body,
            Body::Elected { .. } | Body::Deposed { .. } | Body::KeyElected { .. } | Body::KeyDeposed { .. }
        ) {
            return;
        }
        self.expire(event.time);
        if let Some((host, write)) = event.write() {
            self.note_write(host, write, event.time);
        }
        for body in self.changes.drain(..) {
            let process = body.host().map_or(Process::Control, Process::Host);
            visit(&Event {
                process,
                kind: Kind::Info,
                body,
                error: None,
                ..*event
            });
        }
        self.follow_processes(event);
        let Body::Observe {
            host,
            answer: Some(status),
        } = event.body
        else {
            return visit(event);
        };
        let leader = self.hosts.get(&host).filter(|replica| replica.keys > 0);
        let role = leader.map_or(Role::Follower, |_| Role::Leader);
        let reign = leader.map(|leader| leader.reign);
        let answer = Some(Status { role, reign, ..status });
        visit(&Event {
            body: Body::Observe { host, answer },
            error: None,
            ..*event
        });
    }

    /// Follows the starts and the ends of the processes. Both end a reign without an event.
    fn follow_processes(&mut self, event: &Event) {
        let started = match event.body {
            Body::Started { host, .. } => Some(host),
            _ => None,
        };
        for host in event.killed_or_exited_hosts().iter().chain(&started) {
            self.hosts.remove(host);
            self.keys
                .values_mut()
                .for_each(|writers| writers.retain(|writer| writer.host != *host));
        }
        if let Some(host) = started {
            self.hosts.entry(host).or_default().started = event.time;
        }
    }

    /// Ends the reigns that have been idle for too long.
    fn expire(&mut self, now: Nanos) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP;
        let mut keys = std::mem::take(&mut self.keys);
        keys.retain(|key, writers| {
            let idle = self.idle;
            for writer in writers.extract_if(.., |writer| now > writer.last + idle) {
                self.end(key, &writer, "its writes have stopped");
            }
            !writers.is_empty()
        });
        self.keys = keys;
    }

    fn note_write(&mut self, host: Name, write: &WriteEvent, now: Nanos) {
        let sources = self.sources;
        let is_signal =
            write.is_accepted() && (write.job.is_none() == sources.leader.is_some() || sources.turn.is_some());
        let runs = self
            .hosts
            .get(&host)
            .is_some_and(|replica| replica.started <= write.sent);
        if !is_signal || !runs {
            return;
        }
        let Some(key) = sources.key_of(write) else { return };
        let is_exclusive = sources.leader.is_some() && sources.holders == 1;
        let mut writers = self.keys.remove(key).unwrap_or_default();
        let highest = writers.iter().filter_map(|writer| writer.token).max();
        for old in writers.extract_if(.., |writer| {
            writer.host == host && writer.token < highest && highest < write.token
        }) {
            self.end(key, &old, "it has a new token");
        }
        let own = writers.extract_if(.., |writer| writer.host == host).next();
        let is_late = is_exclusive && writers.iter().any(|writer| write.sent < writer.since);
        if let Some(mut own) = own.or_else(|| (!is_late).then(|| self.begin(key, host, now))) {
            let (first, count) = own.streak.unwrap_or((now, 0));
            let count = count.saturating_add(write.count());
            (own.last, own.token, own.streak) = (now, own.token.max(write.token), Some((first, count)));
            let replaces = is_exclusive && count >= REPLACING_WRITES && now >= first + REPLACING_TIME;
            let is_replaced = |other: &mut Writer| {
                other.streak = None;
                let times = own.replaced.entry(other.host).or_default();
                *times = times.saturating_add(replaces.into());
                replaces && *times <= MAX_REPLACEMENTS
            };
            for old in writers.extract_if(.., is_replaced) {
                self.end(key, &old, &format!("only {host} writes"));
            }
            writers.push(own);
        }
        self.keys.insert(key.to_string(), writers);
    }

    fn begin(&mut self, key: &str, host: Name, now: Nanos) -> Writer {
        let replica = self.hosts.entry(host).or_default();
        replica.keys += 1;
        replica.last_key_reign.0 += 1;
        let reign = replica.last_key_reign;
        let epoch = Epoch::NONE;
        let token = None;
        if replica.keys == 1 {
            replica.reign = reign;
            self.changes.push(Body::Elected {
                host,
                epoch,
                token,
                reign,
            });
        }
        if self.sources.has_keys {
            let key = key.to_string();
            self.changes.push(Body::KeyElected {
                host,
                key,
                epoch,
                token,
                reign,
            });
        }
        Writer {
            host,
            reign,
            since: now,
            last: now,
            token,
            streak: None,
            replaced: BTreeMap::new(),
        }
    }

    fn end(&mut self, key: &str, &Writer { host, reign, .. }: &Writer, why: &str) {
        if self.sources.has_keys {
            self.changes.push(Body::KeyDeposed {
                host,
                key: key.into(),
                reign,
                why: why.into(),
            });
        }
        let replica = self.hosts.get_mut(&host).expect("a reign ends with its process");
        replica.keys -= 1;
        if replica.keys == 0 {
            self.changes.push(Body::Deposed {
                host,
                reign: replica.reign,
                why: why.into(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns the changes that the writes cause: `+c1` is an election, and `-c1:a` ends a reign of the key `a`. Each
    /// write has a time in milliseconds, a host and further fields. Only c1 and c2 run.
    fn changes(is_keyed: bool, writes: impl IntoIterator<Item = (u64, &'static str, Value)>) -> String {
        let mut sources = Sources::default();
        sources.has_keys = is_keyed;
        let mut writers = Writers {
            sources,
            idle: Nanos::secs(5),
            ..Writers::default()
        };
        writers.hosts = ["c1", "c2"]
            .map(|host| (host.parse().unwrap(), Replica::default()))
            .into();
        for (millis, host, fields) in writes {
            let now = Nanos::millis(millis);
            let mut write = json!({"kind": "SET", "protocol": "redis", "outcome": "ok", "sent": now, "ended": now});
            write
                .as_object_mut()
                .unwrap()
                .extend(fields.as_object().cloned().unwrap_or_default());
            writers.expire(now);
            writers.note_write(host.parse().unwrap(), &serde_json::from_value(write).unwrap(), now);
        }
        let name = |body: &Body| match body {
            Body::KeyElected { host, key, .. } => format!("+{host}:{key}"),
            Body::KeyDeposed { host, key, .. } => format!("-{host}:{key}"),
            Body::Elected { host, .. } => format!("+{host}"),
            other => format!("-{}", other.host().unwrap()),
        };
        writers.changes.iter().map(name).collect::<Vec<_>>().join(" ")
    }

    /// Returns one write for each digit, which names its host. They are 500 ms apart.
    fn turns(hosts: &str) -> Vec<(u64, &'static str, Value)> {
        let write = |(n, host): (u64, char)| (n * 500, if host == '1' { "c1" } else { "c2" }, Value::Null);
        (0..).zip(hosts.chars()).map(write).collect()
    }

    #[test]
    fn a_successor_ends_the_reign_of_a_silent_host_but_not_of_a_rival() {
        assert_eq!(changes(false, turns("111222111")), "+c1 +c2 -c1 +c1 -c2");
        assert_eq!(changes(false, turns("112121221212")), "+c1 +c2");
        assert_eq!(changes(false, turns("1222122212221222")), "+c1 +c2 -c1 +c1 -c1 +c1");
    }

    #[test]
    fn only_a_fresh_and_accepted_write_of_a_running_host_elects() {
        for (host, fields) in [
            ("c1", json!({"outcome": "fail"})),
            ("c1", json!({"outcome": "info"})),
            ("c1", json!({"sent": 1})),
            ("c1", json!({"job": "7"})),
            ("c3", Value::Null),
        ] {
            assert_eq!(changes(false, [(100, "c2", Value::Null), (200, host, fields)]), "+c2");
        }
    }

    #[test]
    fn a_token_that_overtakes_the_rival_is_a_new_election() {
        let with = |tokens: [u64; 4]| {
            let writes = turns("1212").into_iter().zip(tokens);
            changes(
                false,
                writes.map(|((at, host, _), token)| (at, host, json!({"token": token}))),
            )
        };
        assert_eq!(with([1, 2, 3, 4]), "+c1 +c2 -c1 +c1 -c2 +c2");
        assert_eq!(with([1, 2, 1, 3]), "+c1 +c2");
    }

    #[test]
    fn a_host_leads_until_its_last_key_is_idle() {
        let writes = [(0, "c1", "a"), (3000, "c1", "b"), (6000, "c2", "a"), (9000, "c2", "a")];
        let writes = writes.map(|(at, host, key)| (at, host, json!({"key": key})));
        assert_eq!(changes(true, writes), "+c1 +c1:a +c1:b -c1:a +c2 +c2:a -c1:b -c1");
    }
}
