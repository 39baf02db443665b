//! The parameters of a URL of MongoDB.

/// Which members serve the reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReadPreference {
    #[default]
    Primary,
    PrimaryPreferred,
    Secondary,
    SecondaryPreferred,
    Nearest,
}

impl ReadPreference {
    const ALL: [ReadPreference; 5] = {
        use ReadPreference::*;
        [Primary, PrimaryPreferred, Secondary, SecondaryPreferred, Nearest]
    };

    pub fn name(self) -> &'static str {
        match self {
            ReadPreference::Primary => "primary",
            ReadPreference::PrimaryPreferred => "primaryPreferred",
            ReadPreference::Secondary => "secondary",
            ReadPreference::SecondaryPreferred => "secondaryPreferred",
            ReadPreference::Nearest => "nearest",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mechanism {
    Sha1,
    Sha256,
}

impl Mechanism {
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Sha1 => "SCRAM-SHA-1",
            Mechanism::Sha256 => "SCRAM-SHA-256",
        }
    }
}

/// A parameter that is not set leaves the choice to the server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub replica_set: Option<String>,
    /// Whether the client stays with its host, whatever role this has.
    pub is_direct: bool,
    /// A number of members, `majority`, or the name of a custom write concern.
    pub w: Option<String>,
    pub journal: Option<bool>,
    pub write_timeout_ms: Option<u32>,
    pub read_concern: Option<String>,
    pub read_preference: ReadPreference,
    pub auth_source: Option<String>,
    pub mechanism: Option<Mechanism>,
    pub accepts_any_certificate: bool,
    pub accepts_any_name: bool,
}

pub(super) fn flag(value: &str) -> Result<bool, &'static str> {
    value.to_ascii_lowercase().parse().map_err(|_| "use true or false")
}

impl Options {
    pub fn reads_from_primary(&self) -> bool {
        self.read_preference == ReadPreference::Primary
    }

    /// `name` is in lower case. An error is a remedy.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "replicaset" => self.replica_set = Some(value.into()),
            "directconnection" => self.is_direct = flag(value)?,
            "w" if value.is_empty() || value.parse().is_ok_and(|count: i64| count < 1) => {
                return Err("only acknowledged writes can be judged, so use 1, a higher number, or majority");
            }
            "w" => self.w = Some(value.into()),
            "journal" | "j" => self.journal = Some(flag(value)?),
            "wtimeoutms" => self.write_timeout_ms = Some(value.parse().map_err(|_| "use a whole number")?),
            "readconcernlevel" => match value {
                "local" | "available" | "majority" | "linearizable" | "snapshot" => {
                    self.read_concern = Some(value.into());
                }
                _ => return Err("use local, available, majority, linearizable or snapshot"),
            },
            "readpreference" => {
                let found = ReadPreference::ALL
                    .into_iter()
                    .find(|preference| preference.name().eq_ignore_ascii_case(value));
                self.read_preference =
                    found.ok_or("use primary, primaryPreferred, secondary, secondaryPreferred or nearest")?;
            }
            "authsource" => self.auth_source = Some(value.into()),
            "authmechanism" => {
                let found = [Mechanism::Sha1, Mechanism::Sha256]
                    .into_iter()
                    .find(|mechanism| mechanism.name() == value);
                self.mechanism = Some(found.ok_or("use SCRAM-SHA-256 or SCRAM-SHA-1")?);
            }
            "tlsinsecure" | "tlsallowinvalidcertificates" => self.accepts_any_certificate = flag(value)?,
            "tlsallowinvalidhostnames" => self.accepts_any_name = flag(value)?,
            // The clients repeat no request, so these have no effect.
            "retrywrites" | "retryreads" => drop(flag(value)?),
            "appname" => {}
            "connecttimeoutms" | "sockettimeoutms" | "serverselectiontimeoutms" | "timeoutms" => {
                return Err("use the key timeout");
            }
            _ => {
                return Err(
                    "expected replicaSet, directConnection, w, journal, wtimeoutMS, readConcernLevel, readPreference, \
                     authSource, authMechanism, tls or tlsCAFile",
                );
            }
        }
        Ok(())
    }
}
