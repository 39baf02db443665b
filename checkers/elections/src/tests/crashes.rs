//! Tests of the checker `restart`.
use super::*;

#[test]
fn crashes_of_one_host_are_one_hazard() {
    valid("restart", "10..20 fault 1 kill n1; 30 n1 started 2");
    let twice = "10 n1 crashed oops; 20 n1 started 2; 30 n1 crashed oops; 40 n1 started 3";
    hazard(&header(), "restart", twice, "n1 crashed 2 times");
}

#[test]
fn exit_during_a_disk_fault_is_expected() {
    valid("restart", "10..20 fault 1 disk n1; 30 n1 crashed no space");
}

#[test]
fn host_must_restart_after_all_faults_are_healed() {
    let lost = "10 phase recovery; 20 n1 crashed oops; 30 n1 abandoned";
    invalid("restart", lost, "n1 crashed and failed to restart");
    hazard(
        &holds(Guarantee::Restart, Holds::Never),
        "restart",
        lost,
        "failed to restart",
    );
    hazard(
        &header(),
        "restart",
        "20 n1 crashed oops; 30 n1 abandoned",
        "n1 crashed",
    );
}
