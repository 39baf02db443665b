"""Writes the plan of a case, as a careful user would, and returns the arguments of its command.

The servers end with a run, so the plan has a command that copies the receipts to a mounted folder. This command is an
invariant that always holds, and therefore tells Splitbrain nothing. The run calls it after the recovery, while it still
records. Each harm in the copy has thus happened before the eyes of Splitbrain.
"""

import json
from pathlib import Path
from typing import Any

import data
import steps
from cases import Case
from tools import Tools

COMMANDS = {
    "python": "/usr/bin/python3 /tools/python/main.py",
    "node": "node /tools/node/main.js",
    "go": "/tools/go/program",
}
SCENARIOS = {
    "none": "no-fault",
    "pause": "leader-freezes",
    "kill": "leader-crashes",
    "partition": "leader-is-isolated",
    "database-is-cut-off": "leader-loses-servers/{database}",
    "lock-server-is-down": "lock-server-is-down/{lock}",
    "lock-server-restarts": "lock-server-restarts/{lock}",
    "connection-resets": "connection-resets",
    "lost-answer": "answer-is-lost",
    "late-write": "write-arrives-late",
}
# `test` can start several runs, so each one gets a folder of its own.
NEW_FOLDER = "ln -s $(mktemp -d /truth/run-XXXXXX) /shared/run && chmod 755 /shared/run/"


def duration(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def servers(case: Case) -> list[str]:
    return list(dict.fromkeys([case.lock_server, case.database]))


def patterns(case: Case) -> dict[str, Any]:
    group = {"turns": "", "keys": r"\D*(?P<key>\d+)", "jobs": r"\D*(?P<job>\d+)"}[case.plan]
    if case.database == "mongodb":
        read, update, insert = (f'^{verb} balances.*?"account"' for verb in ("find", "update", "insert"))
    else:
        read, update, insert = "FROM balances WHERE account", "UPDATE balances .*WHERE account", "INTO balances"
    if case.write == "update-or-insert":
        # Each pattern of a list must match an accepted write, and the update may never find a row.
        write = f"(?:{update}|{insert})"
    else:
        write = insert if case.appends or (case.write == "upsert" and case.database != "mongodb") else update
    observe = {"writes": write + group}
    return observe if case.plan == "jobs" else observe | {"begins": read + group}


def scripted_fault(case: Case) -> dict[str, Any]:
    read = "find balances" if case.database == "mongodb" else "SELECT FROM balances"
    insert = "insert balances" if case.database == "mongodb" else "INSERT INTO balances"
    faults: dict[str, dict[str, Any]] = {
        "pause": {"fault": "pause", "target": "host:c1"},
        "pause-in-lock": {"fault": "answer-is-late", "step": read, "then": "pause"},
        "kill": {"fault": "kill", "target": "host:c1"},
        "partition": {"fault": "partition", "target": "host:c1"},
        "database-is-cut-off": {"fault": "partition", "cut": [f"c1<>s{len(servers(case))}"]},
        "lock-server-is-down": {"fault": "kill", "target": "host:s1"},
        "lock-server-restarts": {"fault": "kill", "target": "host:s1", "lasting": "300ms"},
        "connection-resets": {"fault": "connection", "target": "host:c1", "connection": {"which": "all"}},
        "lost-answer": {"fault": "lost-answer"},
        "late-write": {"fault": "late-write"},
        "late-insert": {"fault": "request-is-late", "step": insert, "long": True},
    }
    return {"at": "500ms", "lasting": duration(outage(case))} | faults[case.fault]


def outage(case: Case) -> float:
    return case.lease + max(1, case.period)


def mounts(folder: Path, tools: Tools) -> list[str]:
    return [*tools.mounts(), f"{folder}/truth:/truth:rw"]


def plan(case: Case, folder: Path, tools: Tools, tls: bool) -> dict[str, Any]:
    invariants: dict[str, Any] = {"copy": {"command": "sh copy-receipts"}}
    if case.invariant:
        invariants["no-lost-update"] = {"query": data.DUPLICATES} | (
            {"database": "app"} if case.database == "mariadb" else {}
        )
    candidate = {
        "command": COMMANDS[case.language] + " {name}.json",
        "files": ["c1.json", "c2.json", "schema", "copy-receipts"],
        "setup": f"{data.create_command(case)} && {NEW_FOLDER}",
        "env": {"PSQL": str(tools.wrappers / "psql")},
        "ready": "grep -q read /shared/run/{name}.turns.0",
        "observe": patterns(case),
    }
    deploy = {
        "servers": ",".join(servers(case)).replace("etcd", "etcd:1"),
        "failure-timeout": duration(case.lease),
        "shared": ["/shared"],
        "invariants": invariants,
        "candidate": candidate,
        "tls": {"servers": tls},
    }
    written: dict[str, Any] = {
        "candidates": 2,
        "hosts": {"mounts": mounts(folder, tools)},
        "options": tools.options(case.database),
        "deploy": deploy if case.plan == "jobs" else deploy | {"shape": "turns"},
    }
    if case.command == "run":
        written["time-limit"] = duration(max(2, 3 * case.period))
    elif case.command == "script":
        written |= {"time-limit": duration(outage(case) + 1.5), "script": [scripted_fault(case)]}
    return written


def toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {toml(each)}" for key, each in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value)


def write_plan(written: dict[str, Any], folder: Path) -> None:
    (folder / "truth").mkdir(parents=True)
    # For root, the tested processes run as the user nobody.
    (folder / "truth").chmod(0o777)
    (folder / "plan.toml").write_text("".join(f"{key} = {toml(value)}\n" for key, value in written.items()))


def prepare(case: Case, folder: Path, tools: Tools, tls: bool) -> list[str]:
    write_plan(plan(case, folder, tools, tls), folder)
    for replica in (1, 2):
        (folder / f"c{replica}.json").write_text(json.dumps(steps.settings(case, replica, tls), indent=1))
    (folder / "schema").write_text(data.schema(case))
    # The last wait lets the answers to all copied writes arrive.
    (folder / "copy-receipts").write_text(
        f"{data.dump_command(case)} >receipts && cp receipts /shared/run/copy && mv /shared/run/copy "
        "/shared/run/receipts\necho $? >>/shared/run/copies\nsleep 0.2\n"
    )
    arguments = ["test" if case.command == "test" else "run", "plan.toml", "--json"]
    if case.command in ("scenario", "test"):
        scenario = SCENARIOS[case.fault].format(database=case.database, lock=case.lock_server)
        arguments += ["--scenario", scenario if len(servers(case)) > 1 else scenario.split("/")[0]]
    return arguments
