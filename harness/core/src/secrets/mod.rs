//! Masks the secrets of a plan in stored files.
//!
//! A *secret* is the value of an environment variable with a name such as `DB_PASSWORD`, or a credential of a URL or a
//! connection string in any key. Stored plans contain a placeholder instead of the value ([`PlanSecrets`]). Logs and
//! histories contain [`SECRET_PLACEHOLDER`] where a program printed or sent the value, also in one of the usual
//! encodings.
//!
//! Caveats: a compressed value is not recognised, nor is base64 across a line break. Variables with fewer than four
//! bytes are masked only in plans, because such short strings also occur in ordinary output.
mod credentials;
mod forms;
mod plans;

use crate::Plan;
use forms::Forms;
pub use plans::{PlanSecrets, masked_plan, unmasked_plan};
use std::collections::{BTreeMap, BTreeSet};

/// Variable of a plan that has the password of the URL of its clients.
pub(crate) const CLIENT_PASSWORD_VARIABLE: &str = crate::deploy::Client::PASSWORD_VARIABLE;
/// Text that replaces a secret.
pub const SECRET_PLACEHOLDER: &str = "<secret>";
const MIN_BYTES: usize = 4;
/// Observers shorten long lines before they are masked, so a text can end with the start of a secret.
const MIN_CUT_BYTES: usize = 12;

/// Returns whether the name of an environment variable indicates a secret value.
pub fn is_secret_name(name: &str) -> bool {
    let name = format!("_{}", name.to_ascii_uppercase().replace('-', "_"));
    let name = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '_');
    let contains = |words: &[&str]| words.iter().any(|word| name.contains(word));
    let ends_with = |words: &[&str]| words.iter().any(|word| name.ends_with(word));
    contains(&[
        "SECRET",
        "PASSW",
        "PASSPHRASE",
        "CREDENTIAL",
        "API_KEY",
        "ACCESS_KEY",
        "PRIVATE_KEY",
    ]) || (ends_with(&["TOKEN", "KEY", "_PASS", "_PWD", "AUTH", "AUTHORIZATION", "COOKIE"])
        && !ends_with(&["FENCING_TOKEN", "ELECTION_KEY", "LEADER_KEY", "LEASE_KEY", "LOCK_KEY"]))
}

/// Returns the names and values of the secret variables in a plan.
pub fn plan_secrets_mut(plan: &mut Plan) -> impl Iterator<Item = (&String, &mut String)> {
    let variables = plan.deploy.programs_mut().flat_map(|program| &mut program.env);
    variables
        .chain(&mut plan.compose.env)
        .filter(|(name, _)| is_secret_name(name))
}

/// Secret values that must be masked in the output of programs.
#[derive(Clone, Default)]
pub struct Secrets(Forms);

impl Secrets {
    /// Collects the secrets of a plan.
    pub fn from_plan(plan: &Plan) -> Secrets {
        let found = PlanSecrets::of(plan);
        let mut texts = Secrets::texts_of(found.declared.into_iter().chain(found.distinct));
        for (before, credential, after) in found.common {
            let mask = format!("{before}{SECRET_PLACEHOLDER}{after}");
            texts.insert(format!("{before}{credential}{after}"), mask);
        }
        Secrets(Forms::new(texts))
    }

    /// Creates a set of secrets. Each line of a secret is masked separately. Escaped forms, base64 and hexadecimal are
    /// masked too.
    pub fn new(secrets: impl IntoIterator<Item = String>) -> Secrets {
        Secrets(Forms::new(Secrets::texts_of(secrets)))
    }

    /// Returns each text that stands for one of the secrets, with its replacement.
    fn texts_of(secrets: impl IntoIterator<Item = String>) -> BTreeMap<String, String> {
        let is_distinct = |text: &&str| text.len() >= MIN_BYTES && !["true", "false"].contains(text);
        let mut texts = BTreeSet::new();
        for secret in secrets {
            texts.extend(secret.lines().filter(is_distinct).map(String::from));
            // A program can strip the line break at the end of its key.
            for whole in [secret.as_str(), secret.trim()].into_iter().filter(is_distinct) {
                texts.extend(forms::encodings(whole.as_bytes()));
                texts.insert(whole.to_string());
            }
        }
        // Text can be masked twice, and a secret can be a part of the placeholder.
        if texts.iter().any(|text| SECRET_PLACEHOLDER.contains(text.as_str())) {
            texts.insert(SECRET_PLACEHOLDER.into());
        }
        let masks = texts.into_iter().map(|text| (text, SECRET_PLACEHOLDER.to_string()));
        masks.collect()
    }

    /// Returns a copy of `text` with all secrets masked.
    pub fn mask(&self, text: &str) -> String {
        if self.0.is_empty() {
            return text.to_string();
        }
        String::from_utf8_lossy(&self.masked(text.as_bytes(), true).0).into_owned()
    }

    /// Masks the secrets in a byte stream. Takes the buffered bytes out of `pending`, and returns the masked bytes. If
    /// the last bytes could be the start of a secret, they remain in `pending`.
    pub fn mask_stream(&self, pending: &mut Vec<u8>) -> Vec<u8> {
        if self.0.is_empty() {
            return std::mem::take(pending);
        }
        let (masked, rest) = self.masked(pending, false);
        *pending = rest.to_vec();
        masked
    }

    /// Returns the masked bytes, and those that need more input.
    fn masked<'a>(&self, mut rest: &'a [u8], is_complete: bool) -> (Vec<u8>, &'a [u8]) {
        let mut masked = Vec::with_capacity(rest.len());
        while let Some(first) = rest.first() {
            let found = self.0.at_start(rest);
            let is_cut = found.needs_more && rest.len() >= MIN_CUT_BYTES;
            let secret = is_cut.then_some((rest.len(), SECRET_PLACEHOLDER)).or(found.secret);
            match secret {
                _ if found.needs_more && !is_complete => break,
                Some((_, mask)) => masked.extend_from_slice(mask.as_bytes()),
                None => masked.push(*first),
            }
            rest = &rest[secret.map_or(1, |(length, _)| length)..];
        }
        (masked, rest)
    }
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(SECRET_PLACEHOLDER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognises_secret_names() {
        for name in [
            "PGPASSWORD",
            "api_token_2",
            "AWS_SECRET_ACCESS_KEY",
            "TLS_KEY",
            "REDISCLI_AUTH",
        ] {
            assert!(is_secret_name(name), "{name}");
        }
        for name in ["ENDPOINTS", "LEADER_KEY", "TOKEN_TTL", "BYPASS"] {
            assert!(!is_secret_name(name), "{name}");
        }
    }

    #[test]
    fn masks_a_stream_with_any_chunk_size() {
        let secrets = Secrets::new(["abab", "ababcd", "x\"yz"].map(String::from));
        let text = br#"aabab ababcd aba x\"yz."#;
        for size in 1..=text.len() {
            let mut pending = Vec::new();
            let mut masked = Vec::new();
            for chunk in text.chunks(size) {
                pending.extend(chunk);
                masked.extend(secrets.mask_stream(&mut pending));
            }
            assert_eq!(masked, b"a<secret> <secret> aba <secret>.");
        }
    }

    /// Masks `text` at once, and as a stream of single bytes.
    #[track_caller]
    fn masked(secret: &str, text: &str) -> String {
        let secrets = Secrets::new([secret.to_string()]);
        let mut pending = Vec::new();
        let mut stream = Vec::new();
        for byte in text.bytes().chain([b'\n']) {
            pending.push(byte);
            stream.extend(secrets.mask_stream(&mut pending));
        }
        assert_eq!(String::from_utf8(stream).unwrap(), secrets.mask(text) + "\n");
        secrets.mask(text)
    }

    #[test]
    fn masks_escaped_forms() {
        for (name, form) in [
            ("URL", r#"ma%2Bde/up%3D%20%22%C3%A9%27%5C%26%F0%9F%98%80x"#),
            ("form", r#"ma%2Bde%2Fup%3D+%22%C3%A9%27%5C%26%F0%9F%98%80x"#),
            (
                "URL in lower case",
                r#"ma%2bde%2fup%3d%20%22%c3%a9%27%5c%26%f0%9f%98%80x"#,
            ),
            (
                "form in a URL",
                r#"ma%252Bde%252Fup%253D%2B%2522%25C3%25A9%2527%255C%2526%25F0%259F%2598%2580x"#,
            ),
            ("JSON", r#"ma+de/up= \"\u00e9'\\&\ud83d\ude00x"#),
            ("JSON of PHP and Go", r#"ma+de\/up= \"é'\\\u0026😀x"#),
            ("JSON in JSON", r#"ma+de/up= \\\"\\u00e9'\\\\&\\ud83d\\ude00x"#),
            (
                "JSON in a form",
                r#"ma%2Bde%2Fup%3D+%5C%22%5Cu00e9%27%5C%5C%26%5Cud83d%5Cude00x"#,
            ),
            ("SQL", r#"ma+de/up= "é''\&😀x"#),
            ("MySQL", r#"ma+de/up= \"é\'\\&😀x"#),
            ("JSON in SQL", r#"ma+de/up= \"\u00e9''\\&\ud83d\ude00x"#),
            ("bytes of Python", r#"ma+de/up= "\xc3\xa9\'\\&\xf0\x9f\x98\x80x"#),
            ("string of Python", r#"ma+de/up= "\xe9\'\\&\U0001f600x"#),
            ("HTML", r#"ma+de/up= &quot;é&#x27;\&amp;😀x"#),
            ("hexadecimal", r#"6d612b64652f75703d2022c3a9275c26f09f988078"#),
            ("upper hexadecimal", r#"6D612B64652F75703D2022C3A9275C26F09F988078"#),
        ] {
            let text = masked(r#"ma+de/up= "é'\&😀x"#, &format!("key={form}&to=a%40b"));
            assert_eq!(text, "key=<secret>&to=a%40b", "{name}");
        }
        assert_eq!(masked("/+ab", "%2f%2Bab \\/+ab"), "<secret> <secret>");
        assert_eq!(
            masked("abcd\n", "abcd%0A YWJjZA== abcd"),
            "<secret> <secret>== <secret>"
        );
    }

    #[test]
    fn masks_base64_after_a_user_name_of_any_length() {
        for (text, expected) in [
            ("YTptYWRlP3VwPj5rZXl+fg==", "YTp<secret>g=="),
            ("YWI6bWFkZT91cD4+a2V5fn4=", "YWI6<secret>4="),
            ("YWJjOm1hZGU/dXA+PmtleX5+", "YWJjOm<secret>"),
            ("bWFkZT91cD4-a2V5fn46", "<secret>46"),
            ("YWI6bWFkZT91cD4%2Ba2V5fn4%3D", "YWI6<secret>4%3D"),
        ] {
            assert_eq!(masked("made?up>>key~~", text), expected);
        }
    }

    #[test]
    fn masks_the_start_of_a_secret_at_the_end_of_a_shortened_line() {
        let secrets = Secrets::new(["madeup-madeup-madeup".to_string()]);
        assert_eq!(secrets.mask("key=madeup-madeup-m"), "key=<secret>");
        assert_eq!(secrets.mask("key=made"), "key=made");
    }

    #[test]
    fn leaves_other_text() {
        let text = r"MADE+UP made%2Cup made up made\u002cup made%2 made+u";
        assert_eq!(masked("made+up", text), text);
        assert_eq!(masked("true", "true dHJ1ZQ=="), "true dHJ1ZQ==");
        assert_eq!(masked("secret", "<secret> secret"), "<secret> <secret>");
        assert_eq!(masked("first\nsecond", "first\nthird"), "<secret>\nthird");
    }
}
