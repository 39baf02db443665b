"""Compares the rate of the option `writers` with that of etcd's Go client. Each has 100 writers and 2,000 keys.

Usage: python3 workloads/systems/benches/etcd_load.py SPLITBRAIN ETCD BENCHMARK

ETCD is the server, and BENCHMARK is built from the package go.etcd.io/etcd/v3/tools/benchmark. Each load runs alone,
and then both run in one cluster. Needs zstd. The exit code is 1 if our load has less than 0.8 of the other rate.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

# The seconds of a run in which the rates are measured.
FROM, TO = 8, 20
# Starts the server, and a third of the writers on its host.
WRAPPER = """#!/bin/sh
[ "$1" = --version ] || (
    sleep 4
    timeout {seconds} {benchmark} --endpoints "$(hostname -I | cut -d' ' -f1):2379" --clients 34 \\
        put --key-space-size 2000 --key-size 20 --val-size 8 --total 1000000 >/dev/null 2>&1
) &
exec {etcd} "$@"
"""


def rates(splitbrain: str, program: Path, writers: int, needs: list[Path]) -> tuple[float, float]:
    """Returns the writes per second of our writers, and of all other clients."""
    with tempfile.TemporaryDirectory() as store:
        flags = f"--system etcd --faults none --time-limit {TO + 2}s -o writers={writers} -o compact-every=1m".split()
        command = [splitbrain, "run", *flags, "-o", f"etcd-bin={program}", "--store", store]
        command += [f"--mount={it.parent}" for it in needs]
        subprocess.run(command, stdout=sys.stderr, check=False)
        lines = subprocess.check_output(["zstdcat", f"{store}/etcd/latest/history.jsonl.zst"]).splitlines()
    events = [it for it in map(json.loads, lines) if FROM * 1e9 <= it.get("time", 0) <= TO * 1e9]
    revisions = [it["value"]["revision"] for it in events if it["f"] == "revision"]
    ours = sum(it["value"]["count"] for it in events if it["f"] == "background-writes")
    return ours / (TO - FROM), (max(revisions) - min(revisions) - ours) / (TO - FROM)


def main() -> int:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    splitbrain, etcd, benchmark = sys.argv[1], *(Path(it).resolve() for it in sys.argv[2:])
    with tempfile.TemporaryDirectory() as folder:
        wrapper = Path(folder, "etcd")
        wrapper.write_text(WRAPPER.format(seconds=TO - 3, benchmark=benchmark, etcd=etcd))
        wrapper.chmod(0o755)
        needs = [etcd, benchmark]
        alone = rates(splitbrain, etcd, 100, [])[0], rates(splitbrain, wrapper, 0, needs)[1]
        together = rates(splitbrain, wrapper, 100, needs)
    for name, (ours, theirs) in [("alone", alone), ("in one cluster", together)]:
        print(f"{name}: {ours:.0f} writes a second, and {theirs:.0f} of the Go client: {ours / theirs:.2f}")
    return int(any(ours < 0.8 * theirs for ours, theirs in (alone, together)))


if __name__ == "__main__":
    sys.exit(main())
