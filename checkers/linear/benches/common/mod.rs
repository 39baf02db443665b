//! Generator of valid register histories, for benchmarks and tests.
use RegisterOp::{Cas, FailedCas, Read, Write};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use splitbrain_linear::models::register::{NIL, Register, RegisterOp};
use splitbrain_linear::{Call, Model, NEVER_COMPLETED};

/// Parameters of a generated history.
#[derive(Clone, Copy)]
pub struct Shape {
    pub operations: u32,
    pub clients: u32,
    /// Written values are random numbers between 1 and `values`. If `values` is `None`, each value is written only
    /// once.
    pub values: Option<u32>,
    /// Number of operations per 1,000 that never complete. Half of the operations without a completion take effect.
    pub pending: u32,
}

struct Open {
    call: u32,
    took_effect: bool,
}

/// Generates a valid history.
pub fn generate(shape: Shape, seed: u64) -> Vec<Call<RegisterOp>> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut calls: Vec<Call<RegisterOp>> = Vec::with_capacity(shape.operations as usize);
    let mut clients: Vec<Option<Open>> = (0..shape.clients).map(|_| None).collect();
    let mut late: Vec<u32> = Vec::new();
    let mut state = NIL;
    let mut position = 0;
    let mut written = 0;
    let mut open = 0;
    while (calls.len() as u32) < shape.operations || open > 0 {
        if !late.is_empty() && rng.random_ratio(1, 50) {
            let call = late.swap_remove(rng.random_range(0..late.len()));
            state = Register.step(state, &calls[call as usize].op).unwrap_or(state);
        }
        let client = rng.random_range(0..clients.len());
        let begin = position;
        match &mut clients[client] {
            None if (calls.len() as u32) < shape.operations => {
                written += 1;
                let to = shape.values.map_or(written, |n| rng.random_range(1..=n));
                let op = match rng.random_range(0..3) {
                    0 => Read(NIL),
                    1 => Write(to),
                    _ => Cas {
                        from: shape.values.map_or(state, |n| rng.random_range(1..=n)),
                        to,
                    },
                };
                let call = calls.len() as u32;
                calls.push(Call {
                    op,
                    begin,
                    end: NEVER_COMPLETED,
                });
                position += 1;
                if rng.random_range(0..1000) < shape.pending {
                    if rng.random() {
                        late.push(call);
                    }
                } else {
                    clients[client] = Some(Open {
                        call,
                        took_effect: false,
                    });
                    open += 1;
                }
            }
            None => {}
            Some(operation) if !operation.took_effect => {
                let op = &mut calls[operation.call as usize].op;
                *op = match *op {
                    Read(_) => Read(state),
                    Cas { from, .. } if from != state => FailedCas(from),
                    op => op,
                };
                state = Register.step(state, op).expect("the result was just set");
                operation.took_effect = true;
            }
            Some(operation) => {
                calls[operation.call as usize].end = position;
                position += 1;
                clients[client] = None;
                open -= 1;
            }
        }
    }
    calls.retain(|call| call.is_completed_call() || !Register.is_read_only(&call.op));
    calls
}

/// Changes the result of one read in the second half of the history. `nth` selects the read, counted from 0.
pub fn change_read(calls: &mut [Call<RegisterOp>], nth: usize, change: impl Fn(u32) -> u32) {
    let middle = calls.len() / 2;
    let mut reads = calls[middle..].iter_mut().filter(|call| matches!(call.op, Read(_)));
    let read = reads.nth(nth).expect("the history has enough reads");
    if let Read(value) = &mut read.op {
        *value = change(*value);
    }
}
