//! Runs the example protocol `highest-id` in the simulator. A test in `local.rs` runs the same protocol with real
//! processes.
use crate::common::{Bench, elections};

#[test]
fn the_simulator_runs_the_example_protocol() {
    let bench = Bench::new();
    let line = "run --system highest-id --env sim --time-limit 60s --seed 1";
    bench.run(line).exits(0);
    assert!(elections(&bench.history("highest-id")) >= 1);
}
