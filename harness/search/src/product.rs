//! Covers the product of who, fault, duration and load, and then the ordered pairs of such faults.
//!
//! Each combination is a small scenario. It counts as *covered* when an episode has injected it with an effect. A
//! mechanism that never has an effect on the system, such as failing DNS queries, leaves the product.
use crate::scenario::{Case, Scenario, Stage};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::{Rng, rng_for_label};
use std::collections::{BTreeMap, BTreeSet};

/// Targets, and whether they can lead.
const WHO: [(&str, bool); 5] = [
    ("leader", true),
    ("standby", true),
    ("standbys", true),
    ("servers", false),
    ("server", false),
];
/// Keys of each fault, and whether it is only for hosts that can lead.
const FAULTS: [(&str, bool); 17] = [
    ("fault = 'kill'", false),
    ("fault = 'pause'", false),
    ("fault = 'terminate'", false),
    ("fault = 'cpu', cpu.percent = 5", false),
    ("fault = 'partition'", false),
    ("fault = 'partition', shape = 'one-way'", false),
    ("fault = 'partition', reject = true", false),
    ("fault = 'packet', packets.delay = 'latency'", false),
    (
        "fault = 'connection', connection = { mode = 'reset', which = 'all' }",
        false,
    ),
    (
        "fault = 'connection', connection = { mode = 'blackhole', which = 'all' }",
        false,
    ),
    (
        "fault = 'connection', connection = { mode = 'drop-reply', which = 'all' }",
        false,
    ),
    ("fault = 'connection', connection.answer = '429'", true),
    ("fault = 'connection', connection.answer = '500'", true),
    ("fault = 'connection', connection.answer = 'read-only'", true),
    ("fault = 'dns'", true),
    (
        "fault = 'clock', clock = { clocks = 'realtime', offset = 'skew' }",
        true,
    ),
    (
        "fault = 'clock', clock = { clocks = 'realtime', offset = '-skew' }",
        true,
    ),
];
/// Shortest and longest duration below, near and above the timeout.
const DURATIONS: [(&str, &str); 3] = [("0.1T", "0.7T"), ("0.8T", "1.2T"), ("2T", "N + 2T + 1s")];
const OTHER_TIMES: &str =
    "times.latency = { usual = '0.1T', most = '1.2T' }\ntimes.skew = { usual = 'T', most = '20T' }";
/// Number of faults without an effect after which a mechanism that never had one is left out.
const IDLE_LIMIT: u32 = 2;
/// Number of episodes that a combination gets to have an effect.
const MAX_ATTEMPTS: u8 = 2;

/// The faults of one episode, as indices of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// One fault under one load.
    Single(usize, usize),
    /// The second fault begins during the first one, or shortly after it.
    Pair(usize, usize),
}

/// Numbers of covered and of all combinations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// Number of combinations that had an effect.
    pub covered: u64,
    /// Number of combinations that apply to the system.
    pub all: u64,
}

/// Records which mechanisms of faults have an effect on the system.
#[derive(Default)]
pub struct Mechanisms {
    effective: BTreeSet<String>,
    idle: BTreeMap<String, u32>,
}

impl Mechanisms {
    fn name(fault: &ScheduledFault) -> String {
        let answer = fault.failing_requests();
        match answer.map(|requests| requests.answer.http_status()) {
            Some(Some(_)) => "errors of HTTP".into(),
            Some(None) => "read-only".into(),
            None if fault.reject => "reject".into(),
            None => fault.fault.name().into(),
        }
    }

    /// Notes whether an injected fault had an effect.
    pub fn note(&mut self, fault: &ScheduledFault, had_effect: bool) {
        match had_effect {
            true => _ = self.effective.insert(Mechanisms::name(fault)),
            false => *self.idle.entry(Mechanisms::name(fault)).or_default() += 1,
        }
    }

    /// Leaves out the mechanism of `fault`, unless it has an effect elsewhere.
    pub fn rule_out(&mut self, fault: &ScheduledFault) {
        self.idle.insert(Mechanisms::name(fault), IDLE_LIMIT);
    }

    /// Returns `true` if faults like this one have never had an effect.
    pub fn is_idle(&self, fault: &ScheduledFault) -> bool {
        let name = Mechanisms::name(fault);
        !self.effective.contains(&name) && self.idle.get(&name) >= Some(&IDLE_LIMIT)
    }
}

/// State of the coverage.
pub struct Product {
    /// Each combination of who, fault and duration, with an example of its fault.
    faults: Vec<(Case, ScheduledFault)>,
    /// For each load, the faults that wait for an episode.
    waiting: Vec<Vec<usize>>,
    attempts: BTreeMap<(usize, usize), u8>,
    singles: BTreeSet<(usize, usize)>,
    pairs: BTreeSet<(usize, usize)>,
    rng: Rng,
}

impl Product {
    /// Creates the product with `loads` levels of load, of the faults that `is_possible` accepts.
    pub fn new(
        stage: &Stage,
        loads: usize,
        seed: u64,
        mut is_possible: impl FnMut(&ScheduledFault) -> bool,
    ) -> Product {
        let mut faults = Vec::new();
        let mut rng = rng_for_label(seed, "product");
        let who = WHO
            .iter()
            .filter(|(who, _)| *who != "standbys" || stage.candidates.len() > 2);
        for (who, can_lead) in who {
            for (keys, _) in FAULTS.iter().filter(|(_, needs_lead)| *can_lead || !needs_lead) {
                for (least, most) in DURATIONS {
                    let text = format!(
                        "incident = ''\n{OTHER_TIMES}\ntimes.outage = {{ usual = '{least}', most = '{most}' }}\n\
                         script = [{{ {keys}, target = '{who}', lasting = 'outage' }}]"
                    );
                    let scenario: Scenario = toml::from_str(&text).expect("a test parses each combination");
                    for case in scenario.cases(stage).unwrap_or_default() {
                        let example = case
                            .usual_script(stage, &mut rng)
                            .ok()
                            .and_then(|mut script| script.pop());
                        faults.extend(example.filter(&mut is_possible).map(|example| (case, example)));
                    }
                }
            }
        }
        let mut waiting = vec![(0..faults.len()).collect::<Vec<_>>(); loads];
        waiting.iter_mut().for_each(|list| list.shuffle(&mut rng));
        Product {
            faults,
            waiting,
            attempts: BTreeMap::new(),
            singles: BTreeSet::new(),
            pairs: BTreeSet::new(),
            rng,
        }
    }

    fn usable(&self, mechanisms: &Mechanisms) -> Vec<usize> {
        (0..self.faults.len())
            .filter(|index| !mechanisms.is_idle(&self.faults[*index].1))
            .collect()
    }

    /// Returns the level of load for the next run: the one with the most waiting faults.
    pub fn next_load(&self) -> usize {
        let loads = (0..self.waiting.len()).rev();
        loads.max_by_key(|load| self.waiting[*load].len()).unwrap_or(0)
    }

    /// Returns the next selection for a run with this load, and the scripts of its one or two faults.
    pub fn next(
        &mut self,
        load: usize,
        stage: &Stage,
        mechanisms: &Mechanisms,
    ) -> Option<(Selection, Vec<Vec<ScheduledFault>>)> {
        let usable = self.usable(mechanisms);
        let single = std::iter::from_fn(|| self.waiting[load].pop()).find(|index| usable.contains(index));
        let (selection, indices) = match single {
            Some(index) => (Selection::Single(index, load), vec![index]),
            None => {
                let mut draw = || Some((*usable.choose(&mut self.rng)?, *usable.choose(&mut self.rng)?));
                let drawn: Vec<_> = std::iter::from_fn(&mut draw).take(8).collect();
                let (first, second) = *drawn.iter().find(|pair| !self.pairs.contains(pair)).or(drawn.first())?;
                (Selection::Pair(first, second), vec![first, second])
            }
        };
        let script = |index: usize| self.faults[index].0.varied_script(stage, &mut self.rng).ok();
        Some((selection, indices.into_iter().filter_map(script).collect::<Vec<_>>()))
    }

    /// Notes how many faults of an episode had an effect. `None` says that the run has ended before the episode.
    pub fn note(&mut self, selection: Selection, effective: Option<usize>) {
        match (selection, effective) {
            (Selection::Single(index, load), Some(1..)) => _ = self.singles.insert((index, load)),
            (Selection::Single(index, load), _) => {
                let attempts = self.attempts.entry((index, load)).or_default();
                *attempts += u8::from(effective.is_some());
                if *attempts < MAX_ATTEMPTS {
                    let position = self.rng.random_range(0..=self.waiting[load].len());
                    self.waiting[load].insert(position, index);
                }
            }
            (Selection::Pair(first, second), Some(2..)) => _ = self.pairs.insert((first, second)),
            (Selection::Pair(..), _) => {}
        }
    }

    /// Returns the coverage of the single faults under each load, and that of the ordered pairs.
    pub fn shares(&self, mechanisms: &Mechanisms) -> [Share; 2] {
        let usable = self.usable(mechanisms).len();
        let share = |covered: usize, all: usize| Share {
            covered: covered as u64,
            all: all as u64,
        };
        [
            share(self.singles.len(), usable * self.waiting.len()),
            share(self.pairs.len(), usable * usable),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::FaultKind;

    #[test]
    fn each_effective_combination_is_covered_once_before_the_pairs_begin() {
        let stage = Stage::example();
        let mut mechanisms = Mechanisms::default();
        let mut product = Product::new(&stage, 2, 1, |fault| fault.fault != FaultKind::Cpu);
        // 16 faults on 3 choices of candidates, and 10 faults on all and on one of the servers of 2 roles.
        assert_eq!(product.shares(&mechanisms)[0].all, (16 * 3 + 10 * 4) * 3 * 2);
        let mut episodes = 0;
        loop {
            let (selection, scripts) = product.next(product.next_load(), &stage, &mechanisms).unwrap();
            if let Selection::Pair(..) = selection {
                product.note(selection, Some(scripts.len()));
                break;
            }
            let has_effect = scripts[0][0].fault != FaultKind::Dns;
            mechanisms.note(&scripts[0][0], has_effect);
            episodes += 1;
            // Each tenth run ends before its episode.
            product.note(selection, (episodes % 10 > 0).then_some(usize::from(has_effect)));
        }
        let [singles, pairs] = product.shares(&mechanisms);
        let faults = (15 * 3 + 10 * 4) * 3;
        assert_eq!([singles.covered, singles.all], [faults * 2; 2]);
        assert_eq!([pairs.covered, pairs.all], [1, faults * faults]);
        assert!(episodes < faults * 2 * 10 / 9 + 5, "{episodes}");
    }
}
