#!/usr/bin/env python3
"""Measures what the tap costs a program that sends 5,000 and 50,000 requests a second, and what it loses.

Usage: tap.py SPLITBRAIN [ROUNDS]

One replica sends INCRBY to Redis for ten seconds, on four connections. It sends what is due, up to a limit for each
connection, and waits for the answers. The rate "most" has no pause. Each request is a write: with the pattern "equal"
all are alike, and with "jobs" each is another job. The memory is the peak of the process that has the taps.
"""

import json
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

SECONDS = 10
CONNECTIONS = 4
MOST = 10**9
# Requests a second, and the most requests that a connection sends at once.
LOADS = [(5_000, 1), (50_000, 10), (MOST, 1)]
PATTERNS = {"no tap": "", "equal": "writes = 'INCRBY'", "jobs": r"writes = 'INCRBY n (?P<job>\d+)'"}
PLAN = """
time-limit = "{seconds}s"
faults = []
[deploy]
servers = "redis"
failure-timeout = "2s"
witness.enabled = false
[deploy.candidate]
command = "/usr/bin/python3 tap.py --send {rate} {depth}"
files = ["tap.py"]
[deploy.candidate.observe]
elected = "sending"
{pattern}
"""


def send(rate: int, depth: int) -> None:
    """Runs as a replica. Only the first one sends."""
    if socket.gethostname() == "c1":
        sockets = [socket.create_connection(("s1", 6379)) for _ in range(CONNECTIONS)]
        print("sending", flush=True)
        start, sent = time.monotonic(), 0
        while (elapsed := time.monotonic() - start) < SECONDS:
            if sent > elapsed * rate:
                time.sleep(sent / rate - elapsed)
            for connection in sockets:
                request = b"*3\r\n$6\r\nINCRBY\r\n$1\r\nn\r\n$9\r\n1%08d\r\n"
                connection.sendall(b"".join(request % (sent + n) for n in range(depth)))
                sent += depth
            for connection in sockets:
                answers = 0
                while answers < depth:
                    answers += connection.recv(4096).count(b"\n")
        print(f"sent {sent}", flush=True)
    time.sleep(3600)


def taps_of(pid: str) -> list[Path]:
    """Returns the threads of taps among the descendants of a process."""
    found = []
    for thread in Path("/proc", pid, "task").iterdir():
        if (thread / "comm").read_text() == "tap\n":
            found.append(thread)
        for child in (thread / "children").read_text().split():
            found += taps_of(child)
    return found


def watch(process: subprocess.Popen[bytes]) -> tuple[float, float]:
    """Waits for the end of a run. Returns the processor seconds and the peak megabytes of its taps."""
    seconds, memory = 0.0, 0.0
    while process.poll() is None:
        with suppress(OSError, IndexError):
            taps = taps_of(str(process.pid))
            ticks = sum(int(field) for tap in taps for field in (tap / "stat").read_text().split()[13:15])
            seconds = max(seconds, ticks / os.sysconf("SC_CLK_TCK"))
            memory = int(re.findall(r"VmHWM:\s*(\d+)", (taps[0] / "status").read_text())[0]) / 1024
        time.sleep(0.5)
    return seconds, memory


def run(rate: int, depth: int, pattern: str) -> list[float]:
    """Returns the figures of one row."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        Path(folder, "tap.py").write_text(Path(__file__).read_text())
        Path(folder, "plan.toml").write_text(PLAN.format(seconds=SECONDS + 2, rate=rate, depth=depth, pattern=pattern))
        command = [str(Path(sys.argv[1]).resolve()), "run", "plan.toml"]
        output = Path(folder, "output")
        with output.open("w") as file, subprocess.Popen(command, cwd=folder, stdout=file, stderr=file) as process:
            seconds, memory = watch(process)
        assert process.returncode in (0, 1, 3), output.read_text()
        stored = Path(folder, "store/candidate/latest")
        sent = int(re.findall(r"sent (\d+)", (stored / "logs/c1-candidate.log").read_text())[0])
        history = subprocess.check_output(["zstd", "-dc", stored / "history.jsonl.zst"], text=True)
    events = [json.loads(line) for line in history.splitlines()[1:]]
    recorded = sum(1 + event["value"].get("repeats", 0) for event in events if event.get("f") == "wrote")
    writes, packets = (sum(map(int, re.findall(rf"(\d+) {what} came", history))) for what in ("writes", "packets"))
    assert not pattern or packets or recorded + writes == sent, f"{sent - recorded - writes} writes were lost silently"
    return [sent / SECONDS, recorded, writes, packets, 100 * seconds / SECONDS, memory]


def main() -> None:
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 3
    print("| wanted | pattern | kept | reached | recorded | lost writes | lost packets | % of a processor | MB |")
    print("|---" * 9 + "|")
    for rate, depth in LOADS:
        plain = 0.0
        for name, pattern in PATTERNS.items():
            runs = [run(rate, depth, pattern) for _ in range(rounds)]
            row = [statistics.median(column) for column in zip(*runs, strict=True)]
            plain = plain or row[0]
            cells = ["most" if rate == MOST else f"{rate:,}", name, f"{row[0] / plain:.2f}"]
            print("|", " | ".join(cells + [f"{figure:,.0f}" for figure in row]), "|", flush=True)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    elif sys.argv[1] == "--send":
        send(int(sys.argv[2]), int(sys.argv[3]))
    else:
        main()
