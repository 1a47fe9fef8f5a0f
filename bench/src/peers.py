"""Loads CSV files into an embedded engine and times statements. Reads its order as JSON, prints the result as JSON."""
import functools
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any


class DuckDb:
    def __init__(self, order):
        import duckdb

        self.connection = duckdb.connect(order["store"] + ".duckdb")
        self.connection.execute(f"SET threads={order['threads']}")
        self.connection.execute("SET TimeZone='UTC'")
        self.version = "DuckDB " + duckdb.__version__

    def execute(self, statement):
        self.connection.execute(statement)

    def bytes(self, table):
        blocks = self.connection.execute("SELECT used_blocks * block_size FROM pragma_database_size()").fetchone()
        return int(blocks[0])

    def run(self, statement):
        return self.connection.execute(statement).to_arrow_table().num_rows

    def load(self, files: list) -> None:
        for table, path in files:
            self.execute(f"COPY {table} FROM {quoted(path)} (HEADER false, AUTO_DETECT false, ALLOW_QUOTED_NULLS false)")
        self.execute("CHECKPOINT")

    def answer(self, statement: str) -> list:
        return self.connection.sql(statement).project("COLUMNS(*)::VARCHAR").fetchall()


class ClickHouse:
    def __init__(self, order):
        from chdb import session

        self.session = session.Session(order["store"])
        self.session.query(f"SET max_threads={order['threads']}")
        self.session.query("CREATE DATABASE b ENGINE = Atomic")
        self.session.query("USE b")
        self.version = "ClickHouse " + str(self.session.query("SELECT version()", "TabSeparated")).strip()

    def execute(self, statement):
        self.session.query(statement)

    def bytes(self, table):
        total = f"SELECT sum(bytes_on_disk) FROM system.parts WHERE table = '{table}' AND active"
        return int(str(self.session.query(total, "TabSeparated")).strip())

    def run(self, statement):
        # Parquet would cost more than the answer; rows are counted in the native format.
        result = self.session.query(statement, "Native")
        return result.rows_read()

    def load(self, files: list) -> None:
        for table, path in files:
            self.execute(f"INSERT INTO {table} FROM INFILE {quoted(path)} FORMAT CSV")
        for table in dict(files):
            self.execute(f"OPTIMIZE TABLE {table} FINAL")

    def answer(self, statement: str) -> list:
        lines = self.session.query(statement, "JSONCompactStringsEachRow").bytes().splitlines()
        return [[None if value == "ᴺᵁᴸᴸ" else value for value in json.loads(line)] for line in lines]


class Flight:
    """Seriatim itself, already loaded."""

    def __init__(self, order):
        import adbc_driver_flightsql.dbapi

        login = {"username": "postgres", "password": "any"}
        uri = "grpc://" + order["address"]
        self.connection = adbc_driver_flightsql.dbapi.connect(uri, db_kwargs=login, autocommit=True)
        self.version = self.connection.adbc_get_info()["driver_name"]

    def bytes(self, table):
        return 0

    def run(self, statement):
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetch_arrow_table().num_rows


class OneCall:
    """Seriatim through pyarrow: small results come with their FlightInfo, and large ones from all data nodes at once."""

    def __init__(self, order: dict) -> None:
        import pyarrow.flight

        self.arrow, self.flight = pyarrow, pyarrow.flight
        self.connect = functools.cache(self.flight.connect)
        self.client = self.connect("grpc://" + order["address"])
        headers = [self.client.authenticate_basic_token("postgres", "any"), (b"seriatim-inline-rows", b"true")]
        self.options = self.flight.FlightCallOptions(headers=headers)
        self.threads = ThreadPoolExecutor()
        self.version = "pyarrow " + pyarrow.__version__
        self.run("SET seriatim.flight_endpoints = nodes")

    def bytes(self, table: str) -> int:
        return 0

    def run(self, statement: str) -> int:
        info = self.client.get_flight_info(self.flight.FlightDescriptor.for_command(statement), self.options)
        if rows := info.app_metadata:
            return self.arrow.ipc.open_stream(rows).read_all().num_rows
        return sum(self.threads.map(self.read, info.endpoints))

    def read(self, endpoint: Any) -> int:
        client = self.connect(endpoint.locations[0].uri.decode()) if endpoint.locations else self.client
        return client.do_get(endpoint.ticket, self.options).read_all().num_rows


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def measure(engine, name, statements):
    try:
        engine.run(statements[0])
        times, rows = [], 0
        for statement in statements:
            started = time.perf_counter()
            rows += engine.run(statement)
            times.append((time.perf_counter() - started) * 1e3)
        return {"name": name, "times_ms": times, "rows": rows, "error": None}
    except Exception as error:
        return {"name": name, "times_ms": [], "rows": 0, "error": str(error)[:300]}


def run_workload(engine: Any, order: dict) -> dict:
    for statement in order.get("create", []):
        engine.execute(statement)
    started = time.perf_counter()
    for statement in order.get("load", []):
        engine.execute(statement)
    load_s = time.perf_counter() - started
    for statement in order.get("settle", []):
        engine.execute(statement)
    queries = [measure(engine, name, statements) for name, statements in order["queries"]]
    size = engine.bytes(order.get("table"))
    return {"version": engine.version, "load_s": load_s, "bytes": size, "queries": queries}


def measure_and_answer(engine: Any, query: dict, repeats: int) -> dict:
    try:
        elapsed_ms, processor_ms = [], []
        for _ in range(1 + repeats):
            used, started = time.process_time(), time.perf_counter()
            engine.run(query["timed"])
            elapsed_ms.append((time.perf_counter() - started) * 1e3)
            processor_ms.append((time.process_time() - used) * 1e3)
        return {"Ok": {"elapsed_ms": elapsed_ms, "processor_ms": processor_ms, "answer": engine.answer(query["checked"])}}
    except Exception as error:
        return {"Err": str(error)[:300]}


def run_folder(engine: Any, folder: dict) -> dict:
    engine.execute(folder["schema"])
    engine.load(folder["files"])
    # The first result imports libraries, which is no part of a query's time.
    engine.run("SELECT 1")
    queries = [measure_and_answer(engine, query, folder["repeats"]) for query in folder["queries"]]
    return {"version": engine.version, "queries": queries}


def main():
    order = json.load(sys.stdin)
    # What a library prints must not end up in the result.
    result_out = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    engine = {"duckdb": DuckDb, "clickhouse": ClickHouse, "ADBC": Flight, "pyarrow": OneCall}[order["engine"]](order)
    json.dump(run_folder(engine, order["folder"]) if "folder" in order else run_workload(engine, order), result_out)
    result_out.flush()


main()
