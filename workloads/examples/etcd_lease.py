#!/usr/bin/env python3
"""A candidate in Python for etcd. It uses only the module `candidate`, the standard library and etcd's JSON gateway.

All candidates try to create the same key, and the candidate that creates the key leads. The key is attached to a lease
that the leader keeps alive. When the lease expires, etcd deletes the key, and another candidate can create it again.
The epoch and the fencing token are the create revision of the key.

    splitbrain run workloads/examples/etcd_lease.toml
"""
import base64
import json
import time
import urllib.request

import candidate

TTL = 3  # Time to live of the lease in seconds. The minimum of etcd is 2.
RETRY = 0.3
KEY = base64.b64encode(b"leader").decode()


def campaign():
    servers = candidate.servers(2379)

    def etcd(path, body):
        """Sends a request to one server after the other until a server replies. etcd may execute it more than once."""
        for _ in range(len(servers)):
            try:
                with urllib.request.urlopen(f"http://{servers[0]}/v3/{path}", json.dumps(body).encode(), 0.5) as reply:
                    return json.load(reply)
            except (OSError, ValueError):
                servers.append(servers.pop(0))
        raise ConnectionError("no etcd server has replied")

    def keep_alive():
        if int(etcd("lease/keepalive", {"ID": lease})["result"].get("TTL", 0)) <= 0:
            raise TimeoutError("the lease has expired")

    lease, key = etcd("lease/grant", {"TTL": TTL})["ID"], {}
    # The reply to a successful transaction can be lost. The loop therefore checks whether the key has this lease.
    while key.get("lease") != lease:
        time.sleep(RETRY)
        keep_alive()
        read = {"request_range": {"key": KEY}}
        reply = etcd("kv/txn", {
            "compare": [{"target": "CREATE", "key": KEY, "create_revision": 0}],
            "success": [{"request_put": {"key": KEY, "lease": lease}}, read],
            "failure": [read],
        })
        key = reply["responses"][-1]["response_range"]["kvs"][0]
    ended = candidate.lead(int(key["create_revision"]))
    while not ended.wait(TTL / 3):
        keep_alive()  # An exception ends the reign.
    etcd("lease/revoke", {"ID": lease})


candidate.run(campaign)
