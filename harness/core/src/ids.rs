//! Numbers that identify a period of leadership, such as epochs and fencing tokens.
use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);
    };
}

number! {
    /// Number that identifies a leadership, for example a Raft term or a Paxos ballot. Elections built on etcd use the
    /// revision at which the leader's key was created.
    Epoch
}
number! {
    /// Fencing token. The storage compares fencing tokens to reject the writes of old leaders.
    Token
}
number! {
    /// Counter that increases each time a candidate becomes leader. A *reign* is an uninterrupted period in which a
    /// candidate believes that it leads. The numbers start again at 1 when the candidate restarts. A reign is therefore
    /// identified by three values: the host, the incarnation of the process, and this number.
    Reign
}

impl Epoch {
    /// Value for systems without epochs. This value must not be compared with other epochs.
    pub const NONE: Epoch = Epoch(0);

    /// Returns `None` if the value is [`Epoch::NONE`].
    pub fn to_option(self) -> Option<Epoch> {
        (!self.is_none()).then_some(self)
    }

    /// Returns `true` if the value is [`Epoch::NONE`].
    pub fn is_none(&self) -> bool {
        *self == Epoch::NONE
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Epoch::NONE => f.pad("none"),
            Epoch(number) => number.fmt(f),
        }
    }
}

impl Token {
    /// Value for systems without fencing tokens.
    pub const NONE: Token = Token(0);
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Token::NONE => f.pad("none"),
            Token(number) => number.fmt(f),
        }
    }
}

impl fmt::Display for Reign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
