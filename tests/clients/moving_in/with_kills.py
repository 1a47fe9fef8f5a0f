"""Kills the importer, the source and the leader of three servers during an import, while an agent writes to the same table."""

import contextlib
import threading
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import (
    PATIENCE_S,
    PORTS,
    START_S,
    WEEK_S,
    Answer,
    Database,
    Request,
    Seriatim,
    Server,
    finish,
    main,
    ns,
    proxy,
    scratch,
    until,
)
from sources import Influx, Prometheus, sample, series, snappy

# Hosts, and seconds from the start. A value is the sum of the two. Each week takes at least one request.
POINTS = [(host, week * WEEK_S + second) for week in range(8) for host in range(5) for second in range(50)]
SWITCH_S = 8 * WEEK_S


class WithKills(unittest.TestCase):
    servers: list[Seriatim]

    @classmethod
    def setUpClass(cls) -> None:
        flags = ["server", "--election-timeout=4s", "--peers", ",".join(f"127.0.0.1:{next(PORTS)}" for _ in range(3))]
        cls.servers = [Seriatim(*flags, f"--member={at}", f"--node-addr=127.0.0.1:{next(PORTS)}") for at in (1, 2, 3)]

    def setUp(self) -> None:
        self.until_all_are_up()
        self.db = Database(*self.servers)

    def until_all_are_up(self) -> None:
        query = "SELECT 1 WHERE ping_data_node('dn1') AND ping_data_node('dn2') AND ping_data_node('dn3')"
        for server in self.servers:
            until(partial(server.sql, query))

    def leader(self) -> Seriatim:
        return next(server for server in self.servers if server.answers("/leader"))

    @contextlib.contextmanager
    def agent(self, write: Callable[[int], None]) -> Iterator[list[tuple[int, int]]]:
        """Yields the points that have been acknowledged."""
        points: list[tuple[int, int]] = []
        done = threading.Event()

        def write_next() -> bool:
            write(SWITCH_S + len(points))
            points.append((0, SWITCH_S + len(points)))
            return True

        def keep_writing() -> None:
            while not done.wait(0.2):
                until(write_next)

        with ThreadPoolExecutor() as pool:
            writing = pool.submit(keep_writing)
            try:
                yield points
            finally:
                done.set()
            writing.result()

    def import_with_kills(self, source: Server, url: str) -> None:
        """The importer's writes are held back, so that each kill finds it with work left."""
        arrived, allowed, leader = threading.Semaphore(0), threading.Semaphore(0), self.leader()

        def hold(request: Request) -> None:
            if request.body:
                arrived.release()
                allowed.acquire()

        def let_pass(count: int) -> None:
            for _ in range(count):
                allowed.release()
                self.assertTrue(arrived.acquire(timeout=PATIENCE_S))

        def until_it_waits() -> None:
            self.assertTrue(any("waiting" in line for line in importer.stdout or []))

        port = proxy(leader.port, hold)
        importer = self.db.importer(url, via=port)
        self.assertTrue(arrived.acquire(timeout=PATIENCE_S))
        let_pass(2)
        importer.kill()
        importer.communicate()
        importer = self.db.importer(url, via=port)
        let_pass(2)
        source.kill()
        allowed.release()
        until_it_waits()
        source.start()
        self.assertTrue(arrived.acquire(timeout=PATIENCE_S))
        leader.kill()
        allowed.release(10_000)
        until_it_waits()
        leader.start()
        self.assertIn("by earlier runs", finish(importer))
        self.until_all_are_up()

    def check(self, table: str, host: str, points: list[tuple[int, int]]) -> None:
        query = f"SELECT ({host})::int, extract(epoch FROM time)::int - {START_S}, value FROM {table}"
        until(lambda: self.db.sql(query))
        self.assertCountEqual(self.db.sql(query), [(*point, sum(point)) for point in points])

    def test_influxdb(self) -> None:
        source = Influx()
        source.query("CREATE DATABASE old")
        lines = "".join(f"m,host={host} value={host + at} {ns(at)}\n" for host, at in POINTS)
        source.call("/write", lines.encode(), db="old")
        with self.agent(lambda at: self.db.write(f"m,host=0 value={at} {ns(at)}")) as written:
            self.import_with_kills(source, source.url("old"))
        self.check("m", "host", POINTS + written)

    def test_prometheus(self) -> None:
        def write(at: int) -> None:
            self.db.remote_write(snappy(series("m", sample((START_S + at) * 1000, at), host="0")))

        source = Prometheus(history="".join(f'm{{host="{host}"}} {host + at} {START_S + at}\n' for host, at in POINTS))
        with self.agent(write) as written:
            self.import_with_kills(source, source.url())
        self.check("prometheus", "labels ->> 'host'", POINTS + written)

    def test_an_export_continues_without_the_leader(self) -> None:
        # The importer takes a note after 200,000 points.
        path, count = scratch() / "export.lp", 201_000
        path.write_text("".join(f"m v={at}i {ns(at)}\n" for at in range(count)))

        def kill(request: Request) -> Answer | None:
            if b"v=200000i" not in request.body:
                return None
            importer.kill()
            return 503, b""

        importer = self.db.importer(str(path), "--points", via=proxy(self.servers[0].port, kill))
        finish(importer, -9)
        leader = self.leader()
        leader.kill()
        try:
            self.assertIn("\n1000 values read, 1000 stored", self.db.run(str(path), "--points"))
        finally:
            leader.start()
        until(lambda: self.db.sql("SELECT count(*) FROM m"))
        self.assertEqual(self.db.sql("SELECT count(*), sum(v) FROM m"), [(count, sum(range(count)))])


if __name__ == "__main__":
    main()
