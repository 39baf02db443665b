//! Checks the keys `schedule` and `time-zone`, and selects the dates of a run.
//!
//! A run lies in the future, because clocks can only skip forward. It begins on a Tuesday, so that its first ticks are
//! working days, or else one tick before a change of the time.
//!
//! If the dialects disagree about the days, the first tick is one that only our reading has. A program with another
//! reading then ends the run there. Later, its jobs would seem to be missing or repeated.
mod celery;
mod dialects;

use dialects::{Expression, Side};
use jiff::civil::{DateTime, Weekday};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};
use splitbrain_core::calendar::{Tick, TimeChange};
use splitbrain_core::deploy::Deploy;
use splitbrain_core::sources::{Cadence, Sources, has_key_group};
use splitbrain_core::{Nanos, Plan};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 366 * DAY;
/// Enough for the longest time limit with a tick in each minute.
const MAX_TICKS: usize = 1500;
/// Number of ticks that a run with one episode can need.
const MIN_TICKS: usize = 5;
/// Ticks with this distance are *rare*: no built-in scenario moves a job by half of it.
const RARE: i64 = 6 * HOUR;
/// Seconds that the programs get for their start, besides the failure timeout.
const START: i64 = 300;

/// The dates of one run.
pub(crate) struct Dates {
    /// Unix time of the start.
    #[cfg_attr(not(feature = "hosts"), allow(dead_code))]
    pub start: Nanos,
    pub ticks: Vec<Tick>,
}

/// All times are Unix seconds.
struct Schedule {
    expression: Expression,
    zone: TimeZone,
}

struct Change {
    kind: TimeChange,
    /// Start of the local times that are repeated, or end of those that are left out.
    from: i64,
    offsets: [Offset; 2],
}

fn stamp(time: i64) -> Timestamp {
    Timestamp::from_second(time).expect("the time is before the year 9999")
}

impl Schedule {
    fn parse(expression: &str, zone: &str) -> Result<Schedule, String> {
        let expression = Expression::parse(expression)?;
        let zone = expression.zone.as_deref().unwrap_or(zone);
        let known = if zone.eq_ignore_ascii_case("UTC") {
            Ok(TimeZone::UTC)
        } else {
            TimeZone::get(zone)
        };
        let zone = known.map_err(|_| {
            format!("unknown time-zone {zone:?}: expected a name such as \"Europe/Berlin\", from the package tzdata")
        })?;
        Ok(Schedule { expression, zone })
    }

    fn local(&self, time: i64) -> ZonedDateTime {
        stamp(time).to_zoned_datetime(self.zone.clone())
    }

    fn nearest(&self, time: i64, side: Side) -> Option<i64> {
        let tick = self
            .expression
            .reading
            .nearest(&self.local(time), side, ZonedDateTime::date)?;
        Some(tick.timestamp().as_second())
    }

    fn after(&self, time: i64) -> Option<i64> {
        self.nearest(time, Side::After)
    }

    /// Returns the changes of the time in the two years after `time`.
    fn changes(&self, time: i64) -> impl Iterator<Item = Change> {
        let times = self
            .zone
            .following(stamp(time))
            .map(|transition| transition.timestamp().as_second());
        times.take_while(move |at| *at < time + 2 * YEAR).filter_map(|at| {
            let offsets = [at - 1, at].map(|at| self.zone.to_offset(stamp(at)));
            let shift = i64::from(offsets[1].seconds() - offsets[0].seconds());
            let kind = if shift > 0 {
                TimeChange::Forward
            } else {
                TimeChange::Back
            };
            (shift != 0).then_some(Change {
                kind,
                from: at + shift.min(0),
                offsets,
            })
        })
    }

    /// Returns the first tick of a run that begins after `now`.
    fn first(&self, change: Option<TimeChange>, now: i64) -> Option<i64> {
        if let Some(kind) = change {
            let changes = self.changes(now).filter(|change| change.kind == kind);
            return changes
                .filter_map(|change| self.nearest(change.from - 1, Side::Before))
                .find(|tick| *tick > now + DAY);
        }
        let is_fault_free = |time: &i64| self.changes(*time - DAY).all(|change| change.from > *time + 14 * DAY);
        let is_plain = |day: &i64| self.local(*day).weekday() == Weekday::Tuesday && is_fault_free(day);
        let first_since = |day| self.after(self.local(day).start_of_day().ok()?.timestamp().as_second() - 1);
        let tuesday = (2..366).map(|days| now + days * DAY).find(is_plain)?;
        let is_shared = |tick: &i64| self.expression.alternative_has_day(self.local(*tick).date());
        let first = first_since(tuesday)?;
        if !is_shared(&first) {
            return Some(first);
        }
        let mut later = (1..366).filter_map(|days| first_since(tuesday + days * DAY));
        later
            .find(|tick| !is_shared(tick) && is_fault_free(tick))
            .or(Some(first))
    }

    /// Describes the tick at `due`, which follows that at `previous`.
    fn tick(&self, start: i64, previous: Option<i64>, due: i64, is_frequent: bool) -> Tick {
        let date = |time: i64| Nanos::secs((time - start).max(0).cast_unsigned());
        let is_recent = |change: &Change| previous.is_some_and(|previous| previous < change.from) && change.from <= due;
        let change = self.changes(due - DAY).next().filter(is_recent);
        // A local time that does not occur is due at the change.
        let stated = match previous {
            Some(previous) if change.is_some() && !is_frequent => {
                let day_of = |time: &DateTime| time.date();
                self.expression
                    .reading
                    .nearest(&self.local(previous).datetime(), Side::After, day_of)
            }
            _ => None,
        };
        let local = stated.unwrap_or(self.local(due).datetime());
        let meanings = change
            .iter()
            .flat_map(|change| change.offsets)
            .filter_map(|offset| offset.to_timestamp(local).ok());
        let format = if local.second() == 0 {
            "%Y-%m-%d %H:%M"
        } else {
            "%Y-%m-%d %H:%M:%S"
        };
        Tick {
            name: local.strftime(format).to_string(),
            opens: date(due - if is_frequent || previous.is_none() { 1 } else { RARE / 2 }),
            due: date(due),
            alternatives: meanings
                .map(|timestamp| timestamp.as_second())
                .filter(|second| *second != due)
                .map(date)
                .collect(),
            change: change.map(|change| change.kind),
            is_frequent,
        }
    }
}

/// Returns the dates of a run that starts now, or `None` for a plan without a schedule.
pub(crate) fn dates(deploy: &Deploy) -> Result<Option<Dates>, String> {
    dates_after(deploy, Timestamp::now().as_second())
}

fn dates_after(deploy: &Deploy, now: i64) -> Result<Option<Dates>, String> {
    let (Some(expression), zone) = (&deploy.schedule, deploy.time_zone.as_deref().unwrap_or("UTC")) else {
        return Ok(None);
    };
    let schedule = Schedule::parse(expression, zone.trim())?;
    if deploy.time_change.is_some() && schedule.changes(now).next().is_none() {
        let zone = schedule.expression.zone.as_deref().unwrap_or(zone);
        return Err(format!(
            "the time of {zone} does not change: it needs a time-zone with summer time"
        ));
    }
    let times = std::iter::successors(schedule.first(deploy.time_change, now), |time| schedule.after(*time));
    let mut times = times.take_while(|time| *time < now + 30 * YEAR);
    let mut all: Vec<_> = times.by_ref().take(MAX_TICKS / 10).collect();
    let mut gaps: Vec<_> = all.windows(2).map(|pair| pair[1] - pair[0]).collect();
    gaps.sort_unstable();
    if all.len() < MIN_TICKS {
        return Err(format!(
            "the schedule {expression:?} has too few ticks in the future: check its day, month and year"
        ));
    } else if gaps[0] < 60 {
        return Err(format!(
            "the job of {expression:?} runs so often that a run can wait for it: remove schedule"
        ));
    }
    // Each change of the time can shorten one gap by an hour.
    let is_frequent = gaps[0] < RARE - HOUR || gaps[2] < RARE;
    all.extend(times.take(if is_frequent { MAX_TICKS } else { 0 }));
    let start = all[0] - START - deploy.failure_timeout.unwrap_or_default().as_secs_f64() as i64;
    let tick = |n: usize| schedule.tick(start, all[..n].last().copied(), all[n], is_frequent);
    Ok(Some(Dates {
        start: Nanos::secs(start.max(0).cast_unsigned()),
        ticks: (0..all.len()).map(tick).collect(),
    }))
}

/// Says which reading of the schedule applies and how to select another, if the dialects disagree about its days.
pub(crate) fn ambiguity(deploy: &Deploy) -> Option<String> {
    Expression::parse(deploy.schedule.as_deref()?).ok()?.ambiguity()
}

/// Returns an error with a remedy if a run cannot follow the schedule of the plan.
pub(crate) fn check(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    let signal = plan.deploy.judged_signal();
    let lacks_key = signal
        .and_then(|signal| signal.job.as_deref())
        .is_some_and(|job| !has_key_group(job));
    let problem = match dates(deploy)? {
        None if deploy.time_zone.is_some() || deploy.tick_at.is_some() || deploy.time_change.is_some() => {
            "time-zone, tick-at and time-change need a schedule: add one to [deploy], as in schedule = \"30 2 * * *\""
        }
        None => return Ok(()),
        _ if !plan.placement().allows_speed() => {
            "schedule moves the clocks of programs that the run starts on this machine: use local, docker, or a \
             compose file"
        }
        _ if Sources::of(plan).cadence != Cadence::Ticks && !deploy.is_discovery() => {
            "schedule needs the start of the job: add job to the table observe, or the group job to writes"
        }
        _ if deploy.failure_timeout.is_none() => "schedule needs failure-timeout: set it to the time of the job's lock",
        Some(dates) if dates.ticks[0].is_frequent && lacks_key => {
            "the ticks are less than 6 h apart, so job needs the group key for its tick, as in 'job (?P<key>\\S+)'"
        }
        Some(_) => {
            #[cfg(feature = "hosts")]
            ambiguity(deploy).into_iter().for_each(splitbrain_remote::note_once);
            return Ok(());
        }
    };
    Err(problem.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticks(schedule: &str, zone: &str, time_change: Option<TimeChange>) -> Result<Vec<Tick>, String> {
        let deploy = Deploy {
            schedule: Some(schedule.into()),
            time_zone: Some(zone.into()),
            time_change,
            ..Deploy::default()
        };
        let now: Timestamp = "2024-03-14T12:00:00Z".parse().unwrap();
        Ok(dates_after(&deploy, now.as_second())?.unwrap().ticks)
    }

    #[test]
    fn the_second_tick_lies_at_the_change_of_the_time() {
        for (schedule, change, name, minutes) in [
            ("30 2 * * *", None, "2024-04-03 02:30", vec![1440]),
            (
                "0 30 2 * * ?",
                Some(TimeChange::Back),
                "2024-10-27 02:30",
                vec![1500, 1440],
            ),
            (
                "0 2 * * *",
                Some(TimeChange::Back),
                "2024-10-27 02:00",
                vec![1500, 1440],
            ),
            (
                "30 2 * * *",
                Some(TimeChange::Forward),
                "2024-03-31 02:30",
                vec![1440, 1380, 1410],
            ),
            (
                "0 9 * * *",
                Some(TimeChange::Forward),
                "2024-03-31 09:00",
                vec![1440, 1380],
            ),
        ] {
            let ticks = ticks(schedule, "Europe/Berlin", change).unwrap();
            let since_first: Vec<_> = ticks[1]
                .dates()
                .map(|date| (date - ticks[0].due).0 / Nanos::secs(60).0)
                .collect();
            assert_eq!((&*ticks[1].name, ticks[1].change, since_first), (name, change, minutes));
            assert_eq!(
                (ticks[0].change, ticks[2].change, ticks[1].is_frequent),
                (None, None, false)
            );
        }
        assert!(ticks("@hourly", "utc", None).unwrap()[0].is_frequent);
    }

    /// Each row of the table has the first ticks after 2024-04-01, as the scheduler itself has computed them.
    #[test]
    fn each_dialect_has_the_ticks_of_its_scheduler() {
        let start = "2024-04-01T00:00:00Z".parse::<Timestamp>().unwrap().as_second();
        let rows = include_str!("ticks.tsv").lines().filter(|row| !row.starts_with('#'));
        let wrong = rows.filter_map(|row| {
            let (text, expected) = row.split_once('\t').unwrap();
            let found = Schedule::parse(text, "UTC").map(|schedule| {
                let times = std::iter::successors(schedule.after(start), |time| schedule.after(*time));
                times
                    .take(6)
                    .map(|time| stamp(time).strftime("%m%d.%H%M").to_string())
                    .collect::<Vec<_>>()
                    .join(" ")
            });
            (found.as_deref() != Ok(expected)).then(|| format!("{row}: {found:?}"))
        });
        assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn an_ambiguous_schedule_names_each_reading_and_begins_where_they_differ() {
        let note = |text| Expression::parse(text).unwrap().ambiguity();
        for (text, first, own, rival) in [
            (
                "0 30 2 1-28 * TUE",
                "03-20",
                "day or the weekday",
                "both match: for that, write \"spring: 0 30",
            ),
            (
                "30 2 1-7 * 2",
                "03-19",
                "day or the weekday",
                "both match: for that, write \"celery: 30",
            ),
            (
                "0 30 2 ? * 2",
                "03-19",
                "Go: the weekday is Tuesday.",
                "Monday: for that, write \"quartz: 0 30",
            ),
            (
                "0 30 2 ? * 2-6",
                "03-23",
                "Friday or Saturday.",
                "In Quartz, the weekday is Monday or",
            ),
            (
                "0 30 2 * * */2",
                "03-19",
                "is Tuesday or",
                "In Spring, the weekday is Monday or",
            ),
        ] {
            let note = note(text).unwrap();
            assert!(note.contains(own) && note.contains(rival), "{note}");
            assert_eq!(
                ticks(text, "UTC", None).unwrap()[0].name,
                format!("2024-{first} 02:30"),
                "{text}"
            );
        }
        for text in [
            "30 2 * * 1-5",
            "0 30 2 * * 2",
            "0 30 2 ? * MON-FRI",
            "0 30 2 1 * ?",
            "30 2 1 * +2",
            "go: 30 2 1 * 2",
            "@weekly",
        ] {
            assert_eq!(note(text), None, "{text}");
        }
    }

    #[test]
    fn a_wrong_schedule_or_zone_gets_a_remedy() {
        for (schedule, zone, change, expected) in [
            ("02:30", "UTC", None, "expected minute, hour"),
            ("0 25 * * *", "UTC", None, "invalid schedule"),
            ("0 0 30 2 *", "UTC", None, "too few ticks"),
            ("*/5 * * * * *", "UTC", None, "remove schedule"),
            ("@every 24h", "UTC", None, "short interval"),
            ("cronie: 30 2 * * *", "UTC", None, "selects a dialect"),
            ("crontab(hours=2)", "UTC", None, "and not hours=2"),
            ("crontab(0, range(3))", "UTC", None, "and not range(3)"),
            ("0 22-2/0 * * *", "UTC", None, "invalid schedule"),
            ("0 24-2 * * *", "UTC", None, "invalid schedule"),
            ("0 0 2 L-40 * ?", "UTC", None, "too few ticks"),
            ("CRON_TZ=Berlin @daily", "UTC", None, "Europe/Berlin"),
            ("@daily", "Berlin", None, "Europe/Berlin"),
            ("@daily", "Asia/Tokyo", Some(TimeChange::Back), "does not change"),
        ] {
            let error = ticks(schedule, zone, change).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
