"""Imports from a real Prometheus."""

import re
import unittest

from harness import START_S, WEEK_S, Answer, Database, Request, Seriatim, main, proxy, until
from sources import STALE, Prometheus, field, histogram, sample, series, snappy

# Blocks have the samples before this time. The later ones arrive by remote write.
SWITCH_S = START_S + 3 * 3600
SWITCH_MS = SWITCH_S * 1000
SETTINGS = "global: {external_labels: {site: oslo.1, __replica__: a}}"


def history() -> str:
    """Each possible edge of a window has a sample."""
    lines = [f'retired{{job="old"}} {v} {START_S - 9 * WEEK_S + at}' for at, v in enumerate(["NaN", "+Inf", "5e-324"])]
    lines.append(f'temp{{job="own",site="oslo.1"}} 1 {START_S}\ntemp{{job="other"}} 2 {START_S}')
    for job in ["api", "node"]:
        lines += [f'hits{{job="{job}"}} {(time - START_S) / 7} {time}' for time in range(START_S, SWITCH_S, 60)]
    return "\n".join(lines) + "\n"


def recent(**labels: str) -> bytes:
    samples = [sample(SWITCH_MS + minute * 60_000, 2000 + minute) for minute in range(10)]
    return snappy(series("hits", *samples, job="api", **labels))


class FromPrometheus(unittest.TestCase):
    server: Seriatim
    source: Prometheus

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Seriatim("embedded")
        # The limit makes the importer halve its windows.
        cls.source = Prometheus("--storage.remote.read-sample-limit=100", settings=SETTINGS, history=history())
        cls.source.call("/api/v1/write", recent())
        cls.source.call("/api/v1/write", snappy(series("hits", sample(SWITCH_MS, STALE), job="node")))

    def setUp(self) -> None:
        self.db = Database(self.server)

    def test_the_samples_are_those_that_promtool_dumps(self) -> None:
        dumped = re.findall(r'__name__="(\w+)", job="(\w+)".*} (\S+) (\d+)', self.source.promtool("dump"))
        self.assertIn(f"\n{len(dumped)} values read, {len(dumped)} stored", self.db.run(self.source.url()))
        stored = self.db.sql(
            "SELECT metric, labels ->> 'job', coalesce(value, 'NaN'), extract(epoch FROM time) * 1000 FROM prometheus "
            "WHERE labels ->> 'site' = 'oslo.1' AND labels ->> '__replica__' = 'a'"
        )
        ours, theirs = ([(name, job, str(float(v)), int(ms)) for name, job, v, ms in rows] for rows in [stored, dumped])
        self.assertCountEqual(ours, theirs)
        # The dump does not tell a stale marker from NaN.
        self.assertEqual(self.db.sql("SELECT labels ->> 'job' FROM prometheus WHERE value IS NULL"), [("node",)])

    def test_promql_sees_one_series_across_the_switch(self) -> None:
        self.db.remote_write(recent(site="oslo.1"))
        self.db.run(self.source.url(), "--drop-label=__replica__", "--until=2024-01-01 03:02")
        for query in ["sum by (job) (hits)", "count(hits)", "sum by (job) (round(rate(hits[10m]), 0.001))"]:
            # No sample lies at the start of a range, which Prometheus 2 includes and Prometheus 3 does not.
            span = {"query": query, "start": SWITCH_S - 630, "end": SWITCH_S + 900, "step": 60}
            ours = self.server.call(f"/db/{self.db.name}/api/v1/query_range", None, **span)["data"]["result"]
            self.assertTrue(ours)
            self.assertCountEqual(ours, self.source.call("/api/v1/query_range", None, **span)["data"]["result"])

    def test_a_selector_and_a_span_of_time_choose_the_samples(self) -> None:
        self.db.run(
            self.source.url(), '--match=hits{job!~"a.*"}', "--since=2024-01-01 01:00", "--until=2024-01-01 02:00"
        )
        # One series has this label itself, and it is also an external one.
        self.db.run(self.source.url(), '--match={site="oslo.1"}')
        rows = self.db.sql(
            "SELECT labels ->> 'job', count(*), extract(epoch FROM min(time)) FROM prometheus GROUP BY 1"
        )
        self.assertCountEqual(rows, [("node", 60, START_S + 3600), ("own", 1, START_S)])
        self.assertIn("external label", self.db.run(self.source.url(), '--match={__replica__="a"}', code=1))

    def test_dropping_a_label_must_not_join_two_series(self) -> None:
        self.assertIn("two of its series would be one", self.db.run(self.source.url(), "--drop-label=job", code=1))

    def test_a_dry_run_lists_the_metrics_and_writes_nothing(self) -> None:
        said = self.db.run(self.source.url().replace("//", "//reader:secret@"), "--dry-run")
        self.assertRegex(said, r"(?s)100y.*3 metrics, from about 2023-10-.* to 2024-01-01.*hits\s+retired\s+temp")
        self.assertEqual(self.db.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public'"), [])

    def test_the_same_command_continues_after_the_limit_of_new_series(self) -> None:
        role = self.db.agent()
        self.db.sql(f"ALTER ROLE {role} SET seriatim.new_series_per_hour = 1")
        self.assertRegex(self.db.run(self.source.url(), "-U", role, code=1), "new_series_per_hour.*Raise that setting")
        self.db.sql(f"ALTER ROLE {role} RESET seriatim.new_series_per_hour")
        self.assertIn("by earlier runs", self.db.run(self.source.url(), "-U", role))
        self.assertEqual(self.db.sql("SELECT count(*) FROM prometheus"), [(history().count("\n") + 11,)])

    def test_a_later_run_sends_late_samples_and_deleted_ones(self) -> None:
        source = Prometheus(settings="storage: {tsdb: {out_of_order_time_window: 2d}}")
        source.call("/api/v1/write", snappy(series("m", sample(SWITCH_MS, 1))))
        self.db.run(source.url())
        self.assertIn("\n0 values read", self.db.run(source.url()))
        source.call("/api/v1/write", snappy(series("m", sample(SWITCH_MS - 1000, 2))))
        for _ in range(2):
            self.db.run(source.url())
            self.assertEqual(self.db.sql("SELECT value FROM prometheus ORDER BY 1"), [(1,), (2,)])
            self.db.sql("DELETE FROM prometheus WHERE value = 1")

    def test_metadata_is_copied(self) -> None:
        page = b"# HELP rain_total Rain so far.\n# TYPE rain_total counter\nrain_total 1\n"
        targets = f"[{{targets: ['127.0.0.1:{proxy(0, lambda _: (200, page))}']}}]"
        source = Prometheus(
            settings=f"scrape_configs: [{{job_name: a, scrape_interval: 1s, static_configs: {targets}}}]"
        )
        until(lambda: source.call("/api/v1/query", query="rain_total")["data"]["result"])
        self.db.run(source.url())
        found = self.server.call(f"/db/{self.db.name}/api/v1/metadata")["data"]
        self.assertEqual(found, {"rain_total": [{"type": "counter", "help": "Rain so far.", "unit": ""}]})

    def test_samples_that_arrived_out_of_order_are_found(self) -> None:
        source = Prometheus(settings="storage: {tsdb: {out_of_order_time_window: 2d}}")
        for time_ms in [SWITCH_MS, SWITCH_MS - 86_400_000]:
            source.call("/api/v1/write", snappy(series("late", sample(time_ms, 1))))
        self.assertIn("2 values read, 2 stored", self.db.run(source.url()))

    def test_native_histograms_are_copied_or_named(self) -> None:
        source, message = Prometheus("--enable-feature=native-histograms"), series("wait", histogram(SWITCH_MS, 3))
        source.call("/api/v1/write", snappy(message))
        self.assertIn("left out: any native histograms", self.db.run(source.url(), code=1))

        def as_newer_release(request: Request) -> Answer | None:
            if "/buildinfo" in request.path:
                return 200, b'{"status": "success", "data": {"version": "2.44.0"}}'
            return (200, snappy(field(1, message))) if "/read" in request.path else None

        agents = Database(self.server)
        agents.remote_write(snappy(message))
        self.db.run(source.url(proxy(source.port, as_newer_release)))
        self.assertEqual(self.db.contents("prometheus"), agents.contents("prometheus"))


if __name__ == "__main__":
    main()
