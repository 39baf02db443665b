//! Formats text and numbers for reports.
use splitbrain_core::Nanos;
pub use splitbrain_core::escape::show_hidden_chars;

/// Returns the first `max` characters of `text`, with hidden characters made visible. If the text is longer, `…`
/// replaces the rest.
pub fn truncate_text(text: &str, max: usize) -> String {
    let text = show_hidden_chars(text);
    if text.chars().count() <= max {
        return text.into_owned();
    }
    text.chars().take(max.saturating_sub(1)).chain(['…']).collect()
}

/// Breaks the lines of `text` between words, so that they fit into `width` columns.
pub fn wrap(text: &str, width: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let mut current = words.next().unwrap_or_default().to_string();
        for word in words {
            if current.chars().count() + 1 + word.chars().count() > width {
                lines.push(std::mem::take(&mut current));
            } else {
                current.push(' ');
            }
            current += word;
        }
        lines.push(current);
    }
    lines.join("\n")
}

/// Escapes the characters that start formatting, links, HTML, mentions or table cells.
pub(crate) fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for c in truncate_text(text, 1000).chars() {
        escaped.extend(r"\`*_[]<>|&#!~$@:".contains(c).then_some('\\').into_iter().chain([c]));
    }
    escaped
}

/// Formats JSON so that it can be embedded in a `<script>` element. The returned string contains no characters that
/// could end the element or open a comment.
pub fn escape_script_json(value: &serde_json::Value) -> String {
    let mut out = String::new();
    for c in value.to_string().chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => out.push_str(&format!("\\u{:04x}", c as u32)),
            _ => out.push(c),
        }
    }
    out
}

/// Formats a duration with about three digits and a suitable unit, for example `850 µs`, `12.3 ms`, `4.20 s` or `2
/// min 5 s`.
pub fn format_duration(n: Nanos) -> String {
    let s = n.as_secs_f64();
    match n.0 {
        0 => "0 s".into(),
        n if n < 1_000_000 => format!("{} µs", n / 1_000),
        n if n < 100_000_000 => format!("{:.1} ms", s * 1e3),
        n if n < 1_000_000_000 => format!("{:.0} ms", s * 1e3),
        n if n < 10_000_000_000 => format!("{s:.2} s"),
        n if n < 100_000_000_000 => format!("{s:.1} s"),
        n if n < 120_000_000_000 => format!("{s:.0} s"),
        n if n < 3_600_000_000_000 => format!("{} min {} s", n / 60_000_000_000, n / 1_000_000_000 % 60),
        n if n < 172_800_000_000_000 => format!("{} h {} min", n / 3_600_000_000_000, n / 60_000_000_000 % 60),
        n => format!("{} d {} h", n / 86_400_000_000_000, n / 3_600_000_000_000 % 24),
    }
}

/// Formats a time in seconds with three decimals, for example `12.346`.
pub fn format_time(n: Nanos) -> String {
    format!("{}.{:03}", n.0 / 1_000_000_000, n.0 / 1_000_000 % 1_000)
}

/// Formats a number with thin spaces between thousands.
pub fn format_count(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (i, c) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push('\u{2009}');
        }
        out.push(c);
    }
    out
}

/// Formats a number and its unit in the singular or plural, for example `1 election` or `2 elections`.
pub fn plural(n: u64, one: &str, many: &str) -> String {
    format!("{} {}", format_count(n), if n == 1 { one } else { many })
}

/// Formats a measurement with three significant digits and its unit.
pub fn format_measurement(value: f64, unit: &str) -> String {
    let digits = match value.abs() {
        v if !v.is_finite() => return format!("{value} {unit}").trim_end().to_string(),
        v if v == v.trunc() && v < 1e15 => 0,
        v if v >= 100.0 => 0,
        v if v >= 10.0 => 1,
        v if v >= 1.0 => 2,
        _ => 3,
    };
    format!("{value:.digits$} {unit}").trim_end().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hidden_characters_are_replaced() {
        assert_eq!(
            show_hidden_chars("plain text, é, 日本, שלום"),
            "plain text, é, 日本, שלום"
        );
        assert_eq!(
            show_hidden_chars("a\u{202e}b\u{1b}[31m\nc\0\u{85}"),
            "a⟨U+202E⟩b␛[31m␤c␀⟨U+0085⟩"
        );
        assert_eq!(truncate_text("abcdef", 4), "abc…");
        assert_eq!(truncate_text("abcd", 4), "abcd");
    }

    #[test]
    fn json_in_a_script_cannot_end_it() {
        let json = escape_script_json(&serde_json::json!({"x": "</script><!-- & \u{2028}"}));
        assert!(!json.contains(['<', '>', '&', '\u{2028}']), "{json}");
        let back: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert_eq!(back["x"], "</script><!-- & \u{2028}");
    }

    #[test]
    fn numbers_have_fitting_units() {
        assert_eq!(format_duration(Nanos::millis(4_200)), "4.20 s");
        assert_eq!(format_duration(Nanos::secs(125)), "2 min 5 s");
        assert_eq!(format_duration(Nanos::secs(3_599)), "59 min 59 s");
        assert_eq!(format_duration(Nanos::secs(3_600)), "1 h 0 min");
        assert_eq!(format_duration(Nanos::secs(16_665 * 60)), "11 d 13 h");
        assert_eq!(format_time(Nanos::millis(12_346)), "12.346");
        assert_eq!(format_count(1_234_567), "1\u{2009}234\u{2009}567");
        assert_eq!(format_measurement(0.12345, "s"), "0.123 s");
        assert_eq!(format_measurement(12.0, ""), "12");
    }
}
