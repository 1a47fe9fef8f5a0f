"""What the console says when a statement, the connection or the server fails. console_embedded.py runs these."""

import contextlib
import select
import socket
import socketserver
import threading

from console import log_in, look, start
from playwright.sync_api import expect


class Relay(socketserver.BaseRequestHandler):
    """Passes bytes on, but breaks the connection instead of answering the first UPDATE."""

    def handle(self):
        with socket.create_connection(self.server.target) as upstream, contextlib.suppress(OSError):
            breaks = False
            while ready := select.select([self.request, upstream], [], [], 60)[0]:
                source, data = ready[0], ready[0].recv(1 << 16)
                if not data or (breaks and source is upstream):
                    return
                if source is self.request and b"UPDATE counter" in data and not self.server.has_broken:
                    breaks = self.server.has_broken = True
                (self.request if source is upstream else upstream).sendall(data)


def a_write_whose_answer_is_lost_runs_once_and_is_in_doubt(page, server):
    server.run("CREATE TABLE counter AS SELECT 0 AS n")
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.target, relay.has_broken, relay.daemon_threads = ("127.0.0.1", server.http_port), False, True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        page.goto(f"http://127.0.0.1:{relay.server_address[1]}/#sql")
        log_in(page, "postgres")
        start(page, "UPDATE counter SET n = n + 1")
        expect(page.locator("#status")).to_have_text("The outcome is unknown")
        assert server.rows("TABLE counter") == [(1,)]
        look(page, "in-doubt")
        relay.shutdown()
    for fail in [lambda route: route.abort(), lambda route: route.fulfill(status=504, body="<h1>Timeout</h1>")]:
        page.route("**/console/sql?*once=*", fail, times=1)
        with page.expect_request("**/console/sql?*once=*"):
            start(page, "UPDATE counter SET n = n + 1")
        expect(page.get_by_role("alert")).to_contain_text("may have been committed")


def a_failed_run_names_its_committed_part(page, server):
    server.run("CREATE TABLE drafts AS SELECT generate_series(1, 3) AS n")
    start(page, "DELETE FROM drafts; SELECT 1 / 0")
    expect(page.locator("#status")).to_have_text("Failed")
    start(page, "BEGIN; DELETE FROM drafts WHERE n > 1; COMMIT; DELETE FROM drafts; SELECT 1 / 0")
    expect(page.get_by_role("alert")).to_contain_text("up to statement 3 are committed: BEGIN; DELETE 2; COMMIT.")
    expect(page.locator("#status")).to_contain_text("Not everything was rolled back")
    assert server.rows("TABLE drafts") == [(1,)]
    look(page, "committed-part")


def an_error_waits_in_its_tab(page, server):
    server.run("SELECT pg_advisory_lock(1)")
    start(page, "SELECT pg_advisory_lock(1); SELECT 1 / 0")
    page.get_by_role("link", name="Cluster").click()
    expect(page.locator("#figures")).to_contain_text("Servers up")
    server.run("SELECT pg_advisory_unlock(1)")
    expect(page.locator("#status")).to_have_text("Failed")
    page.get_by_role("link", name="SQL", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text("division by zero")
    page.get_by_role("link", name="Import").click()
    expect(page.get_by_role("alert")).to_have_count(0)


def figures_are_marked_as_old_while_the_server_is_silent(page, server):
    page.clock.install()
    page.get_by_role("link", name="Cluster").click()
    expect(page.locator("#figures")).to_contain_text("Servers up1 of 1")
    held = []
    with page.expect_request("**/console/metrics?*"):
        page.route("**/console/metrics?*", lambda route: held.append(route), times=1)
    page.clock.fast_forward(10_000)
    expect(page.locator("#age")).to_be_visible()
    held[0].fallback()
    expect(page.locator("#age")).to_be_hidden()


def a_stopped_server_leaves_old_figures_and_its_restart_explains_the_login_form(page, server):
    page.get_by_role("link", name="Cluster").click()
    # After a reload, the page has only its token.
    page.reload()
    expect(page.locator("#figures")).to_contain_text("Servers up1 of 1")
    page.wait_for_load_state("networkidle")
    server.stop()
    expect(page.get_by_role("alert")).to_have_text("The server does not answer.")
    expect(page.get_by_text("These figures are old. They were last updated at 2")).to_be_visible()
    look(page, "old-figures")
    server.start()
    expect(page.get_by_label("Password")).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("when the server restarts")
    look(page, "logged-out")


TESTS = [
    a_write_whose_answer_is_lost_runs_once_and_is_in_doubt,
    a_failed_run_names_its_committed_part,
    an_error_waits_in_its_tab,
    figures_are_marked_as_old_while_the_server_is_silent,
    a_stopped_server_leaves_old_figures_and_its_restart_explains_the_login_form,
]
