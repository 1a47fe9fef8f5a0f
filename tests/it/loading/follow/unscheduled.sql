-- Aggregates without a policy, and one whose policy has no start.
CREATE EXTENSION timescaledb;
CREATE TABLE readings (time timestamptz NOT NULL, meter integer, kwh integer);
SELECT create_hypertable('readings', 'time');
INSERT INTO readings SELECT timestamptz '2024-01-01' + n * interval '6 hours', meter, 10 FROM generate_series(0, 479) n, generate_series(1, 3) meter;
UPDATE readings SET kwh = 9000 WHERE meter = 1 AND time = '2024-04-20 06:00';
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 day', time) AS day, meter, sum(kwh) FROM readings GROUP BY 1, 2;
CREATE MATERIALIZED VIEW monthly WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 month', time, 'Europe/Berlin') AS month, sum(kwh) FROM readings GROUP BY 1;
CREATE MATERIALIZED VIEW endless WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time) AS day, sum(kwh) FROM readings GROUP BY 1;
SELECT add_continuous_aggregate_policy('endless', NULL, interval '1 day', '1 day', initial_start => '2200-01-01');

-- A late row brings a chunk back, and a refresh then widens the log's entries to buckets.
SELECT drop_chunks('readings', older_than => timestamptz '2024-02-08');
INSERT INTO readings VALUES ('2024-01-20 01:00', 1, 1);
CALL refresh_continuous_aggregate('daily', '2024-04-01', '2024-04-02');
UPDATE readings SET kwh = 10 WHERE kwh = 9000;
INSERT INTO readings VALUES ('2024-03-10 01:00', 2, 500);
DELETE FROM readings WHERE time < '2024-02-12 12:00' AND time >= '2024-02-08';

\succeeds : public.daily: 114 rows from 2024-01-01 00:00:00+00 to 2024-02-07 00:00:00+00 will be copied as history
\printed public.daily: 15 rows from 2024-02-08 00:00:00+00 to 2024-02-12 00:00:00+00 will be copied as stored
-- Corrections and late rows count. Buckets that have lost their rows stay, unless a policy would erase them and their chunks still exist.
CALL refresh_continuous_aggregate('daily', '2024-02-13', NULL);
CALL refresh_continuous_aggregate('monthly', '2024-02-15', NULL);
CALL refresh_continuous_aggregate('endless', '2024-02-08', NULL);
\same TABLE daily ORDER BY 1, 2
\same TABLE monthly ORDER BY 1
\same TABLE endless ORDER BY 1

-- The corrected bucket goes on counting rows, and a refresh by hand counts the deletion.
INSERT INTO readings VALUES ('2024-04-20 01:00', 3, 70);
\here INSERT INTO readings VALUES ('2024-04-20 01:00', 3, 70)
CALL refresh_continuous_aggregate('daily', '2024-02-13', NULL);
\same TABLE daily ORDER BY 1, 2
CALL refresh_continuous_aggregate('daily', '2024-02-08', NULL);
\here CALL refresh_continuous_aggregate('daily', NULL, NULL)
\same TABLE daily ORDER BY 1, 2
CALL refresh_continuous_aggregate('monthly', '2024-02-15', NULL);
\here CALL refresh_continuous_aggregate('monthly', NULL, NULL)
\same TABLE monthly ORDER BY 1
