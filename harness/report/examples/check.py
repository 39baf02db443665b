#!/usr/bin/env python3
"""Tests the wrong and the right program of each cause, with the whole scorecard.

A right program must pass without a mistake. A wrong one must get its cause, and no other mistake but those that its
cause covers. The program of a limit runs only the scenario that shows it, because other faults show other limits.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).resolve().parent
CATALOGUE = tomllib.loads((FOLDER.parent / "src/causes/catalogue.toml").read_text())
CAUSES = [cause for cause in CATALOGUE["cause"] if "example" in cause]
# The remedy for VRRP covers only an isolated router. One that is killed or frozen still keeps its address.
ROWS = {"keepalived.sh": ["--scenario", "leader-is-isolated"]}


def run(example: str, wrong: str, flags: list[str], folder: Path, splitbrain: Path) -> tuple[int, Any]:
    """Returns the exit code and the scorecard. The wrong definitions follow the right ones, and so replace them."""
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(FOLDER, folder)
    definitions, start = (FOLDER / example).read_text().rsplit("\n\n", 1)
    (folder / example).write_text(f"{definitions}\n{wrong}\n{start}")
    # A wrong program has a plan of its own if that of the right one cannot observe its work.
    plan = next(path for name in (folder.name, example) if (path := (folder / name).with_suffix(".toml")).exists())
    command = [str(splitbrain), "test", plan.name, "--seed", "1", *flags]
    with (folder / "output.txt").open("w") as output:
        exit_code = subprocess.call(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    result = folder / "store/searches/latest/search.json"
    return exit_code, json.loads(result.read_text())["scorecard"] if result.exists() else {}


def check(name: str, folder: Path, options: argparse.Namespace) -> bool:
    """`name` is that of a cause, or the file of a right program."""
    cause: dict[str, Any] = next((cause for cause in CAUSES if cause["name"] == name), {})
    is_limit = cause.get("kind") == "limit"
    flags = ["--scenario", cause["row"]] if cause and (is_limit or options.rows) else [*ROWS.get(name, [])]
    # A limit needs its fault to meet a write.
    flags += ["--rounds", "6"] if is_limit else []
    began = time.monotonic()
    splitbrain = options.splitbrain.resolve()
    exit_code, card = run(cause.get("example", name), cause.get("wrong", ""), flags, folder, splitbrain)
    found = {each["name"]: each["kind"] for each in card.get("causes", [])}
    allowed = [name, *cause.get("covers", [])]
    others = [each for each, kind in found.items() if kind == "mistake" and each not in allowed]
    is_right = not others and (name in found if cause else exit_code == 0)
    seconds = time.monotonic() - began
    word = "ok" if is_right else "FAILED"
    print(f"{word:6} {name:26} exit {exit_code} {seconds:4.0f} s  {' '.join(found)}", flush=True)
    return is_right


def main() -> int:
    names = [*sorted({cause["example"] for cause in CAUSES}), *(cause["name"] for cause in CAUSES)]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("splitbrain", type=Path)
    parser.add_argument("names", nargs="*", metavar="NAME", help="causes, and files of right programs (default: all)")
    parser.add_argument("--rows", action="store_true", help="run a wrong program only in the scenario of its cause")
    parser.add_argument("--keep", type=Path, help="folder for the programs and their stores, which then remains")
    options = parser.parse_intermixed_args()
    if unknown := set(options.names) - set(names):
        parser.error(f"unknown names: {', '.join(sorted(unknown))}")
    with tempfile.TemporaryDirectory() as temporary:
        results = [check(name, Path(options.keep or temporary, name), options) for name in options.names or names]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
