"""Imports exports of InfluxDB. They are also the simplest source with which to test how points are sent."""

import gzip
import unittest

from harness import Answer, Database, Request, Seriatim, main, ns, proxy, scratch

HEAD = "# INFLUXDB EXPORT\n# DDL\nCREATE DATABASE home WITH NAME autogen\n# DML\n"
HOSTS = "".join(f"m,host=h{host} v={host} {ns(0)}\n" for host in range(20))


def section(database: str, policy: str, lines: str) -> str:
    return f"# CONTEXT-DATABASE:{database}\n# CONTEXT-RETENTION-POLICY:{policy}\n# writing tsm data\n{lines}\n"


def export(text: str, lost_bytes: int = 0) -> str:
    path, packed = scratch() / "export.lp.gz", gzip.compress(text.encode())
    path.write_bytes(packed[: len(packed) - lost_bytes])
    return str(path)


class FromExports(unittest.TestCase):
    server: Seriatim

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Seriatim("embedded")

    def setUp(self) -> None:
        self.db = Database(self.server)

    def test_single_fields_become_the_rows_that_agents_would_have_written(self) -> None:
        fields = ["f=0.1", "i=-3i", "u=18446744073709551615u", 's="a\n# CONTEXT-RETENTION-POLICY:b\n\\"c"']
        keys, times = ["cpu,host=a", "cpu", "mem,host=a"], [ns(0), ns(0) + 1]
        agents = Database(self.server)
        agents.write("".join(f"{key} {','.join(fields)} {time}\n" for key in keys for time in times))
        path = export(
            "".join(f"{key} {field} {time}\n" for key in keys for field in ["f=9", *fields] for time in times)
        )
        self.assertIn("20 values, from 2024-01-01T00:00:00Z", self.db.run(path, "--points", "--dry-run"))
        self.assertEqual(self.db.sql("SELECT to_regclass('cpu')"), [(None,)])
        self.assertIn("30 values read, 30 stored", self.db.run(path, "--points"))
        self.db.sql("DELETE FROM cpu WHERE host = 'a'")
        self.db.sql("DROP TABLE mem")
        # An agent creates the table again.
        self.db.write(f"mem,host=a f=0.1 {times[0]}")
        self.db.run(path, "--points")
        for table in ["cpu", "mem"]:
            self.assertEqual(self.db.contents(table), agents.contents(table))

    def test_an_interrupted_import_brings_back_what_was_deleted_meanwhile(self) -> None:
        # The importer takes a note after 200,000 points.
        count = 200_010
        path = export("".join(f"m,host=h{at % 3} v={at}i {ns(at // 3)}\n" for at in range(count)))

        def refuse(request: Request) -> Answer | None:
            return (403, b"") if b"v=200000i" in request.body else None

        self.db.run(path, "--points", via=proxy(self.server.port, refuse), code=1)
        said = self.db.run(path, "--points", via=proxy(self.server.port, refuse), code=1)
        self.assertIn("200000 values were stored by earlier runs", said)
        self.db.sql("DELETE FROM m WHERE v = 100000")
        self.db.run(path, "--points")
        self.assertEqual(self.db.sql("SELECT count(*), sum(v) FROM m"), [(count, sum(range(count)))])

    def test_a_row_is_written_once_although_its_fields_are_far_apart(self) -> None:
        path = export("".join(f"m,host=a f{field}={at}i {ns(at)}\n" for field in range(30) for at in range(2000)))
        self.assertIn("60000 values read, 60000 stored", self.db.run(path, "--points"))
        self.assertEqual(self.db.sql("SELECT sum(added) FROM seriatim.commits('m')"), [(2000,)])
        self.assertEqual(self.db.sql("SELECT count(*) FROM m WHERE f0 = f29"), [(2000,)])

    def test_policies_and_databases_stay_apart(self) -> None:
        parts = [("home", "autogen", 1500), ("home", "kwh", 1.5), ("shop", "autogen", 7)]
        path = export(HEAD + "".join(section(database, policy, f"m v={v} {ns(0)}") for database, policy, v in parts))
        self.assertIn("--from-database", self.db.run(path, "--points", code=1))
        self.db.run(path, "--points", "--from-database=home")
        self.assertEqual(self.db.sql("SELECT a.v, b.v FROM public.m a, kwh.m b"), [(1500, 1.5)])

    def test_a_policy_and_a_flag_that_would_have_no_effect_are_refused(self) -> None:
        path = export(section("home", "autogen", HOSTS) + section("home", "information_schema", HOSTS))
        for flag, part in [("--again", "system schema"), ("--default-policy=typo", "no policy"), ("--skip=v", "apply")]:
            self.assertIn(part, self.db.run(path, "--points", flag, code=1))
        self.assertEqual(self.db.sql("SELECT to_regclass('m')"), [(None,)])

    def test_every_run_names_what_it_leaves_out(self) -> None:
        path = export(f"m v=1 {ns(0)}\nm v=oops {ns(1)}\nm v=2\nm,_nanos=x v=3,w=4 {ns(2)}\nm v=5 {ns(3)}\n")
        for _ in range(2):
            said = self.db.run(path, "--points", code=1)
            for part in ["6 values read, 2 stored", "line 2: m v=oops", "has no time", "left out 2 values: m"]:
                self.assertIn(part, said)
        self.assertEqual(self.db.sql("SELECT v FROM m ORDER BY v"), [(1,), (5,)])

    def test_more_rejected_lines_than_an_answer_lists_are_counted(self) -> None:
        path = export("".join(f'm s="a\nb" {ns(at)}\nm,_nanos=x v=1,w=2 {ns(at)}\n' for at in range(150)))
        self.assertIn("450 values read, 150 stored", self.db.run(path, "--points", code=1))
        self.assertEqual(self.db.sql("SELECT count(*) FROM m"), [(150,)])

    def test_a_cut_file_and_times_in_seconds_are_noticed(self) -> None:
        self.db.run(export(HOSTS, lost_bytes=12), "--points", code=1)
        path = export("m v=1 1704067200\n")
        self.assertIn("--time-format", self.db.run(path, "--points", code=1))
        self.db.run(path, "--points", "--time-format=unix")
        self.assertEqual(self.db.sql("SELECT extract(epoch FROM time) FROM m"), [(1704067200,)])

    def test_a_table_without_series_is_refused(self) -> None:
        self.db.sql("CREATE TABLE m (time timestamptz, host text, v float)")
        self.assertIn("_series", self.db.run(export(HOSTS), "--points", code=1))
        self.assertEqual(self.db.sql("TABLE m"), [])

    def test_a_request_is_halved_after_413_and_repeated_after_503(self) -> None:
        failures = [(503, b"")]

        def refuse(request: Request) -> Answer | None:
            if request.body.count(b"\n") > 6:
                return 413, b""
            return failures.pop() if failures and request.body else None

        said = self.db.run(export(HOSTS), "--points", via=proxy(self.server.port, refuse))
        self.assertRegex(said, "(?s)503.*20 values read, 20 stored")
        self.assertEqual(self.db.sql("SELECT v FROM m ORDER BY v"), [(host,) for host in range(20)])

    def test_the_limit_of_new_series_stops_the_import(self) -> None:
        role, path = self.db.agent(), export(HOSTS)
        self.db.sql(f"ALTER ROLE {role} SET seriatim.new_series_per_hour = 5")
        self.assertRegex(self.db.run(path, "--points", "-U", role, code=1), "new_series_per_hour.*Raise that setting")
        self.db.sql(f"ALTER ROLE {role} RESET seriatim.new_series_per_hour")
        self.db.run(path, "--points", "-U", role)
        self.assertEqual(self.db.sql("SELECT count(*) FROM m"), [(20,)])


if __name__ == "__main__":
    main()
