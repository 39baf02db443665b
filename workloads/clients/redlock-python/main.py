"""A candidate that uses the class Redlock of redlock-py. The library cannot extend a lock, so each reign is short."""
from redlock import Redlock

import candidate


def campaign():
    ttl, timeout = candidate.seconds("TTL_MS"), candidate.seconds("TIMEOUT_MS")
    options = f"socket_timeout={timeout}&socket_connect_timeout={timeout}"
    manager = Redlock([f"redis://{server}?{options}" for server in candidate.servers(6379)])
    lock = False
    while not lock:
        lock = manager.lock("splitbrain", int(ttl * 1000))
    # The last third of the time to live is a margin for late timers and for the last write.
    duration = lock.validity / 1000 - ttl / 3
    if duration > 0:
        candidate.lead().wait(duration)
        candidate.step_down("the validity time is almost over")
    manager.unlock(lock)


candidate.run(campaign)
