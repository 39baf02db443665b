"""A candidate that uses the class Lock of redis-py, with the default timeouts and retries of the library."""
import redis

import candidate


def campaign():
    ttl = candidate.seconds("TTL_MS")
    host, port = candidate.servers(6379)[0].rsplit(":", 1)
    with redis.Redis(host, int(port)) as client:
        with client.lock("splitbrain", timeout=ttl) as lock:
            ended = candidate.lead()
            try:
                while not ended.wait(ttl / 3):
                    lock.reacquire()
            except redis.RedisError as error:
                # The reign must end before the release, which can block.
                candidate.step_down(repr(error))


candidate.run(campaign)
