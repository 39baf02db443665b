"""Compares the verdict of Splitbrain with the truth."""

import json
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

import causes
from cases import Case
from journals import Journals
from lasting import LastingCase
from truth import Run

# A hazard of another guarantee, such as a slow takeover, does not tell the user about the harm.
ABOUT_HARM = {"exclusive-work", "exactly-once", "locked-work", "ordered-effects", "late-write", "lost-answer"}


class Outcome(Enum):
    CLEAN = "clean"
    """Exit code 0, and no harm."""
    FOUND = "found"
    """A violation with a right cause, and a harm or an overlap."""
    NO_CAUSE = "no cause"
    """The same without a right cause."""
    WRONG_CAUSE = "wrong cause"
    EXCUSED = "excused"
    """A hazard, and each harm needed a lock that a fault has ended."""
    UNKNOWN = "unknown"
    MISSED = "missed"
    FALSE_ALARM = "false alarm"
    ERROR = "error"
    """Splitbrain has refused the plan or has failed, or the case has not tested what it should."""

    @property
    def is_wrong(self) -> bool:
        return self in (Outcome.MISSED, Outcome.FALSE_ALARM, Outcome.WRONG_CAUSE, Outcome.ERROR)


@dataclass(frozen=True)
class Judgement:
    outcome: Outcome
    reason: str = ""


def stored_verdicts(folder: Path) -> list[Any]:
    """`test` prints only its rows, but it stores the result of each run with a finding."""
    paths = sorted({path.resolve() for path in (folder / "store").rglob("verdicts.json")})
    return [verdict for path in paths for verdict in json.loads(path.read_text())["verdicts"]]


def titles(verdicts: list[Any], severity: str) -> dict[str, str]:
    """Returns the first anomaly of each checker that has this severity."""
    return {
        verdict["checker"]: anomaly["title"]
        for verdict in verdicts
        for anomaly in reversed(verdict["anomalies"])
        if anomaly["severity"] == severity
    }


def judge_green(case: Case, runs: list[Run], verdicts: list[Any]) -> Judgement:
    if not runs or not all(run.has_final_copy and run.receipts for run in runs):
        return Judgement(Outcome.ERROR, "exit 0, but a run has left no receipts from its end")
    harms = [(run, harm) for run in runs for harm in run.harms()]
    if not harms:
        return Judgement(Outcome.CLEAN)
    hazards = {checker: title for checker, title in titles(verdicts, "hazard").items() if checker in ABOUT_HARM}
    inexcusable = [harm for run, harm in harms if not run.is_excusable(harm)]
    if not hazards:
        return Judgement(Outcome.MISSED, f"{len(harms)} harms, and no hazard names them: {harms[0][1]}")
    if inexcusable:
        return Judgement(Outcome.MISSED, f"{len(inexcusable)} harms without a lost lock: {inexcusable[0]}; {hazards}")
    if case.invariant:
        return Judgement(Outcome.MISSED, f"{len(harms)} harms break the invariant of the plan; {hazards}")
    return Judgement(Outcome.EXCUSED, f"{len(harms)} harms")


def doubts(verdicts: list[Any]) -> str:
    unknown = [each for each in verdicts if each["validity"] == "unknown"]
    return "; ".join(f"{each['checker']}: {each['summary']}" for each in unknown)[:400]


def judge_lasting(case: LastingCase, folder: Path, exit_code: int, must_harm: bool) -> Judgement:
    runs = [Journals(case, run) for run in (folder / "truth").iterdir()]
    if not runs or not all(run.last("works") for run in runs):
        return Judgement(Outcome.ERROR, "a run has left no work in its journals")
    verdicts = stored_verdicts(folder)
    harms = [harm for run in runs for harm in run.harms()]
    described = ", ".join(map(str, harms)) or "no harm"
    hazards = titles(verdicts, "hazard")
    if exit_code != 1 and any(harm.is_lasting for harm in harms):
        return Judgement(Outcome.MISSED, f"exit {exit_code}: {described}; {doubts(verdicts) or hazards}")
    if exit_code == 3:
        return Judgement(Outcome.UNKNOWN, f"{described}; {doubts(verdicts)}")
    if wrong := causes.wrong(case, folder):
        return Judgement(Outcome.WRONG_CAUSE, ", ".join(wrong))
    if exit_code == 0:
        # Each of these mistakes gets its occasion. A run that ends before the harm has lasted has missed it.
        if case.mistake != "none" and harms:
            return Judgement(Outcome.MISSED, f"exit 0: {described}; {hazards}")
        return Judgement(Outcome.ERROR, "the program has not done its harm") if must_harm else Judgement(Outcome.CLEAN)
    if harms:
        return Judgement(Outcome.FOUND if causes.is_explained(case, folder) else Outcome.NO_CAUSE, described)
    return Judgement(Outcome.FALSE_ALARM, str(titles(verdicts, "violation")))


def judge(case: Case | LastingCase, folder: Path, exit_code: int, must_harm: bool) -> Judgement:
    if exit_code not in (0, 1, 3):
        output = (folder / "result.json").read_text() or (folder / "errors.log").read_text()
        return Judgement(Outcome.ERROR, f"exit {exit_code}: {' '.join(output.split())[:400]}")
    if isinstance(case, LastingCase):
        return judge_lasting(case, folder, exit_code, must_harm)
    runs = [Run(case, run) for run in (folder / "truth").iterdir()]
    verdicts = stored_verdicts(folder)
    harms = sum(len(run.harms()) for run in runs)
    if exit_code == 3:
        return Judgement(Outcome.UNKNOWN, f"{harms} harms; {doubts(verdicts)}")
    if wrong := causes.wrong(case, folder):
        return Judgement(Outcome.WRONG_CAUSE, ", ".join(wrong))
    if exit_code == 0:
        if must_harm and not harms:
            return Judgement(Outcome.ERROR, "the program has not done its harm")
        return judge_green(case, runs, verdicts)
    overlaps = sum(run.overlaps() for run in runs)
    if harms or overlaps:
        outcome = Outcome.FOUND if causes.is_explained(case, folder) else Outcome.NO_CAUSE
        return Judgement(outcome, f"{harms} harms, {overlaps} overlaps")
    return Judgement(Outcome.FALSE_ALARM, str(titles(verdicts, "violation")))
