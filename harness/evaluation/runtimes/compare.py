#!/usr/bin/env python3
"""Runs the tests of time, timers, signals, sockets and processes that runtimes ship, in real and in skipped time.

A test differs if it passes in only one of them, in each of three attempts. The exit code is then 1. CPython needs
Debian's package of its tests, and Node the folder `test` of its source.
"""

import argparse
import json
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
ATTEMPTS = 3
# Tests in one run. After an obstacle, the rest of them has real time.
BATCH = 12
CPYTHON = "time poll select selectors epoll sched threadsignals signal eintr timeout queue wait3 wait4 fork1 subprocess"
GO = {
    "time": "Sleep|After|Tick|Timer|Reset|Stop|Chan|Monotonic|Since",
    "context": "Deadline|Timeout",
    "os": "Deadline|Timeout|Chtimes",
    "os/signal": ".",
    "os/exec": "Context|Wait|Cancel|Kill|Pipe",
    "net": "Deadline|Timeout|KeepAlive|Cancel",
}
NODE = r"test-(timers|signal|child-process-(.*timeout|kill|.*signal)|(net|http)-.*timeout|process-(kill|uptime|hrtime))"
PLAN = """
candidates = 1
time-limit = "2h"
check-standbys = false
hosts.mounts = {mounts}
[deploy]
failure-timeout = "1s"
[deploy.candidate]
command = "/usr/bin/python3 driver.py"
files = ["driver.py", "tests.json"]
observe.elected = "^began$"
"""

# The command and the working directory of each test.
Tests = dict[str, tuple[list[str], str]]


def output_of(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def cpython_tests() -> Tests:
    command = ["/usr/bin/python3", "-m", "test", "--verbose3"]
    return {f"cpython {name}": ([*command, f"test_{name}"], ".") for name in CPYTHON.split()}


def go_tests(root: Path, folder: Path, packages: list[str]) -> Tests:
    tests = {}
    for package in packages:
        program = folder / f"{package.replace('/', '-')}.test"
        output_of("go", "test", "-c", "-vet=off", "-o", program, package)
        for name in re.findall(r"^Test\w+", output_of(program, "-test.list", GO[package]), re.MULTILINE):
            command = [str(program), "-test.short", "-test.run", f"^{name}$"]
            tests[f"go {package} {name}"] = (command, str(root / "src" / package))
    return tests


def node_tests(folder: Path) -> Tests:
    files = sorted(file for file in folder.glob("*/test-*.js") if re.match(NODE, file.name))
    return {f"node {file.stem}": (["node", str(file)], ".") for file in files}


def run(splitbrain: Path, mounts: list[str], speed: str, tests: Tests) -> tuple[dict[str, bool], bool]:
    """Returns whether each test has passed, and whether the run has met an obstacle to its speed."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        shutil.copy(HERE / "driver.py", folder)
        (folder / "tests.json").write_text(json.dumps(tests))
        (folder / "plan.toml").write_text(PLAN.format(mounts=json.dumps(mounts)))
        command = [str(splitbrain), "run", "plan.toml", "--faults", "none", "--speed", speed]
        log = ""
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as own:
            while "all tests have ended" not in log and own.poll() is None:
                time.sleep(0.1)
                log = "".join(file.read_text(errors="replace") for file in folder.glob("store/*/2*/logs/c1-*.log"))
            own.send_signal(signal.SIGINT)
            notes = own.communicate()[0]
    results = dict(json.loads(line) for line in re.findall(r"^result: (.*)", log, re.MULTILINE))
    if results.keys() != tests.keys():
        sys.exit(f"the run has ended before its tests:\n{notes}\n{log[-2000:]}")
    return results, "the run has real speed" in notes


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("splitbrain", type=Path)
    parser.add_argument("--cpython", action="store_true")
    parser.add_argument("--go", nargs="*", metavar="PACKAGE", help="without a name: all packages")
    parser.add_argument("--node", type=Path, metavar="FOLDER")
    parser.add_argument("--only", default="", help="regular expression for the names of the tests")
    parser.add_argument("--sample", type=int, help="number of tests to draw")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as programs:
        Path(programs).chmod(0o755)
        mounts = [programs]
        tests = cpython_tests() if arguments.cpython else {}
        if arguments.go is not None:
            mounts.append(output_of("go", "env", "GOROOT").strip())
            tests |= go_tests(Path(mounts[-1]), Path(programs), arguments.go or list(GO))
        if arguments.node:
            mounts.append(str(arguments.node.resolve()))
            tests |= node_tests(arguments.node.resolve())
        names = [name for name in tests if re.search(arguments.only, name)]
        if not names:
            parser.error("no test is selected")
        if arguments.sample:
            names = random.Random(arguments.seed).sample(names, arguments.sample)
        return compare(arguments.splitbrain.resolve(), mounts, {name: tests[name] for name in names})


def compare(splitbrain: Path, mounts: list[str], tests: Tests) -> int:
    """Prints the differences, and returns the exit code."""
    names = list(tests)
    for attempt in range(ATTEMPTS):
        size = 1 if attempt else BATCH
        count = -(-len(names) // size)
        batches = [{name: tests[name] for name in names[first::count]} for first in range(count)]
        with ThreadPoolExecutor(4) as pool:
            jobs = [[pool.submit(run, splitbrain, mounts, speed, own) for own in batches] for speed in ("1", "auto")]
        real, skipped = ({name: passed for job in own for name, passed in job.result()[0].items()} for own in jobs)
        slow = sum(len(results) for results, is_slow in (job.result() for job in jobs[1]) if is_slow)
        print("fail in both:", [name for name in names if not real[name] and not skipped[name]])
        names = [name for name in names if real[name] != skipped[name]]
        passed = f"{sum(real.values())} pass in real time and {sum(skipped.values())} in skipped time"
        print(f"{len(real)} tests: {passed}; {slow} were in runs that fell back to real time; different: {names}")
        if not names:
            return 0
    for name in names:
        print(f"{name} fails in {'skipped' if real[name] else 'real'} time")
    return 1


if __name__ == "__main__":
    sys.exit(main())
