"""Implements the candidate protocol for candidates in Python. workloads/examples/PROTOCOL.md describes the protocol.

Write a function campaign() that takes part in the election once, and pass it to run(). The function calls lead() when
it is elected, and step_down() when it loses the leadership. This module answers all requests and writes to the storage.
It supports the workloads leadership, sequence and jobs, and the workload register after serve_register().

One lock protects the state and standard output, so the output lines have the same order as the state changes. A write
checks only this local state, because a check at the servers would hide errors of the election.
"""
import importlib.metadata
import json
import os
import socket
import sys
import threading
import time
import traceback

HOST = os.environ.get("SPLITBRAIN_HOST", "")
# Delay in seconds between two calls of campaign().
_RETRY = 0.1
# Time limit in seconds for one step of a storage request.
_STORAGE_TIMEOUT = 1


def servers(port):
    """Returns the addresses of the servers as "ip:port". For the n-th candidate, the list starts with the n-th server.

    The process exits if there are no servers.
    """
    found = [f"{entry.split('=')[-1]}:{port}" for entry in os.environ.get("SPLITBRAIN_SERVERS", "").split(",") if entry]
    if not found:
        print("no servers: add --servers, or set SPLITBRAIN_SERVERS=s1=IP", file=sys.stderr, flush=True)
        os._exit(2)
    names = [entry.split("=")[0] for entry in os.environ.get("SPLITBRAIN_CANDIDATES", "").split(",")]
    first = names.index(HOST) % len(found) if HOST in names else 0
    return found[first:] + found[:first]


def seconds(variable):
    """Returns the value of an environment variable in seconds. The variable contains milliseconds."""
    return int(os.environ[variable]) / 1000


def lead(token=0):
    """Starts a reign. `token` is its epoch and its fencing token, or 0 if the election has no such number.

    Returns a threading.Event that is set when the reign ends, after step_down() or after a resign request. The caller
    then releases its lock at the servers.
    """
    global _reign, _reigns
    with _lock:
        step_down("elected again")
        _reigns += 1
        _reign = _Reign(_reigns, token)
        _write_line({"event": "elected", **_reign.fields})
        return _reign.ended


def step_down(reason):
    """Ends the current reign. Has no effect if the candidate does not lead."""
    global _reign
    with _lock:
        if _reign:
            _write_line({"event": "deposed", "reign": _reign.fields["reign"], "why": reason[:200]})
            _reign.ended.set()
            _reign = None


def run(campaign):
    """Calls campaign() repeatedly, and answers requests until standard input ends. Never returns.

    The reign ends when campaign() returns or raises an exception. With the arguments `--version PACKAGE`, the program
    only prints the installed version of this package.
    """
    if sys.argv[1:2] == ["--version"]:
        print(importlib.metadata.version(sys.argv[2]))
        sys.exit()
    sys.stdin.reconfigure(errors="replace")
    _write_line({"event": "ready"})
    threading.Thread(target=_repeat, args=(campaign,), daemon=True).start()
    for line in sys.stdin:
        try:
            request = json.loads(line)
            arguments = int(request["id"]), request["op"], request
        except (ValueError, TypeError, KeyError):
            _log(f"ignored an invalid request: {line!a}")
            continue
        threading.Thread(target=_answer, args=arguments, daemon=True).start()
    os._exit(0)


def members():
    """Returns the names and IP addresses of all members of a replicated register."""
    return dict(entry.split("=") for entry in os.environ["SPLITBRAIN_CANDIDATES"].split(","))


def serve_register(replicate):
    """Enables the workload register. replicate(command) returns the value of the register before the command."""
    global _replicate
    _replicate = replicate


def next_value(command, value):
    """Returns the value of the register after a command. The empty register has the value 0."""
    expected, new = command
    return new if new and expected in (-1, value) else value


class _Reign:
    def __init__(self, number, token):
        self.fields = {"epoch": token, "token": token, "reign": number} if token else {"reign": number}
        self.token, self.ended = token, threading.Event()
        self.seq = None  # Sequence number of the newest known write. None until the leader has read the storage.
        self.value = 0  # Highest value that the leader has read or tried to write.


class _Failed(Exception):
    """The operation definitely did not happen."""


class _Unknown(Exception):
    """The operation may have happened."""


_lock = threading.RLock()
_reign, _reigns, _replicate = None, 0, None
# This lock protects the connection and the fields `seq` and `value` of all reigns.
_storage_lock = threading.Lock()
_connection, _received, _last_id = None, b"", 0


def _repeat(campaign):
    while True:
        try:
            campaign()
            step_down("the campaign has ended")
        except Exception as error:  # Client libraries raise many types of errors.
            step_down(repr(error))
            place = traceback.extract_tb(error.__traceback__, limit=2)[-1]
            _log(f"failed to campaign in line {place.lineno}: {error!r}")
        time.sleep(_RETRY)


def _log(text):
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr)


def _write_line(line):
    with _lock:
        print(json.dumps(line), flush=True)


def _answer(request_id, op, request):
    if op == "observe":
        with _lock:
            status = {"role": "leader", "leader": HOST, **_reign.fields} if _reign else {"role": "candidate"}
            return _write_line({"id": request_id, "ok": status})
    try:
        if _replicate and op in ("get", "set", "cas"):
            answer = {"ok": _use_register(op, request)}
        else:
            answer = {"ok": _execute(op, request.get("value", request.get("job")))}
    except _Failed as error:
        answer = {"fail": {"reason": str(error)}}
    except _Unknown as error:
        answer = {"info": {"reason": str(error)}}
    _write_line({"id": request_id, **answer})


def _use_register(op, request):
    if not _reign:
        raise _Failed("not-leader")
    expected, new = (request.get("from") or 0, request["to"]) if op == "cas" else (-1, request.get("value", 0))
    try:
        previous = _replicate((expected, new))
    except Exception as error:  # Raft libraries raise many types of errors.
        raise _Unknown(f"the command may have been committed: {error!r}") from error
    if expected not in (-1, previous):
        raise _Failed("mismatch")
    return {"value": previous or None} if op == "get" else {}


def _execute(op, value):
    if op == "campaign":
        return {}
    if op == "read":
        with _storage_lock:
            reign, reply = _reign, _request({"store": "last"})
            if reign and reign.seq is not None:
                _record(reign, reply)
        return {"value": reply.get("value")}
    if op not in ("write", "next", "run", "resign"):
        raise _Failed("unknown-op")
    with _lock:
        reign = _reign
        if not reign:
            raise _Failed("not-leader")
        if op == "resign":
            step_down("resigned")
            return {}
    with _storage_lock:
        return _write(reign, op, value)


def _write(reign, op, value):
    if reign.seq is None:
        try:
            _record(reign, _request({"store": "last", **({"token": reign.token} if reign.token else {})}))
        except _Unknown as error:
            raise _Failed(f"the write was not sent: {error}") from error
    if reign.ended.is_set():
        raise _Failed("not-leader")
    if op == "next":
        value = reign.value + 1
    if op == "run" and value <= reign.value:
        raise _Failed("already-ran")
    reign.value = max(reign.value, value)
    time.sleep(int(os.environ.get("SPLITBRAIN_WORK_MS", 0)) / 1000)
    reply = _request({"store": "write", "token": reign.token, "base": reign.seq, "value": value})
    if reply["result"] == "rejected":
        raise _Failed("stale-token")
    _record(reign, reply)
    return {"value": value} if op == "next" else {"token": reign.token, "seq": reply["seq"]}


def _record(reign, reply):
    reign.seq, reign.value = reply["seq"], max(reign.value, reply.get("value") or 0)


def _request(request):
    """Sends one request to the storage, and never repeats it.

    The connection stays open after a timeout, because a request on a new connection could overtake this request.
    """
    global _connection, _received, _last_id
    hello = ""
    if not _connection:
        ip, port = os.environ["SPLITBRAIN_STORAGE"].rsplit(":", 1)
        try:
            _connection = socket.create_connection((ip.strip("[]"), int(port)), _STORAGE_TIMEOUT)
        except OSError as error:
            raise _Failed(f"failed to connect to the storage: {error}") from error
        hello, _received = json.dumps({"hello": HOST}) + "\n", b""
    _last_id += 1
    try:
        _connection.sendall(f"{hello}{json.dumps({'id': _last_id, **request})}\n".encode())
        while data := _connection.recv(4096):
            *lines, _received = (_received + data).split(b"\n")
            if lines and (reply := json.loads(lines[-1]))["id"] == _last_id:
                return reply
        raise ConnectionError("the connection was closed")
    except OSError as error:
        # A timeout of TCP has an error number, and ends the connection. _STORAGE_TIMEOUT does not.
        if not isinstance(error, socket.timeout) or error.errno:
            _connection.close()
            _connection = None
        raise _Unknown(f"no reply from the storage: {error}") from error
