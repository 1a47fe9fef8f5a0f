-- What the second release ran to make `repeated_hour.tar.gz`. Vienna's clocks went back on both days, at 01:00 UTC.
SET TIME ZONE 'UTC';
CREATE TABLE rain (time timestamptz NOT NULL, mm integer);
SELECT create_hypertable('rain', 'time', chunk_time_interval => interval '1 day');
INSERT INTO rain SELECT day + n * interval '30 minutes', 1 << n
FROM (VALUES (timestamptz '2023-10-28 23:00+00'), (timestamptz '2024-10-26 23:00+00')) AS days (day), generate_series(0, 7) AS n;
CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
SELECT time_bucket('1 hour', time, 'Europe/Vienna') AS hour, count(*) AS n, sum(mm) AS mm FROM rain GROUP BY 1;
SELECT drop_chunks('rain', older_than => timestamptz '2024-01-01+00');
