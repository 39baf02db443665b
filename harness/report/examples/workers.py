"""Takes jobs from a table, each for 10 s, and stores one report for each."""

import time
from contextlib import suppress

from database import Error, execute

CLAIM = """UPDATE jobs SET until = now() + '10s' WHERE id =
(SELECT id FROM jobs WHERE until < now() AND NOT done ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id"""


def store(job: int) -> None:
    execute("INSERT INTO reports VALUES (%s, %s) ON CONFLICT (job) DO NOTHING", job, job)


def run(job: int) -> None:
    print("started job", job, flush=True)
    time.sleep(3)
    try:
        store(job)
    except Error:
        store(job)
    execute("UPDATE jobs SET done = true WHERE id = %s", job)
    print("finished job", job, flush=True)


def main() -> None:
    while True:
        with suppress(Error):
            if job := execute(CLAIM):
                run(job)
        time.sleep(1)


main()
