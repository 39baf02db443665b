"""Imports a feed every 20 s. A row in PostgreSQL has the time of the next import."""

import time
from contextlib import suppress

from database import Error, execute


def register() -> None:
    execute("INSERT INTO tasks VALUES ('import', now()) ON CONFLICT DO NOTHING")


def claim() -> bool:
    return bool(execute("UPDATE tasks SET due = now() + '20s' WHERE due <= now() RETURNING true"))


def main() -> None:
    is_registered = False
    while True:
        with suppress(Error):
            if not is_registered:
                register()
                is_registered = True
            if claim():
                print("imported the feed", flush=True)
        time.sleep(2)


main()
