//! Replaces the operations of a model with numbers.
//!
//! The compiler generates a copy of the generic engines for each model, which increases the build time. To avoid some
//! of these copies, the engines for more than 64 concurrent calls are compiled only for the model `Numbered`. All other
//! models are converted to `Numbered` first. Equal operations get equal numbers, and the numbers sort in the same order
//! as the operations.
use super::model::{Call, Model};

/// Results of the optional methods of [`Model`] for one operation.
struct Properties {
    is_read_only: bool,
    is_overwrite: bool,
    required_state: Option<u32>,
    resulting_state: Option<u32>,
}

pub(super) struct Numbered<'a> {
    initial_state: u32,
    properties: Vec<Properties>,
    step: Box<dyn Fn(u32, u32) -> Option<u32> + 'a>,
}

impl<'a> Numbered<'a> {
    /// Converts `model` and `calls` to use numbered operations. The conversion does not change which orders are valid.
    pub(super) fn new<M: Model>(model: &'a M, calls: &'a [Call<M::Op>]) -> (Numbered<'a>, Vec<Call<u32>>) {
        let mut ops = Vec::new();
        let mut properties = Vec::new();
        let mut numbered: Vec<_> = calls
            .iter()
            .map(|&Call { begin, end, .. }| Call { op: 0, begin, end })
            .collect();
        for index in sorted_indexes(calls.len(), &|a, b| calls[a].op.cmp(&calls[b].op)) {
            let op = &calls[index].op;
            if ops.last() != Some(&op) {
                ops.push(op);
                properties.push(Properties {
                    is_read_only: model.is_read_only(op),
                    is_overwrite: model.is_overwrite(op),
                    required_state: model.required_state(op),
                    resulting_state: model.resulting_state(op),
                });
            }
            numbered[index].op = ops.len() as u32 - 1;
        }
        let model = Numbered {
            initial_state: model.initial_state(),
            properties,
            step: Box::new(move |state, op| model.step(state, ops[op as usize])),
        };
        (model, numbered)
    }
}

fn sorted_indexes(count: usize, compare: &dyn Fn(usize, usize) -> std::cmp::Ordering) -> Vec<usize> {
    let mut indexes: Vec<_> = (0..count).collect();
    indexes.sort_unstable_by(|a, b| compare(*a, *b));
    indexes
}

impl Model for Numbered<'_> {
    type Op = u32;

    fn initial_state(&self) -> u32 {
        self.initial_state
    }

    fn step(&self, state: u32, op: &u32) -> Option<u32> {
        match self.required_state(op) {
            Some(required) if required != state => None,
            _ => (self.step)(state, *op),
        }
    }

    fn is_read_only(&self, op: &u32) -> bool {
        self.properties[*op as usize].is_read_only
    }

    fn is_overwrite(&self, op: &u32) -> bool {
        self.properties[*op as usize].is_overwrite
    }

    fn required_state(&self, op: &u32) -> Option<u32> {
        self.properties[*op as usize].required_state
    }

    fn resulting_state(&self, op: &u32) -> Option<u32> {
        self.properties[*op as usize].resulting_state
    }
}
