-- Rows are deleted before and within a policy's window while the source is followed. They have no key, so their slices are copied again.
CREATE EXTENSION timescaledb;
CREATE TABLE readings (time timestamptz NOT NULL, meter integer, kwh integer);
SELECT create_hypertable('readings', 'time');
INSERT INTO readings SELECT current_date - n * interval '6 hours', meter, 10 FROM generate_series(0, 199) n, generate_series(1, 2) meter;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 day', time) AS day, meter, sum(kwh) FROM readings GROUP BY 1, 2;
SELECT add_continuous_aggregate_policy('daily', interval '10 days', NULL, '1 day', initial_start => '2200-01-01');
\follow
\equal
\said public.daily: filled
SELECT drop_chunks('readings', older_than => now() - interval '35 days');
DELETE FROM readings WHERE time < now() - interval '20 days' AND meter = 2;
DELETE FROM readings WHERE time > current_date - 4 AND time < current_date - 3;
INSERT INTO readings VALUES (now(), 1, 5);
\equal
\succeeds --finish: public.daily: filled
CALL run_job(1000);
\same TABLE daily ORDER BY 1, 2

-- The buckets in the window are no history.
INSERT INTO readings SELECT max(time) - n * interval '1 day', 1, 5 FROM readings, generate_series(0, 6) n GROUP BY n;
\here INSERT INTO readings SELECT max(time) - n * interval '1 day', 1, 5 FROM readings, generate_series(0, 6) n GROUP BY n
CALL run_job(1000);
\same TABLE daily ORDER BY 1, 2
\slots 0
