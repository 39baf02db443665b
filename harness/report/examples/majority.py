"""Sends invoices while it has a lease of 10 s on two of three Redis servers."""

import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from redis import Redis, RedisError

ME = uuid.uuid4().hex
HOLD = """local holder = redis.call('GET', KEYS[1])
return (not holder or holder == ARGV[1]) and redis.call('SET', KEYS[1], ARGV[1], 'PX', 10000) and 1 or 0"""
RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"
SERVERS = [Redis(name, socket_timeout=0.5, socket_connect_timeout=0.5) for name in ("s1", "s2", "s3")]
pool = ThreadPoolExecutor()


def ask(server: Redis, script: str) -> int | None:
    try:
        return int(server.eval(script, 1, "lease", ME))
    except RedisError:
        return None


def ask_all(script: str) -> list[int | None]:
    return list(pool.map(lambda server: ask(server, script), SERVERS))


def hold() -> bool:
    return ask_all(HOLD).count(1) >= 2


def main() -> None:
    while True:
        valid_until = time.monotonic() + 7.5
        if not hold():
            ask_all(RELEASE)
            time.sleep(1 + uuid.uuid4().int % 1000 / 500)
            continue
        for _ in range(4):
            if time.monotonic() < valid_until:
                print("sent an invoice", flush=True)
            time.sleep(0.5)


main()
