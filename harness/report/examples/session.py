"""Sends invoices while it has an advisory lock in PostgreSQL."""

import threading
import time
from contextlib import closing, suppress
from typing import Any

import psycopg2

valid_until = 0.0


def connect() -> Any:
    return psycopg2.connect("host=postgres user=postgres connect_timeout=2", options="-c idle_session_timeout=10s")


def hold(session: Any) -> None:
    global valid_until
    session.autocommit = True
    cursor = session.cursor()
    has_lock = False
    while True:
        sent = time.monotonic()
        cursor.execute("SELECT true" if has_lock else "SELECT pg_try_advisory_lock(1)")
        has_lock = cursor.fetchone()[0]
        valid_until = sent + 7.5 if has_lock else 0
        time.sleep(2)


def work() -> None:
    while True:
        time.sleep(0.5)
        if time.monotonic() < valid_until:
            print("sent an invoice", flush=True)


def main() -> None:
    global valid_until
    threading.Thread(target=work, daemon=True).start()
    while True:
        with suppress(psycopg2.Error), closing(connect()) as session:
            hold(session)
        valid_until = 0
        time.sleep(2)


main()
