"""c1 leads until it dies, and then c2 takes over. Bug: c2 announces its epoch before it has stored the epoch."""

import os
import socket
import time


def store(name, number):
    os.symlink(str(number), "draft")
    os.rename("draft", name)


is_first_start = not os.path.exists("started")
open("started", "w").close()
if os.path.lexists("draft"):
    os.remove("draft")
if socket.gethostname() == "c1":
    if is_first_start:
        listener = socket.create_server(("", 7000))
        print("leader in epoch 1")
    time.sleep(600)
while is_first_start:
    try:
        connection = socket.create_connection(("c1", 7000))
    except OSError:
        time.sleep(0.05)
        continue
    try:
        connection.recv(1)
    except OSError:
        pass
    time.sleep(0.7)
    break
epoch = int(os.readlink("epoch")) + 1 if os.path.lexists("epoch") else 2
store("vote", epoch)
print("leader in epoch", epoch)
time.sleep(0.5)
store("epoch", epoch)
time.sleep(600)
