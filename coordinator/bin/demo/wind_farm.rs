//! Made-up readings of wind turbines, which give the console something to show. New ones arrive while the demo runs.

use std::time::Duration;
use tokio_postgres::{Client, Error};

const TABLES: &str = "
    CREATE TABLE turbines (id integer PRIMARY KEY, site text NOT NULL, rated_kw integer NOT NULL, exposure float NOT NULL);
    INSERT INTO turbines SELECT n, 'coast', 3600, 1.1 + n / 100.0 FROM pg_catalog.generate_series(1, 6) n;
    INSERT INTO turbines SELECT n, 'ridge', 2300, 0.75 + n / 100.0 FROM pg_catalog.generate_series(7, 12) n;
    CREATE TABLE wind (time timestamptz NOT NULL, turbine integer NOT NULL, wind_ms real, power_kw real);
    SELECT pg_catalog.create_distributed_hypertable('wind', 'time', 'turbine', chunk_time_interval => interval '1 day');
    ALTER TABLE wind SET (timescaledb.compress)";
const POLICIES: &str = "
    SELECT pg_catalog.add_compression_policy('wind', interval '3 days');
    SELECT pg_catalog.add_retention_policy('wind', interval '30 days')";
const INTERVAL: Duration = Duration::from_secs(1);

/// The wind follows weather fronts and the time of day. Power grows with its cube, up to the turbine's rating.
fn readings(since: &str) -> String {
    format!(
        "INSERT INTO wind
         SELECT time, id, pg_catalog.round(speed * 10) / 10,
           CASE WHEN speed < 3 THEN 0 ELSE pg_catalog.round(rated_kw * least(1, (speed / 13) ^ 3)) END
         FROM (SELECT time, id, rated_kw,
                 exposure * (8 + 3 * pg_catalog.sin(hour / 13 + id / 7) + 1.5 * pg_catalog.sin(hour * pg_catalog.pi() / 12)
                   + 0.7 * pg_catalog.sin(hour / 1.3) + pg_catalog.random()) AS speed
               FROM (SELECT time, pg_catalog.date_part('epoch', time) / 3600 AS hour
                     FROM pg_catalog.generate_series({since}, pg_catalog.now(), interval '5 minutes') AS time) AS times, turbines) AS speeds"
    )
}

pub async fn create(client: &Client) -> Result<(), Error> {
    client.batch_execute(TABLES).await?;
    client.batch_execute(&readings("pg_catalog.now() - interval '14 days'")).await?;
    client.batch_execute(POLICIES).await
}

/// Ends only when a write fails, which it does once the user has dropped the table.
pub async fn keep_writing(client: &Client) {
    while client.batch_execute(&readings("pg_catalog.now()")).await.is_ok() {
        tokio::time::sleep(INTERVAL).await;
    }
}
