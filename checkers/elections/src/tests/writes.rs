//! Tests of the checkers `linearizable-writes` and `isolated-writes`.
use super::*;
use splitbrain_core::Link;

#[test]
fn reads_may_be_stale_but_an_acknowledged_write_is_never_lost() {
    let header = asked(Workload::Register);
    let check = |rest: &str| {
        let text = format!("10..20 n1 sets 1 ok; 30..40 n1 swaps 1 2 ok; {rest}");
        ["linearizable", "linearizable-writes"].map(|checker| verdict(&header, checker, &text))
    };
    for stale in ["50..60 n2 reads 1", "50..60 n2 swaps 2 3 fail"] {
        let validities = check(stale).map(|verdict| verdict.validity);
        assert_eq!(validities, [Validity::Invalid, Validity::Valid], "{stale}");
    }
    let [_, late] = check("50..60 n2 swaps 2 3 info; 70..80 n2 swaps 3 4 ok");
    assert_eq!(late.validity, Validity::Valid);
    let [_, lost] = check("50..60 n2 swaps 1 3 ok");
    assert_eq!(lost.validity, Validity::Invalid);
    assert_eq!(lost.anomalies[0].guarantee, Guarantee::LinearizableWrites);
}

/// Judges a history in which fault 1 separates n1 from `others` at 100 ms, and n1 answers at the given interval. The
/// promised time is 1 s.
fn isolated(others: &[&str], interval: usize, rest: &str) -> Validity {
    let times = (110..3000).step_by(interval);
    let answers: String = times
        .map(|time| format!("{time}..{} n1 leads 1/1;", time + 1))
        .collect();
    let mut events = history(&format!("90..100 fault 1 partition n1; {answers} {rest}"));
    let both_ways = |other: &&str| [(name("n1"), name(other)), (name(other), name("n1"))];
    let links: Vec<_> = others
        .iter()
        .flat_map(both_ways)
        .map(|(src, dst)| Link { src, dst })
        .collect();
    for event in &mut events {
        if let Body::Fault(step) = &mut event.body
            && step.kind == FaultKind::Partition
        {
            step.action = Action::Block {
                links: links.iter().copied().collect(),
            };
        }
    }
    let verdicts = judge(&header(), &events);
    let found = verdicts.iter().find(|v| v.checker == "isolated-writes").unwrap();
    well_formed(found, &events);
    found.validity
}

#[test]
fn an_isolated_server_must_refuse_inserts_after_the_promised_time() {
    let all = ["n2", "n3"];
    let late = "2000..2005 n1 inserts 7";
    assert_eq!(isolated(&all, 100, late), Validity::Invalid);
    assert_eq!(isolated(&["n2"], 100, late), Validity::Valid, "n1 still reaches n3");
    assert_eq!(isolated(&all, 700, late), Validity::Unknown, "n1 hardly runs");
    for excuse in [
        "1500..2005 n1 inserts 7",
        "2000..2005 n1 may-insert 7",
        "2000..2005 n1 inserts 7; 2002..2900 heal 1",
        "2000..2005 n1 inserts 7; 200..2900 heal 1",
        "2000..2005 n1 inserts 7; 800..810 fault 2 pause n1; 900..910 heal 2 resume n1",
    ] {
        assert_eq!(isolated(&all, 100, excuse), Validity::Valid, "{excuse}");
    }
}
