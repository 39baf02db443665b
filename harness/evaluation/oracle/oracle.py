#!/usr/bin/env python3
"""Runs generated programs against real servers, and compares each verdict of Splitbrain with the programs' own data.

See docs/internals/testing.md. The exit code is 1 if a verdict is wrong, or if more than 5 % of them are unknown.
"""

import argparse
import shutil
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import asdict
from pathlib import Path

import lasting
import plans
import selection
import tools
from cases import DIMENSIONS, Case
from judgement import Judgement, Outcome, judge
from lasting import LastingCase

AnyCase = Case | LastingCase
TARGET = Path(__file__).resolve().parents[3] / "target"
MOST_UNKNOWN = 0.05
TIME_LIMIT = "600"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--splitbrain", type=Path, default=TARGET / "fast-build/splitbrain", help="the program to test")
    parser.add_argument("--seed", type=int, help="draw the cases from this seed (default: the selection of the CI)")
    parser.add_argument("--count", type=int, default=100, help="number of cases of the seed (default: 100)")
    parser.add_argument("--index", type=int, nargs="+", help="run only these cases")
    parser.add_argument("--only", nargs="+", default=[], metavar="VALUE", help="with --seed: values of all cases")
    parser.add_argument("--speed", metavar="N|auto", help="speed of all cases (default: that of their command)")
    parser.add_argument("--tls", action="store_true", help="let the programs verify their servers with TLS")
    parser.add_argument("--jobs", type=int, default=6, help="cases at a time (default: 6)")
    parser.add_argument("--folder", type=Path, default=TARGET / "oracle", help="for the drivers and the kept cases")
    parser.add_argument("--keep", action="store_true", help="also keep the folders of right verdicts")
    parser.add_argument("--list", action="store_true", help="only print the cases")
    return parser.parse_args()


def choose_cases(options: argparse.Namespace) -> dict[int, AnyCase]:
    if options.seed is None:
        cases = selection.selected_cases()
        return {index: cases[index] for index in options.index or range(len(cases))}
    indices = options.index or range(options.count)
    return {index: selection.draw(options.seed, index, options.only) for index in indices}


def run_case(index: int, case: AnyCase, installed: tools.Tools, options: argparse.Namespace) -> Judgement:
    is_selected = options.seed is None
    folder = options.folder.resolve() / "cases" / f"{'ci' if is_selected else options.seed}-{index}"
    shutil.rmtree(folder, ignore_errors=True)
    if isinstance(case, LastingCase):
        arguments = lasting.prepare(case, folder, installed, options.tls)
    else:
        arguments = plans.prepare(case, folder, installed, options.tls)
    arguments += ["--seed", str(index)]
    arguments += ["--speed", options.speed] if options.speed else []
    (folder / "case.txt").write_text(f"{case}\nsplitbrain {' '.join(arguments)}\n")
    begun = time.monotonic()
    with (folder / "result.json").open("w") as output, (folder / "errors.log").open("w") as errors:
        command = ["timeout", "--foreground", TIME_LIMIT, options.splitbrain.resolve(), *arguments]
        exit_code = subprocess.call(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=errors)
    judgement = judge(case, folder, exit_code, must_harm=is_selected and case.mistake != "none")
    line = f"{judgement.outcome.value:>11} {index:4} {time.monotonic() - begun:3.0f} s  {case}"
    if judgement.outcome.is_wrong or judgement.outcome is Outcome.UNKNOWN or options.keep:
        line += f"\n{'':24}{judgement.reason}\n{'':24}{folder}"
    else:
        shutil.rmtree(folder, ignore_errors=True)
    print(line + "\n", end="", flush=True)
    return judgement


def run_cases(cases: dict[int, AnyCase], options: argparse.Namespace) -> list[tuple[AnyCase, Outcome]]:
    folder = options.folder.resolve()
    needed = {name for case in cases.values() for name in (case.language, case.database)}
    installed = tools.install(needed, folder / "tools", folder / "servers", options.splitbrain.resolve())
    pool = ThreadPoolExecutor(options.jobs)
    try:
        runs = {pool.submit(run_case, index, case, installed, options): case for index, case in cases.items()}
        return [(runs[run], run.result().outcome) for run in as_completed(runs)]
    finally:
        pool.shutdown(cancel_futures=True)


def print_totals(results: list[tuple[AnyCase, Outcome]]) -> None:
    def print_row(title: str, outcomes: list[Outcome]) -> None:
        counts = Counter(outcomes)
        print(f"{title:32}" + "".join(f"{counts[outcome] or '.':>12}" for outcome in Outcome))

    print(f"\n{'':32}" + "".join(f"{outcome.value:>12}" for outcome in Outcome))
    for name in DIMENSIONS | lasting.DIMENSIONS:
        for value in DIMENSIONS.get(name, {}) | lasting.DIMENSIONS.get(name, {}):
            if outcomes := [outcome for case, outcome in results if asdict(case).get(name) == value]:
                print_row(f"{name} {value}", outcomes)
    print_row("all", [outcome for _, outcome in results])


def main() -> int:
    options = parse_arguments()
    cases = choose_cases(options)
    if options.list:
        print(*(f"{index:4} {case}" for index, case in cases.items()), sep="\n")
        return 0
    results = run_cases(cases, options)
    print_totals(results)
    unknown = sum(outcome is Outcome.UNKNOWN for _, outcome in results)
    # Each selected case guards one rule, so it needs a verdict.
    allowed = 0 if options.seed is None else MOST_UNKNOWN * len(results)
    failed = sum(outcome.is_wrong for _, outcome in results) + (unknown if unknown > allowed else 0)
    print(f"\n{unknown} unknown, of which {int(allowed)} are allowed")
    if failed:
        print(f"to repeat a case, add --index N to: {' '.join(sys.argv)}")
    print(f"{len(results) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
