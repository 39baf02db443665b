//! Answers the two questions of an operator: how long can a failover take, and are the fencing tokens safe?
use super::{Row, Scorecard};
use crate::text::truncate_text;

impl Scorecard {
    /// Returns one line about the worst failover and one about the tokens, each if a run has measured it.
    pub fn answers(&self) -> Vec<String> {
        let name = |row: &Row| truncate_text(&row.scenario, 70);
        let failovers = self
            .rows
            .iter()
            .flat_map(|row| row.failovers.iter().map(move |time| (*time, row)));
        let worst = failovers.max_by(|a, b| a.0.total_cmp(&b.0));
        let failover = worst.map(|(time, row)| format!("worst failover: {time:.1} s, in {}", name(row)));
        let with = |decreased| self.rows.iter().find(|row| row.token_decreased == Some(decreased));
        let tokens = match (with(true), with(false)) {
            (Some(row), _) => Some(format!("fencing tokens: one decreased, in {}", name(row))),
            (None, row) => row.map(|_| "fencing tokens: none decreased".into()),
        };
        failover.into_iter().chain(tokens).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_name_the_worst_rows_and_omit_what_was_not_measured() {
        let row = |scenario: &str, failovers: &[f64], token_decreased| Row {
            scenario: scenario.into(),
            failovers: failovers.into(),
            token_decreased,
            ..Row::default()
        };
        let mut card = Scorecard::default();
        card.rows.push(row("calm", &[], None));
        assert_eq!(card.answers(), [""; 0]);
        card.rows.push(row("crash", &[1.0, 4.0], Some(false)));
        assert_eq!(
            card.answers(),
            ["worst failover: 4.0 s, in crash", "fencing tokens: none decreased"]
        );
        card.rows.push(row("freeze", &[2.0], Some(true)));
        assert_eq!(card.answers()[1], "fencing tokens: one decreased, in freeze");
    }
}
