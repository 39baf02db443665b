#!/usr/bin/env python3
"""Tests the mutants of our Raft's election as unmodified programs, of which the plan knows only the role and the term.

Each test ends at its first violation. The exit code is 1 if a mutant has none, or if the correct program has one.
"""

import argparse
import json
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

CORRECT = "correct"
MUTANTS = """forget-vote double-vote old-votes small-quorum keep-vote forget-term snapshot-without-term resume-term
    stale-leader no-check-quorum no-failover fail-restart early-step-down"""
HOSTS = ["s1", "s2", "s3"]
# The node ends when its input does, and its events are its log.
PLAN = r"""
hosts.mounts = ["{splitbrain}"]

[deploy]
failure-timeout = "1s"
quorum = true

[deploy.server]
command = '''sleep infinity | {splitbrain} node member '{settings}' '''
observe.elected = '"elected","epoch":(?P<epoch>\d+)'
observe.deposed = '"deposed"'
"""


def plan_of(mutant: str, splitbrain: Path) -> str:
    node = {"protocol": "raft", "role": "member", "name": "{name}", "peers": dict.fromkeys(HOSTS, "member")}
    settings = {
        "node": node if mutant == CORRECT else node | {"mutant": mutant},
        "addresses": {host: f"{{ip:{host}}}:7000" for host in HOSTS},
        "dir": ".",
        "seed": "SEED",
    }
    return PLAN.format(splitbrain=splitbrain, settings=json.dumps(settings).replace('"SEED"', "'$$'"))


def is_right(mutant: str, seed: int, splitbrain: Path) -> bool:
    """Prints the first row with a violation, its time and the causes."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "splitbrain.toml").write_text(plan_of(mutant, splitbrain))
        began = time.monotonic()
        row = None
        command = [str(splitbrain), "test", "--seed", str(seed)]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as test:
            for line in test.stdout or []:
                if row is None and (found := re.match(r"\s*violation  +(\S+)", line)):
                    row = f"{found[1]} after {time.monotonic() - began:.0f} s"
                    test.send_signal(signal.SIGINT)
        card = json.loads(Path(folder, "store/searches/latest/search.json").read_text())["scorecard"]
    causes = [cause["name"] for cause in card.get("causes", [])]
    others = sorted({own["result"] for own in card["rows"]} - {"survived", "not-run", "violation"})
    print(f"{mutant}, seed {seed}: {row or 'no violation'}; causes {causes}; further results {others}", flush=True)
    return (row is None) == (mutant == CORRECT)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("splitbrain", type=Path)
    parser.add_argument("mutants", nargs="*", default=[*MUTANTS.split(), CORRECT])
    parser.add_argument("--seeds", type=int, nargs="+", default=[1])
    arguments = parser.parse_args()
    splitbrain = arguments.splitbrain.resolve()
    results = [is_right(mutant, seed, splitbrain) for mutant in arguments.mutants for seed in arguments.seeds]
    print(f"{sum(results)} of {len(results)} are right")
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
