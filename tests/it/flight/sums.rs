//! Sums reach Arrow clients as decimals, however often they have been added up.

use super::start;
use arrow::datatypes::DataType;
use arrow::util::display::array_value_to_string;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn sums_of_sums_are_decimals_and_are_never_cut() {
    let (_cluster, mut client) = start().await;
    for statement in [
        "CREATE TABLE readings (time timestamptz NOT NULL, kwh numeric(9,3)) WITH (tsdb.hypertable)",
        "INSERT INTO readings VALUES ('2026-01-10', 1.5), ('2026-02-10', 2.25)",
        "CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 hour', time) AS time, sum(kwh) AS kwh, count(*) AS n FROM readings GROUP BY 1",
        "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', time) AS time, sum(kwh) AS kwh, sum(n) AS n FROM hourly GROUP BY 1",
        "CREATE MATERIALIZED VIEW monthly WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 month', time) AS time, sum(kwh) AS kwh, sum(n) AS n FROM daily GROUP BY 1",
        "CREATE MATERIALIZED VIEW yearly WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 year', time) AS time, sum(kwh) AS kwh, now() AS computed FROM monthly GROUP BY 1",
        "CREATE VIEW total AS SELECT sum(kwh) AS kwh FROM yearly",
        "CREATE TABLE large AS SELECT repeat('9', 38)::numeric(38,0) AS n FROM generate_series(1, 2)",
        "CREATE TABLE earlier AS SELECT timestamptz '2020-01-01 00:00Z' AS time, 1.23456 AS kwh, 1::numeric AS n",
    ] {
        client.update(statement, None).await.unwrap();
    }
    for (query, scale, value) in [
        ("SELECT kwh FROM monthly ORDER BY time", 3, "1.500"),
        ("SELECT n FROM monthly", 0, "1"),
        ("SELECT kwh FROM yearly", 3, "3.750"),
        ("SELECT * FROM total", 3, "3.750"),
        ("SELECT (SELECT max(kwh) FROM monthly)", 3, "2.250"),
        ("SELECT sum(kwh) OVER () FROM monthly", 3, "3.750"),
        ("SELECT kwh - lag(kwh) OVER (ORDER BY time) FROM monthly ORDER BY time DESC", 3, "0.750"),
        ("WITH t AS MATERIALIZED (SELECT * FROM total) SELECT a.kwh + b.kwh FROM t a, t b", 3, "7.500"),
        ("SELECT kwh * 0.25 FROM total", 5, "0.93750"),
        ("SELECT round(kwh, 1) FROM total", 1, "3.8"),
        ("SELECT kwh FROM total UNION ALL SELECT kwh FROM hourly ORDER BY 1 DESC", 3, "3.750"),
    ] {
        let batches = client.rows(query, None).await.unwrap();
        let column = batches.iter().find(|batch| batch.num_rows() > 0).unwrap().column(0);
        assert_eq!(*column.data_type(), DataType::Decimal128(38, scale), "{query}");
        assert_eq!(array_value_to_string(column, 0).unwrap(), value, "{query}");
    }
    // A quotient has no one scale.
    let quotients = client.rows("SELECT kwh / 7 FROM total", None).await.unwrap();
    assert_eq!(*quotients[0].column(0).data_type(), DataType::Utf8);

    client.update("CALL import_buckets('monthly', 'earlier', timestamptz '2020-01-01 00:00Z', timestamptz '2020-01-01 00:00Z')", None).await.unwrap();
    for query in ["SELECT sum(n) FROM large", "SELECT kwh FROM monthly"] {
        let refusal = client.rows(query, None).await.unwrap_err();
        assert!(refusal.message().contains("22003"), "{query}: {refusal}");
    }
}
