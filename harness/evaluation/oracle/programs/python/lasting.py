"""The programs that go on working: a leader, a scheduler, and a worker that takes turns. See ../../lasting.py.

Each one appends the lines `TIME ACT [JOB]` to its journal. The times are seconds of CLOCK_MONOTONIC, which all hosts of
a run share.
"""

import json
import math
import os
import random
import sys
import threading
import time
from contextlib import suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from drivers import Connection, connect

WATCH_INTERVAL = 0.1
PACE = 0.2
TICK = 0.5
TURN = 0.03
# The turn of the first replica whose task fails.
FAILING_TURN = 8


class ServerError(Exception):
    pass


class Client:
    """A connection to the server. It opens a new one after an error."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.connection: Connection | None = None

    def ask(self, name: str, job: int = 0) -> bool:
        request = json.dumps(self.settings["requests"][name]).replace("$JOB", str(job))
        try:
            self.connection = self.connection or connect(self.settings["server"])
            return bool(self.connection.send(json.loads(request)))
        except Exception as error:
            print(name, repr(error), file=sys.stderr)
            if self.connection:
                with suppress(Exception):
                    self.connection.close()
            self.connection = None
            raise ServerError from error


class Replica:
    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.mistake = settings["mistake"]
        self.journal = os.open(settings["journal"], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
        self.deadline = 0.0
        self.leads = False
        self.has_led = False

    def note(self, act: str) -> None:
        os.write(self.journal, f"{time.monotonic():.4f} {act}\n".encode())

    def say(self, line: str) -> None:
        os.write(1, f"{line}\n".encode())

    def work(self, job: str = "") -> None:
        if self.settings["posts"]:
            api = HTTPConnection("api.test", timeout=5)
            api.request("POST", f"/invoices/{job}", b"{}")
            api.getresponse().read()
            api.close()
        self.note(f"works {job}")
        self.say(f"billed {job}")

    def campaign(self) -> None:
        """A correct leader counts its lease from the sending of its request, and stops after three quarters of it."""
        client, lease = Client(self.settings), self.settings["lease"]
        validity = math.inf if self.mistake in ("no-deadline", "never-notices") else lease * 0.75
        while True:
            sent = time.monotonic()
            try:
                if client.ask("renew" if self.leads else "take"):
                    self.deadline = sent + validity
                elif self.mistake != "never-notices":
                    self.deadline = 0
            except ServerError:
                if self.mistake == "campaign-ends":
                    return
            time.sleep(lease / 5)

    def work_as_leader(self) -> None:
        client = Client(self.settings)
        while True:
            time.sleep(PACE)
            try:
                if self.settings["polls"]:
                    client.ask("poll")
            except ServerError:
                if self.mistake == "worker-dies":
                    return
                continue
            is_leader = self.leads and time.monotonic() < self.deadline
            if is_leader or (self.has_led and self.mistake == "works-after-loss"):
                self.work()

    def schedule(self) -> None:
        client = Client(self.settings)
        while True:
            time.sleep(TICK - time.monotonic() % TICK + random.uniform(0.005, 0.03))
            tick = int(time.monotonic() / TICK)
            try:
                if client.ask("claim", tick):
                    self.work(str(tick))
            except ServerError:
                if self.mistake == "scheduler-stops":
                    return

    def take_turns(self) -> None:
        client, turns = Client(self.settings), 0
        while True:
            time.sleep(random.uniform(PACE / 2, PACE * 2))
            with suppress(ServerError):
                if not client.ask("take"):
                    self.note("is-refused")
                    continue
                turns += 1
                if turns == FAILING_TURN and self.settings["has_failing_task"]:
                    self.say("the task has failed")
                    if self.mistake == "lock-leaks":
                        continue
                else:
                    self.say("began a turn")
                    time.sleep(TURN)
                    self.work()
                client.ask("release")

    def run(self) -> None:
        """The process lives on, whichever of its threads ends."""
        threads = {
            "leader": [self.campaign, self.work_as_leader],
            "scheduler": [self.schedule],
            "worker": [self.take_turns],
        }
        for thread in threads[self.settings["program"]]:
            threading.Thread(target=thread, daemon=True).start()
        while True:
            leads = time.monotonic() < self.deadline
            if leads != self.leads:
                self.say("acquired the lease" if leads else "lost the lease")
            self.leads = leads
            self.has_led |= leads
            self.note("leads" if leads else "lives")
            time.sleep(WATCH_INTERVAL)


Replica(json.loads(Path(sys.argv[1]).read_text())).run()
