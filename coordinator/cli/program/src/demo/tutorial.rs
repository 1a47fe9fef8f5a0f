//! TimescaleDB's multi-node tutorial, in its order. It adds the data nodes itself.

use super::Step;

pub const STEPS: &[Step] = &[
    Step::Say("Define the topology"),
    Step::Sql("CREATE DATABASE multinode"),
    Step::Connect { database: "multinode", user: "postgres" },
    Step::Sql("CREATE EXTENSION timescaledb"),
    Step::Sql("SELECT add_data_node('dn1', host=>'data1.example.com')"),
    Step::Sql("SELECT add_data_node('dn2', host=>'data2.example.com')"),
    Step::Sql("SELECT * FROM timescaledb_information.data_node"),
    Step::Say("Create a new role"),
    Step::Sql("CREATE ROLE testuser WITH LOGIN PASSWORD 'testpass'"),
    Step::Sql("SELECT * FROM distributed_exec($$ CREATE ROLE testuser WITH LOGIN PASSWORD 'testpass' $$)"),
    Step::Sql("GRANT USAGE ON FOREIGN SERVER dn1, dn2 to testuser"),
    Step::Say("Create the distributed hypertable"),
    Step::Sql("SET ROLE testuser"),
    Step::Sql("CREATE TABLE conditions (time timestamptz NOT NULL, device integer, temp float)"),
    Step::Sql("SELECT create_distributed_hypertable('conditions', 'time', 'device')"),
    Step::Sql(
        "INSERT INTO conditions\nSELECT time, (random()*30)::int, random()*80\n\
         FROM generate_series('2019-01-01 00:00:00'::timestamptz, '2019-02-01 00:00:00', '1 min') AS time",
    ),
    Step::Say("View data distribution"),
    Step::Sql("SELECT * FROM timescaledb_information.hypertable"),
    Step::Sql("SELECT * FROM hypertable_data_node_relation_size('conditions')"),
    Step::Sql("SELECT * FROM timescaledb_information.data_node"),
    Step::Sql("SELECT * FROM conditions"),
    Step::Say("And what it is for"),
    Step::Sql(
        "SELECT time_bucket('1 week', time) AS week, count(*), round(avg(temp)::numeric, 2) AS avg_temp, \
         last(temp, time) AS last_temp\nFROM conditions GROUP BY week ORDER BY week",
    ),
    Step::Sql("EXPLAIN (COSTS OFF) SELECT device, avg(temp) FROM conditions GROUP BY device"),
];
