//! Creates the cluster that all cases use: three test candidates in a sandbox.
pub use crate::world::*;
use splitbrain_core::FaultBypass;
use splitbrain_core::environment::{ClockFaultScope, Isolation};
use splitbrain_live::LiveWorld;
use splitbrain_live::local::{LocalCluster, LocalConfig};
use std::path::Path;
use std::sync::Arc;

pub fn config(dir: &Path, hosts: usize) -> LocalConfig {
    LocalConfig {
        program: vec![own_program(), "sandbox".into()],
        dir: dir.to_path_buf(),
        hosts: specs(hosts),
        logs: Default::default(),
        isolation: Isolation::On,
        mounts: Vec::new(),
        seed: 7,
        pcap: false,
        clock: ClockFaultScope::Auto,
        use_fault_disks: false,
        write_back: Default::default(),
        fault_bypass: None,
    }
}

/// Creates three hosts in a temporary folder.
pub fn create_cluster(sabotage: Option<FaultBypass>) -> (LocalCluster, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let config = LocalConfig {
        fault_bypass: sabotage,
        ..config(dir.path(), 3)
    };
    (LocalCluster::create(config).expect("make the hosts"), dir)
}

impl Rig {
    pub fn new(sabotage: Option<FaultBypass>) -> Rig {
        let (site, dir) = create_cluster(sabotage);
        let toys = toys(&site);
        let world = LiveWorld::start(Arc::new(site), toys).expect("start the toys");
        Rig::of(world, dir)
    }
}
