//! Test that shows which changes are necessary to add a kind of fault. `toy_fault.diff` adds a kind of fault that runs
//! on all real hosts. To apply the patch, run `git apply nemesis/tests/toy_fault.diff`.
use std::path::Path;

#[test]
fn the_toy_fault_still_applies() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let files: Vec<&str> = include_str!("../toy_fault.diff")
        .split("diff --git a/")
        .skip(1)
        .collect();
    assert_eq!(files.len(), 5, "files to touch for a new kind of fault");
    for file in files {
        let path = file.split(' ').next().unwrap();
        let text = std::fs::read_to_string(root.join(path)).unwrap_or_default();
        for hunk in file.split("\n@@ ").skip(1) {
            let old = hunk.lines().skip(1).filter(|line| !line.starts_with('+'));
            let old: Vec<&str> = old.map(|line| &line[1..]).collect();
            assert!(text.contains(&old.join("\n")), "{path} has changed: update the diff");
        }
    }
}
