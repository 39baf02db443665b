"""The cases that run for each change. They have each value of each dimension, except those of `NIGHTLY`.

A line fixes the values that decide the result of its case, and the seed draws the others. Each program with a mistake
repeats its harm at each tick, or gets a fault that waits for the right request.
"""

import random
from dataclasses import asdict
from typing import Any

import cases
import lasting
from cases import Case
from lasting import LastingCase

SEED = 1
# The share of the cases of a seed whose programs go on working.
LASTING_SHARE = 1 / 3
# Their installation takes longer than the cases.
NIGHTLY = {"mongodb", "go"}
LINES = [
    # The second write matches its row, but does not change it.
    "no-lock mariadb run autocommit same-value python 8",
    "no-lock mariadb run repeatable-read session same-value node prepared 8",
    # Only the time of the commit shows the overlap.
    "release-before-commit postgres run redis read-committed insert turns node 8",
    "release-before-commit postgres run advisory read-committed batch keys python 200",
    "release-before-commit postgres run advisory read-committed update keys node 2000",
    # Only the snapshot shows it.
    "early-snapshot mariadb run advisory repeatable-read nowhere upsert python 8",
    "early-snapshot postgres run advisory-in-transaction repeatable-read server insert keys node 8",
    # Turns overlap, but the server refuses one of their writes.
    "mistake=none postgres run lock=none autocommit optimistic python 8",
    "mistake=none postgres run lock=none serializable transaction insert turns node 8",
    "mistake=none postgres scenario lost-answer lock=none autocommit idempotency-key node 8",
    # A fault comes with the harm, but does not excuse it.
    "fails-open postgres script lock-server-is-down redis autocommit update python 8",
    "fails-open postgres scenario lock-server-is-down redis read-committed upsert node 8",
    "blind-retry postgres scenario lost-answer redis autocommit retried python 8",
    # A fault ends the lease of a correct turn.
    "mistake=none postgres script pause-in-lock redis autocommit update turns node 8",
    "mistake=none postgres scenario late-write lease-row autocommit insert python 8",
    "mistake=none postgres script late-insert redis read-committed insert turns python 8",
    # The other mistakes.
    "no-lock postgres run read-committed update-or-insert python 8",
    "own-lock postgres test fault=none lease-row autocommit insert jobs node 8",
    "ignores-refusal postgres run etcd read-committed update python 8 invariant",
    "release-before-write postgres run redis autocommit batch node 40",
    "read-before-lock postgres script kill advisory read-committed upsert python 8",
    "short-lease postgres run redis autocommit insert python 2",
    # Correct programs under the other faults.
    "mistake=none mariadb script connection-resets advisory read-uncommitted update node 8",
    "mistake=none postgres test pause advisory-in-transaction read-committed update python 8",
    "mistake=none postgres script partition etcd autocommit optimistic node 8",
    "mistake=none postgres script database-is-cut-off advisory repeatable-read insert python 8",
    "mistake=none postgres script lock-server-restarts advisory read-committed retried node 8",
    "mistake=none postgres run lease-row read-committed same-value python 1",
]
LASTING_LINES = [
    # Two replicas work or lead for long.
    "no-deadline redis script partition only-claims",
    "never-notices postgres scenario pause writes claims=False",
    "works-after-loss redis test partition lines claims",
    # The work stops for good.
    "worker-dies redis scenario lock-server-restarts lines claims",
    "campaign-ends redis scenario lock-server-is-down writes claims",
    "scheduler-stops redis scenario lock-server-restarts lines",
    "lock-leaks postgres scenario fault=none lines",
    # The controls.
    "mistake=none leader redis scenario lock-server-restarts lines claims",
    "mistake=none leader redis scenario partition writes claims",
    "mistake=none scheduler redis scenario connection-resets lines",
    "mistake=none worker postgres scenario kill lines",
]


def parse(words: list[str], dimensions: dict[str, dict[Any, float]]) -> dict[str, Any] | None:
    """A word is the value of a dimension, or the name of one that is true or false. A value that several dimensions
    have is written as `DIMENSION=VALUE`. Returns `None` if a word has no meaning."""
    meanings: dict[str, tuple[str, Any]] = {}
    for name, values in dimensions.items():
        for value in values:
            meanings[f"{name}={value}"] = (name, value)
            if value != "none":
                meanings[name if value is True else str(value)] = (name, value)
    return dict(meanings[word] for word in words) if set(words) <= meanings.keys() else None


def draw(seed: int, index: int, words: list[str]) -> Case | LastingCase:
    """Draws a case that has the values of `words`. The word `lasting` selects the programs that go on working."""
    of_turns = parse(words, cases.DIMENSIONS)
    of_lasting = parse([word for word in words if word != "lasting"], lasting.DIMENSIONS)
    is_lasting = random.Random(f"{seed}/{index}/family").random() < LASTING_SHARE
    if of_lasting is not None and (is_lasting or of_turns is None):
        return lasting.draw(seed, index, of_lasting)
    if of_turns is None:
        raise ValueError(f"no case has all of the values {words}")
    return cases.draw(seed, index, of_turns)


def selected_cases() -> list[Case | LastingCase]:
    lines = [f"invariant=False {line}" for line in LINES] + [f"lasting {line}" for line in LASTING_LINES]
    selected = [draw(SEED, index, line.split()) for index, line in enumerate(lines)]
    for dimensions, family in ((cases.DIMENSIONS, Case), (lasting.DIMENSIONS, LastingCase)):
        for name, values in dimensions.items():
            if missing := values.keys() - NIGHTLY - {asdict(case)[name] for case in selected if type(case) is family}:
                raise ValueError(f"no selected case has {name} = {missing}")
    return selected
