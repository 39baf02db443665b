//! Options of the models.

/// Meaning of a failed compare-and-set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailedCasMeaning {
    /// A failed compare-and-set with the reason `mismatch`, or without a reason, shows that the register did not hold
    /// the expected value. A failure with any other reason gives no information.
    #[default]
    ObserveMismatch,
    /// A failed compare-and-set gives no information, as in Knossos.
    IgnoreFailure,
}

/// Options of the models.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Meaning of a failed compare-and-set.
    pub failed_cas: FailedCasMeaning,
    /// Number of permits of a semaphore.
    pub permits: u32,
    /// Maximum number of times that one process can acquire a reentrant mutex before it releases the mutex.
    pub max_reentrancy: u32,
    /// Whether recorded values are pairs `[key value]`, as in histories of jepsen.independent. The option applies only
    /// to events without a key. Models of maps always expect pairs.
    pub values_have_keys: bool,
    /// Whether to ignore operations that the model does not support.
    pub skip_unsupported_ops: bool,
    /// Whether a register read of nil gives no information, as in Knossos. By default, nil is the initial value.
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
