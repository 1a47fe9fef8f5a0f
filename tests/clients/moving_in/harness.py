"""Servers on loopback, and the importer. Each script of this folder takes the binary, 16 free ports, and any names of tests."""

import http.client
import http.server
import itertools
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.parse
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import psycopg

BINARY = os.path.abspath(sys.argv[1])
PORTS = (int(word) for word in sys.argv[2:] if word.isdigit())
PATIENCE_S = 300
# Monday, 2024-01-01. InfluxDB's shard groups begin on Mondays.
START_S = 1_704_067_200
WEEK_S = 7 * 86_400
NUMBERS = itertools.count()

Rows = list[tuple[Any, ...]]
Answer = tuple[int, bytes]


def main() -> None:
    unittest.main(argv=[sys.argv[0], *(word for word in sys.argv[2:] if not word.isdigit())])


def ns(seconds: int) -> int:
    return (START_S + seconds) * 10**9


def scratch() -> Path:
    return Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))


def until(holds: Callable[[], object]) -> None:
    """Polls a server, which need not listen yet."""
    deadline, failure = time.monotonic() + PATIENCE_S, None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (OSError, http.client.HTTPException, psycopg.Error) as error:
            failure = error
        time.sleep(0.05)
    raise TimeoutError from failure


class Request(NamedTuple):
    method: str
    path: str
    body: bytes = b""
    headers: Mapping[str, str] = {}

    def send(self, port: int) -> tuple[int, bytes, list[tuple[str, str]]]:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)
        try:
            connection.request(*self)
            response = connection.getresponse()
            return response.status, response.read(), response.getheaders()
        finally:
            connection.close()


class Server:
    """A process with an HTTP port and a directory of its own."""

    def __init__(self) -> None:
        self.port, self.folder = next(PORTS), scratch()
        self.command: list[str] = []
        self.variables: dict[str, str] = {}
        self.headers: dict[str, str] = {}

    def start(self) -> None:
        with open(self.folder / "log", "ab") as log:
            variables = os.environ | self.variables
            self.process = subprocess.Popen(self.command, cwd=self.folder, env=variables, stdout=log, stderr=log)
        unittest.addModuleCleanup(self.kill)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def answers(self, path: str) -> bool:
        assert self.process.poll() is None, self.log()
        return Request("GET", path).send(self.port)[0] < 300

    def call(self, path: str, body: bytes | None = None, **parameters: object) -> Any:
        """Posts the body if there is one, and returns the answer's JSON."""
        headers = dict(self.headers)
        if path.endswith("/api/v1/write"):
            headers |= {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
        path += "?" + urllib.parse.urlencode(parameters)
        status, answer, _ = Request("GET" if body is None else "POST", path, body or b"", headers).send(self.port)
        if status >= 300:
            raise http.client.HTTPException(status, answer)
        return json.loads(answer or "{}")


class Seriatim(Server):
    PASSWORD = "cluster-secret"

    def __init__(self, *arguments: str) -> None:
        super().__init__()
        self.sql_port = next(PORTS)
        self.command = [BINARY, *arguments, "--data-dir=data", f"--sql-addr=127.0.0.1:{self.sql_port}"]
        self.command.append(f"--http-addr=127.0.0.1:{self.port}")
        self.variables = {"SERIATIM_SUPERUSER_PASSWORD": self.PASSWORD}
        self.headers = {"Authorization": f"Token postgres:{self.PASSWORD}"}
        self.sessions: dict[str, psycopg.Connection[tuple[Any, ...]]] = {}
        self.start()

    def sql(self, statement: str, database: str = "postgres") -> Rows:
        if database not in self.sessions or self.sessions[database].closed:
            assert self.process.poll() is None, self.log()
            url = f"postgresql://postgres:{self.PASSWORD}@127.0.0.1:{self.sql_port}/{database}"
            self.sessions[database] = psycopg.connect(url, autocommit=True, prepare_threshold=None)
            unittest.addModuleCleanup(self.sessions[database].close)
        cursor = self.sessions[database].execute(statement.encode())
        return cursor.fetchall() if cursor.description else []


class Database:
    """A new database of a cluster."""

    def __init__(self, *servers: Seriatim) -> None:
        self.servers, self.name = servers, f"db{next(NUMBERS)}"
        until(lambda: servers[0].sql("SELECT 1"))
        servers[0].sql(f"CREATE DATABASE {self.name}")

    def sql(self, statement: str) -> Rows:
        return self.servers[0].sql(statement, self.name)

    def write(self, lines: str, policy: str = "") -> None:
        self.servers[0].call("/write", lines.encode(), db=self.name, rp=policy)

    def remote_write(self, body: bytes) -> None:
        self.servers[0].call("/api/v1/write", body, db=self.name)

    def agent(self) -> str:
        """Creates a role with the privileges that the manual gives to agents."""
        role = f"agent_{self.name}"
        self.sql(f"CREATE ROLE {role} LOGIN PASSWORD '{Seriatim.PASSWORD}'")
        self.sql(f"GRANT CREATE ON SCHEMA public TO {role}; GRANT USAGE ON FOREIGN SERVER dn1, dn2 TO {role}")
        return role

    def contents(self, table: str) -> Rows:
        """The columns with their types, and then the rows as text. The order of the columns does not count."""
        columns = self.sql(
            "SELECT quote_ident(attname), format_type(atttypid, atttypmod) FROM pg_attribute "
            f"WHERE attrelid = $${table}$$::regclass AND attnum > 0 ORDER BY 1"
        )
        texts = ", ".join(f"{name}::text" for name, _ in columns)
        return columns + sorted(self.sql(f"SELECT {texts} FROM {table}"), key=repr)

    def importer(self, *arguments: str, via: int | None = None, **variables: str) -> subprocess.Popen[str]:
        """`via` replaces the cluster's HTTP ports."""
        command = [BINARY, "import", *arguments, "-w", "-d", self.name]
        command += ["--sql-addr", ",".join(f"127.0.0.1:{server.sql_port}" for server in self.servers)]
        command += ["--http-url", ",".join(f"http://127.0.0.1:{via or server.port}" for server in self.servers)]
        variables = os.environ | {"PGUSER": "postgres", "PGPASSWORD": Seriatim.PASSWORD} | variables
        process = subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        unittest.addModuleCleanup(process.kill)
        return process

    def run(self, *arguments: str, code: int = 0, via: int | None = None, **variables: str) -> str:
        return finish(self.importer(*arguments, via=via, **variables), code)


def finish(importer: subprocess.Popen[str], code: int = 0) -> str:
    """Checks the exit code, and returns the output. Every password of these tests has the word "secret"."""
    said = importer.communicate(timeout=PATIENCE_S)[0]
    assert importer.returncode == code and "secret" not in said, f"exit code {importer.returncode}\n{said}"
    return said


def proxy(port: int, intercept: Callable[[Request], Answer | None]) -> int:
    """Returns a port that passes on each request for which `intercept` has no answer."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def handle(self) -> None:
            try:
                # The importer tries TLS first, whose handshake begins with this byte.
                if self.connection.recv(1, socket.MSG_PEEK) != b"\x16":
                    super().handle()
            except (OSError, http.client.HTTPException):
                # One side was killed, and the other sees its connection close.
                pass

        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            request = Request(self.command, self.path, body, dict(self.headers))
            own = intercept(request)
            status, body, headers = (*own, []) if own else request.send(port)
            self.send_response_only(status)
            for name, value in headers:
                if name.lower().startswith("x-"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_HEAD = do_POST = do_GET

    server = unittest.enterModuleContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    unittest.addModuleCleanup(server.shutdown)
    return server.server_port
