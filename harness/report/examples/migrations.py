"""Applies the missing migrations at its start."""

import time
from contextlib import suppress

from database import Error, execute


def is_missing(version: int) -> bool:
    return not execute("SELECT true FROM migrations WHERE version = %s", version)


def apply(version: int) -> None:
    time.sleep(0.5)
    execute("INSERT INTO migrations VALUES (%s)", version)


def migrate() -> None:
    execute("SELECT pg_advisory_lock(1)")
    for version in filter(is_missing, [1, 2, 3]):
        apply(version)
    execute("SELECT pg_advisory_unlock(1)")


def main() -> None:
    while True:
        with suppress(Error):
            migrate()
            print("serving", flush=True)
            time.sleep(86_400)
        time.sleep(1)


main()
