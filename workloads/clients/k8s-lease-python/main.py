"""A candidate that uses the package leaderelection of the Python client of Kubernetes.

Like a controller on a control plane node, each candidate uses only one API server. The library cannot end an election
on request. The callback therefore raises an exception after a resign request, and the library then stops its renewals.
"""
import threading
import uuid

import urllib3
from kubernetes import client
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

import candidate

# Each process needs its own identity. Otherwise a restarted process would continue the lease of the killed process.
IDENTITY = f"{candidate.HOST}_{uuid.uuid4()}"


def campaign():
    urllib3.disable_warnings()
    settings = client.Configuration(f"https://{candidate.servers(6443)[0]}", {"BearerToken": "Bearer splitbrain"})
    settings.verify_ssl = False
    client.Configuration.set_default(settings)
    stopped = threading.Event()

    def started_leading():
        candidate.lead().wait()
        if not stopped.is_set():
            raise RuntimeError("the reign has ended")

    def stopped_leading():
        stopped.set()
        candidate.step_down("the lease was not renewed")

    timers = [int(candidate.seconds(f"{name}_MS")) for name in ("LEASE_DURATION", "RENEW_DEADLINE", "RETRY_PERIOD")]
    lock = LeaseLock("splitbrain", "default", IDENTITY)
    leaderelection.LeaderElection(electionconfig.Config(lock, *timers, started_leading, stopped_leading)).run()


candidate.run(campaign)
