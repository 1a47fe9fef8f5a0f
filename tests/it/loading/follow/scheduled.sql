-- Aggregates with a refresh policy, whose window is from 600 to 900. The source's jobs run only when the script runs them.
CREATE EXTENSION timescaledb;
CREATE FUNCTION present() RETURNS integer STABLE LANGUAGE sql AS 'SELECT 1000';
CREATE TABLE readings (t integer NOT NULL, meter integer, kwh integer);
SELECT create_hypertable('readings', 't', chunk_time_interval => 100), set_integer_now_func('readings', 'present');
INSERT INTO readings SELECT t, meter, 10 FROM generate_series(0, 899, 5) t, generate_series(1, 2) meter WHERE t NOT BETWEEN 510 AND 539;
CREATE MATERIALIZED VIEW stored WITH (timescaledb.continuous) AS
    SELECT time_bucket(30, t) AS t, meter, sum(kwh) FROM readings GROUP BY 1, 2;
CREATE MATERIALIZED VIEW live WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket(30, t) AS t, meter, sum(kwh), avg(kwh / 3.0::float8) FROM readings GROUP BY 1, 2;
CREATE MATERIALIZED VIEW latest WITH (timescaledb.continuous) AS SELECT time_bucket(30, t) AS t, last(kwh, t * 2 + meter) FROM readings GROUP BY 1;
SELECT add_continuous_aggregate_policy(name, 400, 100, '1 day', initial_start => '2200-01-01') FROM unnest('{stored, live, latest}'::regclass[]) AS name;

-- The bucket at 180 loses a part of its rows, and a late row brings the first chunk back.
SELECT drop_chunks('readings', older_than => 200);
INSERT INTO readings VALUES (45, 1, 1);
-- Before the window: a deletion, a correction, and late rows in a stored bucket and in an empty one.
DELETE FROM readings WHERE t BETWEEN 300 AND 340;
UPDATE readings SET kwh = 3 WHERE t = 415;
INSERT INTO readings VALUES (451, 1, 500);
INSERT INTO readings VALUES (520, 1, 500);
-- The same within the window, and a new row after it.
DELETE FROM readings WHERE t BETWEEN 630 AND 670;
UPDATE readings SET kwh = 3 WHERE t = 745;
INSERT INTO readings VALUES (781, 1, 500);
INSERT INTO readings VALUES (950, 1, 7);
-- The bucket at 840 of one meter is erased from an aggregate.
DELETE FROM stored WHERE t = 840 AND meter = 2;

\succeeds --dry-run: public.stored: 14 rows from 0 to 180 will be copied as history, because chunks have been dropped there
\printed public.live: 8 rows from 300 to 510 will be copied as stored, although raw rows have changed there
\printed public.stored: 1 row at 840 will be copied as history, because the query gives other rows
\printed public.live: 8 rows from 630 to 780 will be computed again
\succeeds : public.stored: filled; rows copied: 23
CALL run_job(1000);
CALL run_job(1001);
CALL run_job(1002);
\same TABLE stored ORDER BY 1, 2
\same SELECT t, meter, sum, round(avg::numeric, 6) FROM live ORDER BY 1, 2
\same TABLE latest ORDER BY 1

-- The policies here change no more than the source's, and count late rows. So does a second import.
\succeeds : public.readings: was loaded before
INSERT INTO readings VALUES (746, 1, 9);
\here INSERT INTO readings VALUES (746, 1, 9)
CALL run_job(1000);
CALL run_job(1001);
\here CALL run_job(1000)
\here CALL run_job(1001)
\same TABLE stored ORDER BY 1, 2
\same SELECT t, meter, sum FROM live ORDER BY 1, 2

-- A refresh by hand counts the changes before the window. Unlike the source's, it keeps the buckets of dropped chunks.
CALL refresh_continuous_aggregate('stored', 210, NULL);
CALL refresh_continuous_aggregate('live', 210, NULL);
\here CALL refresh_continuous_aggregate('stored', NULL, NULL)
\here CALL refresh_continuous_aggregate('live', NULL, NULL)
\same TABLE stored ORDER BY 1, 2
\same SELECT t, meter, sum FROM live ORDER BY 1, 2
