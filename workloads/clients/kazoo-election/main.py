"""A candidate that uses the class Election of kazoo. The leader steps down when the connection is SUSPENDED or LOST."""
import threading

from kazoo.client import KazooClient, KazooState

import candidate


def campaign():
    # This lock prevents a step-down between the check of the connection and the start of the reign.
    state_lock, lost = threading.Lock(), threading.Event()

    def state_changed(state):
        with state_lock:
            if state == KazooState.LOST:
                lost.set()
            if state != KazooState.CONNECTED:
                candidate.step_down(f"the connection is {state}")

    def lead():
        with state_lock:
            if client.state != KazooState.CONNECTED or lost.is_set():
                return
            ended = candidate.lead(int(election.lock.node[-10:]) + 1)
        ended.wait()

    # By default, the delay between two connection attempts grows to one minute.
    client = KazooClient(
        ",".join(candidate.servers(2181)),
        timeout=candidate.seconds("SESSION_TIMEOUT_MS"),
        connection_retry={"max_tries": -1, "max_delay": 1},
    )
    client.add_listener(state_changed)
    try:
        client.start()
        election = client.Election("/election", candidate.HOST)
        election.run(lead)
    finally:
        client.stop()
        client.close()


candidate.run(campaign)
