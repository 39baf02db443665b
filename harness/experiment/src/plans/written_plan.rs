//! What the user wrote: a plan file with flags over it. Only this type knows whether the user has set a key.
use crate::error::Error;
use crate::plans::definition_file;
use crate::plans::plan_text::{self, scale_default_times};
use splitbrain_core::Plan;
use splitbrain_core::plan::{Written, WrittenFaults};

/// Error for settings of random faults that would have no effect.
pub const MISSING_KINDS: &str = "the random faults have settings, but no kinds, so no such fault would be injected: \
                                 set for example kinds = [\"partition\", \"kill\"] in [faults], or use --faults";

/// A plan, and the keys that the user has set.
#[derive(Clone, Debug)]
pub struct WrittenPlan {
    /// The values of the user, and the defaults of all other keys.
    pub plan: Plan,
    /// The keys of the file, followed by those of the flags.
    layers: Vec<Written>,
}

impl WrittenPlan {
    /// Creates a plan from the keys of a file, and from the defaults of all others.
    pub fn new(file: Written, defaults: Plan) -> WrittenPlan {
        let plan = file.clone().over(defaults);
        WrittenPlan {
            plan,
            layers: vec![file],
        }
    }

    pub(crate) fn parse(text: &str) -> Result<WrittenPlan, Error> {
        let (file, defaults) = plan_text::parse(text).map_err(Error::usage_error)?;
        Ok(WrittenPlan::new(file, defaults))
    }

    /// Sets the keys of `flags`.
    pub fn with_flags(mut self, flags: Written) -> WrittenPlan {
        self.plan = flags.clone().over(self.plan);
        self.layers.push(flags);
        self
    }

    /// Returns whether the file or a flag sets a key, even to its default value.
    pub fn sets<T>(&self, key: fn(&Written) -> &Option<T>) -> bool {
        self.layers.iter().any(|layer| key(layer).is_some())
    }

    /// Adapts the times that the user has not set to the failure timeout of the plan or of its definition.
    pub fn scale_times(&mut self) {
        self.scale_times_to_plan();
        definition_file::scale_times(&mut self.plan, |key| sets_time(&self.layers, key));
    }

    /// Like [`WrittenPlan::scale_times`], but reads no definition.
    pub(crate) fn scale_times_to_plan(&mut self) {
        scale_default_times(&mut self.plan, |key| sets_time(&self.layers, key));
    }

    /// Returns the plan for a command that injects its faults.
    ///
    /// # Errors
    /// Returns an error if the random faults have settings, and nothing at the same or a later place selects kinds.
    pub fn with_kinds(self) -> Result<Plan, Error> {
        let last = self
            .layers
            .iter()
            .map(|layer| &layer.faults)
            .rfind(|faults| **faults != WrittenFaults::default());
        match self.plan.faults.kinds.is_empty() && last.is_some_and(|faults| faults.kinds.is_none()) {
            true => Err(Error::usage_error(MISSING_KINDS)),
            false => Ok(self.plan),
        }
    }
}

fn sets_time(layers: &[Written], key: &str) -> bool {
    layers.iter().any(|layer| match key {
        "every" => layer.faults.every.is_some(),
        "lasting" => layer.faults.lasting.is_some(),
        _ => layer.time_limit.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::Nanos;

    #[test]
    fn settings_without_kinds_are_noticed() {
        let lacks = |text, every: Option<Nanos>| {
            let mut flags = Written::default();
            flags.faults.every = every;
            WrittenPlan::parse(text)
                .unwrap()
                .with_flags(flags)
                .with_kinds()
                .is_err()
        };
        assert!(lacks("faults.every = '2s'", None) && lacks("faults = []", Some(Nanos::secs(2))));
        for text in ["seed = 1", "[faults]", "faults = { kinds = [], every = '2s' }"] {
            assert!(!lacks(text, None), "{text}");
        }
    }
}
