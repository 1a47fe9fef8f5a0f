//! The tour: made-up readings of wind turbines, which also give the console something to show. New ones arrive while the demo runs.

use super::Step;
use std::time::Duration;
use tokio_postgres::{Client, Error};

pub const TOUR: &[Step] = &[
    Step::Say("Create a hypertable: it is split by time, and spread over the data nodes by turbine"),
    Step::Sql("CREATE TABLE wind (time timestamptz NOT NULL, turbine integer NOT NULL, wind_ms real, power_kw real)"),
    Step::Sql("SELECT table_name FROM create_hypertable('wind', 'time', 'turbine')"),
    Step::Say("Insert two weeks of readings. The demo provides the table turbines and the function made_up_readings"),
    Step::Quietly(TURBINES),
    Step::Sql("INSERT INTO wind SELECT * FROM made_up_readings(since => now() - interval '14 days')"),
    Step::Say("Query by time, and join with an ordinary table"),
    Step::Sql(
        "SELECT time_bucket('1 day', time) AS day, site, round(avg(power_kw)) AS power_kw, max(wind_ms) AS gust_ms\n\
         FROM wind JOIN turbines ON turbines.id = wind.turbine\n\
         WHERE time > now() - interval '2 days' GROUP BY day, site ORDER BY day, site",
    ),
    Step::Say("Keep hourly averages for good, and raw rows for 30 days"),
    Step::Sql(
        "CREATE MATERIALIZED VIEW wind_hourly WITH (timescaledb.continuous) AS\n\
         SELECT time_bucket('1 hour', time) AS hour, turbine, avg(wind_ms) AS wind_ms, avg(power_kw) AS power_kw\n\
         FROM wind GROUP BY hour, turbine",
    ),
    Step::Sql(
        "SELECT add_continuous_aggregate_policy('wind_hourly',\n  \
         start_offset => NULL, end_offset => interval '1 hour', schedule_interval => interval '1 hour') AS job",
    ),
    Step::Sql("SELECT add_retention_policy('wind', drop_after => interval '30 days') AS job"),
    Step::Sql("SELECT hour, round(sum(power_kw)) AS farm_kw FROM wind_hourly GROUP BY hour ORDER BY hour DESC LIMIT 3"),
    Step::Say("See where the rows are"),
    Step::Sql(
        "SELECT table_name, node_name, sum(num_rows) AS rows FROM seriatim_information.replicas\n\
         WHERE table_name LIKE 'wind%' GROUP BY table_name, node_name ORDER BY table_name, node_name",
    ),
    Step::Say("To load a file of your own: seriatim import FILE --table NAME --create"),
];

/// The wind follows weather fronts and the time of day. Power grows with its cube, up to the turbine's rating.
const TURBINES: &str = "
    CREATE TABLE turbines (id integer PRIMARY KEY, site text NOT NULL, rated_kw integer NOT NULL, exposure float NOT NULL);
    INSERT INTO turbines SELECT n, 'coast', 3600, 1.1 + n / 100.0 FROM generate_series(1, 6) n;
    INSERT INTO turbines SELECT n, 'ridge', 2300, 0.75 + n / 100.0 FROM generate_series(7, 12) n;
    CREATE FUNCTION made_up_readings(since timestamptz)
    RETURNS TABLE (taken timestamptz, turbine integer, wind_ms float, power_kw float) LANGUAGE sql AS $$
      SELECT time, id, round(speed * 10) / 10, CASE WHEN speed < 3 THEN 0 ELSE round(rated_kw * least(1, (speed / 13) ^ 3)) END
      FROM (SELECT time, id, rated_kw,
              exposure * (8 + 3 * sin(hour / 13 + id / 7) + 1.5 * sin(hour * pi() / 12) + 0.7 * sin(hour / 1.3) + random()) AS speed
            FROM (SELECT time, date_part('epoch', time) / 3600 AS hour
                  FROM generate_series(since, now(), interval '5 minutes') AS time) AS times, turbines) AS speeds $$";
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs the tour without showing it.
pub async fn create(client: &Client) -> Result<(), Error> {
    client.batch_execute("SET client_min_messages = warning").await?;
    for step in TOUR {
        if let Step::Sql(sql) | Step::Quietly(sql) = step {
            client.batch_execute(sql).await?;
        }
    }
    Ok(())
}

/// Ends only when a write fails, which it does once the user has dropped the table.
pub async fn keep_writing(client: &Client) {
    while client.batch_execute("INSERT INTO wind SELECT * FROM made_up_readings(now())").await.is_ok() {
        tokio::time::sleep(INTERVAL).await;
    }
}
