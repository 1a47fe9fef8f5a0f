"""The console of `seriatim demo` in Chromium. The argument is the binary."""

import csv
import json
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import console_dashboard
import console_maps
import console_mistakes
import psycopg
from console import MARKUP, look
from playwright.sync_api import Page, expect, sync_playwright
from prometheus_api import Server


def write(page, sql):
    page.get_by_label("Statements", exact=True).focus()
    page.keyboard.press("Control+a")
    page.keyboard.insert_text(sql)


def run(page, sql, status):
    write(page, sql)
    page.keyboard.press("Control+Enter")
    expect(page.locator("#status")).to_contain_text(status)


def the_editor_completes_and_points_at_errors(page):
    run(page, f'CREATE TABLE "{MARKUP}" ("Odd name" integer)', "CREATE TABLE")
    page.get_by_label("Filter tables").fill("odd")
    expect(page.locator("#schema summary")).to_have_text([f'"{MARKUP}" table'])
    page.locator("#schema summary").click()
    page.get_by_role("button", name="Odd name", exact=True).click()
    expect(page.locator("#editor .cm-content")).to_contain_text(')"Odd name"')
    for text, key, offer in [("SELECT * FROM turb", "i", "turbines"), ("TABLE turbines ORDER BY rat", "e", "rated_kw")]:
        write(page, text)
        page.keyboard.type(key)
        expect(page.locator(".cm-completionLabel").first).to_have_text(offer)
    run(page, "SELECT 1;\nSELECT '😀', nope FROM wind;", "Failed at line 2")
    expect(page.locator("#editor .cm-lintRange")).to_have_text("nope")
    page.keyboard.press("Control+Home")
    page.keyboard.press("Shift+End")
    page.keyboard.press("Control+Enter")
    expect(page.locator("#result td")).to_have_text(["1"])


def all_rows_can_be_seen_and_saved(page):
    texts = """ARRAY['=1+1', E'a,"b"\\nc', ' @x', 'größer']"""
    run(page, f'SELECT -n AS "=n", ({texts})[n] AS t FROM generate_series(1, 12345) n ORDER BY n', "SELECT 12345")
    page.get_by_role("button", name="Last", exact=True).click()
    expect(page.locator("#result tr").last).to_contain_text("-12345")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    with open(download.value.path(), encoding="utf-8-sig", newline="") as file:
        rows = list(csv.reader(file))
    assert rows[:5] == [["'=n", "t"], ["-1", "'=1+1"], ["-2", 'a,"b"\nc'], ["-3", "' @x"], ["-4", "größer"]], rows[:5]
    assert [int(row[0]) for row in rows[1:]] == [-n for n in range(1, 12346)]
    run(page, "SELECT 1 / (90000 - n) FROM generate_series(1, 90000) n", "Failed")
    expect(page.get_by_role("alert")).to_contain_text("division by zero")
    expect(page.locator("#result")).to_be_empty()


def charts_show_values_and_zoom(page):
    prices = "SELECT date '2020-01-01' + n, n AS price, n * 1e9 AS volume FROM generate_series(0, 20) n"
    run(page, prices, "SELECT 21")
    expect(page.locator("#picture .u-label")).to_have_text(["Time", "price", "volume (right)"])
    area, values = page.locator("#picture .u-over"), page.locator("#picture .u-value")
    area.hover()
    expect(values).to_have_text(["2020-01-11 00:00:00", "10", "10,000,000,000"])
    page.mouse.down()
    area.hover(position={"x": area.bounding_box()["width"] - 2, "y": 50})
    page.mouse.up()
    area.hover()
    expect(values.nth(1)).to_have_text("15")


def a_reload_keeps_login_text_and_history(page):
    run(page, "CREATE ROLE keeper PASSWORD 'hidden'", "CREATE ROLE")
    write(page, "SELECT 'unfinished'")
    page.reload()
    expect(page.locator("#editor .cm-content")).to_have_text("SELECT 'unfinished'")
    expect(page.locator("#history button").first).to_contain_text("AS volume")
    expect(page.locator("#schema")).to_contain_text("wind hypertable")
    assert "hidden" not in page.evaluate("JSON.stringify([localStorage, sessionStorage])")


def promql_is_shown_as_chart_and_table(page, url):
    samples = [((1704067200 + second) * 1000, 2 * second) for second in range(0, 3601, 30)]
    server = Server(f"{url.split('/')[2]}/db/postgres")
    server.write([({"__name__": "hits_total", "host": host}, samples) for host in [MARKUP, "b"]])
    page.get_by_role("link", name="PromQL").click()
    page.get_by_label("Time range").select_option("Fixed range")
    page.locator("#from").fill("2024-01-01T00:00")
    page.locator("#to").fill("2024-01-01T01:00")
    page.get_by_role("button", name="Apply").click()
    page.get_by_label("Expression").fill("rate(hits_total[5m]")
    page.keyboard.press("Control+Enter")
    expect(page.get_by_role("alert")).to_contain_text("parse error")
    page.keyboard.type(")")
    page.keyboard.press("Control+Enter")
    expect(page.locator("#curves .u-label")).to_have_text(["Time", f'{{host="{MARKUP}"}}', '{host="b"}'])
    look(page, "promql")
    page.get_by_label("Expression").fill('hits_total{host="b"}')
    page.get_by_label("Only at the end").check()
    page.get_by_role("button", name="Evaluate").click()
    expect(page.locator("#points td")).to_have_text(['hits_total{host="b"}', "2024-01-01 01:00:00+00", "7200"])


def a_dropped_file_is_previewed_and_loaded(page, session):
    drop = "text => { const data = new DataTransfer(); data.items.add(new File([text], 'My Meter.csv')); return data }"
    data = page.evaluate_handle(drop, "time;kWh\n2024-01-15 10:00;1,5\n2024-01-15 11:00;2,25\n")
    page.dispatch_event("body", "drop", {"dataTransfer": data})
    expect(page.locator("#sample")).to_contain_text("2.25")
    page.get_by_label("Time zone").fill("Europe/Berlin")
    expect(page.get_by_role("button", name="Import")).to_be_disabled()
    page.get_by_role("button", name="Preview").click()
    page.get_by_role("button", name="Import").click()
    expect(page.locator("#progress")).to_contain_text("2 rows")
    found = session.execute("SELECT min(time)::text, sum(kwh)::float FROM my_meter").fetchone()
    assert found == ("2024-01-15 09:00:00+00", 3.75), found

    data = page.evaluate_handle(drop, "time;kWh\n2024-01-15 10:00;1,5\n2024-01-15 11:00;2,5\n2024-01-15 12:00;1\n")
    page.dispatch_event("body", "drop", {"dataTransfer": data})
    expect(page.get_by_text("2 rows are in the table already")).to_be_visible()
    page.get_by_label("--key").fill("time")
    page.get_by_label("--duplicates").select_option("replace")
    page.get_by_role("button", name="Preview").click()
    page.get_by_role("button", name="Import").click()
    expect(page.locator("#progress")).to_contain_text("1 were replaced")
    assert session.execute("SELECT sum(kwh)::float FROM my_meter").fetchone() == (5.0,)


def the_operator_sees_chunks_and_cancels(page, session):
    page.get_by_role("link", name="Cluster").click()
    page.get_by_label("Chunks of").select_option("public.wind_hourly")
    expect(page.locator("#servers")).to_contain_text("leader")
    expect(page.locator("[data-view=cluster]")).not_to_contain_text(re.compile("_materialized|_internal|compressed"))
    replicas = "SELECT count(*) FROM seriatim_information.replicas WHERE table_name = 'wind_hourly'"
    expect(page.locator("#map [role=img]")).to_have_count(session.execute(replicas).fetchone()[0])
    with ThreadPoolExecutor() as threads:
        sleeping = threads.submit(session.execute, "SELECT pg_sleep(100)")
        page.get_by_role("link", name="Activity").click()
        page.get_by_role("row").filter(has_text="pg_sleep").get_by_role("button", name="Cancel").click()
        assert isinstance(sleeping.exception(), psycopg.errors.QueryCanceled)
    for title in ["Rows written", "Statements per", "Latency, median", "Memory", "Free disk"]:
        value = page.locator("#graphs section").filter(has_text=title).locator(".u-value").nth(1)
        expect(value).to_have_text(re.compile("[1-9]"))


def alerts_and_rules_show_their_problems(page: Page, session: psycopg.Connection) -> None:
    annotations = {"summary": "The room {{ $labels.room }} is at {{ $value }} degrees."}
    in_sql = [
        {"alert": "RoomHot", "expr": f"SELECT $${MARKUP}$$ AS room, 35.5 AS value", "annotations": annotations},
        {"alert": "DoorOpen", "expr": "SELECT 'north' AS door", "for": "1h"},
        {"alert": "Broken", "expr": "SELECT n FROM missing"},
    ]
    groups = [
        {"name": "plant", "type": "sql", "interval": "2s", "rules": in_sql},
        {"name": "climate", "interval": "2s", "rules": [{"alert": "Misspelled", "expr": "climate_tmep > 30"}]},
    ]
    session.execute("SELECT seriatim.load_rules('plant.yml', %s)", [json.dumps({"groups": groups})])
    page.get_by_role("link", name="Alerts").click()
    expect(page.locator("#rule-list td:first-child")).to_have_text(["failing", "firing", "pending", "inactive"])
    expect(page.locator("#alert-figures dd")).to_have_text(["1", "1", "4", "1", "1"])
    expect(page.locator("#alert-list")).to_contain_text(f"The room {MARKUP} is at 35.5 degrees.")
    expect(page.locator("#rule-list")).to_contain_text('relation "missing" does not exist')
    look(page, "alerts")
    page.get_by_label("Filter alerts").fill("MISSPELLED")
    expect(page.locator("#rule-list .warning")).to_have_text(["no series has ever matched climate_tmep"])
    page.get_by_label("Filter alerts").clear()


def walk(page, url, session):
    faults = []
    page.on("pageerror", lambda error: faults.append(error))
    page.goto(url)
    expect(page.locator("#picture")).to_contain_text("ridge · wind_ms (right)")
    page.locator("#schema summary").filter(has_text="wind hypertable").click()
    page.locator("#picture .u-over").hover()
    # The content security policy must let the editor have its styles.
    expect(page.locator("#editor .cm-scroller")).to_have_css("display", "flex")
    look(page, "demo")
    the_editor_completes_and_points_at_errors(page)
    all_rows_can_be_seen_and_saved(page)
    charts_show_values_and_zoom(page)
    a_reload_keeps_login_text_and_history(page)
    the_operator_sees_chunks_and_cancels(page, session)
    a_dropped_file_is_previewed_and_loaded(page, session)
    promql_is_shown_as_chart_and_table(page, url)
    console_dashboard.walk(page, session)
    console_maps.walk(page, session)
    alerts_and_rules_show_their_problems(page, session)
    console_mistakes.walk(page, session, sys.argv[1])
    for scheme, width in [("dark", 1280), ("light", 375)]:
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 900})
        for tab in ["cluster", "activity", "alerts", "dashboard", "sql", "promql", "import"]:
            page.locator(f"nav a[href='#{tab}']").click()
            expect(page.locator(f"main > [data-view={tab}]")).to_be_visible()
            look(page, f"demo-{tab}-{width}")
    tops = {link.bounding_box()["y"] for link in page.locator("nav a").all()}
    assert len(tops) == 1 and page.evaluate("tabs.scrollWidth <= tabs.clientWidth"), "the tabs do not fit on one line"
    expect(page.locator("img")).to_have_count(0)
    assert not faults, faults


def main():
    expect.set_options(timeout=60_000)
    command = [sys.argv[1], "demo", "--sql-addr", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as demo, sync_playwright() as playwright:
        try:
            port = next(line for line in demo.stdout if "psql -h" in line).split()[4]
            url = next(line for line in demo.stdout if "#demo" in line).strip()
            session = psycopg.connect(host="127.0.0.1", port=port, user="postgres", dbname="postgres", autocommit=True)
            browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
            context = browser.new_context(viewport={"width": 1280, "height": 900}, timezone_id="Asia/Kolkata")
            context.grant_permissions(["clipboard-read", "clipboard-write"])
            with session:
                walk(context.new_page(), url, session)
        finally:
            demo.terminate()


main()
