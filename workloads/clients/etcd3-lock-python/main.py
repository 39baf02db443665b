"""A candidate that uses the class Lock of python-etcd3. The library connects to only one server."""
import etcd3

import candidate


def campaign():
    host, port = candidate.servers(2379)[0].rsplit(":", 1)
    ttl = int(candidate.seconds("TTL_MS"))
    with etcd3.client(host, port, timeout=ttl / 3) as client:
        lock = client.lock("splitbrain", ttl=ttl)
        # acquire() can miss the deletion of the key. It then waits until its timeout.
        while not lock.acquire(timeout=ttl):
            pass
        # The lock has no token. The value proves that the revision belongs to this attempt.
        value, key = client.get(lock.key)
        if value != lock.uuid:
            return
        ended = candidate.lead(key.create_revision)
        while not ended.wait(ttl / 3):
            lock.refresh()  # refresh() raises no exception if the lease has expired.
            if not lock.is_acquired():
                candidate.step_down("is_acquired returned False")
        lock.release()


candidate.run(campaign)
