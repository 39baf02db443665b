"""Builds one library, runs `init` and the scorecard, and stores the result."""

import hashlib
import json
import os
import shutil
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from libraries import PLAN, RESULT, Library, SurveyError, Table, edited
from timing import timed

RESULTS = ("violation", "hazard", "unconfirmed", "unknown", "survived", "not-run")
# The file marks a folder that the survey may replace. After a build, it has the fingerprint of the sources.
MARK = ".survey"


@dataclass(frozen=True)
class Survey:
    splitbrain: str
    work: Path
    with_init: bool
    with_scorecard: bool
    search_flags: list[str]

    def run(self, library: Library) -> None:
        """Stores the result after each step, so a failed scorecard does not lose the plan."""
        name, result = library.folder.name, dict(library.result)
        copy, store = self.work / name, self.work / "stores" / name
        sources = fingerprint(library)
        if "build" not in result or not (copy / MARK).exists() or (copy / MARK).read_text() != sources:
            fresh_copy(library.folder, copy)
            result["build"] = step(name, "build", ["sh", "-ec", library.about["build"]], copy, (0,))
            (copy / MARK).write_text(sources)
            save(library, result)
        if self.with_init or not (library.folder / PLAN).exists():
            (copy / PLAN).unlink(missing_ok=True)
            command = [self.splitbrain, "init", "--store", str(store), *library.about["init"]]
            # Without a proven signal, `init` still writes a plan, which `by-hand` can complete.
            init = step(name, "init", command, copy, (0, 3) if library.about["by-hand"] else (0,))
            shutil.copyfile(copy / PLAN, library.folder / PLAN)
            result = {"build": result["build"], "init": init | self.setting()}
            save(library, result)
        if self.with_scorecard:
            result["scorecard"] = self.scorecard(library, copy, store)
            save(library, result)

    def scorecard(self, library: Library, copy: Path, store: Path) -> Table:
        plan, lines = (library.folder / PLAN).read_text(), library.about["by-hand"]
        (copy / PLAN).write_text(edited(plan, lines) if lines else plan)
        command = [self.splitbrain, "test", PLAN, "--keep-going", "--seed", "1", "--store", str(store)]
        command += self.search_flags
        command += ["--fetch"] if "--fetch" in library.about["init"] else []
        stored, setting = store / "searches/latest/search.json", self.setting()
        stored.unlink(missing_ok=True)
        times = step(library.folder.name, "scorecard", command, copy, (0, 1, 3, 4))
        try:
            scorecard = json.loads(stored.read_text())["scorecard"]
        except (OSError, KeyError, ValueError) as error:
            raise SurveyError(f"the search has stored no scorecard in {stored}") from error
        summary = summarize(scorecard)
        counts = ", ".join(f"{len(rows)} {result}" for result, rows in summary["rows"].items())
        causes = ", ".join(cause["name"] for cause in summary["causes"]) or "none"
        print(f"{library.folder.name}: {counts}; causes: {causes}; runs in {store}", flush=True)
        return times | setting | summary

    def setting(self) -> Table:
        version = subprocess.run([self.splitbrain, "--version"], capture_output=True, text=True, check=True).stdout
        return {"splitbrain": version.split()[1], "cores": len(os.sched_getaffinity(0))}


def fingerprint(library: Library) -> str:
    """Returns a hash of all that a build reads."""
    digest = hashlib.sha256(library.about["build"].encode())
    for path in sorted(library.folder.rglob("*")):
        if path.is_file() and path.name not in ("library.toml", PLAN, RESULT):
            digest.update(str(path.relative_to(library.folder)).encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()


def fresh_copy(folder: Path, copy: Path) -> None:
    if copy.exists():
        if not (copy / MARK).exists():
            raise SurveyError(f"{copy} is not from a survey: remove it, or choose another --work")
        shutil.rmtree(copy)
    shutil.copytree(folder, copy, ignore=shutil.ignore_patterns("library.toml", RESULT))
    (copy / MARK).touch()


def step(name: str, title: str, command: list[str], folder: Path, codes: tuple[int, ...]) -> Table:
    print(f"{name}: {title} ...", flush=True)
    times = timed(command, folder)
    if times["exit"] not in codes:
        raise SurveyError(f"{title} has ended with exit code {times['exit']} in {folder}")
    print(f"{name}: {title} took {times['seconds']} s, and {times['processor-seconds']} s of processor", flush=True)
    return times


def result_of(row: Table) -> str:
    """`test` does not repeat a hazard at real speed once it has confirmed a violation."""
    return "unconfirmed" if row["result"] == "unknown" and row.get("unconfirmed") else str(row["result"])


def summarize(scorecard: Table) -> Table:
    """Keeps the names and the figures of a scorecard. Its texts and commands can contain local paths."""
    rows, causes = [row for row in scorecard["rows"] if row["scenario"] != "steps"], scorecard.get("causes", [])
    by_result = {result: [row["scenario"] for row in rows if result_of(row) == result] for result in RESULTS}
    trials = Counter(trial["result"] for trial in scorecard.get("steps", {}).get("trials", []))
    speeds = [row.get("speed", 1) for row in rows if row["runs"]]

    def figures(key: str) -> Table:
        return {row["scenario"]: round(max(row[key]), 1) for row in rows if row[key]}

    return {
        "speed": round(median(speeds or [1])),
        "causes": [{key: cause.get(key, []) for key in ("name", "kind", "rows")} for cause in causes],
        "rows": {result: names for result, names in by_result.items() if names},
        "trials": {result: trials[result] for result in RESULTS if trials[result]},
        "anomalies": {row["scenario"]: row["anomalies"] for row in rows if row["result"] in ("violation", "hazard")},
        "failover": figures("failovers"),
        "outage": figures("outages"),
        "margin": {row["scenario"]: round(row["margin"], 1) for row in rows if "margin" in row},
    }


def save(library: Library, result: Table) -> None:
    """Writes one line for each key of a step, which keeps the file short and its differences readable."""
    steps = []
    for title, table in result.items():
        lines = ",\n".join(f"    {json.dumps(key)}: {json.dumps(value)}" for key, value in table.items())
        steps.append(f"  {json.dumps(title)}: {{\n{lines}\n  }}")
    (library.folder / RESULT).write_text("{\n" + ",\n".join(steps) + "\n}\n")
