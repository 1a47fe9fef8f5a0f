"""The console of a server that can be stopped, in Chromium. The arguments are the binary, and parts of the names of tests to run."""

import shutil
import socket
import subprocess
import sys
import tempfile
import time

import console_data
import console_failures
import console_roles
import psycopg
from console import log_in
from playwright.sync_api import expect, sync_playwright


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Embedded:
    def __init__(self, binary, folder):
        self.sql_port, self.http_port = free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.http_port}/"
        addresses = ["--sql-addr", f"127.0.0.1:{self.sql_port}", "--http-addr", f"127.0.0.1:{self.http_port}"]
        self.command = [binary, "embedded", "--trust", "--data-dir", f"{folder}/data", *addresses]

    def start(self):
        self.process = subprocess.Popen(self.command, stderr=subprocess.DEVNULL)
        for _ in range(1200):
            try:
                self.session = psycopg.connect(host="127.0.0.1", port=self.sql_port, user="postgres", autocommit=True)
                return
            except psycopg.OperationalError:
                assert self.process.poll() is None, "the server has ended"
                time.sleep(0.1)
        raise AssertionError("the server does not start")

    def stop(self):
        self.process.kill()
        self.process.wait()

    def run(self, *statements):
        for statement in statements:
            self.session.execute(statement)

    def rows(self, query):
        return self.session.execute(query).fetchall()


def walk(browser, server, test):
    print(test.__name__, flush=True)
    with browser.new_context(viewport={"width": 1280, "height": 900}) as context:
        page, faults = context.new_page(), []
        page.on("pageerror", lambda error: faults.append(error))
        page.goto(f"{server.url}#sql")
        log_in(page, "postgres")
        test(page, server)
        assert not faults, faults


def main(binary, *wanted):
    expect.set_options(timeout=60_000)
    tests = [*console_data.TESTS, *console_roles.TESTS, *console_failures.TESTS]
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
        server = Embedded(binary, folder)
        try:
            server.start()
            for test in tests:
                if not wanted or any(part in test.__name__ for part in wanted):
                    walk(browser, server, test)
        finally:
            server.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
