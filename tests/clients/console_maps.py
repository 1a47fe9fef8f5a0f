"""The maps of results with shapes. console_demo.py runs these."""

import re

from console import MARKUP, look
from console_dashboard import PAINTED, follow
from playwright.sync_api import Page, Position, expect
from psycopg import Connection

SHIPS = f"""SELECT date '2024-01-01' + n AS day, ship, 10.5 + n AS knots, place::geography AS place FROM (VALUES
  (2, '{MARKUP}', 'POINT(-178 61)'), (0, '{MARKUP}', 'POINT(178 59)'), (1, '{MARKUP}', 'POINT(180 60)'),
  (0, 'tug', 'POINT(179 61)'), (1, 'tug', 'POINT(-179 60.8)')) v (n, ship, place)"""
YARD = "GEOMETRYCOLLECTION(POLYGON((0 0,90 0,90 90,0 90,0 0),(30 30,60 30,60 60,30 60,30 30)),LINESTRING(5 5,20 9))"
OPACITY = "(canvas, {x, y}) => canvas.getContext('2d').getImageData(x, y, 1, 1).data[3]"


def middle(page: Page, right: int = 0) -> Position:
    """The axes take 84 pixels on the left, and 42 below."""
    box = page.locator("#picture canvas").bounding_box()
    assert box
    return {"x": (box["width"] + 84) / 2 + right, "y": (box["height"] - 42) / 2}


def tracks_cross_the_180th_meridian(page: Page) -> None:
    follow(page, "sql", text=SHIPS)
    canvas, keys = page.locator("#picture canvas"), page.locator("#picture .key button")
    expect(keys).to_have_text([MARKUP, "tug"])
    expect(canvas).to_have_attribute("aria-label", re.compile(r"Longitude: .*17\d°E, 180°, 17\d°W.*59°N"))
    canvas.hover(position=middle(page))
    row = ["day 2024-01-02", f"ship {MARKUP}", "knots 11.5", "place POINT(180 60)"]
    expect(page.get_by_role("tooltip").locator("div")).to_have_text(row)
    look(page, "tracks")
    joined = canvas.evaluate(PAINTED)["blue"]
    page.locator("#picture select").select_option("map")
    assert 0 < canvas.evaluate(PAINTED)["blue"] < joined / 2
    keys.first.click()
    painted = canvas.evaluate(PAINTED)
    assert painted["red"] and not painted["blue"], painted
    page.locator("#picture").get_by_role("button", name="Zoom in").click()
    expect(canvas).not_to_have_attribute("aria-label", re.compile("59°N"))
    page.locator("#picture select").select_option("lines")
    expect(page.locator("#picture .u-label")).to_have_text(["Time", MARKUP, "tug"])


def a_hole_is_not_part_of_its_polygon(page: Page) -> None:
    follow(page, "sql", text=f"SELECT '{YARD}'::geometry AS yard")
    expect(page.locator("#result td")).to_have_text(f"{YARD[:80]}… Show all")
    page.get_by_role("button", name="Show all").click()
    expect(page.locator("#result td")).to_have_text(YARD)
    canvas = page.locator("#picture canvas")
    for position, is_inside in [(middle(page), False), (middle(page, 110), True)]:
        canvas.hover(position=position)
        expect(page.get_by_role("tooltip")).to_be_visible(visible=is_inside)
        assert (canvas.evaluate(OPACITY, position) > 0) == is_inside
    look(page, "polygon")


def a_download_has_the_exact_value(page: Page) -> None:
    follow(page, "sql", text="SELECT 'SRID=4326;POINT(10 60)'::geometry(Point, 4326) AS place")
    expect(page.locator("#result td")).to_have_text("POINT(10 60)")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    lines = download.value.path().read_text(encoding="utf-8-sig").split()
    assert lines == ["place", "0101000020E610000000000000000024400000000000004E40"], lines


def walk(page: Page, session: Connection) -> None:
    session.execute("CREATE EXTENSION IF NOT EXISTS postgis")
    tracks_cross_the_180th_meridian(page)
    a_hole_is_not_part_of_its_polygon(page)
    a_download_has_the_exact_value(page)
