"""A web service that adds 1 to a balance for each POST, and records the deposit.

With MODE=row-lock, the database orders the deposits. Otherwise, each process has only a lock of its own.
wallet.toml is its plan.
"""

import os
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2

READ = "SELECT balance FROM wallet" + (" FOR UPDATE" if os.environ.get("MODE") == "row-lock" else "")
# The server ends the transaction of a replica that is frozen or cut off, and so frees its row.
SETTINGS = "-c idle_in_transaction_session_timeout=3000"
lock = threading.Lock()


def deposit() -> None:
    database = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=2, tcp_user_timeout=5000, options=SETTINGS)
    with closing(database), database, database.cursor() as cursor:
        cursor.execute(READ)
        [(balance,)] = cursor.fetchall()
        cursor.execute("UPDATE wallet SET balance = %s", (balance + 1,))
        cursor.execute("INSERT INTO deposits DEFAULT VALUES")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            with lock:
                deposit()
            self.send_response_only(201)
        except psycopg2.Error:
            self.send_response_only(503)
        self.end_headers()


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
