"""Measures a scorecard: the time to its first finding, its total time, and the error of its estimate.

Usage: python3 harness/search/benches/scorecard_time.py SPLITBRAIN [PLAN] [FLAGS OF SEARCH]

The script reads the progress as a user does, so it also works with earlier releases. It copies each line to standard
error, with its time. The error is the largest factor between the total time and an estimate of it that was in force
after the first quarter. The processor time is that of the whole machine.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

FIRSTS = {
    "first finding": r"^(\S+: |run \d+: )?(unconfirmed )?(\S+ )?(violation|hazard): ",
    "first row with a confirmed finding": r"^\S+: (violation|hazard): |^ +(violation|hazard)  ",
    "first cause": r"(^ *|; )(cause|limit) [a-z-]+( \(not a bug\))?: ",
}
ESTIMATE = re.compile(r"^(?:the scorecard begins|\d+ s: \d+ of \d+ rows).* about (\d+) (s|min)")


def processor_seconds() -> float:
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def record(command: list[str]) -> tuple[int, list[tuple[float, str]]]:
    """Returns the exit code, and each line with its time."""
    began, lines = time.monotonic(), []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as search:
        for line in search.stdout or []:
            lines.append((time.monotonic() - began, line))
            print(f"{lines[-1][0]:6.1f} {line}", end="", file=sys.stderr, flush=True)
    return search.returncode, lines


def main() -> int:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    used = processor_seconds()
    with tempfile.TemporaryDirectory() as store:
        command = [sys.argv[1], "search", *sys.argv[2:], "--only-scorecard"]
        for flag, default in [("--seed", "1"), ("--store", store)]:
            command += [] if any(word.split("=")[0] == flag for word in command) else [flag, default]
        code, lines = record(command)
    matches = [(at, ESTIMATE.search(line)) for at, line in lines]
    ends = [(at, at + int(it[1]) * (60 if it[2] == "min" else 1)) for at, it in matches if it]
    if not ends:
        sys.exit(f"no scorecard has started: exit code {code}")
    for name, pattern in FIRSTS.items():
        print(f"{name}:", next((f"{at:.0f} s" for at, line in lines if re.search(pattern, line)), "none"))
    total = lines[-1][0]
    print(f"total: {total:.0f} s, exit code {code}, processor time {processor_seconds() - used:.0f} s")
    late = [end for at, end in ends if at <= total / 4][-1:] + [end for at, end in ends if at > total / 4]
    error = max(max(end / total, total / end) for end in late)
    print(f"estimate: {ends[0][1]:.0f} s at the start, {late[0]:.0f} s after a quarter, then within {error:.2f}")
    return int(code not in (0, 1))


if __name__ == "__main__":
    sys.exit(main())
