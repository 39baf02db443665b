"""Compares how many fault episodes per hour two binaries search on real hosts.

Usage: python3 harness/search/benches/episodes.py OLD_BINARY NEW_BINARY TIME SYSTEM...

Each binary runs `search --system SYSTEM --time TIME --no-shrink`, one after the other. Both are counted by the same
rule, from their histories: an episode ends when all faults are healed and a host then answers that it leads.
"""

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path


def count_episodes(lines):
    episodes, active, is_open = 0, set(), False
    for line in lines:
        if not line.endswith("\n"):
            break
        event = json.loads(line)
        name, value = event.get("f"), event.get("value", {})
        if name == "fault" and event["type"] == "ok":
            active.add(value["fault"])
            is_open = True
        elif name == "heal" and event["type"] == "ok":
            active.discard(value["fault"])
        elif name == "observe" and is_open and not active and value.get("answer", {}).get("role") == "leader":
            episodes, is_open = episodes + 1, False
    return episodes


def search(binary, system, duration):
    """Returns the result of a search, and the number of its episodes."""
    with tempfile.TemporaryDirectory() as store, tempfile.TemporaryFile() as output:
        flags = ["--system", system, "--time", duration, "--no-shrink", "--seed", "1", "--json", "--store", store]
        process = subprocess.Popen([binary, "search", *flags], stdout=output)
        # A search deletes its runs, but an open file stays readable.
        histories = {}
        while process.poll() is None:
            try:
                for path in Path(store).glob(".run-*/*/2*/history.jsonl"):
                    if path not in histories:
                        histories[path] = path.open()
            except FileNotFoundError:
                continue
            time.sleep(0.5)
        output.seek(0)
        return json.load(output), sum(map(count_episodes, histories.values()))


def main():
    old, new, duration, *systems = sys.argv[1:]
    for system in systems:
        rates = []
        for binary in (old, new):
            result, episodes = search(binary, system, duration)
            rates.append(episodes * 3600 / result["seconds"])
            print(
                f"{system}, {binary}: {rates[-1]:.0f} episodes per hour ({episodes} in {result['seconds']:.0f} s; "
                f"as the search counts: {result.get('episodes', 'none')}), "
                f"{result['unknown_runs']} of {result['runs']} runs unknown, "
                f"findings: {[(found['checker'], found['severity']) for found in result['findings']]}",
                flush=True,
            )
        print(f"{system}: ratio {rates[1] / rates[0]:.2f}", flush=True)


if __name__ == "__main__":
    main()
