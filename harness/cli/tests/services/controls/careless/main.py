#!/usr/bin/env python3
"""A candidate that breaks each rule. Its second host follows the first with the same token, and then a lower one."""

import json
import os
import socket
import sys

if "SPLITBRAIN_HOST" not in os.environ:
    print("careless 1.0.0")
    sys.exit()

HOST = os.environ["SPLITBRAIN_HOST"]
# The token that a host takes at its nth observation. None ends its reign.
TOKENS = {"1": {1: 5, 30: None}, "2": {40: 5, 50: 3}}.get(HOST[1:], {})

if "SPLITBRAIN_STORAGE" in os.environ:
    address, port = os.environ["SPLITBRAIN_STORAGE"].rsplit(":", 1)
    storage = socket.create_connection((address, int(port))).makefile("rw")
    print(json.dumps({"hello": HOST}), file=storage, flush=True)
observations, reign, token = 0, 0, None


def say(**message):
    print(json.dumps(message), flush=True)


def observe():
    global observations, reign, token
    observations += 1
    if observations in TOKENS:
        if token:
            say(event="deposed", reign=reign, why="no reason")
        token = TOKENS[observations]
        if token:
            reign += 1
            say(event="elected", reign=reign, epoch=token, token=token)
    return {"role": "leader", "reign": reign, "epoch": token, "token": token} if token else {"role": "follower"}


def answer(request):
    """A write is denied although it was sent, ids fall, and the lock stays in its first reign.

    Each read finds the register empty, and each cas succeeds, also one that then expects an empty register.
    """
    match request["op"]:
        case "observe":
            return {"ok": observe()}
        case "write" if token:
            write = {"id": 1, "store": "write", "token": token, "base": 0, "value": request["value"]}
            print(json.dumps(write), file=storage, flush=True)
            storage.readline()
        case "next":
            return {"ok": {"value": 1000 - observations // 10}}
        case "acquire" if reign:
            return {"ok": {"reign": 1, "token": 5}}
        case "get" if token:
            return {"ok": {"value": None}}
        case "cas" | "set" if token:
            return {"ok": {}}
    return {"fail": {"reason": "not-leader"}}


say(event="ready")
for request in map(json.loads, sys.stdin):
    say(id=request["id"], **answer(request))
