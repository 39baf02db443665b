"""Members find each other by broadcast. One that hears no leader and no better rival leads, and sends invoices."""

import json
import socket
import time
from contextlib import suppress

ME = socket.gethostname()
TIMEOUT = 3.0
port = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
# For each peer, the time of its last message, and whether it led.
peers: dict[str, tuple[float, bool]] = {}


def hear(peer: str, leads: bool) -> None:
    peers[peer] = (time.monotonic(), leads)


def yields_to(peer: str) -> bool:
    return peer < ME


def may_lead(live: list[str]) -> bool:
    return len(live) + 1 >= 2


def decide(leads: bool) -> bool:
    live = [peer for peer, (heard, _) in peers.items() if time.monotonic() < heard + TIMEOUT]
    leaders = [peer for peer in live if peers[peer][1]]
    if not may_lead(live):
        return False
    return not any(map(yields_to, leaders)) if leads else not leaders and not any(map(yields_to, live))


def main() -> None:
    port.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    port.bind(("", 7000))
    port.setblocking(False)
    leads, began = False, time.monotonic()
    while True:
        with suppress(BlockingIOError):
            while True:
                if (message := json.loads(port.recv(999)))[0] != ME:
                    hear(*message)
        if time.monotonic() > began + TIMEOUT and decide(leads) != leads:
            leads = not leads
            print("became the leader" if leads else "stepped down", flush=True)
        if leads:
            print("sent an invoice", flush=True)
        port.sendto(json.dumps([ME, leads]).encode(), ("255.255.255.255", 7000))
        time.sleep(0.5)


main()
