"""Writes and reads with clients of Arrow Flight SQL as people have them.

    python flight.py HOST:PORT   # an empty database "postgres" whose superuser needs no password

What is expected is what went in.
"""

import datetime
import sys

import adbc_driver_flightsql.dbapi as adbc
import polars
import pyarrow
from adbc_driver_manager import ProgrammingError
from flightsql import FlightSQLClient
from pyarrow import flight

UTC = datetime.UTC
START = datetime.datetime(2024, 5, 1, tzinfo=UTC)
COLUMNS = "time timestamptz NOT NULL, device text, temp float8, price numeric(10,2), tags text[]"
ROWS = pyarrow.table(
    {
        "time": [START + number * datetime.timedelta(minutes=1) for number in range(10_000)],
        "device": [f"d{number % 10} – ü" for number in range(10_000)],
        "temp": [None if number % 7 == 0 else number / 8 for number in range(10_000)],
        "price": pyarrow.array([f"{number}.25" for number in range(10_000)]).cast(pyarrow.decimal128(10, 2)),
        "tags": [[f"t{number}", None] for number in range(10_000)],
    }
)
QUERY = "SELECT * FROM conditions ORDER BY time"


def check(what: str, found: pyarrow.Table, wanted: pyarrow.Table = ROWS) -> None:
    """Compares values; names of zones and metadata may differ."""
    assert found.to_pylist() == wanted.to_pylist(), f"{what}: {found.slice(0, 3).to_pylist()}"
    print(f"{what}: {found.num_rows} rows")


def with_adbc(uri: str) -> None:
    """The driver for Go, Python and R: statements, parameters, transactions, bulk writes, metadata."""
    login = {"username": "postgres", "password": "any"}
    with adbc.connect(uri, db_kwargs=login) as connection, connection.cursor() as cursor:
        cursor.execute(f"CREATE TABLE conditions ({COLUMNS})")
        cursor.execute("SELECT create_distributed_hypertable('conditions', 'time', 'device')")
        connection.commit()
        cursor.adbc_ingest("conditions", ROWS, mode="append")
        connection.rollback()
        assert cursor.adbc_ingest("conditions", ROWS, mode="append") == ROWS.num_rows
        connection.commit()
        cursor.execute(QUERY)
        check("adbc", cursor.fetch_arrow_table())
        cursor.execute(
            "SELECT temp FROM conditions WHERE device = ? AND time < ? ORDER BY time", ("d1 – ü", START.replace(day=2))
        )
        assert cursor.fetchmany(2) == [(0.125,), (1.375,)]
        cursor.execute("SELECT extract(year FROM time), extract(epoch FROM time) FROM conditions LIMIT 1")
        assert cursor.fetch_arrow_table().schema.types == [pyarrow.decimal128(38, 0), pyarrow.decimal128(38, 6)]
        cursor.executemany("INSERT INTO conditions (time, temp) VALUES (?, ?)", [(START, 1.5), (START, None)])
        cursor.execute("SELECT count(*) FROM conditions")
        assert cursor.fetchone() == (10_002,)
        connection.rollback()
        cursor.execute("SELECT count(*) FROM conditions")
        assert cursor.fetchone() == (10_000,)
        try:
            cursor.execute("SELECT 1 / 0")
            raise AssertionError("a division by zero has no answer")
        except ProgrammingError as error:
            assert "division by zero [22012]" in str(error), error
        connection.rollback()
        names = [field.name for field in connection.adbc_get_table_schema("conditions")]
        assert names == ROWS.column_names, names
        catalogs = connection.adbc_get_objects(depth="tables", table_name_filter="cond%").read_all().to_pylist()
        tables = [
            table["table_name"]
            for c in catalogs
            for s in c["catalog_db_schemas"] or []
            for table in s["db_schema_tables"]
        ]
        assert tables == ["conditions"], tables
        assert connection.adbc_get_info()["vendor_name"] == "Seriatim"


def from_data_nodes(uri: str) -> None:
    """A large result has a part for each data node. The driver reads them all, or hands them out to be read elsewhere."""
    login = {"username": "postgres", "password": "any"}
    with adbc.connect(uri, db_kwargs=login) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE large (time timestamptz NOT NULL, id bigint, temp float8)")
        cursor.execute("SELECT create_distributed_hypertable('large', 'time', 'id')")
        cursor.execute("INSERT INTO large SELECT '2024-05-01', i, i / 2.0 FROM generate_series(1, 200000) AS i")
        connection.commit()
        wanted = list(range(1, 200_001))
        cursor.execute("SELECT id, temp FROM large")
        assert sorted(cursor.fetch_arrow_table()["id"].to_pylist()) == wanted
        partitions, _ = cursor.adbc_execute_partitions("SELECT id, temp FROM large")
        assert len(partitions) == 2, partitions
        found = []
        with adbc.connect(uri, db_kwargs=login) as other, other.cursor() as reader:
            for partition in partitions:
                reader.adbc_read_partition(partition)
                found += reader.fetch_arrow_table()["id"].to_pylist()
        assert sorted(found) == wanted
    print(f"adbc from {len(partitions)} data nodes: {len(found)} rows")


def with_polars(uri: str) -> None:
    """Reads and writes through the same driver."""
    with adbc.connect(uri, db_kwargs={"username": "postgres", "password": "any"}) as connection:
        frame = polars.read_database(QUERY, connection)
        assert frame.height == ROWS.num_rows
        assert frame["temp"].sum() == polars.DataFrame(ROWS)["temp"].sum()
        frame.head(100).write_database("by_polars", connection, engine="adbc")
        connection.commit()
        assert polars.read_database("SELECT * FROM by_polars", connection).equals(frame.head(100))
    print("polars: read and written")


def with_pyarrow(uri: str) -> None:
    """Plain Flight: SQL and table names as descriptors."""
    client = flight.connect(uri)
    options = flight.FlightCallOptions(headers=[client.authenticate_basic_token("postgres", "any")])
    info = client.get_flight_info(flight.FlightDescriptor.for_command(QUERY), options)
    check("pyarrow.flight", client.do_get(info.endpoints[0].ticket, options).read_all())
    writer, _ = client.do_put(flight.FlightDescriptor.for_path("conditions"), ROWS.schema, options)
    writer.write_table(ROWS.slice(0, 500))
    writer.close()
    info = client.get_flight_info(flight.FlightDescriptor.for_path("conditions"), options)
    assert client.do_get(info.endpoints[0].ticket, options).read_all().num_rows == 10_500


def with_flightsql(host: str, port: int) -> None:
    """The client beneath the SQLAlchemy dialect, which reads the first endpoint only."""
    client = FlightSQLClient(host=host, port=port, insecure=True, user="postgres", password="any")
    assert client.execute_update("DELETE FROM conditions WHERE time < '2024-05-02'") == 1440 + 500
    info = client.execute(QUERY)
    check("flightsql-dbapi", client.do_get(info.endpoints[0].ticket).read_all(), ROWS.slice(1440))
    tables = client.do_get(client.get_tables(include_schema=True).endpoints[0].ticket).read_all()
    assert "conditions" in tables["table_name"].to_pylist()


def main() -> None:
    address = sys.argv[1]
    host, port = address.rsplit(":", 1)
    with_adbc(f"grpc://{address}")
    from_data_nodes(f"grpc://{address}")
    with_polars(f"grpc://{address}")
    with_pyarrow(f"grpc://{address}")
    with_flightsql(host, int(port))


if __name__ == "__main__":
    main()
