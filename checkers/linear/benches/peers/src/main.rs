//! Runs a checker on a generated history and prints the duration of the check. The command is
//! `peers CHECKER OPERATIONS CLIENTS`.
//!
//! The checker `linear` stands for the crate splitbrain-linear. The checker `todc` is the crate todc-utils, which
//! implements the Wing-Gong-Lowe algorithm. The checker `stateright` is the consistency tester of the crate stateright.
//! All checkers process the same valid history, in which all operations complete. The program has no limits for time
//! and memory, so the script `benches/table.sh` sets these limits.
#[path = "../../common/mod.rs"]
mod common;

use common::{Shape, generate};
use splitbrain_linear::models::register::{NIL, Register, RegisterOp};
use splitbrain_linear::{Call, Limits, Model, Outcome, check_linearizability};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};
use std::time::Instant;
use todc_utils::{Action, History, Specification, WGLChecker};

/// Model of a register for the checker todc-utils. Each operation contains its result.
struct TodcRegister;

impl Specification for TodcRegister {
    type State = u32;
    type Operation = RegisterOp;

    fn init() -> u32 {
        NIL
    }

    fn apply(op: &RegisterOp, state: &u32) -> (bool, u32) {
        match Register.step(*state, op) {
            Some(next) => (true, next),
            None => (false, *state),
        }
    }
}

/// Model of a register for the checker stateright. Each operation contains its result.
#[derive(Clone)]
struct StaterightRegister(u32);

impl SequentialSpec for StaterightRegister {
    type Op = RegisterOp;
    type Ret = ();

    fn invoke(&mut self, op: &RegisterOp) {
        self.is_valid_step(op, &());
    }

    fn is_valid_step(&mut self, op: &RegisterOp, _: &()) -> bool {
        let next = Register.step(self.0, op);
        self.0 = next.unwrap_or(self.0);
        next.is_some()
    }
}

/// Returns all invocations and completions in order, as `(client, is_invocation, operation)`.
fn events(calls: &[Call<RegisterOp>]) -> Vec<(usize, bool, RegisterOp)> {
    let mut positions: Vec<(u32, usize, bool)> = Vec::new();
    for (n, call) in calls.iter().enumerate() {
        positions.push((call.begin, n, true));
        positions.push((call.end, n, false));
    }
    positions.sort_unstable();
    let mut free = Vec::new();
    let mut client_of = vec![0; calls.len()];
    let mut clients = 0;
    let mut events = Vec::new();
    for (_, n, is_invocation) in positions {
        if is_invocation {
            client_of[n] = free.pop().unwrap_or_else(|| {
                clients += 1;
                clients - 1
            });
        } else {
            free.push(client_of[n]);
        }
        events.push((client_of[n], is_invocation, calls[n].op));
    }
    events
}

fn main() {
    let args: Vec<String> = std::env::args().collect();
    let [_, checker, operations, clients] = &args[..] else {
        panic!("usage: peers CHECKER OPERATIONS CLIENTS");
    };
    let shape = Shape {
        operations: operations.parse().expect("OPERATIONS is a number"),
        clients: clients.parse().expect("CLIENTS is a number"),
        values: Some(5),
        pending: 0,
    };
    let calls = generate(shape, 0);
    let events = events(&calls);
    let start = Instant::now();
    let is_linearizable = match checker.as_str() {
        "linear" => matches!(
            check_linearizability(&Register, &calls, &Limits::DEFAULT).outcome,
            Outcome::Linearizable(_)
        ),
        "todc" => {
            let action = |is_invocation, op| match is_invocation {
                true => Action::Call(op),
                false => Action::Response(op),
            };
            let actions = events.into_iter().map(|(client, is_invocation, op)| (client, action(is_invocation, op)));
            WGLChecker::<TodcRegister>::is_linearizable(History::from_actions(actions.collect()))
        }
        "stateright" => {
            let mut tester = LinearizabilityTester::new(StaterightRegister(NIL));
            for (client, is_invocation, op) in events {
                let recorded = match is_invocation {
                    true => tester.on_invoke(client, op),
                    false => tester.on_return(client, ()),
                };
                recorded.expect("the history is well-formed");
            }
            tester.is_consistent()
        }
        other => panic!("unknown checker '{other}': expected linear, todc or stateright"),
    };
    assert!(is_linearizable, "the generated history is linearizable");
    let time = start.elapsed().as_secs_f64() * 1e3;
    println!("figure {checker}-{operations}-by-{clients} {time:.2} ms");
}
