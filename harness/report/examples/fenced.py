"""Writes invoices with a fencing token, while it has a lease of 10 s in PostgreSQL."""

import os
import threading
import time
import uuid
from contextlib import suppress
from typing import Any

from database import Error, execute

ME = uuid.uuid4().hex
token = 0
valid_until = 0.0


def acquire() -> Any:
    return execute(
        """UPDATE lease SET holder = %s, until = now() + '10s', token = token + 1
        WHERE until < now() RETURNING token""", ME)


def renew() -> Any:
    return execute(
        """UPDATE lease SET until = now() + '10s'
        WHERE holder = %s AND until > now() RETURNING token""", ME)


def write(token: int) -> None:
    # One statement checks the token and writes. No new leader can come between the two.
    execute("INSERT INTO invoices SELECT %s FROM lease WHERE token = %s FOR SHARE", token, token)


def work() -> None:
    while True:
        own, is_leader = token, time.monotonic() < valid_until
        time.sleep(0.5)  # Computes the invoice.
        with suppress(Error):
            if is_leader:
                write(own)


def elect() -> None:
    global token, valid_until
    while True:
        with suppress(Error):
            sent = time.monotonic()
            granted = renew() or acquire()
            token, valid_until = granted or token, sent + 7.5 if granted else 0
        time.sleep(4 if time.monotonic() < valid_until else 1)


def main() -> None:
    threading.Thread(target=work, daemon=True).start()
    threading.Thread(target=elect, daemon=True).start()
    was_leader = False
    while True:
        if was_leader != (was_leader := time.monotonic() < valid_until):
            os.write(1, b"became the leader\n" if was_leader else b"stepped down\n")
        time.sleep(0.25)


main()
