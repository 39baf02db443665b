"""Measures times of the kernel. Each probe returns what it has seen, and what it sees in real time."""

import contextlib
import ctypes
import os
import select
import signal
import socket
import struct
import subprocess
import time

LIBC = ctypes.CDLL(None)


def new_timer(first, interval=0):
    timer = LIBC.timerfd_create(time.CLOCK_MONOTONIC, 0)
    LIBC.timerfd_settime(timer, 0, struct.pack("4q", interval, 0, first, 0), None)
    return timer


def duration(wait):
    began = time.monotonic()
    wait()
    return time.monotonic() - began


def read_in_vain(timeout):
    own, other = socket.socketpair()
    with own, other:
        own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("2q", timeout, 0))
        LIBC.read(own.fileno(), ctypes.create_string_buffer(1), 1)


def a_signal_of_a_timer_ends_a_call():
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.alarm(30)
    return duration(lambda: read_in_vain(0)), 30


def an_ignored_signal_ends_no_call():
    with subprocess.Popen(["sleep", "20"]):
        return duration(lambda: read_in_vain(40)), 40


def a_timer_reports_its_remaining_time():
    signal.setitimer(signal.ITIMER_REAL, 100)
    time.sleep(60)
    return signal.getitimer(signal.ITIMER_REAL)[0] + signal.alarm(0), 80


def a_periodic_timer_counts_its_periods():
    timer = new_timer(1, 1)
    read_in_vain(50)
    with open(timer, "rb", 0) as file:
        return struct.unpack("Q", file.read(8))[0], 50


def a_closed_timer_is_gone():
    os.close(new_timer(10))
    with open(new_timer(0), "rb", 0) as file:
        return duration(lambda: select.select([file], [], [], 40)), 40


def the_uptime_follows():
    def uptime():
        with open("/proc/uptime") as file:
            return float(file.read().split()[0])

    before = uptime()
    time.sleep(50)
    return uptime() - before, 50


def the_uptime_of_a_c_program_follows():
    def uptime():
        return float(subprocess.check_output(["awk", "{ print $1 }", "/proc/uptime"]))

    before = uptime()
    time.sleep(50)
    return uptime() - before, 50


def the_time_of_a_file_stays():
    stamps = set()
    for _ in range(20):
        with open("file", "w") as file:
            file.write(".")
        stamps.add(os.stat("file").st_mtime)
        time.sleep(3)
        stamps.add(os.stat("file").st_mtime)
    return len(stamps), 20


def a_port_is_free_after_a_minute():
    def await_port():
        while True:
            with socket.socket() as listener, contextlib.suppress(OSError):
                return listener.bind(address)
            time.sleep(1)

    address = ("127.0.0.1", 9000)
    with socket.create_server(address) as listener, socket.create_connection(address):
        listener.accept()[0].close()
    return duration(await_port), 60


PROBES = [
    a_signal_of_a_timer_ends_a_call,
    an_ignored_signal_ends_no_call,
    a_timer_reports_its_remaining_time,
    a_periodic_timer_counts_its_periods,
    a_closed_timer_is_gone,
    the_uptime_follows,
    the_uptime_of_a_c_program_follows,
    the_time_of_a_file_stays,
    a_port_is_free_after_a_minute,
]

print("won", flush=True)
for probe in PROBES:
    seen, wanted = probe()
    print("right" if abs(seen / wanted - 1) < 0.1 else "wrong", probe.__name__, seen, flush=True)
print(len(PROBES), "probes have ended", flush=True)
time.sleep(3600)
