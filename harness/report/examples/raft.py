"""Three members elect a leader as Raft does, over UDP. The leader sends invoices."""

import json
import os
import random
import socket
import time
from contextlib import suppress
from dataclasses import dataclass, field

ME = socket.gethostname()
PEERS = [name for name in ("s1", "s2", "s3") if name != ME]
MAJORITY = 2
TIMEOUT = 3.0
port = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)


@dataclass
class State:
    term: int = 0
    vote: str | None = None
    role: str = "follower"
    votes: set[str] = field(default_factory=set)
    # For a leader, the time at which it sent the newest heartbeat that each peer has answered.
    answered: dict[str, float] = field(default_factory=dict)
    heard_leader: float = field(default_factory=time.monotonic)
    due: float = 0.0


state = State()


def store() -> None:
    with open("state.new", "w") as file:
        json.dump([state.term, state.vote, state.role], file)
        file.flush()
        os.fsync(file.fileno())
    os.replace("state.new", "state")


def load() -> None:
    if os.path.exists("state"):
        with open("state") as file:
            state.term, state.vote, _ = json.load(file)


def send(peers: list[str], kind: str, term: int, sent: float) -> None:
    for peer in peers:
        with suppress(OSError):
            port.sendto(json.dumps([ME, kind, term, sent]).encode(), (peer, 7000))


def become(role: str) -> None:
    if "leader" in (role, state.role) and role != state.role:
        print(f"became the leader in term {state.term}" if role == "leader" else "stepped down", flush=True)
    state.role, state.votes = role, {ME}
    state.due = time.monotonic() + (0 if role == "leader" else TIMEOUT + random.uniform(0, TIMEOUT))


def campaign() -> None:
    become("pre-candidate")
    send(PEERS, "pre-vote?", state.term + 1, 0)


def ask_for_votes() -> None:
    state.term, state.vote = state.term + 1, ME
    become("candidate")
    store()
    send(PEERS, "vote?", state.term, time.monotonic())


def has_live_leader() -> bool:
    return state.role == "leader" or time.monotonic() < state.heard_leader + TIMEOUT


def has_quorum() -> bool:
    recent = [sent for sent in state.answered.values() if time.monotonic() < sent + TIMEOUT * 0.75]
    return 1 + len(recent) >= MAJORITY


def must_adopt(term: int) -> bool:
    return term > state.term


def may_vote_for(peer: str) -> bool:
    return state.vote in (None, peer)


def receive(peer: str, kind: str, term: int, sent: float) -> None:
    if kind.endswith("vote?") and has_live_leader():
        return
    if must_adopt(term) and not kind.startswith("pre-"):
        state.term, state.vote = term, None
        become("follower")
        store()
    if kind == "pre-vote?" and term > state.term:
        send([peer], "pre-vote", term, sent)
    elif kind == "vote?" and term == state.term and may_vote_for(peer):
        state.vote, state.heard_leader = peer, time.monotonic()
        become("follower")
        store()
        print(f"voted for {peer} in term {term}", flush=True)
        send([peer], "vote", term, sent)
    elif kind == "heartbeat":
        if term == state.term:
            state.heard_leader = time.monotonic()
            become("follower")
        send([peer], "answer", state.term, sent)
    elif (kind, term, state.role) == ("pre-vote", state.term + 1, "pre-candidate"):
        state.votes.add(peer)
    elif kind in ("vote", "answer") and term == state.term:
        state.votes.add(peer)
        state.answered[peer] = sent


def step() -> None:
    if state.role == "pre-candidate" and len(state.votes) >= MAJORITY:
        ask_for_votes()
    if state.role == "candidate" and len(state.votes) >= MAJORITY:
        become("leader")
        store()
    if state.role == "leader" and not has_quorum():
        become("follower")
    if time.monotonic() >= state.due and state.role == "leader":
        print("sent an invoice", flush=True)
        send(PEERS, "heartbeat", state.term, time.monotonic())
        state.due = time.monotonic() + 0.5
    elif time.monotonic() >= state.due:
        campaign()


def main() -> None:
    port.bind(("", 7000))
    become("follower")
    load()
    while True:
        step()
        port.settimeout(max(state.due - time.monotonic(), 0.001))
        with suppress(OSError):
            receive(*json.loads(port.recv(999)))


main()
