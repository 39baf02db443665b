//! Records the sequences of message kinds that hosts receive. The search for bugs prefers runs with new sequences.
use splitbrain_core::Nanos;

/// Kinds of the last three messages that a host has received. Each kind is stored in four bits. Consecutive messages of
/// the same kind count as one message.
pub type MessagePattern = u16;

const PATTERNS: usize = 1 << 12;

pub(crate) struct MessagePatterns {
    kind_of: fn(&[u8]) -> u8,
    is_known: Vec<bool>,
    /// All message patterns seen so far, each with the time at which it first occurred.
    pub(crate) found: Vec<(MessagePattern, Nanos)>,
}

impl MessagePatterns {
    pub(crate) fn new(kind_of: fn(&[u8]) -> u8) -> MessagePatterns {
        MessagePatterns {
            kind_of,
            is_known: vec![false; PATTERNS],
            found: Vec::new(),
        }
    }

    /// Appends the kind of `message` to `pattern`, which tracks the last three messages of the receiving host. Records
    /// the updated pattern if no host has had it before.
    pub(crate) fn add(&mut self, pattern: &mut MessagePattern, message: &[u8], now: Nanos) {
        let kind = MessagePattern::from((self.kind_of)(message) % 16);
        if *pattern % 16 != kind {
            *pattern = *pattern % 256 * 16 + kind;
            if !std::mem::replace(&mut self.is_known[usize::from(*pattern)], true) {
                self.found.push((*pattern, now));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_order_of_three_kinds_is_recorded_once() {
        let mut patterns = MessagePatterns::new(|bytes| bytes[0]);
        let mut pattern = 0;
        for (kind, time) in [1, 2, 2, 1, 2, 1, 3].into_iter().zip(0..) {
            patterns.add(&mut pattern, &[kind], Nanos(time));
        }
        let expected = [(0x1, 0), (0x12, 1), (0x121, 3), (0x212, 4), (0x213, 6)];
        assert_eq!(patterns.found, expected.map(|(pattern, time)| (pattern, Nanos(time))));
    }
}
