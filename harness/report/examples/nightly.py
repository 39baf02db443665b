"""Sends the invoices once a day, at 02:30 in Berlin. Redis has the days that are done."""

import time
from contextlib import suppress
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

from redis import Redis, RedisError

db = Redis("redis", socket_timeout=2, socket_connect_timeout=2)


def due_day(now: datetime) -> str | None:
    # The job stays due for twelve hours, also if 02:30 is skipped or missed.
    return f"{now:%F}" if "02:30" <= f"{now:%H:%M}" < "14:30" else None


def is_open(day: str) -> bool:
    return not db.exists(f"done:{day}")


def mark_done(day: str) -> None:
    db.set(f"done:{day}", 1, nx=True, ex=timedelta(days=2))


def run(day: str) -> None:
    print("sending the invoices", flush=True)
    time.sleep(2)
    mark_done(day)
    print("invoices are done", flush=True)


def main() -> None:
    while True:
        time.sleep(60 - time.time() % 60)
        with suppress(RedisError):
            day = due_day(datetime.now(ZoneInfo("Europe/Berlin")))
            if day and is_open(day) and db.set("running", 1, nx=True, ex=50) and is_open(day):
                run(day)


main()
