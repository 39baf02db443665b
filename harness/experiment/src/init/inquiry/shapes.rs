//! Finds signals in lines that several replicas log: locks that are released, semaphores and keys.
use super::proof::{TOLERANCE, Timeline};
use super::recording::View;
use super::signal::Signal;
use super::wording::known;
use super::wording::message::{message, message_field};
use super::wording::phrases::Phrase;
use super::wording::words::{self, Rank};
use regex::{Regex, escape};
use splitbrain_core::{Name, Nanos};
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

pub(super) const TIME: &str = r"(?:\d{4}-\d\d-\d\d[ T])?\d\d:\d\d:\d\d";
const WORD: &str = r"\w(?:[\w.:/-]*\w)?";
static TOKEN: LazyLock<Regex> = LazyLock::new(|| Regex::new(&format!(r"{TIME}|{WORD}")).expect("the pattern is valid"));
/// Number of words after a key that its pattern contains. It contains twice as many before the key.
const CONTEXT: usize = 3;
/// Fewest lines from which turns follow.
pub(super) const TURNS: usize = 4;
/// Most statements that are tried for one purpose.
const TRIES: usize = 8;
/// Tolerance for lines without telling words. Short independent jobs would never overlap for [`TOLERANCE`].
const STRICT: Nanos = Nanos::millis(150);

/// The lines of one log statement.
struct Statement<'a> {
    example: &'a str,
    lines: Vec<(Nanos, Name)>,
    election: OnceCell<Option<String>>,
    step_down: OnceCell<Option<String>>,
}

impl Statement<'_> {
    /// Returns the pattern if the words state an election.
    fn election(&self) -> Option<&String> {
        let find = || Phrase::stated(self.example, words::rank_election).map(|phrase| phrase.pattern());
        self.election.get_or_init(find).as_ref()
    }

    /// Returns the pattern if the words state a step-down.
    fn step_down(&self) -> Option<&String> {
        let find = || Phrase::stated(self.example, words::rank_step_down).map(|phrase| phrase.pattern());
        self.step_down.get_or_init(find).as_ref()
    }
}

/// The statements of a service, in the order of their first lines.
pub(super) struct Statements<'a> {
    view: View<'a>,
    all: Vec<Statement<'a>>,
}

/// Returns the times between consecutive `times`.
pub(super) fn gaps(times: impl Iterator<Item = Nanos> + Clone) -> impl Iterator<Item = Nanos> {
    times.clone().zip(times.skip(1)).map(|(earlier, later)| later - earlier)
}

fn count_hosts(hosts: impl Iterator<Item = Name>) -> usize {
    hosts.collect::<BTreeSet<_>>().len()
}

impl<'a> Statements<'a> {
    pub fn new(view: View<'a>) -> Statements<'a> {
        let mut numbers = BTreeMap::new();
        let mut all = Vec::new();
        for (time, host, example) in view.lines() {
            let number = *numbers
                .entry(splitbrain_systems::definitions::signal::line_shape(example))
                .or_insert(all.len());
            if number == all.len() {
                all.push(Statement {
                    example,
                    lines: Vec::new(),
                    election: OnceCell::new(),
                    step_down: OnceCell::new(),
                });
            }
            all[number].lines.push((time, host));
        }
        all.retain(|statement| !Phrase::whole(statement.example).is_empty());
        Statements { view, all }
    }

    /// Returns each best pattern that `of` finds, with its first statement.
    fn stated(&self, of: for<'s> fn(&'s Statement) -> Option<&'s String>) -> Vec<(String, &Statement<'a>)> {
        let mut known = BTreeSet::new();
        let found = self
            .all
            .iter()
            .filter_map(|statement| Some((of(statement)?.clone(), statement)));
        found.filter(|(pattern, _)| known.insert(pattern.clone())).collect()
    }

    /// Returns the best pattern of each statement whose words state an election.
    pub fn election_patterns(&self) -> Vec<String> {
        self.stated(|statement| statement.election())
            .into_iter()
            .map(|(pattern, _)| pattern)
            .collect()
    }

    /// Returns the shortest pattern that matches only lines like those of `statement`.
    fn pattern(&self, statement: &Statement) -> String {
        let whole = Phrase::whole(statement.example);
        let is_exact = |phrase: &Phrase| {
            self.all
                .iter()
                .all(|statement| phrase.matches(statement.example) == whole.matches(statement.example))
        };
        let mut choices = Phrase::choices(statement.example, |_| Rank::Unrelated).into_iter();
        choices
            .find(|(_, phrase)| is_exact(phrase))
            .map_or(whole.pattern(), |(_, phrase)| phrase.pattern())
    }

    /// Returns the patterns that can stand for the statement of `example`, the best one first.
    pub fn patterns_of(&self, example: &str) -> Vec<String> {
        let statement = self.all.iter().find(|statement| statement.example == example);
        let stated = statement.and_then(|statement| statement.election().cloned());
        stated
            .into_iter()
            .chain(statement.map(|statement| self.pattern(statement)))
            .collect()
    }

    /// Returns an example of each statement whose first line follows a grant.
    pub fn after_grants(&self) -> impl Iterator<Item = &'a str> {
        let follows = |statement: &&Statement| self.view.grants().any(|grant| grant.explains(statement.lines[0]));
        let found = self
            .all
            .iter()
            .filter(follows)
            .filter(|statement| known::lines(statement.example).is_none());
        found.take(TRIES * 3).map(|statement| statement.example)
    }

    /// Returns the patterns of the statements that `host` was the first to log, from `start` to `end`.
    pub fn patterns_from(&self, (start, host): (Nanos, Name), end: Nanos) -> Vec<String> {
        let is_inside =
            |statement: &&Statement| statement.lines[0].1 == host && (start..=end).contains(&statement.lines[0].0);
        let found = self.all.iter().filter(is_inside).rev().take(TRIES);
        let mut patterns: Vec<_> = found
            .map(|statement| {
                statement
                    .step_down()
                    .cloned()
                    .unwrap_or_else(|| self.pattern(statement))
            })
            .collect();
        patterns.reverse();
        patterns
    }

    fn repeated(&self, times: usize) -> Vec<&Statement<'a>> {
        let mut found: Vec<_> = self
            .all
            .iter()
            .filter(|statement| statement.lines.len() >= times)
            .collect();
        found.sort_by_key(|statement| Reverse(statement.lines.len()));
        found.truncate(TRIES * 3);
        found
    }

    /// Returns the signals that fit the recording.
    pub fn signals(&self) -> Vec<Signal> {
        let stated = self.stated(|statement| statement.election());
        let stated = stated
            .iter()
            .filter(|(_, statement)| known::lines(statement.example).is_none())
            .take(TRIES * 2);
        let mut found: Vec<_> = stated
            .filter_map(|(pattern, statement)| {
                let plain = Signal::of_lines(pattern.clone(), None, Rank::Stated);
                self.turns(&plain, statement)
                    .or_else(|| self.keys(statement))
                    .or_else(|| self.with_losses(plain.clone()))
                    .or_else(|| self.semaphore(plain))
            })
            .collect();
        for statement in self.repeated(TURNS) {
            let pattern = self.pattern(statement);
            let rank = words::rank_election(&pattern).max(Rank::Related);
            let plain = Signal::of_lines(pattern, None, rank);
            if !found.iter().any(|signal| signal.is_released) {
                found.extend(self.turns(&plain, statement));
            }
        }
        let mut known = Vec::new();
        found.retain(|signal| {
            known.push(signal.clone());
            !known[..known.len() - 1].contains(signal)
        });
        found
    }

    fn fits(&self, signal: &Signal, tolerance: Nanos) -> bool {
        let timeline = Timeline::new(signal, self.view);
        timeline.leader().is_some() && timeline.crowd(tolerance, |_, _| true).is_none()
    }

    /// Returns `signal` if it fits, possibly with a line that states a step-down.
    fn with_losses(&self, signal: Signal) -> Option<Signal> {
        let losses = self.stated(|statement| statement.step_down()).into_iter().take(TRIES);
        let with_line = losses.map(|(pattern, _)| signal.with_deposed(&pattern));
        std::iter::once(signal.clone())
            .chain(with_line)
            .find(|signal| self.fits(signal, TOLERANCE))
    }

    /// Two leaders without a fault are a bug, unless the program calls them the holders of a semaphore.
    fn semaphore(&self, signal: Signal) -> Option<Signal> {
        let is_shared = words::names_semaphore(signal.observe.elected.as_ref()?);
        let numbers = (2..self.view.hosts.len()).filter(|_| is_shared);
        let mut signals = numbers.map(|holders| Signal {
            holders,
            ..signal.clone()
        });
        signals.find_map(|signal| self.with_losses(signal))
    }

    /// Returns the signal of a lock that the replicas take at `taken`, and release at a later statement.
    fn turns(&self, plain: &Signal, taken: &Statement) -> Option<Signal> {
        let starts = Timeline::new(plain, self.view).matches(plain.observe.elected.as_ref()?);
        if starts.len() < TURNS || count_hosts(starts.iter().map(|(_, host)| *host)) < 2 {
            return None;
        }
        let is_granted = |start: &&(Nanos, Name)| self.view.grants().any(|grant| grant.explains(**start));
        let are_granted = starts.iter().filter(is_granted).count() * 2 > starts.len();
        let others = self
            .repeated(TURNS - 1)
            .into_iter()
            .filter(|statement| statement.example != taken.example);
        let signals = others.filter_map(|statement| {
            let pattern = self.pattern(statement);
            let signal = Signal {
                is_released: true,
                ..plain.with_deposed(&pattern)
            };
            let reigns = signal.reigns(self.view);
            let held = reigns.iter().map(|reign| reign.end.min(self.view.now()) - reign.start);
            let held = held.fold(Nanos::ZERO, |sum, time| sum + time);
            let is_stated = words::rank_step_down(&pattern) >= Rank::Stated;
            // Without words, only a lock that is nearly always held shows that the replicas wait for each other.
            let is_busy = held * 5 > (self.view.now() - starts[0].0) * 3 && reigns.len() > TURNS;
            let fits = match plain.rank >= Rank::Stated {
                true => self.fits(&signal, TOLERANCE) || (is_stated && are_granted),
                false => is_busy && self.fits(&signal, STRICT),
            };
            // A line that a holder repeats does not end its turn.
            let ends = Timeline::new(&signal, self.view).matches(&pattern).len();
            let alternates =
                reigns.len() == starts.len() && ends <= reigns.len() && !reigns.iter().any(|reign| reign.is_repeated);
            (fits && alternates).then_some((is_stated, held, signal))
        });
        let (.., signal) = signals.max_by_key(|(is_stated, held, _)| (*is_stated, *held))?;
        Some(self.turns_of_keys(&signal).unwrap_or(signal))
    }

    /// Returns the signal of all locks, if a word in both lines of `signal` names one of several locks.
    fn turns_of_keys(&self, signal: &Signal) -> Option<Signal> {
        let elected = signal.observe.elected.as_ref()?;
        let deposed = signal.observe.deposed.as_ref()?;
        let words = elected.rsplit(|c: char| !c.is_alphanumeric());
        words
            .filter(|word| word.len() > 1 && deposed.contains(word))
            .find_map(|word| {
                let with_key = |pattern: &str| Some(pattern.replacen(word, &format!("(?P<key>{WORD})"), 1));
                let mut keyed = signal.clone();
                keyed.observe.elected = with_key(elected);
                keyed.observe.deposed = with_key(deposed);
                let keys: BTreeSet<_> = keyed.reigns(self.view).into_iter().map(|reign| reign.key).collect();
                (keys.len() > 1 && self.fits(&keyed, STRICT)).then_some(keyed)
            })
    }

    /// Returns a signal in which one word of `statement` names what the replica leads.
    fn keys(&self, statement: &Statement) -> Option<Signal> {
        shard_patterns(statement.example, &|_| true)
            .into_iter()
            .find_map(|pattern| {
                if words::rank_election(&pattern) < Rank::Stated {
                    return None;
                }
                let signal = Signal::of_lines(pattern, None, Rank::Stated);
                let has_several = |signal: &Signal| {
                    let open = signal.reigns(self.view).into_iter().filter(|reign| reign.is_open());
                    open.map(|reign| reign.key).collect::<BTreeSet<_>>().len() > 1
                };
                // The search for a loss reads the recording once for each pattern, and can only end reigns.
                let signal = Some(signal).filter(has_several)?;
                let signal = self.with_lost_keys(&signal).unwrap_or(signal);
                (has_several(&signal) && self.fits(&signal, TOLERANCE)).then_some(signal)
            })
    }

    /// Returns `signal` with the line that ends most reigns of its keys, or else with a line that ends all of them.
    pub fn with_lost_keys(&self, signal: &Signal) -> Option<Signal> {
        let ends = |signal: &Signal| {
            signal
                .reigns(self.view)
                .iter()
                .map(|reign| reign.end)
                .collect::<Vec<_>>()
        };
        let losses = self.stated(|statement| statement.step_down());
        let before = ends(signal);
        let has_key = signal
            .observe
            .deposed
            .as_ref()
            .is_some_and(|pattern| pattern.contains("(?P<key>"));
        let held: BTreeSet<_> = signal.reigns(self.view).into_iter().map(|reign| reign.key).collect();
        let keyed = losses
            .iter()
            .filter(|_| !has_key)
            .flat_map(|(_, statement)| shard_patterns(statement.example, &|word| held.contains(word)));
        let best = |patterns: Vec<String>| {
            let signals = patterns.into_iter().map(|pattern| signal.with_deposed(&pattern));
            let changes = |signal: &Signal| ends(signal).iter().zip(&before).filter(|(new, old)| new != old).count();
            signals.filter(|signal| changes(signal) > 0).max_by_key(changes)
        };
        best(keyed.collect()).or_else(|| best(losses.iter().map(|(pattern, _)| pattern.clone()).collect()))
    }
}

/// Returns a pattern for each word that can name what a replica leads. Many statements share a field of JSON or logfmt,
/// so its pattern also has the message.
pub(super) fn shard_patterns(line: &str, accepts: &dyn Fn(&str) -> bool) -> Vec<String> {
    let text = message_field(line).map(|text| Phrase::whole(text).pattern());
    let matches = |pattern: &str, text: &str| Regex::new(pattern).is_ok_and(|regex| regex.is_match(text));
    let with_message = |pattern: String| {
        let own = text.iter().filter(|own| !own.is_empty());
        let mut variants = own.flat_map(|own| [format!("{own}.*{pattern}"), format!("{pattern}.*{own}")]);
        variants
            .find(|variant| matches(variant, line))
            .unwrap_or(pattern.clone())
    };
    key_patterns(line, accepts).into_iter().map(with_message).collect()
}

/// Returns a pattern for each word of the message that follows a constant word.
fn key_patterns(line: &str, accepts: &dyn Fn(&str) -> bool) -> Vec<String> {
    let message = message(line);
    let tokens: Vec<_> = TOKEN.find_iter(&message).collect();
    let is_constant = |from: usize, to: usize| !message[from..to].contains(|c: char| c == '\t' || c.is_ascii_digit());
    let pattern = |(n, token): (usize, &regex::Match)| {
        let mut before = tokens[n.saturating_sub(CONTEXT * 2)..n]
            .iter()
            .map(|token| token.start());
        let start = before.find(|start| is_constant(*start, token.start()))?;
        let after = tokens[n + 1..].iter().take(CONTEXT).map(|token| token.end());
        let end = after.rev().find(|end| is_constant(token.end(), *end));
        let left = &line[start..token.start()];
        let right = &line[token.end()..end.unwrap_or(token.end())];
        let is_epoch = words::names_epoch(tokens[n - 1].as_str());
        let is_key = accepts(token.as_str()) && !is_epoch && !words::is_no_key(token.as_str());
        is_key.then(|| format!("{}(?P<key>{WORD}){}", escape(left), escape(right)))
    };
    tokens.iter().enumerate().rev().filter_map(pattern).collect()
}
