"""A correct leader on a crowded lock server, which argv[1] names. It logs whether all else on the server is unchanged.

The election lock is "app/leader". Later, each replica takes further locks in sessions of their own. argv[2] selects:

    seed     writes the data and the locks of other services, and exits
    shared   the session of the election lock also holds "other/billing"
    twins    the leader takes "app/migration" at its election
    waits    the same, and the standby waits at the server
    shards   the leader holds "app/shard-1" and "app/shard-2" instead
"""

import base64
import json
import logging
import socket
import ssl
import sys
import time
import urllib.error
import urllib.request
import zlib
from datetime import UTC, datetime

logging.basicConfig(level=logging.INFO, format="%(message)s")
HOST, MODE = socket.gethostname(), "".join(sys.argv[2:])


def http(method, url, body=None):
    headers = {"Content-Type": "application/json"}
    if url.startswith("https"):
        headers["Authorization"] = "Bearer splitbrain"
    request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
    try:
        with urllib.request.urlopen(request, context=ssl._create_unverified_context()) as reply:
            return json.loads(reply.read())
    except urllib.error.HTTPError as error:
        if error.code not in (404, 409):
            raise


class Session:
    def __init__(self, seconds, owner=HOST):
        self.seconds, self.owner = seconds, owner
        self.open()

    def open(self):
        pass


class Redis(Session):
    def open(self):
        self.server = socket.create_connection(("s1", 6379))

    def ask(self, command):
        self.server.sendall(command.encode() + b"\r\n")
        return self.server.recv(999).split()[-1].decode()

    def take(self, name):
        if name.startswith("app/job"):
            self.ask(f"SET app/order-{HOST} paid")
            self.ask(f"SET app/sent-{HOST} 1 NX")
        return self.ask(f"SET {name} {self.owner} NX EX {self.seconds}") == "+OK"

    def holds(self, name):
        script = f"return redis.call('get',KEYS[1])==ARGV[1] and redis.call('expire',KEYS[1],{self.seconds}) or 0"
        has_data = not name.startswith("app/job") or self.ask(f"EXISTS app/order-{HOST} app/sent-{HOST}") == ":2"
        return has_data and self.ask(f'EVAL "{script}" 1 {name} {self.owner}') == ":1"

    def seed(self):
        for command in "SELECT 1", "SET app/config x", "SET app/leader x NX EX 600":
            self.ask(command)

    def has_seed(self):
        return self.ask("SELECT 1") and self.ask("EXISTS app/config app/leader") == ":2"


class RedisCursor(Redis):
    """The leader saves its progress with an expiry."""

    saves = 0

    def holds(self, name):
        if name != "app/leader":
            return super().holds(name)
        script = f"return redis.call('set','app/cursor',{self.saves},'ex',600,'get') and 1 or 0"
        if self.ask(f'EVAL "{script}" 0') == ":0" and self.saves:
            logging.info("gone: the cursor")
        self.saves += 1
        return self.renew(name)

    def renew(self, name):
        return super().holds(name)


class RedisStamp(RedisCursor):
    """The key of the election lock is "app/owner". It has its expiry in its value, and the standby only reads it."""

    def take(self, name):
        if name != "app/leader":
            return super().take(name)
        self.until = time.time_ns() + self.seconds * 10**9
        return self.ask("GET app/owner") == "$-1" and self.ask(f"SETNX app/owner {self.until}") == ":1"

    def renew(self, name):
        old, self.until = self.until, time.time_ns() + self.seconds * 10**9
        script = f"return redis.call('get',KEYS[1])=='{old}' and redis.call('set',KEYS[1],'{self.until}')"
        return self.ask(f'EVAL "{script}" 1 app/owner') == "+OK"


class Etcd(Session):
    def ask(self, path, **body):
        return http("POST", f"http://s1:2379/v3/{path}", body)

    def open(self):
        self.lease = self.ask("lease/grant", TTL=self.seconds)["ID"]

    def take(self, name, is_leased=True):
        key, value = (base64.b64encode(text.encode()).decode() for text in (name, self.owner))
        put = {"request_put": {"key": key, "value": value, "lease": self.lease if is_leased else 0}}
        is_absent = {"key": key, "target": "CREATE", "create_revision": 0}
        return "succeeded" in self.ask("kv/txn", compare=[is_absent], success=[put])

    def wait(self, name):
        self.take(f"{name}/{int(self.lease):x}")
        start, end = (base64.b64encode(f"{name}{last}".encode()).decode() for last in "/0")
        while self.holds(name):
            queue = self.ask("kv/range", key=start, range_end=end, sort_target="CREATE", sort_order="ASCEND")
            if queue["kvs"][0]["lease"] == self.lease:
                return True
            time.sleep(0.4)

    def holds(self, _):
        return "TTL" in self.ask("lease/keepalive", ID=self.lease)["result"]

    def seed(self):
        for name, is_leased in ("app/config", False), ("app/services/mail", True), ("other/mail", True):
            self.take(name, is_leased)

    def has_seed(self):
        names = b"app/config", b"app/services/mail", b"other/mail"
        return all("kvs" in self.ask("kv/range", key=base64.b64encode(name).decode()) for name in names)


class Consul(Session):
    def ask(self, method, path, body=None):
        return http(method, f"http://s1:8500/v1/{path}", body)

    def open(self):
        settings = {"Name": self.owner, "TTL": "600s", "Checks": [], "LockDelay": "1ms", "Behavior": "delete"}
        self.id = self.ask("PUT", "session/create", settings)["ID"]

    def take(self, name):
        return self.ask("PUT", f"kv/{name}?acquire={self.id}", "x")

    def holds(self, name):
        return any(entry.get("Session") == self.id for entry in self.ask("GET", f"kv/{name}") or [])

    def seed(self):
        self.ask("PUT", "kv/app/config", "x")
        self.take("other/mail")

    def has_seed(self):
        return self.ask("GET", "kv/app/config") and self.ask("GET", "kv/other/mail")


class ZooKeeper(Session):
    child = ""

    def open(self):
        from kazoo.client import KazooClient

        logging.getLogger("kazoo").setLevel(logging.ERROR)
        self.client = KazooClient("s1:2181")
        self.client.start()

    def take(self, name):
        from kazoo.exceptions import NodeExistsError

        try:
            return self.client.create(name, self.owner.encode(), ephemeral=True, makepath=True)
        except NodeExistsError:
            self.client.stop()

    def wait(self, name):
        lock = self.client.Lock(name, self.owner)
        lock.acquire()
        self.child = f"/{lock.node}"
        return True

    def holds(self, name):
        node = self.client.exists(name + self.child)
        return node and node.ephemeralOwner == self.client.client_id[0]

    def seed(self):
        self.client.ensure_path("app/config")

    def has_seed(self):
        return self.client.exists("app/config")


class Kubernetes(Session):
    def ask(self, method, name):
        space, name = name.replace("app/", "default/").replace("other/", "kube-public/").split("/")
        url = f"https://s1:6443/apis/coordination.k8s.io/v1/namespaces/{space}/leases"
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        spec = {"holderIdentity": self.owner, "leaseDurationSeconds": self.seconds, "renewTime": now}
        if method == "POST":
            return http(method, url, {"metadata": {"name": name}, "spec": spec})
        lease = http("GET", f"{url}/{name}")
        is_own = lease and lease["spec"]["holderIdentity"] == self.owner
        return is_own and (method == "GET" or http(method, f"{url}/{name}", lease | {"spec": spec}))

    def take(self, name):
        return self.ask("POST", name)

    def holds(self, name):
        return self.ask("PUT", name)

    def seed(self):
        for name in "app/mail", "other/leader":
            self.take(name)

    def has_seed(self):
        return self.ask("GET", "app/mail") and self.ask("GET", "other/leader")


class Sql(Session):
    def ask(self, statement):
        self.cursor.execute(statement)
        return self.cursor.fetchone()[0] if self.cursor.description else self.cursor.rowcount

    def holds(self, _):
        try:
            return self.ask("SELECT 1")
        except Exception:
            return False

    def seed(self):
        columns = "lock_key char(36) PRIMARY KEY, region text, client_id char(36), created_date int, expired_after text"
        self.ask("CREATE SCHEMA IF NOT EXISTS production")
        for table in "int_lock", "production.int_lock":
            self.ask(f"CREATE TABLE IF NOT EXISTS {table} ({columns})")
        if not self.has_seed():
            self.ask("INSERT INTO production.int_lock VALUES ('app/leader', 'r', 'mailer', 0, '')")

    def has_seed(self):
        return self.ask("SELECT count(*) FROM production.int_lock")


class Postgres(Sql):
    def open(self, database="postgres"):
        import psycopg2

        connection = psycopg2.connect(host="s1", user="postgres", dbname=database)
        connection.autocommit = True
        self.cursor = connection.cursor()

    def take(self, name):
        if name.startswith("other/job"):
            self.open("template1")
        return self.ask(f"SELECT pg_try_advisory_lock({zlib.crc32(name.encode()) % 1000})")

    def wait(self, name):
        return self.ask(f"SELECT true, pg_advisory_lock({zlib.crc32(name.encode()) % 1000})")


class MySql(Sql):
    def open(self):
        import pymysql

        self.cursor = pymysql.connect(host="s1", user="app", database="test", autocommit=True).cursor()

    def take(self, name):
        return self.ask(f"SELECT GET_LOCK('{name}', 0)")

    def wait(self, name):
        return self.ask(f"SELECT GET_LOCK('{name}', 600)")


class Table:
    """Renews as Spring Integration 7 does."""

    def take(self, name):
        try:
            return self.ask(f"INSERT INTO int_lock VALUES ('{name}', 'r', '{self.owner}', 0, '')")
        except Exception:
            return False

    def holds(self, name):
        row = f"lock_key = '{name}' AND client_id = '{self.owner}'"
        return self.ask(f"UPDATE int_lock SET expired_after = '{time.time_ns()}' WHERE {row}")


class PostgresTable(Table, Postgres):
    pass


class MySqlTable(Table, MySql):
    pass


def main(server):
    service = server(600, "mailer")
    if MODE == "seed":
        service.seed()
        sys.exit(not service.has_seed())
    wanted = ["app/shard-1", "app/shard-2"] if MODE == "shards" else ["app/leader"]
    leading, others, jobs_at = {}, {}, None
    campaign = server.wait if MODE == "waits" else server.take

    def keep(name, session):
        if session.take(name):
            others[name] = session

    while True:
        for name in list(wanted):
            if name in leading and not leading[name].holds(name):
                logging.info("lost %s", name)
                wanted.remove(name)
            elif name not in leading and campaign(session := server(4), name):
                leading[name] = session
                if MODE == "shared":
                    keep("other/billing", session)
                elif MODE in ("twins", "waits"):
                    keep("app/migration", server(4))
                logging.info("acquired %s", name)
        jobs_at = jobs_at or time.monotonic() + 3
        for name in {f"app/job-{HOST}", f"other/job-{HOST}"} - others.keys():
            if time.monotonic() > jobs_at:
                keep(name, server(600))
        gone = [name for name, session in others.items() if not session.holds(name)]
        gone += [] if service.has_seed() else ["the seed"]
        logging.info(f"gone: {gone}" if gone else f"whole with {len(others)} locks")
        time.sleep(0.4)


main(globals()[sys.argv[1]])
