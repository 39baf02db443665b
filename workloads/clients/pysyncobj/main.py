"""A member that replicates a register with PySyncObj. The log is in a journal file, and is never compacted."""
from pysyncobj import SyncObj, SyncObjConf, replicated

import candidate

LEADER = 2


class Register(SyncObj):
    def __init__(self):
        timeout = candidate.seconds("ELECTION_TIMEOUT_MS")
        addresses = {name: f"{ip}:7000" for name, ip in candidate.members().items()}
        config = SyncObjConf(
            journalFile="journal", fullDumpFile="dump", logCompactionMinEntries=10**9, logCompactionMinTime=10**9,
            raftMinTimeout=timeout, raftMaxTimeout=2 * timeout, connectionTimeout=4 * timeout, connectionRetryTime=1,
            leaderFallbackTimeout=6 * timeout, onStateChanged=self.state_changed, autoTick=False,
        )
        super().__init__(addresses.pop(candidate.HOST), list(addresses.values()), config)
        self.value = 0

    def state_changed(self, old, new):
        """The library calls this method in the thread that changes the term."""
        candidate.step_down(f"changed to the state {new}")
        if new == LEADER:
            candidate.lead(self.getStatus()["raft_term"])

    @replicated
    def apply(self, command):
        previous, self.value = self.value, candidate.next_value(command, self.value)
        return previous


def serve():
    register = Register()
    candidate.serve_register(lambda command: register.apply(command, sync=True, timeout=1))
    while True:
        register.doTick(0.02)


candidate.run(serve)
