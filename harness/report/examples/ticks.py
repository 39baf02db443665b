"""Sends a report every 4 s. Each replica has its own timer, and a key in Redis decides."""

import random
import socket
import time
from contextlib import suppress

from redis import Redis, RedisError

HOST = socket.gethostname()
db = Redis("redis", socket_timeout=2, socket_connect_timeout=2)


def claim(tick: int) -> bool:
    return bool(db.set(f"report:{tick}", HOST, nx=True, ex=7200))


def main() -> None:
    while True:
        tick = int(time.time() // 4 + 1)
        # The timers of the replicas differ by up to 0.2 s.
        time.sleep(max(0, tick * 4 - time.time()) + random.uniform(0, 0.2))
        with suppress(RedisError):
            if claim(tick):
                print("sending report", tick, flush=True)


main()
