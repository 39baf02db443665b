"""Generates the page of the survey."""

import textwrap
from collections import Counter
from statistics import median

from libraries import HERE, Library, Table

PAGE = HERE.parents[1] / "docs/results/survey.md"
FOLDERS = "../../workloads/survey"
STEPS = ("build", "init", "scorecard")
EARLIER = ("known", "partly-known")

METHOD = """\
- Each library has a small program that follows its documentation, with its default timers. Where it has no default, \
the value is that of its own example. With a plain lock, the program decides when to renew and when to stop, so such a \
row judges the library and this program together.
- `splitbrain init` wrote the plan, and `splitbrain test --seed 1` ran each \
[scenario](../reference/scenarios.md) once, on three replicas. A row that survived once can fail with other timing.
- An *unconfirmed* row had a finding that needed a confirmation, and was not repeated.
- *Steps* counts the trials that [disturb one request](../reference/steps.md). `test` runs only the most promising \
ones, and skips a situation that has a violation without any disturbance.
- The judgements are model-labelled: a language model compared the logs of the failing rows with the source of the \
library. No maintainer has confirmed them. A *bug* contradicts what the library documents or evidently intends. A \
*limit* follows from its design or its defaults. *Unknown* means that the evidence does not decide.
- *Failover* is the time without a leader after `leader-crashes`; for a scheduler without a leader, it is the longest \
time without a job, or 0 if the jobs kept their rhythm. *Margin* is the time from the last work of the old leader to \
the end of its lease in `leader-is-isolated`. A negative margin is work without the lease. Both are times of the \
system, not real times.
"""


def wrap(text: str) -> str:
    """Breaks each paragraph and each item of a list at 120 columns."""
    fill = textwrap.TextWrapper(120, break_long_words=False, break_on_hyphens=False)
    lines = []
    for line in text.splitlines():
        fill.subsequent_indent = "  " if line.startswith("- ") else ""
        lines.append(fill.fill(line))
    return "\n".join(lines)


def table(headings: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in row) + " |" for row in rows]
    return "\n".join(["| " + " | ".join(headings) + " |", "|" + "---|" * len(headings), *lines])


def card(library: Library) -> Table:
    return dict(library.result["scorecard"])


def anchor(library: Library) -> str:
    title = library.about["name"].lower().replace(" ", "-")
    return f"[{library.about['name']}](#{''.join(c for c in title if c.isalnum() or c in '-_')})"


def link(label: str, target: str) -> str:
    """A target is a URL, or a path from the root of the project."""
    if "://" not in target:
        target = "reports/" + target.rpartition("/")[2]
    return f"[{label}]({target})"


def failing(library: Library) -> list[str]:
    rows = card(library)["rows"]
    return [*rows.get("violation", []), *rows.get("hazard", [])]


def without_cause(library: Library) -> list[str]:
    causes = [cause for cause in card(library)["causes"] if cause["kind"] != "advice"]
    explained = {row for cause in causes for row in cause["rows"] + cause.get("possible-in", [])}
    return [row for row in failing(library) if row not in explained]


def judgements_of(library: Library, name: str) -> list[Table]:
    """Returns the judgements of a cause or a row. A scenario stands for its rows, and `also` lists further names."""
    names = {name, name.partition("/")[0]}
    return [it for it in library.judgements if names & {it["cause"], *it.get("also", [])}]


def seconds(value: float | None) -> str:
    return "" if value is None else f"{value:.1f} s"


def survived(counts: dict[str, int]) -> str:
    total = sum(count for result, count in counts.items() if result != "not-run")
    undecided = "".join(f", {counts[result]} {result}" for result in ("unconfirmed", "unknown") if counts.get(result))
    return f"{counts.get('survived', 0)} of {total}{undecided}" if total else ""


def overview(library: Library) -> list[str]:
    about, scores = library.about, card(library)
    counts = {result: sum(not row.startswith("steps/") for row in rows) for result, rows in scores["rows"].items()}
    causes = []
    for cause in scores["causes"]:
        if cause["kind"] != "advice":
            is_bug = any(it["is"] == "bug" for it in judgements_of(library, cause["name"]))
            causes.append(f"**{cause['name']}**" if is_bug else cause["name"])
    if rows := without_cause(library):
        is_bug = any(it["is"] == "bug" for row in rows for it in judgements_of(library, row))
        causes.append(f"**{len(rows)} without a cause**" if is_bug else f"{len(rows)} without a cause")
    return [
        f"{anchor(library)} {about['version']}",
        f"{about['language']}, {about['server']}",
        survived(counts),
        survived(scores.get("trials", {})),
        seconds(scores["failover"].get("leader-crashes", scores["outage"].get("leader-crashes"))),
        seconds(scores["margin"].get("leader-is-isolated")),
        ", ".join(causes),
    ]


def by_cause(libraries: list[Library]) -> str:
    found: dict[str, list[str]] = {}
    for library in libraries:
        for cause in card(library)["causes"]:
            found.setdefault(cause["name"], []).append(anchor(library))
    ordered = sorted(found.items(), key=lambda item: (-len(item[1]), item[0]))
    rows = [[f"`{name}`", str(len(names)), ", ".join(names)] for name, names in ordered]
    return table(["cause", "count", "libraries"], rows)


def links(judgement: Table, keys: tuple[str, ...]) -> list[str]:
    return [link(key.replace("-", " "), judgement[key]) for key in keys if judgement.get(key)]


def bugs(libraries: list[Library]) -> str:
    rows = []
    for library in libraries:
        for it in library.judgements:
            if it["is"] == "bug":
                state = ", ".join(links(it, EARLIER)) or "we found no report"
                state += f"; {link('ours', it['report'])}" if "report" in it else ""
                rows.append([anchor(library), it.get("title", f"`{it['cause']}`"), state])
    return table(["library", "bug", "report"], rows) if rows else "No finding was judged a bug."


def explanation(judgement: Table) -> str:
    sources = ", ".join(links(judgement, ("source", *EARLIER, "report")))
    return f"**{judgement['is'].capitalize()}.** {judgement['why']}" + (f" ({sources})" if sources else "")


def listed(rows: list[str]) -> str:
    return ", ".join(f"`{row}`" for row in rows[:2]) + (f" and {len(rows) - 2} more" if len(rows) > 2 else "")


def section(library: Library) -> str:
    about = library.about
    text = f"[Program and plan]({FOLDERS}/{library.folder.relative_to(HERE)}), "
    text += f"after [the documentation]({about['docs']}). "
    text += f"Timers: {about['timers'].rstrip('.')}."
    if about["by-hand"]:
        text += " By hand: " + ", ".join(f"`{line}`" for line in about["by-hand"]) + "."
    if about["setting"]:
        text += f" What helps: {about['setting'].rstrip('.')}."
    items: dict[str, list[str]] = {}
    subjects = [(it["name"], f"`{it['name']}` in {listed(it['rows'])}") for it in card(library)["causes"]]
    advice = {it["name"] for it in card(library)["causes"] if it["kind"] == "advice"}
    rows = without_cause(library) + card(library)["rows"].get("unknown", [])
    optional = advice | set(card(library)["rows"].get("unknown", []))
    used = []
    for name, label in subjects + [(row, f"`{row}`") for row in rows]:
        used += (judgements := judgements_of(library, name))
        for why in map(explanation, judgements):
            items.setdefault(why, []).append(label)
        if not judgements and name not in optional:
            items.setdefault("Not judged.", []).append(label)
    for it in library.judgements:
        if it not in used:
            is_row = it["cause"] in [row.partition("/")[0] for row in failing(library)] + failing(library)
            items[explanation(it)] = [f"`{it['cause']}`" + ("" if is_row else ", in other runs")]
    lines = "\n".join(f"- {'; '.join(labels)}: {' '.join(why.split())}" for why, labels in items.items())
    return "\n\n".join(filter(None, [f"### {about['name']}", wrap(" ".join(text.split())), wrap(lines)]))


def cost(libraries: list[Library]) -> str:
    rows = []
    for title, steps in [(f"`{step}`" if step == "init" else step, (step,)) for step in STEPS] + [("all", STEPS)]:
        times = [library.result[step] for library in libraries for step in steps if step in library.result]
        sums = [sum(it[key] for it in times) for key in ("seconds", "processor-seconds")]
        rows.append([title, *(f"{total / 60:.0f} min" for total in sums)])
    cards = [card(library) for library in libraries]
    cores, loads, speeds = ([it[key] for it in cards] for key in ("cores", "load", "speed"))
    text = f"The sums are for one library after the other, on {max(cores)} cores. "
    if max(loads) > 2 * max(cores):
        text += f"Some ran beside other work, and the mean load was {min(loads):.0f} to {max(loads):.0f}. "
    text += f"The processor time is a lower bound. Time ran {min(speeds)} to {max(speeds)} times as fast as real time, "
    text += f"with a median of {median(speeds):g}."
    return table(["step", "real time", "processor time"], rows) + "\n\n" + wrap(text)


def generate(everything: list[Library]) -> str:
    libraries = [library for library in everything if "scorecard" in library.result]
    libraries.sort(key=lambda library: (library.about["language"].lower(), library.about["name"].lower()))
    parts = ["# Which lock libraries survive what", "<!-- generated by workloads/survey/survey.py --page -->"]
    if libraries:
        counts = Counter(library.about["kind"] for library in libraries)
        kinds = ", ".join(f"{count} {kind}{'s' * (count > 1)}" for kind, count in counts.most_common())
        plans = sum(not library.about["by-hand"] for library in libraries)
        hinted = sum("--failure-timeout" in library.about["init"] for library in libraries)
        hints = f"; for {hinted}, it was told the timeout" if hinted else ""
        violated = sum("violation" in card(library)["rows"] for library in libraries)
        buggy = sum(any(it["is"] == "bug" for it in library.judgements) for library in libraries)
        new = sum(any(it["is"] == "bug" and not links(it, EARLIER) for it in one.judgements) for one in libraries)
        headings = ["library", "language, server", "rows survived", "steps survived", "failover", "margin", "causes"]
        parts += [
            wrap(
                f"The survey ran the [scorecard](../reference/scenarios.md) against {len(libraries)} libraries, nearly "
                f"all with their default timers: {kinds}. "
                f"We wrote a small program with clear log lines for each. For {plans} of these programs, the plan of "
                f"`init` needed no change{hints}. On unseen software, `init` is "
                "[right less often](measurements.md#plans-from-init).\n\n"
                f"{violated} libraries have a row with a violation. In {buggy}, a language model judged a finding to "
                "be a [bug](#bugs) of the library; those causes are bold. No maintainer has confirmed these "
                f"judgements. {new} libraries have a bug of which we found no earlier report, not even of a part. "
                "The other findings are limits of a design or a default, or undecided."
            ),
            table(headings, [overview(library) for library in libraries]),
            *("## Bugs", bugs(libraries)),
            *("## Causes", by_cause(libraries)),
            "## Libraries",
            *map(section, libraries),
        ]
    parts += ["## Method", wrap(METHOD)]
    if waiting := [library for library in everything if library not in libraries]:
        names = ", ".join(f"[{it.about['name']}]({FOLDERS}/{it.folder.name})" for it in waiting)
        parts.append(wrap(f"These programs have no scorecard: {names}."))
    parts += [f"[One command]({FOLDERS}/README.md) repeats the survey:"]
    parts += ["```console\n$ workloads/survey/survey.py target/release/splitbrain --init\n```"]
    return "\n\n".join(parts + ([cost(libraries)] if libraries else [])) + "\n"
