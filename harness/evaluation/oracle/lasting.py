"""The cases whose programs go on working: a leader with a lease, a scheduler, and a worker that takes turns.

Their mistakes let two replicas work or lead for long, or stop the work for good. `none` is the control of each one.
"""

import json
import random
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import data
import plans
import steps
from locks import RELEASE_SCRIPT
from tools import Tools

LEASE = 2
RENEWAL_SCRIPT = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end"
SCHEMA = """CREATE TABLE leases AS SELECT '' AS owner, timestamptz '2000-01-01' AS expires;
CREATE TABLE claims (job bigint PRIMARY KEY);
"""
OUTAGES = ("lock-server-is-down", "lock-server-restarts")
LOSSES = ("partition", "pause")
# The program of each mistake, and the faults that let it do its harm.
OCCASIONS = {
    "no-deadline": ("leader", ("partition",)),
    "never-notices": ("leader", LOSSES),
    "works-after-loss": ("leader", LOSSES),
    "worker-dies": ("leader", OUTAGES),
    "campaign-ends": ("leader", OUTAGES),
    "scheduler-stops": ("scheduler", OUTAGES),
    "lock-leaks": ("worker", ("none",)),
}
DIMENSIONS: dict[str, dict[Any, float]] = {
    "mistake": {"none": 5, **dict.fromkeys(OCCASIONS, 1)},
    "program": {"leader": 3, "scheduler": 1, "worker": 2},
    "server": {"redis": 2, "postgres": 1},
    "command": {"script": 1, "scenario": 2, "test": 1},
    "fault": dict.fromkeys(("none", "kill", "connection-resets", *LOSSES, *OUTAGES), 1),
    "evidence": {"lines": 2, "writes": 2, "only-claims": 1},
    "claims": {False: 1, True: 2},
}


@dataclass(frozen=True)
class LastingCase:
    mistake: str
    program: str
    server: str
    command: str
    fault: str
    evidence: str
    """How the work shows."""
    claims: bool
    """Whether the plan has the lines `elected` and `deposed`."""

    language = "python"

    def __str__(self) -> str:
        values = {**asdict(self), "claims": "claims" if self.claims else ""}
        return " ".join(f"{name}={value}" if value == "none" else value for name, value in values.items())

    @property
    def database(self) -> str:
        return self.server

    @property
    def shows_work(self) -> bool:
        return self.evidence != "only-claims"


def fits(case: LastingCase) -> bool:
    program, faults = OCCASIONS.get(case.mistake, (case.program, (case.fault,)))
    conditions = [
        case.program == program and case.fault in faults,
        case.claims or case.shows_work,
        case.program == "leader" or not case.claims,
        case.shows_work or case.mistake not in ("works-after-loss", "worker-dies"),
        # Without its claims, this leader looks like one that never notices.
        case.claims or case.mistake != "works-after-loss",
        # The other cases test what faults do to a turn.
        case.program != "worker" or case.fault in ("none", "kill"),
        case.command != "script" or case.fault != "none",
    ]
    return all(conditions)


def draw(seed: int, index: int, fixed: dict[str, Any]) -> LastingCase:
    """Draws the dimensions that `fixed` leaves open. The mistake is kept while it can be."""
    generator = random.Random(f"{seed}/{index}/lasting")

    def pick() -> dict[str, Any]:
        return {name: generator.choices(list(each), list(each.values()))[0] for name, each in DIMENSIONS.items()}

    for _ in range(100):
        kept = {"mistake": pick()["mistake"]}
        for _ in range(1000):
            if fits(case := LastingCase(**pick() | kept | fixed)):
                return case
    raise ValueError(f"no case has {fixed}")


def redis_requests(case: LastingCase, owner: str) -> dict[str, list[Any]]:
    expiry = [] if case.mistake == "lock-leaks" else ["PX", LEASE * 1000]
    return {
        "take": ["SET", "lock", owner, "NX", *expiry],
        "renew": ["EVAL", RENEWAL_SCRIPT, 1, "lock", owner, LEASE * 1000],
        "release": ["EVAL", RELEASE_SCRIPT, 1, "lock", owner],
        "claim": ["SET", "lock:job:$JOB", owner, "NX", "PX", 3_600_000],
        "poll": ["GET", "queue"],
    }


def postgres_requests(case: LastingCase, owner: str) -> dict[str, list[Any]]:
    """A session gets its own advisory lock again. If it leaks one, it goes on alone."""
    update = f"UPDATE leases SET owner = '{owner}', expires = now() + interval '{LEASE} s' WHERE "
    return {
        "take": ["SELECT pg_try_advisory_lock(1)" if case.program == "worker" else update + "expires < now()"],
        "renew": [update + f"owner = '{owner}' AND expires >= now()"],
        "release": ["SELECT pg_advisory_unlock(1)"],
        "claim": ["INSERT INTO claims VALUES ($JOB) ON CONFLICT DO NOTHING"],
        "poll": ["SELECT count(*) FROM claims"],
    }


def settings(case: LastingCase, host: str, tls: bool) -> dict[str, Any]:
    url = (steps.TLS_URLS if tls else steps.URLS)[case.server]
    return {
        "program": case.program,
        "mistake": case.mistake,
        "journal": f"/shared/run/{host}.journal",
        "lease": LEASE,
        "server": {"kind": case.server, "url": url, "tls": tls, "prepares": False, "session": []},
        "requests": (redis_requests if case.server == "redis" else postgres_requests)(case, host),
        "posts": case.evidence == "writes",
        # A worker that needs the server could not go on in a partition.
        "polls": case.fault not in LOSSES,
        "has_failing_task": host == "c1",
    }


def patterns(case: LastingCase) -> dict[str, str]:
    observe = {"elected": "acquired the lease", "deposed": "lost the lease"} if case.claims else {}
    has_jobs = case.program == "scheduler"
    if case.evidence == "writes":
        observe["writes"] = "POST api.test/invoices/" + (r"(?P<job>\d+)" if has_jobs else "")
    elif case.evidence == "lines":
        observe |= {"job": r"billed (?P<key>\d+)"} if has_jobs else {"work": "billed"}
    return observe | ({"begins": "began a turn"} if case.program == "worker" else {})


def scripted_fault(case: LastingCase) -> dict[str, Any]:
    target = "leader" if case.program == "leader" else "host:c1"
    faults: dict[str, dict[str, Any]] = {
        "kill": {"fault": "kill", "target": target},
        "pause": {"fault": "pause", "target": target},
        "partition": {"fault": "partition", "target": target, "lasting": f"{LEASE * 7}s"},
        "connection-resets": {"fault": "connection", "target": target, "connection": {"which": "all"}},
        "lock-server-is-down": {"fault": "kill", "target": "host:s1"},
        "lock-server-restarts": {"fault": "kill", "target": "host:s1", "lasting": "600ms"},
    }
    return {"at": "3s", "lasting": f"{LEASE * 3}s"} | faults[case.fault]


def plan(case: LastingCase, folder: Path, tools: Tools, tls: bool) -> dict[str, Any]:
    create = f"{data.SHELLS['postgres']} <schema && " if case.server == "postgres" else ""
    deploy = {
        "servers": case.server,
        "failure-timeout": f"{LEASE}s",
        "shared": ["/shared"],
        "tls": {"servers": tls},
        "candidate": {
            "command": "/usr/bin/python3 /tools/python/lasting.py {name}.json",
            "files": ["c1.json", "c2.json", "schema"],
            "setup": create + plans.NEW_FOLDER,
            "env": {"PSQL": str(tools.wrappers / "psql")},
            "observe": patterns(case),
        },
    }
    written: dict[str, Any] = {
        "candidates": 2,
        # The journals must end with the run. This check would kill the leaders after it.
        "check-standbys": False,
        "hosts": {"mounts": plans.mounts(folder, tools)},
        "options": tools.options("postgres") if case.server == "postgres" else {},
        "deploy": deploy,
    }
    if case.program == "worker":
        written["deploy"] |= {"shape": "turns"}
    if case.evidence == "writes":
        written["deploy"] |= {"outside": ["api.test"]}
    if case.command == "script":
        written |= {"time-limit": f"{4 + LEASE * 7}s", "script": [scripted_fault(case)]}
    return written


def prepare(case: LastingCase, folder: Path, tools: Tools, tls: bool) -> list[str]:
    plans.write_plan(plan(case, folder, tools, tls), folder)
    for host in ("c1", "c2"):
        (folder / f"{host}.json").write_text(json.dumps(settings(case, host, tls), indent=1))
    (folder / "schema").write_text(SCHEMA)
    arguments = ["test" if case.command == "test" else "run", "plan.toml", "--json"]
    if case.command != "script":
        arguments += ["--scenario", plans.SCENARIOS[case.fault].split("/")[0]]
    return arguments
