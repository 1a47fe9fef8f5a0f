"""Saved queries, links, kinds of charts and the browsing of metrics. console_demo.py runs these in the zone of India."""

import re
from urllib.parse import urlencode

from console import MARKUP, look
from playwright.sync_api import Page, expect
from psycopg import Connection

HOUR = {"from": "2024-01-01T00:00:00Z", "to": "2024-01-01T01:00:00Z"}
MINUTES = "FROM generate_series($from, $to, '2 minutes') time, date_part('minute', time) n"
CANDLES = f"""SELECT time, 50 + 9 * sin((n + 2) / 7) AS close, 50 + 9 * sin(n / 7) AS open,
  53 + 9 * sin((n + 1) / 7) AS high, 47 + 9 * sin((n + 1) / 7) AS low, 900 + n * n AS volume {MINUTES}"""
PAINTED = """canvas => {
  const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
  const count = (channel) => data.filter((value, at) => at % 4 == channel && data[at - channel + 3] > 100 &&
    [1, 2].every((other) => value > 40 + data[at - channel + (channel + other) % 3])).length;
  return { red: count(0), green: count(1), blue: count(2) };
}"""


def follow(page: Page, tab: str, **fields: str) -> None:
    page.goto(f"{page.url.split('#')[0]}#{tab}?{urlencode(fields)}")


def save(page: Page, name: str) -> None:
    page.get_by_role("button", name="Save", exact=True).click()
    page.get_by_label("Name", exact=True).fill(name)
    look(page, "saving")
    page.keyboard.press("Enter")
    expect(page.get_by_role("status")).to_have_text(f"Saved as {name}")


def a_link_writes_only_when_run_is_pressed(page: Page, session: Connection) -> None:
    session.execute("CREATE TABLE visits (n integer)")
    follow(page, "sql", text="WITH new AS (INSERT INTO visits VALUES (1) RETURNING $to) TABLE new")
    expect(page.locator("#status")).to_have_text("Not run")
    page.get_by_role("button", name="Run", exact=True).click()
    expect(page.locator("#status")).to_contain_text("SELECT 1")
    page.get_by_label("Time range").select_option("6h")
    expect(page.locator("#status")).to_have_text("Not run")
    save(page, "Write")
    follow(page, "sql", text="SELECT count(*) FROM visits")
    expect(page.locator("#result td")).to_have_text(["1"])
    save(page, "Visits")


def a_link_restores_query_range_and_chart_after_a_login(page: Page) -> None:
    follow(page, "sql", text=f'SELECT time, 1 + n / 3 AS "{MARKUP}", 9 - n / 4 AS "a&b?" {MINUTES}', **HOUR)
    expect(page.locator("#status")).to_contain_text("SELECT 31")
    blue = {}
    for kind in ["points", "lines", "bars"]:
        page.get_by_label("Kind of chart").first.select_option(kind)
        blue[kind] = page.locator("#picture canvas").evaluate(PAINTED)["blue"]
        look(page, kind)
    assert 0 < blue["points"] < blue["lines"] < blue["bars"], blue
    save(page, MARKUP)
    page.get_by_role("button", name="Copy link").click()
    with page.context.new_page() as other:
        other.goto(page.evaluate("navigator.clipboard.readText()"))
        other.get_by_role("button", name="Log in").click()
        expect(other.get_by_label("Kind of chart")).to_have_value("bars")
        expect(other.locator("#picture .u-label")).to_have_text(["Time", MARKUP, "a&b?"])
        expect(other.locator("#result td").first).to_have_text("2024-01-01 00:00:00+00")
        expect(other.locator("#saved-sql a")).to_have_text([MARKUP, "Visits", "Write"])


def times_and_digits_are_shown_as_chosen(page: Page) -> None:
    follow(page, "sql", text=CANDLES)
    expect(page.locator("#picture .u-label")).to_have_text(["Time", "open", "high", "low", "close", "volume (right)"])
    painted = page.locator("#picture canvas").evaluate(PAINTED)
    assert painted["red"] and painted["green"] and not painted["blue"], painted
    page.get_by_label("Show times in").select_option("local")
    expect(page.locator("#picture .u-value").first).to_have_text("2024-01-01 06:30:00")
    expect(page.locator("#result td").first).to_have_text("2024-01-01 05:30:00+05:30")
    expect(page.locator("#from")).to_have_value("2024-01-01T05:30")
    look(page, "candles")
    save(page, "Prices")
    exact = ["52.520008", "9007199254740993", "2024-01-01 00:00:00"]
    text = f"SELECT 0.1::float + 0.2, 2e-9::float / 3, {exact[0]}::float, {exact[1]}, timestamp '{exact[2]}'"
    follow(page, "sql", text=text)
    expect(page.locator("#result td")).to_have_text(["0.3", "6.66667e-10", *exact])
    page.get_by_role("checkbox", name="Show all digits").check()
    expect(page.locator("#result td")).to_have_text([str(0.1 + 0.2), str(2e-9 / 3), *exact])
    page.get_by_label("Show times in").select_option("utc")


def metrics_are_listed_completed_and_counted(page: Page) -> None:
    follow(page, "promql", **HOUR)
    for text, key, offer in [
        ("hits", "_", "hits_total"),
        ("hits_total{", "h", "host"),
        ('hits_total{host="', "i", MARKUP),
    ]:
        page.get_by_label("Expression").fill(text)
        page.keyboard.type(key)
        expect(page.locator(".cm-completionLabel").first).to_have_text(offer)
    page.locator("#metrics").get_by_role("link", name="hits_total").click()
    expect(page.locator("#outcome")).to_contain_text("2 series")
    page.get_by_text("with the most series").click()
    counts = ["hits_total", "2", "host", "2", "host", "2", f"host={MARKUP}", "1", "host=b", "1"]
    expect(page.locator("#counts td")).to_have_text(counts)
    save(page, "Hits")


def the_dashboard_refreshes_zooms_and_never_writes(page: Page, session: Connection) -> None:
    page.get_by_role("link", name="Dashboard").click()
    expect(page.locator("#panels h2")).to_have_text([MARKUP, "Hits", "Prices", "Visits", "Write"])
    page.get_by_label("Refresh").select_option("2")
    expect(page.locator(".failed")).to_contain_text("would change something")
    for count in ["2", "3"]:
        session.execute("INSERT INTO visits VALUES (0)")
        expect(page.locator(".single")).to_have_text(count)
    page.get_by_label("Refresh").select_option("Paused")
    look(page, "dashboard")
    area, ends = page.locator("#panels .u-over").first, page.locator("#panels .u-series:first-child .u-value")
    area.drag_to(area, source_position={"x": 30, "y": 50}, target_position={"x": 160, "y": 50})
    page.mouse.move(0, 0)
    expect(ends).to_have_text([re.compile("2024-01-01 00:[12]")] * 3)
    page.get_by_role("button", name="Reset zoom").click()
    expect(ends).to_have_text(["2024-01-01 01:00:00"] * 3)
    page.get_by_role("link", name="Write").click()
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_label("Delete Write").click()
    expect(page.locator("#saved-sql a")).to_have_count(3)
    assert session.execute("SELECT sum(n) FROM visits").fetchone() == (1,)
    page.get_by_role("link", name="Prices").click()


def walk(page: Page, session: Connection) -> None:
    a_link_writes_only_when_run_is_pressed(page, session)
    a_link_restores_query_range_and_chart_after_a_login(page)
    times_and_digits_are_shown_as_chosen(page)
    metrics_are_listed_completed_and_counted(page)
    the_dashboard_refreshes_zooms_and_never_writes(page, session)
