"""What the console shows, saves and imports is what the database has. console_embedded.py runs these."""

import re

from console import look, start
from console_dashboard import follow, save
from console_mistakes import BLANK, run
from playwright.sync_api import expect

HOURS = "timestamptz '2024-01-01' + n * interval '1 hour'"


def load(page, name, contents):
    """Returns the rows of the preview."""
    page.get_by_role("link", name="Import").click()
    page.locator("#file").set_input_files({"name": name, "mimeType": "text/csv", "buffer": contents})
    expect(page.get_by_role("button", name="Import")).to_be_enabled()
    preview = [row.locator("td").all_text_contents() for row in page.locator("#sample tbody tr").all()]
    look(page, f"import-{name}")
    page.get_by_role("button", name="Import").click()
    expect(page.locator("#progress")).to_contain_text("were loaded")
    return preview


def open_commits(page, table):
    page.locator("#schema summary").filter(has_text=table).click()
    page.locator("#schema details").filter(has_text=table).get_by_role("button", name="Commits").click()


def an_import_keeps_texts_that_look_like_numbers(page, server):
    contents = b'version,phone,lot,note\n1.10,+4722334455,12E3,""\n1.1,+4722334456,13E3,a\n'
    rows = [("1.10", "+4722334455", "12E3", ""), ("1.1", "+4722334456", "13E3", "a")]
    preview = load(page, "parts.csv", contents)
    assert [tuple(row) for row in preview] == rows, preview
    assert server.rows("SELECT version, phone, lot, note FROM parts ORDER BY lot") == rows


def a_download_is_imported_with_the_same_values(page, server):
    server.run(
        """CREATE TABLE exported AS SELECT * FROM (VALUES
          (1, interval '-1 hour', '-Infinity'::float8, '-1'::jsonb, true, '=1+1'),
          (2, interval '2 hours', -1.5, '2', false, '''=1'), (3, NULL, NULL, NULL, NULL, ''),
          (4, NULL, NULL, NULL, NULL, ' a '), (5, NULL, NULL, NULL, NULL, '''tis'), (6, NULL, NULL, NULL, NULL, NULL)
        ) v (n, span, level, doc, is_on, note)"""
    )
    for columns, remark in [("n, span, level, doc", "^$"), ("*", "^2 texts have an apostrophe")]:
        # Without the semicolon, the editor's suggestions could cover the button.
        run(page, f"SELECT {columns} FROM exported ORDER BY n;", 6)
        with page.expect_download() as download:
            page.get_by_role("button", name="Download CSV").click()
        expect(page.locator("#remark")).to_have_text(re.compile(remark))
    look(page, "download")
    contents = download.value.path().read_bytes()
    assert contents.split(b"\r\n")[1] == b'1,-01:00:00,-Infinity,-1,t,"\'=1+1"', contents
    load(page, "again.csv", contents)
    query = "SELECT span::text, level::text, doc::text, is_on, note FROM {} ORDER BY n"
    assert server.rows(query.format("again")) == server.rows(query.format("exported")), server.rows("TABLE again")


def a_revert_brings_back_what_has_cascaded_and_renews_the_result(page, server):
    server.run(
        "CREATE TABLE customers (id int PRIMARY KEY)",
        "CREATE TABLE orders (customer int REFERENCES customers ON DELETE CASCADE)",
        "INSERT INTO customers VALUES (1), (2)",
        "INSERT INTO orders VALUES (1), (1), (2)",
        "DELETE FROM customers WHERE id = 1",
    )
    page.reload()
    follow(page, "sql", text="SELECT count(*) FROM customers")
    expect(page.locator("#result td")).to_have_text(["1"])
    open_commits(page, "customers")
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("button", name="Revert").first.click()
    expect(page.locator("#result td")).to_have_text(["2"])
    expect(page.locator("#reverted")).to_contain_text("orders")
    look(page, "cascade")
    assert server.rows("SELECT customer FROM orders ORDER BY 1") == [(1,), (1,), (2,)]


def small_commits_hide_no_mistake(page, server):
    server.run(
        "CREATE TABLE stock (id int PRIMARY KEY, amount int)",
        "INSERT INTO stock SELECT n, 0 FROM generate_series(1, 2000) n",
        "UPDATE stock SET amount = 1",
        "DELETE FROM stock WHERE id = 2000",
        *["UPDATE stock SET amount = amount + 1 WHERE id = 1"] * 55,
    )
    page.set_viewport_size({"width": 360, "height": 740})
    page.reload()
    open_commits(page, "stock")
    counts = page.locator("#commit-list td.number")
    oldest = ["0", "1", "1", "2,000", "2,000", "1", "2,000", "0", "1"]
    expect(counts).to_have_text(["1", "1", "1"] * 50 + oldest)
    expect(page.locator("#commit-extent")).to_contain_text(re.compile(r"53 of 58 commits.*history reaches back \d+ "))
    expect(counts.nth(1)).to_be_in_viewport(ratio=1)
    look(page, "commits-phone")
    page.get_by_role("button", name="Show more").click()
    expect(counts).to_have_text(["1", "1", "1"] * 55 + oldest)
    expect(page.get_by_role("button", name="Show more")).to_have_count(0)


def missing_buckets_are_gaps(page, server):
    thirds = [n for n in range(49) if n % 3 != 2 and not 20 <= n < 29]
    for name, hours, others in [
        ("every-third", thirds, range(49)),
        ("every-third-alone", thirds, []),
        ("scattered", [0, 1, 5, 7, 16, 17, 20, 26, 28, 40, 41], range(42)),
    ]:
        readings = f"SELECT unnest(ARRAY{hours}), 'a', 5 UNION ALL SELECT unnest(ARRAY{list(others)}::int[]), 'b', 1"
        sql = f"SELECT {HOURS}, turbine, level + sin(n / 4.0) FROM ({readings}) r (n, turbine, level) ORDER BY 2"
        run(page, sql, len(hours) + len(others))
        look(page, name)
        joined = sum(hour + 1 in hours for hour in hours)
        blank = page.locator("#picture canvas").evaluate(BLANK)
        # Points take a little of the width.
        assert -0.15 < blank - (1 - joined / hours[-1]) < 0.02, (name, blank)


def the_viewer_chooses_what_names_a_track(page, server):
    server.run(
        "CREATE EXTENSION IF NOT EXISTS postgis",
        f"""CREATE TABLE positions AS SELECT n AS id, {HOURS} AS time, 40 + n % 3 AS speed, 7 + n % 2 AS vehicle,
          (ARRAY['idle', 'busy'])[1 + n / 4 % 2] AS status, ST_Point(n, 20 * (n % 2) + sin(n / 4.0)) AS place
        FROM generate_series(1, 40) n""",
    )
    keys, boxes = page.locator("#picture .key button"), page.get_by_role("group", name="Series by")
    for columns in ["time, speed, vehicle, place", "time, vehicle, status, place", "*"]:
        run(page, f"SELECT {columns} FROM positions ORDER BY time", 40)
        expect(keys).to_have_text(["8", "7"])
    look(page, "tracks-of-all-columns")
    boxes.get_by_label("status").check()
    expect(keys).to_have_text(["8 · idle", "7 · idle", "7 · busy", "8 · busy"])
    boxes.get_by_label("vehicle").uncheck()
    expect(keys).to_have_text(["idle", "busy"])
    page.reload()
    expect(keys).to_have_text(["idle", "busy"])


def the_viewer_chooses_what_names_a_line(page, server):
    columns = f"n AS id, {HOURS} AS time, 1 + n % 2 AS pump, 3 + n % 2 + sin(n / 5.0)::float AS flow"
    names = page.locator("#picture .u-label")
    run(page, f"SELECT {columns.replace('pump', 'pump_id')} FROM generate_series(0, 39) n", 40)
    expect(names).to_have_text(["Time", "1", "2"])
    run(page, f"SELECT {columns} FROM generate_series(0, 39) n", 40)
    expect(names).to_have_text(["Time", "pump", "flow"])
    page.get_by_role("group", name="Series by").get_by_label("pump").check()
    expect(names).to_have_text(["Time", "1", "2"])
    look(page, "series-by")
    save(page, "Pumps")
    page.get_by_role("link", name="Dashboard").click()
    expect(page.locator("#panels .u-label")).to_have_text(["Time", "1", "2"])

    # A text that differs in each row leaves no line, but the controls stay within reach.
    page.get_by_role("link", name="SQL", exact=True).click()
    start(page, f"SELECT {HOURS}, 'reading ' || n AS note, n::float AS flow FROM generate_series(0, 39) n")
    page.locator("#picture").get_by_label("Kind of chart").select_option("points")
    page.get_by_role("group", name="Series by").get_by_label("note").uncheck()
    expect(names).to_have_text(["Time", "flow"])


TESTS = [
    an_import_keeps_texts_that_look_like_numbers,
    a_download_is_imported_with_the_same_values,
    a_revert_brings_back_what_has_cascaded_and_renews_the_result,
    small_commits_hide_no_mistake,
    missing_buckets_are_gaps,
    the_viewer_chooses_what_names_a_track,
    the_viewer_chooses_what_names_a_line,
]
