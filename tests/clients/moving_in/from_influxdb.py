"""Imports from a real InfluxDB."""

import os
import random
import subprocess
import unittest

from harness import BINARY, WEEK_S, Answer, Database, Request, Seriatim, finish, main, ns, proxy
from sources import Influx

WEEKS = "".join(f"m v={week} {ns(week * WEEK_S)}\n" for week in range(3))


def generated(seed: int) -> list[tuple[str, list[str], int]]:
    """Points with all types, awkward names, and missing tags and fields. Some lie at the edge of a shard group."""
    dice, points = random.Random(seed), []
    for time_ns in [ns(WEEK_S) - 1, ns(WEEK_S), *dice.sample(range(ns(WEEK_S - 600), ns(WEEK_S + 600)), 300)]:
        tags = dice.sample([",host=a", r",a\ b\==c\,d", ",ort=Tromsø", r',path=C:\x"y'], dice.randrange(3))
        text = "".join(dice.choices(["a", " ", r"\"", r"\\", "é", "]", ",", "<", "\n", "null", "\ufffd", "ufffd"], k=5))
        fields = [f"f={dice.random() * 10.0 ** dice.randint(-300, 300)}", f"i={dice.randrange(-(2**63), 2**63)}i"]
        fields += [f's="{text}"', rf"is\ on={dice.random() < 0.5}"]
        key = dice.choice(["cpu", r"it's\ Odd\,"]) + "".join(tags)
        points.append((key, dice.sample(fields, dice.randint(1, 4)), time_ns))
    return points


class FromInflux(unittest.TestCase):
    server: Seriatim
    source: Influx

    @classmethod
    def setUpClass(cls) -> None:
        cls.server, cls.source = Seriatim("embedded", "--log=debug"), Influx()

    def setUp(self) -> None:
        self.db = Database(self.server)
        self.url = self.source.url(self.db.name)
        self.source.query(f"CREATE DATABASE {self.db.name}")

    def write(self, lines: str, policy: str = "") -> None:
        self.source.call("/write", lines.encode(errors="surrogateescape"), db=self.db.name, rp=policy)

    def test_the_tables_are_those_that_agents_would_have_written(self) -> None:
        seed = int(os.environ.get("SERIATIM_SEED", random.getrandbits(32)))
        print(f"SERIATIM_SEED={seed}")
        points, agents = generated(seed), Database(self.server)
        lines = [f"{key} {','.join(fields)} {time_ns}\n" for key, fields, time_ns in points]
        self.write("".join(lines))
        agents.write("".join(lines))
        self.db.write("".join(lines[-3:]))
        count = sum(len(fields) for _, fields, _ in points)
        self.assertIn(f"\n{count} values read, {count} stored", self.db.run(self.url))
        for table in ["cpu", '"it\'s Odd,"']:
            self.assertEqual(self.db.contents(table), agents.contents(table))

    def test_a_field_has_another_type_in_each_shard(self) -> None:
        self.write("".join(f"m v={v} {ns(week * WEEK_S)}\n" for week, v in enumerate(["1i", "2.5", '"off"', "true"])))
        self.assertEqual(self.source.query("SELECT count(v) FROM m", self.db.name), [[0, 2]])
        self.assertIn("4 values read, 4 stored", self.db.run(self.url))
        rows = self.db.sql("SELECT v, v_text, v_boolean FROM m ORDER BY time")
        self.assertEqual(rows, [(1, None, None), (2.5, None, None), (None, "off", None), (None, None, True)])

    def test_overlapping_shard_groups_give_the_values_of_each_type(self) -> None:
        policy = f"ALTER RETENTION POLICY autogen ON {self.db.name} SHARD DURATION"
        self.source.query(f"{policy} 1d")
        self.write(f'm v=1.5,w="a",n=0.5 {ns(0)}')
        self.source.query(f"{policy} 7d")
        self.write(f'm v="on",w=true,n=1i {ns(2 * 86400)}\nm v="off",w=false,n=2i {ns(1)}')
        self.assertIn("9 values read, 9 stored", self.db.run(self.url))
        rows = self.db.sql("SELECT v, v_text, w, w_boolean, n FROM m ORDER BY time")
        self.assertEqual(
            rows, [(1.5, None, "a", None, 0.5), (None, "off", None, False, 2), (None, "on", None, True, 1)]
        )
        self.write(f"m n=9007199254740993i {ns(2 * 86400 + 1)}\nm n=9007199254740993i {ns(2)}")
        self.assertIn("left out 1 values: m: floats and large", self.db.run(self.url, "--until=2024-01-02", code=1))

    def test_a_later_run_sends_what_has_changed_on_either_side(self) -> None:
        self.write(WEEKS + f"m v=3 {ns(3 * WEEK_S)}")
        self.db.run(self.url)
        self.write(f"m,logger=late v=10 {ns(0)}\nm v=11 {ns(WEEK_S)}")
        self.db.sql("DELETE FROM m WHERE v = 2")
        self.assertRegex(self.db.run(self.url), "1 values were stored by earlier runs.*\n4 values read")
        self.assertEqual(self.db.sql("SELECT v FROM m ORDER BY v"), [(0,), (2,), (3,), (10,), (11,)])

    def test_a_field_that_was_once_a_tag_goes_where_the_agents_write_it(self) -> None:
        recent = f'm code=200i,state="on" {ns(WEEK_S)}'
        self.write(f"m,code=404,state=off ms=1 {ns(0)}\n{recent}")
        later, agents = Database(self.server), Database(self.server)
        later.run(self.url, "--since=2024-01-08")
        agents.write(recent)
        self.assertEqual(later.contents("m"), agents.contents("m"))

        self.db.write(f'm code=201i,state="up" {ns(WEEK_S + 1)}')
        self.assertIn("goes to code_tag", self.db.run(self.url))
        rows = self.db.sql("SELECT code_tag, code, state FROM m ORDER BY time")
        self.assertEqual(rows, [("404", None, "off"), (None, 200, "on"), (None, 201, "up")])
        # In a new table, the tag keeps its name.
        fresh = Database(self.server)
        self.assertIn("goes to code_field", fresh.run(self.url))
        self.assertEqual(fresh.sql("SELECT code, code_field FROM m ORDER BY time"), [("404", None), (None, 200)])

    def test_an_integer_is_never_rounded(self) -> None:
        self.write(f"m v=9007199254740993i {ns(0)}")
        self.db.run(self.url)
        self.assertEqual(self.db.sql("SELECT v FROM m"), [(9007199254740993,)])
        self.write(f"m v=0.5 {ns(WEEK_S)}")
        self.assertRegex(Database(self.server).run(self.url, code=1), "9007199254740993 .* a float would round")
        self.db.run(self.url)
        self.assertEqual(self.db.sql("SELECT v, v_float FROM m ORDER BY time"), [(9007199254740993, None), (None, 0.5)])

    def test_a_whole_float_stays_a_float(self) -> None:
        self.write(f"m v=2.0,zero=-0.0 {ns(0)}")
        self.db.run(self.url)
        self.assertEqual(
            self.db.sql("SELECT v, pg_typeof(v)::text, zero::text FROM m"), [(2, "double precision", "-0")]
        )

    def test_a_missing_tag_is_null(self) -> None:
        self.write(f"m,a=x,b=y v=1 {ns(0)}\nm,b=y v=2,a=3 {ns(0)}")
        self.db.run(self.url)
        rows = self.db.sql("SELECT _series, a, a_field FROM m ORDER BY v")
        self.assertEqual(rows, [("a=x,b=y", "x", None), ("b=y", None, 3)])

    def test_points_lie_far_in_the_future_and_the_past(self) -> None:
        self.write(f"m v=1 {2 - 2**63}\nm v=2 -1\nm v=3 {2**63 - 2}")
        self.db.run(self.url)
        self.assertEqual(
            self.db.sql("SELECT extract(year FROM time AT TIME ZONE 'UTC') FROM m ORDER BY v"),
            [(1677,), (1969,), (2262,)],
        )
        # After a restart, InfluxDB says that the first shard group begins after its end.
        self.source.kill()
        self.source.start()
        self.assertIn("--since 1678-01-01", self.db.run(self.url, code=1))
        self.assertIn("2 values read, 2 stored", self.db.run(self.url, "--since=1678-01-01"))

    def test_retention_policies_stay_apart(self) -> None:
        self.source.query(f'CREATE RETENTION POLICY "kWh" ON {self.db.name} DURATION INF REPLICATION 1')
        self.write(f"m v=1500 {ns(0)}")
        self.write(f"m v=1.5 {ns(0)}", "kWh")
        role = self.db.agent()
        self.assertIn("permission denied", self.db.run(self.url, "-U", role, code=1))
        self.db.sql(f"GRANT CREATE ON DATABASE {self.db.name} TO {role}")
        self.db.run(self.url, "-U", role)
        self.assertEqual(self.db.sql('SELECT a.v, b.v FROM public.m a, "kWh".m b'), [(1500, 1.5)])
        other = Database(self.server)
        other.run(self.url, "--default-policy=kWh")
        self.assertEqual(other.sql("SELECT a.v, b.v FROM autogen.m a, public.m b"), [(1500, 1.5)])

    def test_what_the_source_cannot_send_is_named(self) -> None:
        self.write(f'm v=1,_name=2,s="\udce4" {ns(0)}\nm,t=\udce4 v=2 {ns(0)}\nm,t=\udcf6 v=3 {ns(0)}')
        said = self.db.run(self.url, code=1)
        for part in ["4 values read, 1 stored", "the field _name", "left out 3 values"]:
            self.assertIn(part, said)
        self.assertEqual(self.db.sql("SELECT v FROM m"), [(1,)])

    def test_an_incomplete_answer_is_asked_for_again(self) -> None:
        self.write(f"m,t=a v=1 {ns(0)}\nm,t=b v=2 {ns(0)}")
        endings = [b"", b'{"results":[{"stat', b'{"results":[{"error":"query-timeout limit exceeded"}]}\n']
        outages = [(503, b"")]

        def cut(request: Request) -> Answer | None:
            if "SHOW" in request.path and outages:
                return outages.pop()
            if "SELECT" not in request.path or not endings:
                return None
            return 200, request.send(self.source.port)[1].splitlines(keepends=True)[0] + endings.pop()

        said = self.db.run(self.source.url(self.db.name, proxy(self.source.port, cut)))
        self.assertIn("2 values read, 2 stored", said)
        self.assertEqual((endings, self.db.sql("SELECT v FROM m ORDER BY v")), ([], [(1,), (2,)]))

    def test_the_same_command_continues_after_an_error_with_status_200(self) -> None:
        self.write(WEEKS)
        errors = [(200, b'{"results":[{"statement_id":0,"error":"a block is damaged"}]}\n')]
        port = proxy(self.source.port, lambda it: errors.pop() if errors and str(ns(WEEK_S)) in it.path else None)
        url = self.source.url(self.db.name, port)
        self.assertIn("a block is damaged", self.db.run(url, code=1))
        self.assertRegex(self.db.run(url), "1 values? .* by earlier runs.*\n2 values read, 2 stored")
        self.assertIn("\n0 values read", self.db.run(url))
        self.assertIn("3 values read, 3 stored", self.db.run(url, "--again"))
        self.assertEqual(self.db.sql("SELECT v FROM m ORDER BY v"), [(0,), (1,), (2,)])
        self.db.sql("DROP TABLE m")
        # An agent creates the table again.
        self.db.write(f"m v=0 {ns(0)}")
        self.assertIn("3 values read, 3 stored", self.db.run(url))

    def test_a_span_of_time_does_not_hide_the_rest_from_a_later_run(self) -> None:
        self.write(WEEKS)
        self.db.run(self.url, "--since=2024-01-08", "--until=2024-01-15")
        self.assertEqual(self.db.sql("SELECT v FROM m"), [(1,)])
        self.assertIn("3 values read, 3 stored", self.db.run(self.url))

    def test_a_dry_run_explains_and_writes_nothing(self) -> None:
        name = self.db.name
        self.write(f'm v=1 {ns(0)}\nm v="off" {ns(WEEK_S)}')
        self.source.query(f"CREATE RETENTION POLICY month ON {name} DURATION 30d REPLICATION 1")
        rollup = "SELECT mean(v) INTO month.m FROM m GROUP BY time(1d)"
        self.source.query(f"CREATE CONTINUOUS QUERY daily ON {name} BEGIN {rollup} END", name)
        self.db.write("m v=1")
        self.db.sql("SELECT add_retention_policy('m', interval '7 days')")
        said = self.db.run(self.url, "--dry-run")
        for part in ["2024-01-01T00:00:00Z to 2024-01-15", "v_text", "720h", "QUERY daily", "older than 7 days"]:
            self.assertIn(part, said)
        traces = "SELECT count(*), to_regnamespace('month'), to_regclass('seriatim_imports') FROM m"
        self.assertEqual(self.db.sql(traces), [(1, None, None)])

    def test_passwords_appear_nowhere(self) -> None:
        self.write(f"m v=1 {ns(0)}")
        # InfluxDB has logged the statement that created its user.
        logged = len(self.source.log())
        place = f"127.0.0.1:{self.source.port}/{self.db.name}"
        self.db.run(f"influxdb://boss@{place}", SERIATIM_SOURCE_PASSWORD=Influx.PASSWORD)
        self.db.run(self.url, "--again")
        self.assertIn("401", self.db.run(f"influxdb://boss:wrong-secret@{place}", code=1))
        for url in [
            self.url.replace("%2F", "/"),
            self.url + "?p=secret",
            self.url + "?sslmode=require",
            "x" + self.url,
        ]:
            self.db.run(url, code=1)
        mistyped = [BINARY, "import", f"influxdb:/boss:secret@{place}", "--dry-run"]
        finish(subprocess.Popen(mistyped, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True), code=1)
        views = [
            self.db.sql(f"TABLE {name}") for name in ["seriatim_imports", "pg_stat_activity", "pg_stat_statements"]
        ]
        for text in [str(views), self.server.log(), self.source.log()[logged:]]:
            self.assertNotIn("secret", text)

    def test_the_source_is_not_taken_for_the_cluster(self) -> None:
        self.write(f"m v=1 {ns(0)}")
        self.assertIn("is not an HTTP port of Seriatim", self.db.run(self.url, via=self.source.port, code=1))


if __name__ == "__main__":
    main()
