//! The system `pacemaker`: the promoted instance of a resource that Pacemaker manages with Corosync.
//!
//! The resource is a helper process on each host. It writes to the storage from the action `promote` to the action
//! `demote`, without a fencing token. With `election = dc`, the helper on the host of the Designated Controller (DC)
//! writes instead. The helper finds the DC in log lines such as "State transition S_ELECTION -> S_INTEGRATION".
//!
//! The fence agent asks the runner to kill the target, and succeeds after the confirmation. The runner restarts the
//! target about one second later.
//!
//! Caveat: the fencing device is always reachable, even during a partition.
mod resource;

use resource::Settings;
use splitbrain_core::{ClusterLayout, Guarantee, Holds, HostRole, HostSpec, Name, Nanos, Plan, ProcessSpec, Promise};
use splitbrain_frame::candidate_runtime::CommonSettings;
use splitbrain_frame::client_system::{self, WORK_OPTION};
use splitbrain_frame::processes::{self, count, installed_process, numbered_hosts, with_file};
use splitbrain_frame::promises::{promise, recovery, restart, storage_promises};
use splitbrain_frame::{Helper, Manifest, RequiredProgram, System, VersionQuery, helper, options};

const PROGRAMS: [RequiredProgram; 2] = [
    RequiredProgram::debian("pacemaker", "/usr/sbin/pacemakerd", ""),
    RequiredProgram {
        version_query: VersionQuery::Arguments(&["-v"]),
        ..RequiredProgram::debian("corosync", "/usr/sbin/corosync", "")
    },
];
const TOKEN: (&str, Nanos) = ("token", Nanos::secs(1));
const RESOURCE: Helper = Helper {
    kind: "pacemaker-resource",
    run: |settings, stdio| helper::run(settings, stdio, resource::serve),
};

pub(crate) struct Pacemaker;

impl System for Pacemaker {
    fn manifest(&self) -> Manifest {
        Manifest {
            name: "pacemaker",
            description: "the promoted instance of a resource that Pacemaker manages with Corosync",
            token_source: "none: Pacemaker relies on STONITH",
            marked_lines: &["State transition", "Promote", "Demote", "uorum ", "Fence"],
            belief_source: "the resource on each host: it leads from the action promote to the action demote",
            required_programs: &PROGRAMS,
            operations: &["observe", "write", "read", "next", "run", "fenced"],
            options: &[
                (
                    "stonith-enabled",
                    "whether Pacemaker fences a lost host before a promotion (default: true)",
                ),
                (
                    "election",
                    "resource (default), or dc to observe the Designated Controller",
                ),
                (
                    TOKEN.0,
                    "time without the token after which Corosync forms a new membership (default: 1s)",
                ),
                WORK_OPTION,
            ],
            helpers: &[RESOURCE],
            ..Manifest::OBSERVED_SYSTEM_DEFAULTS
        }
    }

    fn hosts(&self, plan: &Plan) -> Vec<HostSpec> {
        [
            numbered_hosts("n", count(plan.nodes, 3), HostRole::Member, true),
            vec![processes::storage_host()],
        ]
        .concat()
    }

    fn promises(&self, plan: &Plan) -> Vec<Promise> {
        let token = options::time_or_default(plan, TOKEN);
        let (exclusion, source) = match (has_stonith(plan), observes_dc(plan)) {
            (_, Ok(true)) => (Holds::Never, "each partition elects its own DC (Pacemaker Explained)"),
            (Ok(true), _) => (
                Holds::Always,
                "a lost host is fenced before a promotion (Pacemaker Explained, Fencing)",
            ),
            _ => (
                Holds::Never,
                "without fencing, a lost host is assumed to be stopped (Pacemaker Explained, Fencing)",
            ),
        };
        let failover =
            "time for a new membership, a fence action with its timeout and a promotion (no documented bound)";
        let bound = token * 4 + Nanos::secs(30);
        let mut promises = vec![
            promise(Guarantee::Exclusion, exclusion, source),
            promise(
                Guarantee::FinalAgreement,
                Holds::Always,
                "a connected cluster has one DC and one promoted instance (Pacemaker Explained, promoted-max)",
            ),
            Promise::for_progress(Holds::Never, bound, token, failover),
            Promise::for_stability(),
            restart(),
            recovery(bound * 3, failover),
        ];
        promises.extend(storage_promises(plan, false));
        promises
    }

    fn check_plan(&self, plan: &Plan) -> Result<(), String> {
        options::check_installed(plan, &self.manifest())?;
        options::check_privileged(plan, "its own mounts")?;
        if plan.stonith.is_some() {
            return Err("pacemaker has its own STONITH: remove --stonith, and use the option stonith-enabled".into());
        }
        has_stonith(plan)
            .and(observes_dc(plan))
            .and(client_system::work(plan))
            .and(options::milliseconds(plan, TOKEN))?;
        PROGRAMS
            .iter()
            .try_for_each(|program| options::program(plan, program).map(drop))
    }

    fn process_specs(&self, plan: &Plan, _seed: u64, site: &ClusterLayout) -> Vec<ProcessSpec> {
        let hosts = client_system::names(&self.hosts(plan), HostRole::Member);
        let mut specs = vec![processes::storage_process(plan, site)];
        for &host in &hosts {
            let dir = site.host_locations[&host].dir.clone();
            let shell = [
                "unshare",
                "--mount",
                "--uts",
                "/bin/sh",
                "-c",
                include_str!("pacemaker/start.sh"),
                host.as_str(),
            ];
            let create = |argv, (name, text)| with_file(&dir.join(name), &[text], argv);
            let argv = files(plan, site, &hosts)
                .into_iter()
                .fold(shell.map(str::to_string).into(), create);
            let work_duration = client_system::work(plan).expect("the plan was checked before the deployment");
            let settings = Settings {
                common: CommonSettings {
                    host,
                    work_duration,
                    campaigns_on_demand: false,
                },
                storage: processes::storage_address(site),
                observes_dc: observes_dc(plan) == Ok(true),
                dir,
            };
            specs.extend([
                RESOURCE.process(site, host, "resource", &settings),
                installed_process(host, "pacemaker", argv),
            ]);
        }
        specs
    }
}

fn has_stonith(plan: &Plan) -> Result<bool, String> {
    options::switch(plan, "stonith-enabled", true)
}

fn observes_dc(plan: &Plan) -> Result<bool, String> {
    options::choice(plan, "election", &[("resource", false), ("dc", true)])
}

/// Returns the names and contents of the files that `start.sh` needs.
fn files(plan: &Plan, site: &ClusterLayout, hosts: &[Name]) -> [(&'static str, String); 3] {
    let each = |text: &dyn Fn(&Name, usize) -> String| {
        hosts
            .iter()
            .zip(1..)
            .map(|(name, id)| text(name, id))
            .collect::<String>()
    };
    let token = options::milliseconds(plan, TOKEN).expect("the plan was checked before the deployment");
    let nodes = each(&|name, id| {
        format!(
            "node {{\nname: {name}\nnodeid: {id}\nring0_addr: {}\n}}\n",
            site.host_locations[name].ip
        )
    });
    let corosync = format!(
        "totem {{\nversion: 2\ncluster_name: splitbrain\ntransport: udpu\ntoken: {token}\ntoken_coefficient: 0\n}}\n\
         quorum {{\nprovider: corosync_votequorum\ntwo_node: {two_node}\n}}\n\
         system {{\nsched_rr: no\nmove_to_root_cgroup: no\n}}\n\
         logging {{\nto_stderr: yes\nto_syslog: no\nblackbox: off\ntimestamp: hires\n}}\nnodelist {{\n{nodes}}}",
        two_node = u8::from(hosts.len() == 2)
    );
    let cib = include_str!("pacemaker/cib.xml")
        .replace("STONITH", &(has_stonith(plan) == Ok(true)).to_string())
        .replace("HOSTS", each(&|name, _| format!("{name} ")).trim_end());
    [
        ("corosync.conf", corosync),
        ("cib.xml", cib),
        ("agent.sh", include_str!("pacemaker/agent.sh").to_string()),
    ]
}
