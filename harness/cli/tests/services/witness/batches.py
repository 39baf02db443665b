"""Takes or renews a lease in the transaction of each batch. argv[1] is the server.

A batch takes 4 s, and the lease 7 s. The committed row thus seems expired for 1 s, and a commit may be 3 s late.
"""

import socket
import sys
import time

ME = socket.gethostname()
if sys.argv[1] == "postgres":
    import psycopg2

    session = psycopg2.connect("host=postgres user=postgres")
    NOW = "clock_timestamp()"
else:
    import pymysql

    session = pymysql.connect(host="mariadb", user="root", database="app")
    NOW = "sysdate(6)"
cursor, leads = session.cursor(), False
while True:
    free = f"(owner = '{ME}' OR expires < {NOW})"
    cursor.execute(f"SELECT 1 FROM leases WHERE {free} FOR UPDATE SKIP LOCKED")
    if bool(cursor.rowcount) != leads:
        leads = not leads
        print("acquired" if leads else "lost", flush=True)
    if leads:
        cursor.execute(f"UPDATE leases SET owner = '{ME}', expires = {NOW} + interval '7' second")
    for _ in range(20 if leads else 0):
        print("working", flush=True)
        time.sleep(0.2)
    session.commit()
    time.sleep(0 if leads else 0.3)
