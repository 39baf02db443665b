//! Splits the runs of a matrix or a search among machines.
use serde::{Deserialize, Serialize};
use std::fmt;

/// One machine's part of the work of a `matrix` or `search` command. For example, the third of eight parts has `number`
/// 3 and `count` 8.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Shard {
    /// Number of this part, counted from 1.
    pub number: u64,
    /// Number of all parts.
    pub count: u64,
}

impl Shard {
    /// Shard 1 of 1, which executes all runs.
    pub const WHOLE: Shard = Shard { number: 1, count: 1 };

    /// Parses the value of the flag: `I/N`, `auto` or `auto/N`.
    pub fn from_flag(text: &str) -> Result<Shard, String> {
        Shard::resolve(text, |name| std::env::var(name).ok()?.parse().ok())
    }

    fn resolve(text: &str, variable: impl Fn(&str) -> Option<u64>) -> Result<Shard, String> {
        let Some(count) = text.strip_prefix("auto") else {
            return text.to_string().try_into();
        };
        let slurm = |name| variable(&format!("SLURM_ARRAY_TASK_{name}"));
        let index = match (slurm("ID"), variable("JOB_COMPLETION_INDEX")) {
            // With a given count, the array may contain only some shards, so its ids are the numbers of the shards.
            (Some(id), _) if !count.is_empty() => return format!("{id}{count}").try_into(),
            (Some(id), _) => id.saturating_sub(slurm("MIN").unwrap_or(0)),
            (None, Some(index)) => index,
            (None, None) => return Err("auto needs a Slurm array job or an Indexed Job of Kubernetes".into()),
        };
        let count = match (count, slurm("COUNT")) {
            ("", None) => return Err("the number of shards is unknown: write auto/N".into()),
            ("", Some(count)) => format!("/{count}"),
            (count, _) => count.to_string(),
        };
        format!("{}{count}", index.saturating_add(1)).try_into()
    }

    /// Returns whether this shard executes the run with the given index, counted from 0.
    pub fn contains(self, index: usize) -> bool {
        index as u64 % self.count + 1 == self.number
    }

    /// Returns how many runs this shard executes. `runs` is the total for all shards.
    pub fn assigned_run_count(self, runs: u64) -> u64 {
        runs / self.count + u64::from(self.number <= runs % self.count)
    }
}

impl TryFrom<String> for Shard {
    type Error = String;

    fn try_from(text: String) -> Result<Shard, String> {
        let numbers = text
            .split_once('/')
            .and_then(|(i, n)| i.parse().ok().zip(n.parse().ok()));
        match numbers {
            Some((number, count)) if (1..=count).contains(&number) => Ok(Shard { number, count }),
            _ => Err(format!("expected a shard such as 3/8, counted from 1; found {text}")),
        }
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

impl From<Shard> for String {
    fn from(shard: Shard) -> String {
        shard.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_and_the_variables_select_the_shard() {
        let slurm = [("_ID", 12), ("_MIN", 10), ("_COUNT", 4)];
        for (text, variables, expected) in [
            ("2/3", &slurm[..], Some("2/3")),
            ("auto", &slurm, Some("3/4")),
            ("auto/20", &slurm, Some("12/20")),
            ("auto/8", &[("_INDEX", 0)], Some("1/8")),
            ("auto/8", &[("_INDEX", 8)], None),
            ("auto", &[("_INDEX", 0)], None),
            ("auto/8", &[], None),
            ("0/3", &[], None),
            ("1/0", &[], None),
        ] {
            let variable = |name: &str| Some(variables.iter().find(|(end, _)| name.ends_with(end))?.1);
            let shard = Shard::resolve(text, variable).map(String::from);
            assert_eq!(shard.as_deref().ok(), expected, "{text} {variables:?}");
        }
    }

    #[test]
    fn each_run_belongs_to_one_shard() {
        let shards = [1, 2, 3].map(|number| Shard { number, count: 3 });
        let runs = shards.map(|shard| (0..5).filter(|index| shard.contains(*index)).collect::<Vec<_>>());
        assert_eq!(runs, [vec![0, 3], vec![1, 4], vec![2]]);
        assert_eq!(shards.map(|shard| shard.assigned_run_count(5)), [2, 2, 1]);
    }
}
