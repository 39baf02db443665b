//! Host names that are stored without heap allocation.
//!
//! A name has at most 15 bytes, so names can be copied and compared as fast as integers.
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::num::NonZeroU8;
use std::str::FromStr;

/// Name of a host: 1 to 15 bytes of `[a-z0-9-]`, starting with a letter (`n1`, `c2`, `storage`).
#[derive(Clone, Copy, Eq)]
#[repr(C, align(8))]
pub struct Name {
    bytes: [u8; 15],
    len: NonZeroU8,
}

/// Error for text that is not a valid host name.
#[derive(Debug, Clone, thiserror::Error)]
#[error("invalid host name '{0}': expected 1 to 15 of a-z, 0-9 and '-', starting with a letter")]
pub struct InvalidName(String);

impl Name {
    /// Maximum length of a name in bytes.
    pub const MAX_LEN: usize = 15;

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.len.get())]).expect("a name is ASCII")
    }

    /// An integer is faster to compare than an array of bytes.
    #[inline(always)]
    fn packed(self) -> u128 {
        let mut all = [0; 16];
        all[..Name::MAX_LEN].copy_from_slice(&self.bytes);
        all[Name::MAX_LEN] = self.len.get();
        u128::from_le_bytes(all)
    }

    /// Returns the number in the name, for example 12 for `n12`. Returns 0 if the name has no digits.
    #[inline]
    pub fn number(&self) -> usize {
        let digits = self.bytes[..usize::from(self.len.get())]
            .iter()
            .filter(|byte| byte.is_ascii_digit());
        digits.fold(0, |number, digit| number * 10 + usize::from(digit - b'0'))
    }

    /// Returns a hash that is the same on every machine. The high bits are better distributed than the low bits.
    #[inline(always)]
    pub fn fingerprint(self) -> u64 {
        let bits = self.packed();
        (bits as u64 ^ (bits >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    /// Returns a key that sorts names with the same prefix by their numbers, for example `n9` before `n10`.
    #[inline]
    pub fn numeric_sort_key(&self) -> (u8, Name) {
        (self.len.get(), *self)
    }

    /// Returns the valid name that is nearest to `text`, for example `my-app-2` for `My_App` and the number 2.
    pub fn resembling(text: &str, number: Option<u64>) -> Name {
        let plain = text
            .to_ascii_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let start = if plain.starts_with(char::is_alphabetic) {
            ""
        } else {
            "s"
        };
        let suffix = number.map_or(String::new(), |number| format!("-{}", number % 1_000_000));
        let name = format!(
            "{:.1$}{suffix}",
            format!("{start}{plain}"),
            Name::MAX_LEN - suffix.len()
        );
        name.parse().expect("the name has only valid characters")
    }

    /// Creates a name from a prefix and a number, for example `n1`. Panics if the result is not a valid name.
    pub fn from_prefix_and_number(prefix: &str, n: usize) -> Name {
        format!("{prefix}{n}")
            .parse()
            .expect("prefix and number form a valid name")
    }
}

/// Formats a list of names as text: `n1, n2 and n3`.
pub fn format_list(names: impl IntoIterator<Item = Name>) -> String {
    let all: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    match &all[..] {
        [] => "no host".to_string(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

impl PartialEq for Name {
    #[inline(always)]
    fn eq(&self, other: &Name) -> bool {
        self.packed() == other.packed()
    }
}

impl std::hash::Hash for Name {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.packed().hash(state);
    }
}

/// Names are sorted alphabetically.
impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Name) -> std::cmp::Ordering {
        self.packed().swap_bytes().cmp(&other.packed().swap_bytes())
    }
}

impl PartialOrd for Name {
    #[inline]
    fn partial_cmp(&self, other: &Name) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for Name {
    type Err = InvalidName;
    fn from_str(s: &str) -> Result<Name, InvalidName> {
        let ok = (1..=Name::MAX_LEN).contains(&s.len())
            && s.as_bytes()[0].is_ascii_lowercase()
            && s.bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        if !ok {
            return Err(InvalidName(s.chars().take(40).collect()));
        }
        let mut bytes = [0; 15];
        bytes[..s.len()].copy_from_slice(s.as_bytes());
        Ok(Name {
            bytes,
            len: NonZeroU8::new(s.len() as u8).expect("a name is not empty"),
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Name, D::Error> {
        d.deserialize_str(NameVisitor)
    }
}

/// Reads a name without a copy of its text. Each line of a history has one.
struct NameVisitor;

impl serde::de::Visitor<'_> for NameVisitor {
    type Value = Name;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<Name, E> {
        name.parse().map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_names_that_are_unsafe_in_paths_or_html() {
        for bad in ["", "N1", "../x", "n 1", "<b>", "1n", "a-name-of-16-char"] {
            assert!(bad.parse::<Name>().is_err(), "{bad}");
        }
        assert_eq!("n1".parse::<Name>().unwrap().as_str(), "n1");
    }

    #[test]
    fn orders_like_text() {
        let [a, b]: [Name; 2] = ["n1", "n2"].map(|s| s.parse().unwrap());
        assert!(a < b);
    }
}
