"""A real InfluxDB and a real Prometheus, and the messages of remote write."""

import base64
import struct
import subprocess
from typing import Any

from harness import Server, until

STALE = struct.pack("<Q", 0x7FF0000000000002)


class Influx(Server):
    PASSWORD = "source/secret"

    def __init__(self) -> None:
        super().__init__()
        # Debian's build has its own name for the setting of usage reports. The limit cuts answers without chunks.
        (self.folder / "settings").write_text(
            "reporting-disabled = true\nreporting-enabled = false\nbind-address = '127.0.0.1:0'\n"
            "[meta]\ndir = 'meta'\n[data]\ndir = 'data'\nwal-dir = 'wal'\n[monitor]\nstore-enabled = false\n"
            f"[http]\nbind-address = '127.0.0.1:{self.port}'\nauth-enabled = true\nmax-row-limit = 5\n"
        )
        self.command = ["influxd", "-config", "settings"]
        self.start()
        self.query(f"CREATE USER boss WITH PASSWORD '{self.PASSWORD}' WITH ALL PRIVILEGES")
        self.headers = {"Authorization": "Basic " + base64.b64encode(f"boss:{self.PASSWORD}".encode()).decode()}

    def start(self) -> None:
        super().start()
        until(lambda: self.answers("/ping"))

    def query(self, statement: str, database: str = "") -> list[list[Any]]:
        result = self.call("/query", b"", q=statement, db=database, epoch="ns")["results"][0]
        assert "error" not in result, result
        return [row for own in result.get("series", []) for row in own["values"]]

    def url(self, database: str, via: int | None = None) -> str:
        return f"influxdb://boss:{self.PASSWORD.replace('/', '%2F')}@127.0.0.1:{via or self.port}/{database}"


class Prometheus(Server):
    def __init__(self, *flags: str, settings: str = "", history: str = "") -> None:
        """The `history`, in OpenMetrics' format, becomes its blocks."""
        super().__init__()
        (self.folder / "settings").write_text(settings)
        if history:
            (self.folder / "history").write_text(history + "# EOF\n")
            self.promtool("create-blocks-from", "openmetrics", "history")
        self.command = ["prometheus", "--config.file=settings", f"--web.listen-address=127.0.0.1:{self.port}", *flags]
        self.command += ["--storage.tsdb.path=data", "--storage.tsdb.retention.time=100y"]
        self.command.append("--web.enable-remote-write-receiver")
        self.start()

    def start(self) -> None:
        super().start()
        until(lambda: self.answers("/-/ready"))

    def promtool(self, *arguments: str) -> str:
        return subprocess.check_output(["promtool", "tsdb", *arguments, "data"], cwd=self.folder, text=True)

    def url(self, via: int | None = None) -> str:
        return f"prometheus://127.0.0.1:{via or self.port}"


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def sample(time_ms: int, value: float | bytes) -> bytes:
    return field(2, b"\x09" + (value if isinstance(value, bytes) else struct.pack("<d", value)) + field(2, time_ms))


def histogram(time_ms: int, count: int) -> bytes:
    """All its observations are 1."""
    total = b"\x19" + struct.pack("<d", count)
    return field(4, field(1, count) + total + field(11, field(2, 1)) + field(12, 2 * count) + field(15, time_ms))


def series(metric: str, *samples: bytes, **labels: str) -> bytes:
    pairs = sorted({"__name__": metric, **labels}.items())
    encoded = [field(1, field(1, name.encode()) + field(2, value.encode())) for name, value in pairs]
    return field(1, b"".join([*encoded, *samples]))


def snappy(message: bytes) -> bytes:
    """The whole message as one literal."""
    return varint(len(message)) + b"\xfc" + struct.pack("<I", len(message) - 1) + message
