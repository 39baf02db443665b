"""An echo server, and a client that prints when the timers of its sockets fire. The client is cut off for 100 s."""

import contextlib
import os
import socket
import struct
import sys
import threading
import time

PORT = 7000
TCP = socket.IPPROTO_TCP


def echo(client):
    with contextlib.suppress(OSError):
        while data := client.recv(2, socket.MSG_WAITALL):
            client.send(data)


def connect(*options):
    connection = socket.create_connection(("s1", PORT))
    for option in options:
        connection.setsockopt(*option)
    return connection


def report(name, began):
    os.write(1, f"{name} {time.monotonic() - began:.2f}\n".encode())


def until_error(name, connection, pause):
    """Talks until a timeout, and reports the time since the last answer."""
    heard = time.monotonic()
    with contextlib.suppress(TimeoutError, BlockingIOError):
        while True:
            time.sleep(pause or 0)
            connection.send(b"ab" if pause else b"")
            connection.recv(2)
            heard = time.monotonic()
    report(name, heard)


def attempt():
    """Connects during the cut, with one repetition of the first segment."""
    time.sleep(40)
    began = time.monotonic()
    with socket.socket() as connection, contextlib.suppress(TimeoutError):
        connection.setsockopt(TCP, socket.TCP_SYNCNT, 1)
        connection.connect(("s1", PORT))
    report("connect", began)


def without_timeout(connection):
    """Nagle's algorithm keeps the second byte back until the first is acknowledged."""
    while True:
        time.sleep(2)
        began = time.monotonic()
        connection.send(b"a")
        connection.send(b"b")
        connection.recv(2)
        report("answer", began)


if sys.argv[1] == "server":
    listener = socket.create_server(("", PORT))
    while True:
        threading.Thread(target=echo, args=listener.accept()[:1]).start()

print("won", flush=True)
keepalive = [(TCP, socket.TCP_KEEPIDLE, 50), (TCP, socket.TCP_KEEPINTVL, 5), (TCP, socket.TCP_KEEPCNT, 3)]
for arguments in [
    ("read", connect((socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 7, 0))), 1),
    ("user", connect((TCP, socket.TCP_USER_TIMEOUT, 20_000)), 1),
    ("keepalive", connect((socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1), *keepalive), None),
]:
    threading.Thread(target=until_error, args=arguments).start()
threading.Thread(target=attempt).start()
without_timeout(connect())
