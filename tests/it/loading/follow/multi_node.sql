-- Twelve days of rows, the oldest of them compressed or dropped. All sums are exact, and no row is near the edge of a policy's window.
CREATE TABLE marks (n serial);
CREATE TABLE devices (id int PRIMARY KEY, writes int);
INSERT INTO devices SELECT n, 0 FROM generate_series(0, 7) n;
CREATE TABLE readings (time timestamptz, device int, v float8, PRIMARY KEY (device, time));
SELECT create_distributed_hypertable('readings', 'time', 'device', chunk_time_interval => interval '1 day', replication_factor => 2);
INSERT INTO readings SELECT current_date - 2 - n * interval '30 minutes', device, n FROM generate_series(1, 576) n, generate_series(0, 7) device;
CREATE TABLE events (time timestamptz NOT NULL, device int, n bigint);
SELECT create_distributed_hypertable('events', 'time', 'device', chunk_time_interval => interval '7 days');
INSERT INTO events SELECT current_date - 2 - n * interval '4 hours', device, 0 FROM generate_series(1, 72) n, generate_series(0, 7) device;
CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 hour', time) AS hour, device, avg(v), count(*) FROM readings GROUP BY 1, 2;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 day', hour) AS day, sum(count) FROM hourly GROUP BY 1;
SELECT add_continuous_aggregate_policy('hourly', interval '5 days', interval '1 hour', '1 day', initial_start => '2200-01-01');
SELECT add_continuous_aggregate_policy('daily', interval '30 days', NULL, '1 day', initial_start => '2200-01-01');
ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'device');
SELECT compress_chunk(c) FROM show_chunks('readings', older_than => current_date - 7) c;
SELECT drop_chunks('readings', older_than => current_date - 13);
