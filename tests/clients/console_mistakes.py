"""How the console shows outages and undoes mistakes. console_demo.py runs these while one of its rules fails."""

import json
import subprocess

from console import MARKUP, look, start
from console_dashboard import CANDLES, HOUR, follow, save
from playwright.sync_api import Page, expect
from psycopg import Connection

# The share of the first line's width in which nothing of it is drawn.
BLANK = """canvas => {
  const { data, width } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
  const painted = new Set();
  for (let at = 0; at < data.length; at += 4) if (data[at + 3] > 50 && data[at + 2] > data[at] + 80) painted.add(at / 4 % width);
  return 1 - painted.size / (Math.max(...painted) - Math.min(...painted) + 1);
}"""


def run(page: Page, sql: str, rows_count: int) -> None:
    start(page, sql)
    expect(page.locator("#status")).to_contain_text(f"SELECT {rows_count} ")


def the_problems_are_those_of_the_status_command(page: Page, session: Connection, binary: str) -> None:
    command = [binary, "status", "--json", "--sql-addr", f"127.0.0.1:{session.info.port}"]
    report = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
    # The free space of a nearly full disk changes from one moment to the next.
    problems = [problem for problem in report["problems"] if "disk" not in str(problem)]
    assert problems, report
    for tab in ["Cluster", "Alerts"]:
        page.get_by_role("link", name=tab).click()
        expect(page.get_by_role("heading", name=f"Status: {report['health']}")).to_be_visible()
        texts = ["{severity}: {message}{remedy}".format(**problem) for problem in problems]
        expect(page.locator("#health li").filter(has_not_text="disk")).to_have_text(texts)
        look(page, f"problems-{tab}")


def missing_rows_interrupt_a_line(page: Page) -> None:
    follow(page, "sql")
    for name, hours, blank_hours in [
        ("outage", [*range(48), *range(192, 240)], 145),
        ("lone-reading", [*range(48), 120, *range(192, 240)], 145),
        ("one-missing", [*range(20), *range(21, 40)], 2),
        ("slower-pace", [*range(100), *range(100, 400, 20)], 0),
        ("irregular", [0, 1, 5, 7, 16, 17, 20, 26, 28, 40], 0),
    ]:
        # The second line has no gap, and other times.
        readings = f"SELECT unnest(ARRAY{hours}), 'a', 5 UNION ALL SELECT generate_series(0.5, {hours[-1]}), 'b', 1"
        columns = "timestamptz '2024-01-01' + n * interval '1 hour', sensor, level + sin(n / 4)"
        run(page, f"SELECT {columns} FROM ({readings}) r (n, sensor, level) ORDER BY 2", len(hours) + hours[-1])
        look(page, name)
        blank = page.locator("#picture canvas").evaluate(BLANK)
        assert abs(blank - blank_hours / hours[-1]) < 0.02, (name, blank)


def the_kind_of_chart_stays_with_its_query(page: Page) -> None:
    kind = page.locator("#picture").get_by_label("Kind of chart")
    follow(page, "sql", text=CANDLES, chart="bars", **HOUR)
    expect(kind).to_have_value("bars")
    run(page, f"{CANDLES} LIMIT 9", 9)
    expect(kind).to_have_value("bars")
    kind.select_option("candles")
    other = "SELECT time, 1 AS level FROM generate_series($from, $to, '10 minutes') time"
    page.get_by_label("Statements", exact=True).fill(other)
    save(page, "Level")
    assert "chart=" not in str(page.get_by_role("link", name="Level").get_attribute("href"))
    run(page, other, 7)
    expect(kind).to_have_value("lines")


def slow_queries_leave_out_those_of_the_importer(page: Page) -> None:
    run(page, "SELECT /* import */ pg_sleep(0.1), 'seriatim_imports_'; SELECT pg_sleep(0.1)", 1)
    page.get_by_role("link", name="Slow queries").click()
    expect(page.locator("#statements")).to_contain_text("pg_sleep(0.1)")
    expect(page.locator("#statements")).not_to_contain_text("'seriatim_imports_'")


def a_commit_is_reverted_after_a_confirmation(page: Page, session: Connection) -> None:
    table = f'"it\'s $to {MARKUP}"'
    session.execute(f"CREATE TABLE {table} (n integer PRIMARY KEY)")
    session.execute(f"INSERT INTO {table} SELECT generate_series(1, 5)")
    session.execute(f"DELETE FROM {table} WHERE n > 2")
    follow(page, "sql")
    page.locator("#schema summary").filter(has_text=table).click()
    page.locator("#schema details").filter(has_text=table).get_by_role("button", name="Commits").click()
    counts, reverts = page.locator("#commit-list td.number"), page.get_by_role("button", name="Revert")
    expect(counts).to_have_text(["0", "3", "1", "5", "0", "1"])

    page.once("dialog", lambda dialog: dialog.dismiss())
    reverts.first.click()
    # The DELETE has changed rows of the INSERT.
    page.once("dialog", lambda dialog: dialog.accept())
    reverts.last.click()
    expect(page.locator("#reverted")).to_have_class("bad")
    expect(counts).to_have_text(["0", "3", "1", "5", "0", "1"])
    look(page, "revert-refused")

    page.once("dialog", lambda dialog: dialog.accept())
    reverts.first.click()
    expect(counts).to_have_text(["3", "0", "1", "0", "3", "1", "5", "0", "1"])
    expect(page.locator("#reverted")).to_have_class("good")
    assert session.execute(f"SELECT array_agg(n ORDER BY n) FROM {table}").fetchone() == ([1, 2, 3, 4, 5],)
    look(page, "reverted")
    page.get_by_role("button", name="Close", exact=True).click()


def walk(page: Page, session: Connection, binary: str) -> None:
    the_problems_are_those_of_the_status_command(page, session, binary)
    missing_rows_interrupt_a_line(page)
    the_kind_of_chart_stays_with_its_query(page)
    slow_queries_leave_out_those_of_the_importer(page)
    a_commit_is_reverted_after_a_confirmation(page, session)
