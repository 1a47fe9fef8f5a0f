"""Tests the installed wheel. check.sh runs this with `python -I`, which hides the sources beside it."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from unittest import mock

import seriatim


def sql(url: str, statement: str) -> str:
    """Returns the last line of the result."""
    command = [str(seriatim.binary_path()), "sql", "-d", url, "--format", "csv", "-c", statement]
    output = subprocess.run(command, check=True, capture_output=True, text=True, timeout=300).stdout
    return output.strip().rpartition("\n")[2]


class TemporaryServerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = tempfile.tempdir = tempfile.mkdtemp(prefix="it's $here ")

    def tearDown(self) -> None:
        tempfile.tempdir = None
        # This fails if a server has left anything behind.
        os.rmdir(self.folder)

    def test_servers_share_neither_tables_nor_passwords(self) -> None:
        with seriatim.TemporaryServer() as first, seriatim.TemporaryServer() as second:
            sql(first.url, "CREATE TABLE mine (n int)")
            count = "SELECT count(*) FROM pg_tables WHERE tablename = 'mine'"
            self.assertEqual([sql(first.url, count), sql(second.url, count)], ["1", "0"])
            with self.assertRaises(subprocess.CalledProcessError) as refused:
                sql(first.url.replace(first.password, second.password), count)
            self.assertIn("password authentication failed", refused.exception.stderr)
        first.stop()
        self.assertRaises(ConnectionRefusedError, socket.create_connection, (first.host, first.port))

    def test_flags_apply_and_variables_do_not(self) -> None:
        with mock.patch.dict(os.environ, SERIATIM_CONFIG="missing.toml"):
            server = seriatim.TemporaryServer("--connections-max=17")
        with server:
            self.assertEqual(sql(server.url, "SHOW max_connections"), "17")

    def test_a_failed_start_says_why(self) -> None:
        with self.assertRaisesRegex(seriatim.StartError, "--no-such-flag"):
            seriatim.TemporaryServer("--no-such-flag")

    def test_a_forked_child_leaves_the_server_running(self) -> None:
        with seriatim.TemporaryServer() as server:
            child = os.fork()
            if child == 0:
                server.stop()
                os._exit(0)
            os.waitpid(child, 0)
            self.assertEqual(sql(server.url, "SELECT 1"), "1")

    def test_the_server_ends_when_python_is_killed(self) -> None:
        program = "import os, seriatim; print(seriatim.TemporaryServer().port, flush=True); os.kill(os.getpid(), 9)"
        environment = {**os.environ, "TMPDIR": self.folder}
        killed = subprocess.run([sys.executable, "-Ic", program], env=environment, capture_output=True, check=False)
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        deadline = time.monotonic() + 120
        while os.listdir(self.folder):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        self.assertRaises(ConnectionRefusedError, socket.create_connection, ("127.0.0.1", int(killed.stdout)))


if __name__ == "__main__":
    unittest.main()
