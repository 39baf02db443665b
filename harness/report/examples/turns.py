"""Adds 1 to a balance in PostgreSQL, under a lock of 10 s in Redis."""

import random
import socket
import time
from contextlib import suppress

from database import Error, execute
from redis import Redis, RedisError
from redis.lock import Lock

HOST = socket.gethostname()
db = Redis("redis", socket_timeout=2, socket_connect_timeout=2)


def lock() -> Lock:
    return db.lock("account", timeout=10, sleep=0.5)


def store(old: int, new: int) -> None:
    execute("UPDATE account SET balance = %s WHERE balance = %s", new, old)


def main() -> None:
    while True:
        with suppress(Error, RedisError), lock():
            balance = execute("SELECT balance FROM account")
            time.sleep(0.5)
            store(balance, balance + 1)
        time.sleep(random.uniform(1, 3))


main()
