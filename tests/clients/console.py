"""The console in Chromium, over what examples.py has written. SERIATIM_SCREENSHOTS names a folder for pictures of it."""

import os
import shutil

from playwright.sync_api import Page, expect, sync_playwright

MARKUP = "<img src=x>"
WAVES = f"""SELECT time + n * interval '2 minutes' AS time, host || '{MARKUP}' AS host,
  round((load1 + right(host, 1)::int * 4 + 5 * sin(n / 20.0))::numeric, 2) AS load
FROM system, generate_series(0, 300) n WHERE time = '2024-01-01' ORDER BY 1, 2"""
SLOW = "SELECT host, sum(load1) FROM system GROUP BY host HAVING (SELECT sum(n) FROM generate_series(1, 1e12::bigint) n) > 0"


def look(page: Page, name: str) -> None:
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{name} is wider than the screen"
    if folder := os.environ.get("SERIATIM_SCREENSHOTS"):
        page.screenshot(path=f"{folder}/{name}.png")


def tab_to(page: Page, text: str, key: str = "Tab") -> None:
    for _ in range(20):
        page.keyboard.press(key)
        if page.evaluate("document.activeElement.textContent") == text:
            page.keyboard.press("Enter")
            return
    raise AssertionError(f"the keyboard does not reach {text}")


def enter(page: Page, field: str, text: str, key: str) -> None:
    expect(page.get_by_label(field, exact=True)).to_be_focused()
    page.keyboard.press("Control+a")
    page.keyboard.insert_text(text)
    page.keyboard.press(key)


def log_in(page: Page, role: str) -> None:
    """For a server that asks for no password."""
    page.get_by_label("Role").fill(role)
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#who")).to_contain_text(role)


def start(page: Page, sql: str) -> None:
    page.get_by_label("Statements", exact=True).fill(sql)
    page.get_by_role("button", name="Run", exact=True).click()


def walk(page: Page, url: str, name: str) -> None:
    faults: list[object] = []
    page.on("pageerror", lambda error: faults.append(error))
    page.on("request", lambda request: request.url.startswith(url) or faults.append(request.url))
    page.goto(url)
    enter(page, "Password", "wrong", "Enter")
    expect(page.get_by_role("alert")).to_contain_text("password authentication failed")
    enter(page, "Password", "secret", "Tab")
    enter(page, "Database", "metrics", "Enter")
    expect(page.locator("#figures")).to_contain_text("Data nodes up3 of 3")
    expect(page.locator("#servers tbody tr")).to_contain_text(["iB"] * 3)
    expect(page.locator("#servers").get_by_role("cell", name="follower")).to_have_count(2)
    expect(page.locator("#tables")).to_contain_text("public.°C")
    expect(page.locator("#jobs")).to_contain_text("Retention Policy")
    expect(page.locator("#backups")).to_contain_text("No backup policy")
    expect(page.locator("#slots")).to_contain_text("No replication slots")
    look(page, f"{name}-cluster")

    tab_to(page, "SQL")
    enter(page, "Statements", f'SELECT * FROM "{MARKUP}"', "Control+Enter")
    expect(page.get_by_role("alert")).to_contain_text(f'"{MARKUP}" does not exist')
    enter(page, "Statements", WAVES, "Control+Enter")
    expect(page.locator("#picture .u-label")).to_have_count(4)
    expect(page.locator(".u-legend")).to_contain_text(f"web 2{MARKUP}")
    # CodeMirror puts an empty image beside the hint of an empty editor.
    expect(page.locator("img:not(.cm-widgetBuffer)")).to_have_count(0)
    look(page, f"{name}-chart")
    enter(page, "Statements", f"SET statement_timeout = '1s'; {SLOW}", "Control+Enter")
    expect(page.get_by_role("alert")).to_contain_text("statement timeout")
    enter(page, "Statements", "SELECT pg_sleep(100)", "Control+Enter")
    tab_to(page, "Cancel")
    expect(page.get_by_role("status")).to_have_text("Cancelled")
    expect(page.locator("#remark")).to_contain_text("already committed")

    page.get_by_role("link", name="Slow queries").press("Enter")
    expect(page.locator("#top-statements")).to_contain_text("Processor time")
    row = page.get_by_role("row").filter(has_text="sum(load1)").first
    expect(row).to_be_visible()
    look(page, f"{name}-slow")
    row.get_by_role("button").press("Enter")
    expect(page.locator(".plan .remote").first).to_contain_text("Relation Name: system")
    look(page, f"{name}-plan")
    tab_to(page, "Log out", "Shift+Tab")
    expect(page.get_by_label("Password")).to_be_visible()
    assert not faults, faults


def check(url: str) -> None:
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
        for name, scheme, width in [("light", "light", 1100), ("dark", "dark", 1100), ("phone", "light", 375)]:
            with browser.new_context(
                color_scheme=scheme, viewport={"width": width, "height": 900}, ignore_https_errors=True
            ) as context:
                walk(context.new_page(), url, name)
