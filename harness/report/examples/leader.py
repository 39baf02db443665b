"""Sends invoices while it has a lease of 10 s in Redis."""

import os
import signal
import threading
import time
import uuid
from contextlib import suppress

from redis import Redis, RedisError

ME = uuid.uuid4().hex
DEADLINE = 7.5
stopping = threading.Event()
is_leader = False
valid_until = 0.0


def log(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def now() -> float:
    return time.monotonic()


def connect() -> Redis:
    return Redis("redis", socket_timeout=2, socket_connect_timeout=2)


def if_mine(call: str) -> bool:
    script = f"return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call({call}) or 0"
    return bool(db.eval(script, 1, "lease", ME))


def acquire() -> bool:
    # The lock is mine already if the answer to an earlier request was lost.
    return db.set("lease", ME, nx=True, px=10_000) or renew()


def renew() -> bool:
    return if_mine("'PEXPIRE', KEYS[1], 10000")


def release() -> None:
    if_mine("'DEL', KEYS[1]")


def try_to_win() -> float:
    sent = now()
    try:
        return sent + DEADLINE if acquire() else 0
    except RedisError:
        return 0


def try_to_extend() -> float:
    sent = now()
    try:
        return sent + DEADLINE if renew() else 0
    except RedisError:
        return valid_until


def keep_lease() -> None:
    global valid_until
    while now() < valid_until and not stopping.wait(2) and now() < valid_until:
        valid_until = try_to_extend()


def lead(until: float) -> None:
    global is_leader, valid_until
    log("became the leader")
    valid_until, is_leader = until, True
    keep_lease()
    if stopping.is_set():
        finish()
    is_leader = False
    log("stepped down")


def finish() -> None:
    time.sleep(max(0, min(4, valid_until - now())))  # The worker completes its batch.


def may_work() -> bool:
    return is_leader and now() < valid_until


def work() -> None:
    while True:
        time.sleep(0.5)
        if may_work():
            log("sent an invoice")


def campaign() -> None:
    while not stopping.wait(2):
        if (until := try_to_win()) > now():
            lead(until)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    threading.Thread(target=work, daemon=True).start()
    campaign()
    with suppress(RedisError):
        release()


db = connect()
main()
