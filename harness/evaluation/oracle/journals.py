"""Reads what has really happened in one run of a lasting program, from the journals that its replicas have written.

A *harm* is each of these, however brief: two replicas lead or work at once, a job runs twice, the work has stopped at
the end, or a replica is still refused its lock. A *lasting* one must be a violation, if the plan can show it.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from lasting import LEASE, LastingCase

# In seconds. A correct leader notices a loss within a lease and a second, and its successor needs another lease.
LASTING = 3 * LEASE + 1
# A replica that works or leads notes this several times within this time.
SILENCE = 0.6


@dataclass(frozen=True)
class Harm:
    what: str
    seconds: float
    is_shown: bool
    """Whether the plan has a source for it."""

    @property
    def is_lasting(self) -> bool:
        return self.is_shown and self.seconds >= LASTING

    def __str__(self) -> str:
        return f"{self.what} for {self.seconds:.1f} s"


def spans(times: list[float]) -> list[tuple[float, float]]:
    """Joins the times that follow each other closely. A pause ends a span."""
    joined: list[tuple[float, float]] = []
    for time in times:
        begin = joined.pop()[0] if joined and time - joined[-1][1] < SILENCE else time
        joined.append((begin, time))
    return joined


class Journals:
    def __init__(self, case: LastingCase, folder: Path) -> None:
        self.case = case
        self.times: dict[tuple[str, str], list[float]] = defaultdict(list)
        self.jobs: Counter[str] = Counter()
        for journal in folder.glob("*.journal"):
            # A kill can cut the last line.
            for line in journal.read_text().split("\n")[:-1]:
                time, act, *job = line.split()
                self.times[journal.stem, act].append(float(time))
                self.jobs.update(job)
        self.end = max((max(times) for times in self.times.values()), default=0.0)

    def last(self, act: str, hosts: tuple[str, ...] = ("c1", "c2")) -> float | None:
        return max((time for host in hosts for time in self.times[host, act]), default=None)

    def at_once(self, act: str) -> float:
        pairs = product(spans(self.times["c1", act]), spans(self.times["c2", act]))
        return max((min(one[1], other[1]) - max(one[0], other[0]) for one, other in pairs), default=0.0)

    def last_silence(self, act: str) -> float:
        silence = self.end - (self.last(act) or self.end)
        return silence if silence > LEASE else 0

    def starvation(self, host: str) -> float:
        """Returns the time for which a replica has asked for the lock in vain at the end."""
        since = self.last("works", (host,)) or 0
        refusals = [time for time in self.times[host, "is-refused"] if time > since]
        waited = refusals[-1] - refusals[0] if refusals else 0
        return waited if waited > LEASE else 0

    def harms(self) -> list[Harm]:
        case = self.case
        found = [Harm("no work", self.last_silence("works"), case.shows_work)]
        if case.program == "leader":
            found.append(Harm("double work", self.at_once("works"), case.shows_work))
            found.append(Harm("two leaders", self.at_once("leads"), case.claims))
            found.append(Harm("no leader", self.last_silence("leads"), case.claims))
        found += [Harm(f"{host} is refused", self.starvation(host), True) for host in ("c1", "c2")]
        found += [Harm(f"job {job} is repeated", LASTING, True) for job, runs in self.jobs.items() if runs > 1]
        return [harm for harm in found if harm.seconds > 0]
