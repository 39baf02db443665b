//! Tests disk faults. The agent requests a fault through a file, and the test program simulates the fault.
use crate::Case;
use crate::rig::{Agent, Place, gone, runs};
use splitbrain_core::disk::{self, DISK_FAULT_REQUEST_FILE};
use splitbrain_core::{Disk, DiskRequest, UnsyncedWrites};
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_host::executor::HostCommand;
use splitbrain_host::proto::{AgentCommand, FromHost};
use std::fs;
use std::path::PathBuf;

pub const ALL: &[Case] = &[
    ("an_order_is_proven_by_the_layer", an_order_is_proven_by_the_layer),
    (
        "a_layer_that_sees_nothing_fails_the_order",
        a_layer_that_sees_nothing_fails_the_order,
    ),
    ("the_next_life_gets_the_order", the_next_life_gets_the_order),
    (
        "who_ends_on_a_bad_disk_is_healed_all_the_same",
        who_ends_on_a_bad_disk_is_healed_all_the_same,
    ),
    ("a_cut_ends_in_mid_write", a_cut_ends_in_mid_write),
    ("who_has_no_layer_is_refused", who_has_no_layer_is_refused),
    ("disk_sabotage_is_noticed", disk_sabotage_is_noticed),
];

fn start(agent: &mut Agent, place: &Place, kind: &str) -> i32 {
    let program = std::env::current_exe().unwrap();
    let (pid, stream) = agent.start(place, &[program.to_str().unwrap(), "toy-layer", kind]);
    assert_eq!(agent.line(stream + 1), r#"{"event":"ready"}"#);
    pid
}

fn full() -> Disk {
    Disk {
        disk_full: true,
        ..Disk::default()
    }
}

fn ordered(place: &Place) -> DiskRequest {
    let dir: PathBuf = place.state().join("hosts/n1");
    serde_json::from_slice(&fs::read(disk::disk_layer_file(&dir, DISK_FAULT_REQUEST_FILE)).unwrap()).unwrap()
}

fn an_order_is_proven_by_the_layer() {
    let place = Place::new();
    let mut agent = Agent::new(&place);
    start(&mut agent, &place, "honest");
    assert_eq!(agent.done(HostCommand::Disk(full())), "toy: full, Kept");
    assert_eq!(agent.done(HostCommand::Disk(Disk::default())), "toy: healthy, Kept");
    assert_eq!(ordered(&place).request_number, 2);
}

fn a_layer_that_sees_nothing_fails_the_order() {
    for (kind, want) in [
        ("blind", "nothing to see"),
        ("mortal", "ended before it confirmed its disk fault"),
    ] {
        let place = Place::new();
        let mut agent = Agent::new(&place);
        let pid = start(&mut agent, &place, kind);
        let error = agent.order(HostCommand::Disk(full())).unwrap_err();
        assert!(
            error.contains(want) && error.contains(&format!("toy on n1 (pid {pid})")),
            "{error}"
        );
    }
}

fn the_next_life_gets_the_order() {
    let place = Place::new();
    let mut agent = Agent::new(&place);
    start(&mut agent, &place, "honest");
    agent.done(HostCommand::Kill(UnsyncedWrites::Kept));
    assert_eq!(
        agent.done(HostCommand::Disk(full())),
        "toy: not running; the fault applies from its next start"
    );
    start(&mut agent, &place, "honest");
    assert_eq!(agent.done(HostCommand::Disk(Disk::default())), "toy: healthy, Kept");
    assert_eq!(ordered(&place).request_number, 2);
}

/// Returns the number of exits that the agent has reported after a few more rounds.
fn count_exits(agent: &mut Agent) -> usize {
    agent.rounds(3);
    let is_exit = |message: &&FromHost| matches!(message, FromHost::Exited(_));
    agent.seen.iter().filter(is_exit).count()
}

fn who_ends_on_a_bad_disk_is_healed_all_the_same() {
    let place = Place::new();
    let mut agent = Agent::new(&place);
    start(&mut agent, &place, "mortal");
    assert_eq!(
        agent.done(HostCommand::Disk(Disk::default())),
        "toy: ended because of its disk fault; its next start uses a healthy disk"
    );
    assert_eq!(
        count_exits(&mut agent),
        1,
        "the runner must receive one exit message: {:?}",
        agent.seen
    );
}

fn a_cut_ends_in_mid_write() {
    let place = Place::new();
    let mut agent = Agent::new(&place);
    let pid = start(&mut agent, &place, "honest");
    agent.done(HostCommand::Disk(full()));
    let (bystander, _) = agent.start(&place, &["sleep", "1000"]);
    let saw = agent.done(HostCommand::Kill(UnsyncedWrites::Torn));
    let ended = format!("(pid {pid}) ended by signal 9 (SIGKILL)");
    assert!(saw.starts_with("toy: full, Torn, ") && saw.contains(&ended), "{saw}");
    assert!(!runs(pid) && !runs(bystander));
    assert_eq!(
        count_exits(&mut agent),
        0,
        "a requested kill must not be reported as an exit: {:?}",
        agent.seen
    );
    // A power cut has no effect on a process that does not run.
    assert_eq!(agent.done(HostCommand::Kill(UnsyncedWrites::Lost)), "already dead");
}

fn who_has_no_layer_is_refused() {
    let place = Place::new();
    let mut agent = Agent::new(&place);
    let (pid, _) = agent.start(&place, &["sleep", "1000"]);
    for order in [HostCommand::Disk(full()), HostCommand::Kill(UnsyncedWrites::Lost)] {
        let error = agent.order(order).unwrap_err();
        assert!(error.contains("disk faults are not supported for toy on n1"), "{error}");
    }
    assert!(runs(pid), "a rejected command must not end the process");
}

fn disk_sabotage_is_noticed() {
    let place = Place::new();
    let mut agent = Agent::sabotaged(&place, FaultBypass(FaultKind::Disk));
    let pid = start(&mut agent, &place, "honest");
    for order in [HostCommand::Disk(full()), HostCommand::Kill(UnsyncedWrites::Lost)] {
        let error = agent.order(order).unwrap_err();
        assert!(error.contains("did not confirm its disk fault"), "{error}");
    }
    assert!(runs(pid));
    agent.done(AgentCommand::Heal);
    gone(&[pid]);
    agent.hang_up();
    assert!(agent.ended());
    // A simulated power cut fails if the process still runs afterwards.
    let impatient = FaultBypass(FaultKind::Partition);
    let mut agent = Agent::sabotaged(&place, impatient);
    let pid = start(&mut agent, &place, "deathless");
    let error = agent.order(HostCommand::Kill(UnsyncedWrites::Lost)).unwrap_err();
    assert!(
        error.contains("still runs after the power cut") && error.contains(&pid.to_string()),
        "{error}"
    );
}
