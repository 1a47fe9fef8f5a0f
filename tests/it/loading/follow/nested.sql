-- Each level has its own window and its own retention.
CREATE EXTENSION timescaledb;
CREATE FUNCTION present() RETURNS integer STABLE LANGUAGE sql AS 'SELECT 1000';
CREATE TABLE readings (t integer NOT NULL, meter integer, kwh integer);
SELECT create_hypertable('readings', 't', chunk_time_interval => 10), set_integer_now_func('readings', 'present');
INSERT INTO readings SELECT t, meter, 1 FROM generate_series(0, 899, 25) t, generate_series(1, 2) meter;
CREATE MATERIALIZED VIEW tens WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket(10, t) AS t, meter, sum(kwh) FROM readings GROUP BY 1, 2;
CREATE MATERIALIZED VIEW fifties WITH (timescaledb.continuous) AS SELECT time_bucket(50, t) AS t, sum(sum) FROM tens GROUP BY 1;
CREATE MATERIALIZED VIEW hundreds WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket(100, t) AS t, sum(sum) FROM fifties GROUP BY 1;
SELECT add_continuous_aggregate_policy('tens', 600, 0, '1 day', initial_start => '2200-01-01');
SELECT add_continuous_aggregate_policy('fifties', 400, 0, '1 day', initial_start => '2200-01-01');
SELECT add_continuous_aggregate_policy('hundreds', 900, 0, '1 day', initial_start => '2200-01-01');

-- The lowest aggregate drops buckets of which the hypertable still has some rows.
SELECT drop_chunks('readings', older_than => 100);
SELECT drop_chunks('tens', older_than => 200);
-- These reach no level, the lowest one, and all of them.
UPDATE readings SET kwh = 70 WHERE t = 325;
UPDATE readings SET kwh = 70 WHERE t = 475;
UPDATE readings SET kwh = 70 WHERE t = 725;
INSERT INTO readings VALUES (955, 1, 70);

\succeeds : public.tens: the empty buckets from 100 to 170 will be copied as history
CALL run_job(1000);
CALL run_job(1001);
CALL run_job(1002);
\same TABLE tens ORDER BY 1, 2
\same TABLE fifties ORDER BY 1
\same TABLE hundreds ORDER BY 1

CALL refresh_continuous_aggregate('tens', 200, NULL);
CALL refresh_continuous_aggregate('fifties', 200, NULL);
CALL refresh_continuous_aggregate('hundreds', 200, NULL);
\here CALL refresh_continuous_aggregate('tens', NULL, NULL)
\here CALL refresh_continuous_aggregate('fifties', NULL, NULL)
\here CALL refresh_continuous_aggregate('hundreds', NULL, NULL)
\same TABLE tens ORDER BY 1, 2
\same TABLE fifties ORDER BY 1
\same TABLE hundreds ORDER BY 1
