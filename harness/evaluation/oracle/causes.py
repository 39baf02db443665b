"""Compares the causes that Splitbrain names with the mistake of a case. A cause is right if its remedy removes it."""

import json
from pathlib import Path

from cases import Case
from lasting import LastingCase

UNGUARDED = {"turn-not-locked", "job-not-locked", "claim-not-atomic", "check-then-act"}
EARLY_RELEASE = UNGUARDED | {"change-in-two-steps", "job-lock-too-short"}
SILENCES = {"pause", "pause-in-lock", "partition", "database-is-cut-off"}
RIGHT: dict[str, set[str]] = {
    "none": set(),
    "no-lock": UNGUARDED,
    "own-lock": UNGUARDED,
    "ignores-refusal": UNGUARDED | {"works-without-lock"},
    "release-before-write": EARLY_RELEASE,
    "release-before-commit": EARLY_RELEASE,
    "read-before-lock": UNGUARDED,
    "early-snapshot": UNGUARDED,
    "fails-open": {"leads-without-server"},
    "short-lease": {"no-renewal", "turn-outlives-lock", "job-lock-too-short", "job-not-locked"},
    "blind-retry": {"retry-repeats-job"},
    "no-deadline": {"no-deadline", "leads-without-server", "work-outlasts-lock"},
    "never-notices": {"never-notices", "no-deadline", "work-outlasts-lock"},
    "works-after-loss": {"works-after-loss", "work-outlasts-lock"},
    "worker-dies": {"worker-dies", "work-never-starts"},
    "campaign-ends": {"no-reconnect", "never-campaigns-again"},
    "scheduler-stops": {"worker-dies", "no-reconnect"},
    "lock-leaks": {"leaked-lock", "no-expiry"},
}


def named(folder: Path) -> dict[str, str]:
    """Returns the kind of each cause in the result of `run` or `test`."""
    result = json.loads((folder / "result.json").read_text())
    return {cause["name"]: cause["kind"] for cause in result.get("scorecard", result).get("causes", [])}


def right(case: Case | LastingCase) -> set[str]:
    """A write without a condition is unfenced in each program, and no program limits the time of an idle session."""
    causes = set(RIGHT[case.mistake])
    if isinstance(case, LastingCase):
        # The requests to PostgreSQL have no timeout. This matters only for a leader without a deadline.
        return causes | ({"no-timeout"} if case.server == "postgres" and "no-deadline" in causes else set())
    if case.write not in ("optimistic", "idempotency-key"):
        causes.add("unfenced-write")
    if case.lock.startswith("advisory") and case.fault in SILENCES:
        causes.add("lock-outlives-contact")
    return causes


def wrong(case: Case | LastingCase, folder: Path) -> list[str]:
    return [name for name, kind in named(folder).items() if kind == "mistake" and name not in right(case)]


def is_explained(case: Case | LastingCase, folder: Path) -> bool:
    """A correct program breaks its invariant only through a limit."""
    return any(name in right(case) or case.mistake == "none" for name in named(folder))
