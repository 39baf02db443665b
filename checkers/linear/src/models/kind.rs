//! List of all models against which a history can be checked.
use super::builder::{Build, Partitions};
use super::options::Options;
use super::{counter, ids, jobs, kv, leadership, locks, permits, queue, register, set};
use std::str::FromStr;

macro_rules! models {
    ($($kind:ident $name:literal $description:literal $encoder:expr;)*) => {
        /// Kind of object that a history describes, for example a register or a queue.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum ModelKind {
            $(#[doc = concat!("`", $name, "`: ", $description, ".")] $kind,)*
        }

        impl ModelKind {
            /// All models.
            pub const ALL: &[ModelKind] = &[$(ModelKind::$kind,)*];

            /// Returns the name that selects this model on the command line, for example `cas-register`.
            pub fn name(self) -> &'static str {
                match self {
                    $(ModelKind::$kind => $name,)*
                }
            }

            /// Returns a short description of the model, such as `register with read and write`.
            pub fn description(self) -> &'static str {
                match self {
                    $(ModelKind::$kind => $description,)*
                }
            }

            /// Creates a builder for a history of this kind.
            pub(super) fn builder(self, options: &Options) -> Box<dyn Build> {
                let is_map = matches!(self, ModelKind::RegisterMap | ModelKind::Kv);
                let options = Options {
                    values_have_keys: options.values_have_keys || is_map,
                    ..options.clone()
                };
                match self {
                    $(ModelKind::$kind => Partitions::boxed_builder($name, options, $encoder),)*
                }
            }
        }
    };
}

models! {
    Register "register" "register with read and write"
        |options| register::RegisterEncoder::new(options.failed_cas);
    CasRegister "cas-register" "register with read, write and compare-and-set"
        |options| register::RegisterEncoder::new(options.failed_cas);
    RegisterMap "register-map" "one cas-register per key; values are pairs `[key value]`"
        |options| register::RegisterEncoder::new(options.failed_cas);
    Kv "kv" "one string per key, initially empty, with get, put and append"
        |_| kv::KvEncoder::new();
    Mutex "mutex" "lock with one holder, which any process may release"
        |_| permits::PermitEncoder::mutex();
    OwnerMutex "owner-mutex" "lock that only its holder may release"
        |_| locks::LockEncoder::new(1, false);
    ReentrantMutex "reentrant-mutex" "lock that its holder may acquire again, up to a maximum depth"
        |options| locks::LockEncoder::new(options.max_reentrancy, false);
    FencedMutex "fenced-mutex" "lock that returns a fencing token with each acquisition; tokens strictly increase"
        |_| locks::LockEncoder::new(1, true);
    ReentrantFencedMutex "reentrant-fenced-mutex" "reentrant lock that keeps one fencing token until it is released"
        |options| locks::LockEncoder::new(options.max_reentrancy, true);
    Semaphore "semaphore" "semaphore with a fixed number of permits"
        |options| permits::PermitEncoder::semaphore(options.permits);
    Set "set" "set with add, remove, contains and read"
        |_| set::SetEncoder::<false>::new();
    GrowOnlySet "grow-only-set" "set with add and read of all elements"
        |_| set::SetEncoder::<true>::new();
    UniqueIds "unique-ids" "generator that never returns an id twice"
        |_| ids::UniqueIdEncoder::new();
    MonotoneIds "monotone-ids" "generator whose ids strictly increase in real-time order"
        |_| ids::MonotonicIdEncoder::new();
    Counter "counter" "counter with add and read"
        |_| counter::CounterEncoder;
    FifoQueue "fifo-queue" "queue in first-in, first-out order"
        |_| queue::QueueEncoder::new();
    LeaderPerEpoch "leader-per-epoch" "election with at most one leader per epoch"
        |_| leadership::LeaderEncoder::new();
    ExactlyOnce "exactly-once" "job runner: no job runs twice, and every acknowledged job ran"
        |_| jobs::JobEncoder::new();
}

impl FromStr for ModelKind {
    type Err = String;

    fn from_str(name: &str) -> Result<ModelKind, String> {
        let found = ModelKind::ALL.iter().find(|kind| kind.name() == name);
        found.copied().ok_or_else(|| {
            let names: Vec<&str> = ModelKind::ALL.iter().map(|kind| kind.name()).collect();
            format!("unknown model '{name}': expected {names}", names = names.join(", "))
        })
    }
}
