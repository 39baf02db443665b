//! Reads the text format of Prometheus metrics.

/// Name and labels of a time series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series<'a> {
    /// Name of the metric.
    pub name: &'a str,
    /// Names and values of the labels. The values keep their escape sequences.
    pub labels: Vec<(&'a str, &'a str)>,
}

impl<'a> Series<'a> {
    /// Parses the start of `text` as `name` or `name{label="value",...}`. Also returns the rest of the text.
    pub fn parse(text: &'a str) -> Option<(Series<'a>, &'a str)> {
        let end = text.find(|c: char| c == '{' || c.is_whitespace());
        let (name, rest) = text.split_at(end.unwrap_or(text.len()));
        let mut series = Series {
            name: Some(name).filter(|name| !name.is_empty() && !name.starts_with('#'))?,
            labels: Vec::new(),
        };
        let Some(mut rest) = rest.trim_start().strip_prefix('{') else {
            return Some((series, rest));
        };
        loop {
            rest = rest.trim_start_matches([',', ' ']);
            if let Some(rest) = rest.strip_prefix('}') {
                return Some((series, rest));
            }
            let (label, quoted) = rest.split_once('=')?;
            let value = quoted.trim_start().strip_prefix('"')?;
            let mut is_escaped = false;
            let end = value.find(|c| {
                let is_end = c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                is_end
            })?;
            series.labels.push((label.trim(), &value[..end]));
            rest = &value[end + 1..];
        }
    }

    /// Returns `true` if this series has the name and all labels of `selector`.
    pub fn is_selected_by(&self, selector: &Series<'_>) -> bool {
        self.name == selector.name && selector.labels.iter().all(|label| self.labels.contains(label))
    }
}

/// Returns the series whose name starts with `prefix`, each with its value. Comments and invalid lines are skipped.
pub fn parse_metrics<'a>(page: &'a str, prefix: &'a str) -> impl Iterator<Item = (Series<'a>, f64)> {
    let lines = page.lines().map(str::trim_start);
    lines.filter(move |line| line.starts_with(prefix)).filter_map(|line| {
        let (series, rest) = Series::parse(line)?;
        Some((series, rest.split_whitespace().next()?.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_can_contain_quotes_and_braces() {
        let page = "# HELP up 1\nup 1 1700000000\nup{a=\"x\\\"} 0\",b=\"\\\\\",} 2.5e1\nup{a=\"\nother 3";
        let found: Vec<_> = parse_metrics(page, "up").map(|(s, value)| (s.labels, value)).collect();
        assert_eq!(found, [(vec![], 1.0), (vec![("a", "x\\\"} 0"), ("b", "\\\\")], 25.0)]);
    }
}
