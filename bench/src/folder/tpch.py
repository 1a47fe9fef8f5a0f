"""Writes TPC-H as a folder for `bench folder`. The tables, rows and queries come from DuckDB's extension. Arguments: DIR SCALE."""
import sys
from pathlib import Path

import duckdb
import duckdb_extension_tpch

HYPERTABLES = {"lineitem": ("l_shipdate", "l_orderkey"), "orders": ("o_orderdate", "o_orderkey")}

folder, scale = Path(sys.argv[1]), float(sys.argv[2])
for part in ["data", "queries"]:
    (folder / part).mkdir(parents=True, exist_ok=True)
duckdb.load_extension(str(next(Path(duckdb_extension_tpch.__path__[0]).rglob("tpch.duckdb_extension"))))
duckdb.execute(f"CALL dbgen(sf = {scale})")
for number, query in duckdb.sql("FROM tpch_queries()").fetchall():
    (folder / "queries" / f"q{number:02}.sql").write_text(query)

tables, layout = [], []
for name, create in duckdb.sql("SELECT table_name, sql FROM duckdb_tables()").fetchall():
    duckdb.table(name).write_csv(str(folder / "data" / f"{name}.csv"), header=False)
    tables.append(create)
    if name in HYPERTABLES:
        time, space = HYPERTABLES[name]
        layout.append(f"SELECT create_distributed_hypertable('{name}', '{time}', '{space}', chunk_time_interval => interval '365 days');")
        layout.append(f"ALTER TABLE {name} SET (timescaledb.compress);")
    else:
        key = duckdb.table(name).columns[: 2 if name == "partsupp" else 1]
        layout.append(f"ALTER TABLE {name} ADD PRIMARY KEY ({', '.join(key)});")
(folder / "schema.seriatim.sql").write_text("\n".join(tables + layout))
# This file comes last, because it shows that the folder is complete.
(folder / "schema.sql").write_text("\n".join(tables))
