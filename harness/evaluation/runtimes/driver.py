"""Runs the tests in tests.json on a host of a run, and prints whether each one has passed."""

import json
import os
import subprocess
import time

# Seconds that the programs see.
TIMEOUT = 300


def passes(command: list[str], folder: str) -> bool:
    variables = os.environ | {"NODE_TEST_DIR": os.getcwd(), "NODE_TEST_KNOWN_GLOBALS": "0"}
    try:
        return subprocess.run(command, cwd=folder, env=variables, timeout=TIMEOUT).returncode == 0
    except subprocess.TimeoutExpired:
        return False


print("began", flush=True)
# The tests thus begin after a jump.
time.sleep(3)
with open("tests.json") as file:
    for name, (command, folder) in json.load(file).items():
        print("\nresult:", json.dumps([name, passes(command, folder)]), flush=True)
print("all tests have ended", flush=True)
time.sleep(10**9)
