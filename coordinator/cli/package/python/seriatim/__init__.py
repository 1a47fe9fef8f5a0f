"""Starts a temporary Seriatim server for a test or a notebook."""

from __future__ import annotations

import atexit
import os
import secrets
import selectors
import shutil
import signal
import subprocess
import tempfile
import time
from importlib import metadata
from pathlib import Path
from typing import final

__all__ = ["StartError", "TemporaryServer", "binary_path"]

_STOP_SECONDS_MAX = 30

# The shell stops the server and removes its folder when its input ends, so both go even if Python is killed.
# It has a process group of its own, which an interrupt in a notebook does not reach.
_SUPERVISOR = """
folder=$1
shift
"$@" </dev/null &
exec >/dev/null
trap '' TERM
read -r line
kill -s TERM 0
wait
rm -rf "$folder"
"""


class StartError(RuntimeError):
    """The server did not start. The message includes its log."""


@final
class TemporaryServer:
    """An empty server on a free loopback port, which accepts connections once the constructor has returned.

    The server and its data are removed by `stop`, at the end of a `with` block, or when Python ends.
    `flags` are those of `seriatim embedded`, and `timeout` is how many seconds the start may take.
    """

    url: str
    """Logs in to the database `postgres` as the superuser `postgres`."""
    host: str
    port: int
    password: str
    http_url: str
    """The address of the console, the line protocol and PromQL."""

    def __init__(self, *flags: str, timeout: float = 60) -> None:
        binary = binary_path()
        self.password = secrets.token_hex(16)
        self._owner_pid = os.getpid()
        self._folder = Path(tempfile.mkdtemp(prefix="seriatim-"))
        # Variables that are meant for a real server could name its bucket or its backups.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SERIATIM_")}
        environment.update(
            SERIATIM_DATA_DIR=str(self._folder / "data"),
            SERIATIM_SQL_ADDR="127.0.0.1:0",
            SERIATIM_HTTP_ADDR="127.0.0.1:0",
            SERIATIM_STOP_TIMEOUT="0s",
            SERIATIM_SUPERUSER_PASSWORD=self.password,
        )
        with (self._folder / "log").open("wb") as log:
            self._supervisor = subprocess.Popen(
                ["/bin/sh", "-c", _SUPERVISOR, "sh", str(self._folder), str(binary), "embedded", *flags],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=environment,
                start_new_session=True,
            )
        atexit.register(self.stop)
        try:
            addresses = self._read_addresses(timeout)
        except BaseException:
            self.stop()
            raise
        host, _, port = addresses["sql"].rpartition(":")
        self.host, self.port = host.strip("[]"), int(port)
        self.url = f"postgresql://postgres:{self.password}@{addresses['sql']}/postgres"
        self.http_url = f"http://{addresses['http']}"

    def log(self) -> str:
        """Returns what the server has logged so far. `stop` removes the log."""
        return (self._folder / "log").read_text(encoding="utf-8", errors="replace")

    def stop(self) -> None:
        """Stops the server and removes its data. It does nothing the second time, or in a forked child."""
        if os.getpid() != self._owner_pid or self._supervisor.returncode is not None:
            return
        atexit.unregister(self.stop)
        try:
            # Closing the pipe is not enough while a forked child holds it too.
            self._supervisor.communicate(b"\n", timeout=_STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            os.killpg(self._supervisor.pid, signal.SIGKILL)
            self._supervisor.communicate()
            shutil.rmtree(self._folder)

    def __enter__(self) -> TemporaryServer:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def _read_addresses(self, timeout: float) -> dict[str, str]:
        """The server prints a line for each port. That of SQL comes last, when it is ready."""
        output, deadline = self._supervisor.stdout, time.monotonic() + timeout
        assert output is not None
        addresses: dict[str, str] = {}
        with selectors.DefaultSelector() as selector:
            selector.register(output, selectors.EVENT_READ)
            while "sql" not in addresses:
                if not selector.select(deadline - time.monotonic()):
                    raise StartError(f"the server did not start within {timeout} seconds\n{self.log()}")
                line = output.readline().decode()
                if not line:
                    raise StartError(f"the server ended before it was ready\n{self.log()}")
                protocol, _, address = line.strip().partition(" listening on ")
                addresses[protocol] = address
        return addresses


def binary_path() -> Path:
    """Returns the command `seriatim` that was installed with this module, whether or not it is on the PATH."""
    recorded = [Path(file.locate()) for file in metadata.files("seriatim") or [] if file.name == "seriatim"]
    # `pip install --target` moves the command after it has recorded the path.
    for path in [Path(__file__).parent.parent / "bin" / "seriatim", *recorded]:
        if path.is_file():
            return path.resolve()
    raise FileNotFoundError("the command seriatim is missing; install the wheel again")
