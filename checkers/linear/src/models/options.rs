//! Options of the models.

/// Meaning of a failed compare-and-set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailedCasMeaning {
    /// A failed compare-and-set shows that the register did not hold the expected value. This rule applies if the
    /// failure has the reason `mismatch` or no reason. Other failures give no information.
    #[default]
    ObserveMismatch,
    /// A failed compare-and-set gives no information, as in Knossos.
    IgnoreFailure,
}

/// Kind of operation that this crate takes as an observation by default, but that Knossos ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Observation {
    /// A register read that returned nil, see [`Options::ignore_nil_reads`].
    NilRead,
    /// A failed compare-and-set, see [`Options::failed_cas`].
    FailedCas,
}

/// Options of the models.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// Meaning of a failed compare-and-set.
    pub failed_cas: FailedCasMeaning,
    /// Number of permits of a semaphore.
    pub permits: u32,
    /// Maximum number of times that one process can acquire a reentrant mutex before it releases the mutex.
    pub max_reentrancy: u32,
    /// Whether recorded values are pairs `[key value]`, as in histories of jepsen.independent. The option applies only
    /// to events without a key. The models `register-map` and `kv` always expect pairs.
    pub values_have_keys: bool,
    /// Whether to ignore operations that the model does not support.
    pub skip_unsupported_ops: bool,
    /// Whether to ignore register reads that return nil, as Knossos does. By default, such a read shows that the
    /// register held nil, its initial value.
    pub ignore_nil_reads: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            failed_cas: FailedCasMeaning::default(),
            permits: 2,
            max_reentrancy: 2,
            values_have_keys: false,
            skip_unsupported_ops: false,
            ignore_nil_reads: false,
        }
    }
}
