//! Formats a discovery as a commented plan.
use super::document::Document;
use super::{Discovery, outside, quorum};
use crate::plans::plan_text::scale_default_times;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::time::format_exact;
use splitbrain_core::turns::WorkShape;
use splitbrain_core::{Environment, FaultKind, Nanos, Plan};
use std::path::Path;
use toml::{Table, Value};

/// Keys of `observe`, in the order in which a reader needs them.
const SIGNAL_KEYS: [&str; 10] = [
    "url", "command", "leader", "epoch", "interval", "begins", "elected", "deposed", "work", "idle",
];
const FAULT_KINDS: [&str; 4] = ["partition", "kill", "pause", "terminate"];
/// The times for a database without a failover, which would otherwise follow from the failure timeout.
const UNTIMED: [(&str, &str); 2] = [("every", "30s"), ("lasting", "20s")];
const UNTIMED_LIMIT: Nanos = Nanos::secs(180);
const EFFECTS: &str = "\
The best evidence is your own resource. This command must print the writer of each row, in the order of the writes.
[deploy.effects]
command = \"psql -h s1 -U postgres -Atc 'select host from jobs order by id'\"
If any replica may do the work, but only once for each period or order, print that value instead, and add:
columns = [\"job\"]";
const INVARIANTS: &str = "\
The best evidence is your own data. Each query must return no row (`splitbrain man invariants`).
[deploy.invariants]
balance = \"SELECT * FROM account WHERE balance < 0\"";
const MAX_DROPPED: usize = 5;

impl Discovery {
    /// Returns the text of a plan that tests the program of `draft`. The plan will be stored in `folder`.
    pub fn plan_text(&self, draft: &Plan, folder: &Path) -> String {
        let mut plan = with_relative_paths(self.plan(draft), folder);
        let plan_is_once = Sources::of(&plan).cadence == Cadence::Once;
        let timeout = plan.deploy.failure_timeout.take();
        let has_faults = has_own_faults(draft);
        let role = if self.is_server { "server" } else { "candidate" };
        let mut top = changed_keys(&plan);
        let mut deploy = take_table(&mut top, "deploy");
        let client = take_table(&mut deploy, "client");
        let mut programs = ["server", "candidate"].map(|role| (role, take_table(&mut deploy, role)));
        let observe = take_table(&mut programs[usize::from(!self.is_server)].1, "observe");
        for (_, table) in &mut programs {
            table.retain(|_, value| value.as_str() != Some(""));
        }
        let mut text = Document::default();
        text.comment("`splitbrain man plan` explains the keys.");
        text.comment(&self.duration(draft));
        if plan.options.get("recovery") != draft.options.get("recovery") {
            text.comment(
                "`recovery` is the time in which the work must resume. It allows for a slow start and rare work.",
            );
        }
        let faults = (!has_faults && !plan_is_once).then(|| self.random_faults(&mut top, draft));
        text.extend(&top);
        if let Some(faults) = faults {
            text.comment(
                "Random faults on the leader and on any host. Without this line, `splitbrain search` chooses.",
            );
            text.set("faults", &faults.into());
        }
        text.begin(&["deploy"]);
        self.add_deploy(&mut text, deploy, timeout);
        for (role, table) in programs.iter().filter(|(_, table)| !table.is_empty()) {
            text.begin(&["deploy", role]);
            text.extend(table);
        }
        if client.is_empty() || !observe.is_empty() {
            text.begin(&["deploy", role, "observe"]);
        }
        if !client.is_empty() {
            text.extend(in_order(&observe));
            text.begin(&["deploy", "client"]);
        }
        self.add_signal(&mut text, if client.is_empty() { &observe } else { &client });
        if self.way().is_some() {
            text.empty_line();
            INVARIANTS
                .lines()
                .filter(|_| draft.deploy.invariants.is_empty())
                .for_each(|line| text.comment(line));
        } else if role == "candidate" && client.is_empty() && plan.deploy.effects.is_none() {
            text.empty_line();
            EFFECTS.lines().for_each(|line| text.comment(line));
        }
        text.into_text()
    }

    /// Takes the table `faults` out of `top`, and completes it. It can have times, but it has no kinds.
    fn random_faults(&self, top: &mut Table, draft: &Plan) -> Table {
        let mut faults = take_table(top, "faults");
        faults.insert("kinds".into(), FAULT_KINDS.to_vec().into());
        faults.entry("targets").or_insert(vec!["leader", "one"].into());
        if self.is_untimed(draft) && !top.contains_key("time-limit") {
            top.insert("time-limit".into(), format_exact(UNTIMED_LIMIT).into());
            for (key, time) in UNTIMED {
                faults.entry(key).or_insert(time.into());
            }
        }
        faults
    }

    /// Adds the keys of `[deploy]` itself.
    fn add_deploy(&self, text: &mut Document, mut deploy: Table, timeout: Option<Nanos>) {
        if let Some(timeout) = timeout {
            let stated = self.lease().filter(|lease| *lease == timeout);
            let source = stated.map_or("of the program", |_| "that the lock server states");
            let what = match self.is_server {
                true => "The time in which the members notice a failure".into(),
                false => format!("The lease or session time {source}"),
            };
            text.comment(&format!("{what}. {}", self.failovers()));
            text.set("failure-timeout", &format_exact(timeout).into());
        }
        let revoke = "With this key, the scenario lock-server-forgets lets the server end the lock of the leader.";
        let shape = match self.way().map(|way| way.shape) {
            Some(WorkShape::Turns) => {
                Some("Any replica may work, but one at a time. If only a leader may, remove this.")
            }
            Some(WorkShape::Once) => Some("The work happens at the start, and ends."),
            None => None,
        };
        let period = "A turn after less than half of this time is a finding. If that is harmless, remove this.";
        let last = [
            ("shape", shape),
            ("quorum", self.has_quorum.map(quorum::describe)),
            ("period", Some(period)),
            ("outside", Some(outside::COMMENT)),
            ("witness", self.finding.revoking.map(|_| revoke)),
            ("promises", None),
        ];
        let last = last.map(|(key, comment)| Some((key, comment, deploy.remove(key)?)));
        text.extend(&deploy);
        for (key, comment, value) in last.into_iter().flatten() {
            comment.inspect(|comment| text.comment(comment));
            text.set(key, &value);
        }
    }

    fn is_untimed(&self, draft: &Plan) -> bool {
        self.has_signal() && draft.deploy.failure_timeout.or(self.failure_timeout()).is_none()
    }

    /// Says in one sentence how long a run of the plan takes.
    pub fn duration(&self, draft: &Plan) -> String {
        if draft.deploy.schedule.is_some() {
            return "`splitbrain run` skips the time between the ticks.".into();
        }
        let mut plan = self.plan(draft);
        let is_given = plan.time_limit != Plan::new(&plan.system, plan.environment).time_limit;
        scale_default_times(&mut plan, |_| is_given);
        if self.is_untimed(draft) && !is_given && !has_own_faults(draft) {
            plan.time_limit = UNTIMED_LIMIT;
        }
        let total = plan.time_limit + self.finding.start + plan.deploy.failure_timeout.unwrap_or_default();
        format!(
            "`splitbrain run` takes about {} at real speed; `splitbrain test` skips the idle time.",
            format_exact(Nanos::secs(total.0.div_ceil(Nanos::secs(10).0) * 10))
        )
    }

    /// Returns the keys of the signal with their comments. Without a signal, returns what was tried, as comments.
    pub fn signal_text(&self, draft: &Plan) -> String {
        let plan = self.plan(draft);
        let url = self.client_url();
        let planned = plan.deploy.judged_signal().filter(|_| url.is_none());
        let observe = planned.or(self.signal().map(|signal| &signal.observe));
        let mut table = observe.map(to_table).unwrap_or_default();
        table.extend(url.map(|url| ("url".to_string(), url.into())));
        let mut text = Document::default();
        self.add_signal(&mut text, &table);
        let kind = self.has_quorum.filter(|_| plan.has_members());
        kind.inspect(|kind| text.comment(quorum::describe(*kind)));
        text.into_text()
    }

    /// `table` is the table `observe`, or that of the clients.
    fn add_signal(&self, text: &mut Document, table: &Table) {
        let (before, after) = match self.signal() {
            Some(_) => (self.evidence(table), self.advice(table)),
            None if self.finding.notes.is_empty() => (self.attempts(), Vec::new()),
            None => Default::default(),
        };
        self.finding
            .notes
            .iter()
            .chain(&before)
            .for_each(|line| text.comment(line));
        text.extend(in_order(table));
        after.iter().for_each(|line| text.comment(line));
    }

    /// Says what speaks for the keys of `table`.
    fn evidence(&self, table: &Table) -> Vec<String> {
        let finding = &self.finding;
        let mut lines = Vec::new();
        if let Some((best, others)) = finding.proven.split_first() {
            let name = best.describe();
            let is_complete = self.failover(FaultKind::Partition).is_some() || finding.bug.is_none();
            lines.push(match (&best.lock, finding.failovers.is_empty()) {
                _ if best.way.is_some() => "The plan takes it as true that the lock must protect this work.".into(),
                _ if finding.is_selected => "The plan takes it as true that only one replica may do this.".into(),
                (Some(_), _) if !is_complete => format!("The grants of the lock server have proven {name}."),
                (_, true) if best.client.is_some() => {
                    "All members accept writes. Without faults, each of them had all writes.".into()
                }
                _ => {
                    let faults: Vec<_> = finding.experiments.iter().map(|kind| kind.name()).collect();
                    format!("Experiments ({}) have proven {name}.", faults.join(", "))
                }
            });
            let one_lock = best.lock.iter().filter(|lock| lock.keys.len() == 1);
            lines.extend(
                one_lock
                    .flat_map(|lock| &lock.keys)
                    .map(|key| format!("It follows the lock '{key}'.")),
            );
            let untested = finding.other_locks.iter().take(MAX_DROPPED);
            lines.extend(untested.map(|key| format!("No line was found for the further lock '{key}'.")));
            lines.extend(finding.bug.iter().map(|bug| format!("Seen already: {}.", bug.what)));
            lines.extend(
                others
                    .iter()
                    .find(|other| other.describe() != best.describe())
                    .map(|other| format!("A second source agrees: {}.", other.describe())),
            );
        }
        if table.contains_key("work") && !finding.has_selected_work {
            lines.push("Only leaders logged the line `work`. Remove this key if other replicas may log it too.".into());
        }
        if table.contains_key("begins") {
            lines.push("From `begins` to the work, no other replica may work. It must lie inside the lock.".into());
        }
        if table.contains_key("guessed") {
            let line = "With `guessed`, a run that contradicts these lines is judged only by its work and its grants.";
            lines.push(line.into());
        }
        let has_group = |key: &str, group: &str| table.get(key).is_some_and(|value| value.to_string().contains(group));
        if has_group("job", "<key") || has_group("writes", "<job>") {
            let line = "The key must name the tick or the task. A new value for each run cannot show a repeated job.";
            lines.push(line.into());
        }
        lines
    }

    /// Says what `table` lacks.
    fn advice(&self, table: &Table) -> Vec<String> {
        let finding = &self.finding;
        let has = |key: &str| table.contains_key(key);
        let mut lines = Vec::new();
        if !["work", "writes", "job"].into_iter().any(has) && self.client_url().is_none() {
            lines.push("These keys see no work, so a replica that works on after it has lost the lead passes.".into());
            lines
                .push("To check that, name the work with `splitbrain init --work TEXT`, or add work or writes.".into());
            lines.extend(finding.unread.iter().map(|why| format!("Some {why}.")));
        }
        if has("elected") && !has("deposed") {
            lines.push(String::from(match finding.exits {
                true => "The program exits when it loses the leadership, so the key `deposed` is not needed.",
                false => "No line about a step-down was found. If there is one, set the key `deposed`.",
            }));
        }
        lines.extend(
            finding
                .refusal
                .iter()
                .map(|why| format!("To judge the data, add [deploy.client]: {why}.")),
        );
        lines
    }

    /// Says what the service has shown, and what the user can add.
    fn attempts(&self) -> Vec<String> {
        let finding = &self.finding;
        let mut lines: Vec<_> = finding.obstacle.clone().into_iter().collect();
        let unclear = format!(
            "No choice was clear enough. If only one replica may do number {0}, select it with --pick {0}.",
            finding.question.suggested
        );
        lines.push(String::from(
            match (finding.hosts.is_empty(), finding.dropped.is_empty()) {
                (true, _) => {
                    "No two hosts run the same program. Add replicas, or name them in the key candidates of [compose]."
                }
                _ if !finding.question.choices.is_empty() => &unclear,
                (_, true) => "All replicas showed the same, in their output and on their ports. Did one of them lead?",
                _ => "No signal was proven. These were dropped, the best guess first:",
            },
        ));
        for (signal, why) in finding.dropped.iter().take(MAX_DROPPED) {
            lines.push(format!("{}: {why}.", signal.describe()));
            let keys = to_table(&signal.observe);
            lines.extend(
                in_order(&keys)
                    .into_iter()
                    .map(|(key, value)| format!("  {key} = {value}")),
            );
        }
        lines.extend(
            finding
                .refusal
                .iter()
                .map(|why| format!("{why}. Write its URL in [deploy.client].")),
        );
        lines.extend(finding.unread.iter().map(|why| format!("Some {why}.")));
        lines.push(
            "Name a piece of a line or a request with --work, --job or --elected, or write the keys yourself.".into(),
        );
        lines.push("For a job that runs once an hour or a night, add --schedule.".into());
        lines
    }

    /// Describes the measured failovers in one sentence.
    pub fn failovers(&self) -> String {
        let Some(kill) = self.failover(FaultKind::Kill) else {
            return "No failover was measured.".into();
        };
        let seconds = |time: Nanos| format!("{:.1} s", time.as_secs_f64());
        let partition = self.failover(FaultKind::Partition);
        if self.finding.is_selected && partition.is_none() {
            return format!("Failover: {} after a kill.", seconds(kill));
        }
        let cut = partition.map_or("none".into(), seconds);
        format!("Failover: {} after a kill, {cut} in a partition.", seconds(kill))
    }
}

fn has_own_faults(draft: &Plan) -> bool {
    !draft.faults.kinds.is_empty() || !draft.script.is_empty()
}

fn with_relative_paths(mut plan: Plan, folder: &Path) -> Plan {
    let deploy = &mut plan.deploy;
    deploy
        .manifests
        .iter_mut()
        .for_each(|path| *path = relative_to(folder, path));
    let own = deploy
        .programs_mut()
        .flat_map(|program| program.files.iter_mut().chain(&mut program.folder));
    let paths = own.chain(&mut plan.ssh.inventory).chain([&mut plan.compose.file]);
    paths
        .filter(|path| !path.is_empty())
        .for_each(|path| *path = relative_to(folder, path));
    plan
}

fn to_table(value: impl serde::Serialize) -> Table {
    Table::try_from(value).expect("serialization to TOML cannot fail")
}

fn take_table(table: &mut Table, key: &str) -> Table {
    match table.remove(key) {
        Some(Value::Table(inner)) => inner,
        _ => Table::new(),
    }
}

fn in_order(table: &Table) -> Vec<(&String, &Value)> {
    let mut all: Vec<_> = table.into_iter().collect();
    all.sort_by_key(|(key, _)| {
        SIGNAL_KEYS
            .iter()
            .position(|known| *known == key.as_str())
            .unwrap_or(usize::MAX)
    });
    all
}

/// Returns the keys of `plan` that do not have their default value.
fn changed_keys(plan: &Plan) -> Table {
    fn remove_equal(table: &mut Table, defaults: &Table) {
        table.retain(|key, value| match (value, defaults.get(key)) {
            (Value::Table(inner), Some(Value::Table(defaults))) => {
                remove_equal(inner, defaults);
                !inner.is_empty()
            }
            (value, default) => Some(&*value) != default,
        });
    }
    let mut defaults = Plan::new(&plan.system, Environment::Local);
    defaults.deploy.server_system = Some(String::new());
    let mut table = to_table(plan);
    remove_equal(&mut table, &to_table(defaults));
    table.retain(|key, value| key != "name" || value.as_str() != Some(""));
    table
}

/// Returns the path of `file` relative to `folder`, or its absolute path if it lies elsewhere.
fn relative_to(folder: &Path, file: &str) -> String {
    let absolute = |path: &Path| std::path::absolute(Path::new(".").join(path)).unwrap_or_else(|_| path.into());
    let file = absolute(file.as_ref());
    let path = file
        .strip_prefix(absolute(folder))
        .unwrap_or(&file)
        .display()
        .to_string();
    if path.is_empty() { ".".into() } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::init::inquiry::{Failover, Finding, Signal};
    use crate::plan_file::parse;
    use splitbrain_core::deploy::Observe;

    #[test]
    fn the_text_is_the_draft_with_the_signal_and_the_timeout() {
        let draft = "candidates = 4\n[deploy]\nservers = 'redis'\n[deploy.candidate]\ncommand = '''a \"b\"\nc'''\n\
                     files = ['sub/a']\nenv = { A = '1' }";
        let draft = parse(draft).unwrap();
        let signal: Observe = toml::from_str(r#"elected = "it's \"me\" \\d""#).unwrap();
        let mut proven = Signal::default();
        proven.observe = signal.clone();
        let failover = |fault, millis| Failover {
            fault,
            time: Nanos::millis(millis),
        };
        let finding = Finding {
            proven: vec![proven],
            failovers: vec![failover(FaultKind::Kill, 200), failover(FaultKind::Partition, 2900)],
            repeats_election: true,
            ..Finding::default()
        };
        let discovery = Discovery {
            finding,
            ..Discovery::default()
        };
        let plan = parse(&discovery.plan_text(&draft, Path::new("sub"))).unwrap();
        let mut expected = draft.deploy.candidate.clone();
        expected.observe = Some(signal);
        expected.files = vec!["a".into()];
        assert_eq!((plan.candidates, plan.deploy.candidate), (4, expected));
        assert_eq!(plan.deploy.failure_timeout, Some(Nanos::secs(4)));
        assert!(plan.deploy.promises.is_empty());
        assert_eq!(
            (plan.faults.lasting, plan.time_limit),
            (Nanos::secs(12), Nanos::secs(80))
        );
    }
}
