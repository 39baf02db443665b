//! Probes, with which `splitbrain init` recognises a protocol and asks a server for its role.
use crate::definitions::signal::entries::entries;
use crate::definitions::signal::{self, Page, PageRule, compile};
use regex::Regex;
use serde::{Deserialize, Serialize};
use splitbrain_core::deploy::{KeySelector, Observe, Scalar, Selector};
use std::collections::BTreeSet;
use std::net::IpAddr;

const BUILT_IN: &str = include_str!("../../probes.toml");
/// Start of the `url` of each observation of a probe.
pub const SCHEME: &str = "probe:";
/// The `url` of the observations of the addresses that a host gets and loses.
pub const ADDRESSES: &str = "probe:addresses";
/// Stands for each name that the query `databases` selects.
pub const DATABASE: &str = "{database}";
/// Value of [`Fact::Role`] on a leader.
pub const LEADER: &str = "leader";

/// Returns the `place` of the observations of an address. Without an address, an observation shows that the host is
/// watched.
pub fn place_of(address: Option<IpAddr>) -> Selector {
    Selector {
        equals: address.map(|address| Scalar::Text(address.to_string())),
        ..Selector::default()
    }
}

/// What a recognised service is for. `init` prefers the earlier kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A program of the user.
    #[default]
    Application,
    /// A server that keeps the data of applications.
    Database,
    /// A server for locks and elections, such as etcd.
    Coordination,
    /// A service without a lasting leader.
    Helper,
    /// Ports to which nobody but the peers may connect.
    Private,
}

/// What a probe reports.
#[derive(Clone, Copy, Debug)]
pub enum Fact {
    /// `ADDRESS:PORT` of the recognised server.
    Address,
    /// [`LEADER`], another word, or nothing while the server does not answer. With keys, each one that the server
    /// leads follows in a line of its own.
    Role,
    /// Index of the login that works, a space, and the value of [`DATABASE`] if it has one.
    Login,
    /// Why the first login has failed.
    Refusal,
    /// Text that the members of one cluster share.
    Cluster,
    /// Text that only one server has. A proxy shows that of the server behind it.
    Identity,
}

/// One entry `[[probe]]`. `docs/reference/init.md` describes the keys.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Probe {
    /// Name of the service in messages.
    pub name: String,
    /// What the service is for.
    pub kind: Kind,
    /// Usual ports of the service. The probe also tries all others.
    pub ports: Vec<u16>,
    send: String,
    answer: Option<Pattern>,
    observe: Observe,
    /// Selects the keys of a page with several leaders.
    pub key: Option<KeySelector>,
    /// URLs with `{name}:{port}` that are tried in order.
    pub logins: Vec<String>,
    /// SQL statement or Redis command whose answer shows whether the server leads.
    pub query: Option<String>,
    /// Statement that selects the values of [`DATABASE`] in a login.
    pub databases: Option<String>,
    leads: Option<Pattern>,
    cluster: Option<Pattern>,
    identity: Option<Pattern>,
    /// For a database with several leaders: the scheme of a URL that lists all hosts.
    pub sharded: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Pattern(Regex);

impl TryFrom<String> for Pattern {
    type Error = String;
    fn try_from(text: String) -> Result<Pattern, String> {
        compile("the value", &text).map(Pattern)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    probe: Vec<Probe>,
}

/// Returns the probes in `text`, and then the built-in ones that have other names.
///
/// # Errors
/// Returns an error if a probe is invalid or incomplete.
pub fn with_built_in(text: Option<&str>) -> Result<Vec<Probe>, String> {
    let mut probes: Vec<Probe> = Vec::new();
    for text in text.into_iter().chain([BUILT_IN]) {
        for probe in toml::from_str::<File>(text).map_err(|error| error.to_string())?.probe {
            probe
                .check()
                .map_err(|why| format!("the probe '{}': {why}", probe.name))?;
            if probes.iter().all(|known| known.name != probe.name) {
                probes.push(probe);
            }
        }
    }
    Ok(probes)
}

/// Returns the logins that the built-in probes have for `port`. It saves the time to compile their patterns.
pub(crate) fn built_in_logins(port: u16) -> Result<impl Iterator<Item = String>, toml::de::Error> {
    let probes = toml::from_str::<File>(BUILT_IN)?.probe.into_iter();
    Ok(probes
        .filter(move |probe| probe.ports.contains(&port))
        .flat_map(|probe| probe.logins))
}

/// Returns the value of [`Fact::Role`] for a server without keys.
pub(crate) fn role(leads: bool) -> String {
    if leads { LEADER } else { "follower" }.into()
}

impl Probe {
    fn check(&self) -> Result<(), String> {
        let of_database = [!self.logins.is_empty(), self.query.is_some(), self.leads.is_some()];
        let problem = match () {
            () if self.name.is_empty() => "add the key name",
            () if self.answer.is_none() && self.kind != Kind::Private => "add the key answer, which recognises it",
            () if self.send.chars().any(|c| u8::try_from(c).is_err()) => r"write each byte of send as \u00NN",
            () if of_database.contains(&true) && of_database.contains(&false) => "set all of logins, query and leads",
            () if self.logins.iter().any(|login| !login.contains("{name}:{port}")) => "each login needs {name}:{port}",
            () if self.observe == Observe::default() && self.key.is_none() => return Ok(()),
            () if signal::has_keys_of_judged_signal(&self.observe) => "observe has a key that only a plan can use",
            () if !self.observe.is_sampled() => "observe needs url or command",
            () => {
                let mut observe = self.observe.clone();
                observe.key.clone_from(&self.key);
                return signal::check(&observe, false);
            }
        };
        Err(problem.into())
    }

    /// Returns the `url` of the observations of `fact`.
    pub fn url(&self, fact: Fact) -> String {
        format!("{SCHEME}{}:{fact:?}", self.name)
    }

    /// Returns `true` if the handshake is the request for the status page.
    pub fn has_page(&self) -> bool {
        self.observe.url.is_some()
    }

    /// Returns the bytes that the probe sends to a port.
    pub fn handshake(&self) -> Vec<u8> {
        self.send.chars().filter_map(|c| u8::try_from(c).ok()).collect()
    }

    /// Returns `true` if the answer to the handshake, or the page, comes from this service.
    pub fn is_answer(&self, text: &str) -> bool {
        !text.is_empty() && self.answer.as_ref().is_some_and(|answer| answer.0.is_match(text))
    }

    /// Returns `true` if `answer` is what a leader answers to the query.
    pub fn leads_in(&self, answer: &str) -> bool {
        self.leads.as_ref().is_some_and(|leads| leads.0.is_match(answer))
    }

    /// Returns the value of [`Fact::Role`] for a page of the signal.
    pub(crate) fn role_on(&self, page: &Page, rule: &PageRule) -> Result<String, String> {
        let Some(selector) = &self.key else {
            return Ok(role(rule.read(page)?.leads));
        };
        let mut keys = BTreeSet::new();
        for (key, entry) in entries(selector, page)? {
            if self.observe.leader.is_none() || rule.read(&entry)?.leads {
                keys.insert(format!("\n{key}"));
            }
        }
        Ok(role(!keys.is_empty()) + &keys.into_iter().collect::<String>())
    }

    /// Returns the facts that an answer to the query contains, apart from the role.
    pub fn facts_in(&self, answer: &str) -> impl Iterator<Item = (Fact, String)> {
        let found = |pattern: &Option<Pattern>| Some(pattern.as_ref()?.0.captures(answer)?.get(1)?.as_str().into());
        let facts = [
            (Fact::Identity, found(&self.identity)),
            (Fact::Cluster, found(&self.cluster)),
        ];
        facts.into_iter().filter_map(|(fact, value)| Some((fact, value?)))
    }

    /// Returns the table `observe` for a server at this address.
    pub fn signal(&self, address: &str, port: &str) -> Observe {
        let mut signal = self.observe.clone();
        for source in signal.url.iter_mut().chain(&mut signal.command) {
            *source = source.replace("{ip}", address).replace("{port}", port);
        }
        signal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answers are those of Redis 7.0 and MongoDB 8.3.
    #[test]
    fn the_first_probe_that_fits_an_answer_is_that_of_its_server() {
        let probes = with_built_in(None).unwrap();
        let refusal = "-NOAUTH Authentication required.\r\n";
        let unknown = "-ERR unknown command 'GET', with args beginning with: 'splitbrain' \r\n";
        for (name, answer) in [
            ("Redis Sentinel", format!("{refusal}{unknown}")),
            ("Redis", format!("{refusal}{refusal}")),
            ("MongoDB", "\x08ismaster\0\x01\n\x10maxWireVersion\0".into()),
        ] {
            let first = probes.iter().find(|probe| probe.is_answer(&answer));
            assert_eq!(first.map(|probe| probe.name.as_str()), Some(name));
        }
        let is_sentinel = |probe: &Probe| probe.ports == [26379] && probe.is_answer(refusal);
        assert!(probes.iter().any(is_sentinel), "Valkey 9 gives only this answer");
    }

    #[test]
    fn patroni_leads_only_while_postgresql_runs() {
        let probes = with_built_in(None).unwrap();
        let patroni = probes.iter().find(|probe| probe.name == "Patroni").unwrap();
        let rule = PageRule::new(&patroni.observe, str::to_string).unwrap();
        for (fields, leads) in [
            (r#""running", "postmaster_start_time": "12:00", "role": "master""#, true),
            (r#""running", "role": "replica", "tags": {"role": "primary"}"#, false),
            (r#""unknown", "role": "master""#, false),
            (r#""stopped", "role": "primary""#, false),
        ] {
            let page = Page {
                is_success: true,
                body: format!(r#"{{"state": {fields}}}"#),
                ..Page::default()
            };
            assert_eq!(rule.read(&page).unwrap().leads, leads, "{fields}");
        }
    }

    #[test]
    fn a_server_of_nats_shows_the_streams_that_it_leads() {
        let probes = with_built_in(None).unwrap();
        let nats = probes.iter().find(|probe| probe.name == "NATS").unwrap();
        let rule = PageRule::new(&nats.observe, str::to_string).unwrap();
        let group = |name, state| format!(r#""{name}": {{"id": "x", "state": "{state}", "term": 2}}"#);
        let groups = [group("b", "LEADER"), group("c", "FOLLOWER"), group("a", "LEADER")].join(",");
        let page = Page {
            is_success: true,
            body: format!(r#"{{"$G": {{{groups}}}}}"#),
            ..Page::default()
        };
        assert!(nats.is_answer(&page.body) && !nats.is_answer("{}"));
        assert_eq!(nats.role_on(&page, &rule).unwrap(), "leader\na\nb");
    }

    #[test]
    fn a_probe_of_the_user_replaces_a_built_in_one_and_is_checked() {
        let own = "[[probe]]\nname = 'etcd'\nanswer = 'x'";
        let all = with_built_in(Some(own)).unwrap();
        let built_in = with_built_in(None).unwrap();
        assert!(all.len() == built_in.len() && all[0].is_answer("x"));
        let error = with_built_in(Some(&format!("{own}\nquery = 'SELECT 1'"))).unwrap_err();
        assert_eq!(error, "the probe 'etcd': set all of logins, query and leads");
    }
}
