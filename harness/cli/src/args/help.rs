//! Texts that `--help` and the man page show after the list of flags.

pub(super) const FIRST_STEPS: &str = "First steps:
  splitbrain init --servers redis -- python3 worker.py    write the plan for your own program
  splitbrain test                                         run the scorecard of this plan
  splitbrain run                                          without a plan: test the built-in Raft for 30 s";

pub(super) const SHORT_HELP: &str = "`splitbrain COMMAND -h` shows the flags of a command.
`splitbrain --help` shows the exit codes.
`splitbrain man choosing` tells which command to use.";

pub(super) const SINGLE_RUN_HELP: &str = "This command refuses the flags of `run` that need a single run:
  --pcap
  --stop-on <EVENT>";

pub(super) const RUN_SHORT_HELP: &str = "Examples:
  splitbrain run --system etcd-election --faults pause --seed 7
  splitbrain run plan.toml

`splitbrain run --help` shows all flags and the exit codes.";

pub(super) const SEARCH_SHORT_HELP: &str = "Examples:
  splitbrain search --mutant forget-vote --first
  splitbrain search plan.toml --time 1h --jobs 8

`splitbrain search --help` shows all flags, the defaults that differ from `run`, and the exit codes.";

pub(super) const RUN_HELP: &str = "Exit codes:
  0    valid, or valid with hazards: all promises held
  1    invalid: a promise was violated; or the run has a result that --fail-on lists
  2    usage error, invalid plan, or the hosts cannot run the plan; no run was stored
  3    unknown: the history contains too little information for a verdict
  4    the harness or a host failed
  130  interrupted; all faults were healed

Examples:
  splitbrain run                                   5 Raft members, random faults for 30 s
  splitbrain run --system etcd-election --faults pause --seed 7
  splitbrain run --env sim --mutant ignore-log --time-limit 60s --seed 9
                                                   simulate a Raft implementation with a planted bug
  splitbrain check store/raft/latest               check a stored history again
  splitbrain check history.edn --model cas-register
                                                   check a history from another tool";

pub(super) const MATRIX_HELP: &str = "Exit codes (if several codes apply, the first one in this list is used):
  2    usage error, or a run is impossible on this machine; no run was started
  130  interrupted; all faults were healed; use --continue to start the remaining runs
  1    a run violated a promise, or has a result that --fail-on lists
  4    a run failed or exceeded its time limit
  3    a run has an unknown verdict, a merged run was not reached, or all runs were skipped
  0    all completed runs are valid, or valid with hazards

Examples:
  splitbrain matrix --systems raft --env sim --seeds 10
  splitbrain matrix --systems etcd,etcd-election --faults partition,kill,pause --faults clock --seeds 3
  splitbrain matrix --systems raft --env sim --seeds 5 -- --mutant ignore-log --nodes 3
  splitbrain matrix --continue store/matrix/latest
  splitbrain matrix --systems raft --env sim --seeds 400 --seed 1 --shard 3/8 --store shards
  splitbrain matrix --merge shards/matrix/shard-*";

pub(super) const SEARCH_HELP: &str = "Defaults that differ from `run`:
  --env     sim for the protocols of this project, otherwise local
  --faults  partition, kill, pause and packet; disk for protocols with a disk; clock in the simulator
The guided search takes its times from the timers of the system, not from --every.
On real hosts, it begins with the scorecard: one run for each scenario.
If the plan has a script, the search adds its faults to it instead.

Exit codes (if several codes apply, the first one in this list is used):
  2    usage error, invalid plan, or the hosts cannot run the plan
  1    a run violated a promise, has a result that --fail-on lists, or is slower than --baseline
  130  interrupted; all faults were healed, and the corpus was stored
  4    the harness or a host failed in a run
  3    all runs have an unknown verdict, or a requested scorecard is incomplete
  0    no run violated a promise

Examples:
  splitbrain search --mutant forget-vote --first
  splitbrain search --system etcd-election --unfenced --first=no-damage
  splitbrain search plan.toml --time 1h --jobs 8";

pub(super) const SHRINK_HELP: &str = "Exit codes:
  0    minimal.toml was written
  2    usage error, or the run shows no anomaly
  4    the harness failed
  130  interrupted; minimal.toml contains the smallest schedule so far

Examples:
  splitbrain shrink store/raft/latest
  splitbrain shrink store/etcd-election/latest/schedule.toml --checker no-damage --min-rate 50";

pub(super) const MUTANTS_HELP: &str = "Exit codes:
  0    the search caught every mutant
  1    the search missed a mutant
  2    usage error
  130  interrupted

Examples:
  splitbrain mutants raft
  splitbrain mutants raft/forget-vote --repeats 20";

pub(super) const CONFORM_HELP: &str = "Exit codes:
  0    the program conforms to the protocol
  1    the program does not conform
  2    usage error, or the program or its servers cannot be started

Examples:
  splitbrain export examples
  splitbrain conform examples/zk_election.toml
  splitbrain conform --servers etcd -- bash examples/etcd_lease.sh";

pub(super) const ISOLATION_HELP: &str = "Isolation of the tested processes:
  local         The processes have no capabilities and cannot use the network of this machine.
                If root starts the run, they run as the user `nobody`.
                They can read system folders, installed programs and each --mount.
                They can write to their own folder, private temporary folders and mounts with :rw.
                Memory, processor time and the size of their folder are not limited.
  docker        The processes have no capabilities and cannot connect to this machine.
                The image is read-only. Each container has 2 GB of memory.
  kubernetes    As docker, but the processes can connect to everything that the cluster allows for pods.
  ssh, vagrant  The processes run as root and are not isolated. Use machines that you can discard.
A plan file can run any command and disable the isolation. `conform` does not isolate its program.";
