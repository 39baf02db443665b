"""A connection to PostgreSQL for each thread. After an error, the next statement opens a new one."""

import threading
from typing import Any

import psycopg2

Error = psycopg2.Error
local = threading.local()


def execute(statement: str, *values: object) -> Any:
    """Returns the first value of the result, or None."""
    try:
        if getattr(local, "cursor", None) is None:
            options = "-c idle_in_transaction_session_timeout=2s -c idle_session_timeout=10min"
            connection = psycopg2.connect("host=postgres user=postgres connect_timeout=2", options=options)
            connection.autocommit = True
            local.cursor = connection.cursor()
        local.cursor.execute(statement, values)
        row = local.cursor.description and local.cursor.fetchone()
        return row[0] if row else None
    except Error:
        if cursor := getattr(local, "cursor", None):
            cursor.connection.close()
        local.cursor = None
        raise
