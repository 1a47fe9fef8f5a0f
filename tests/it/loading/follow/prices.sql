-- Joins and functions give other results since the last refresh. The window of the policies is from 60 to 90.
CREATE EXTENSION timescaledb;
CREATE FUNCTION present() RETURNS integer STABLE LANGUAGE sql AS 'SELECT 100';
CREATE TABLE tariffs (id integer PRIMARY KEY, cents integer);
INSERT INTO tariffs VALUES (1, 10), (2, 20);
CREATE TABLE usage (t integer NOT NULL, tariff integer, kwh integer);
SELECT create_hypertable('usage', 't', chunk_time_interval => 20), set_integer_now_func('usage', 'present');
INSERT INTO usage SELECT t, 1 + t % 2, 1 FROM generate_series(0, 99) t UNION ALL VALUES (-5, 3, 1);
CREATE FUNCTION price() RETURNS integer STABLE LANGUAGE sql AS 'SELECT cents FROM public.tariffs WHERE id = 1';
CREATE FUNCTION fee() RETURNS float8 IMMUTABLE LANGUAGE sql AS 'SELECT 0.5';
CREATE MATERIALIZED VIEW joined WITH (timescaledb.continuous) AS
    SELECT time_bucket(10, t) AS t, id, sum(kwh * cents) FROM usage JOIN tariffs ON id = tariff GROUP BY 1, 2;
CREATE MATERIALIZED VIEW called WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket(10, t) AS t, sum(kwh) * price() AS cents FROM usage GROUP BY 1;
CREATE MATERIALIZED VIEW replaced WITH (timescaledb.continuous) AS SELECT time_bucket(10, t) AS t, sum(kwh * fee()) FROM usage GROUP BY 1;
CREATE MATERIALIZED VIEW by_hand WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket(10, t) AS t, sum(kwh * cents) FROM usage, tariffs WHERE id = tariff GROUP BY 1;
SELECT add_continuous_aggregate_policy(name, 40, 10, '1 day', initial_start => '2200-01-01') FROM unnest('{joined, called, replaced}'::regclass[]) AS name;

UPDATE tariffs SET cents = 50 WHERE id = 1;
DELETE FROM tariffs WHERE id = 2;
INSERT INTO tariffs VALUES (3, 30);
CREATE OR REPLACE FUNCTION fee() RETURNS float8 IMMUTABLE LANGUAGE sql AS 'SELECT 2';
-- Rows come before the window, in it, after it, and after the last stored bucket.
INSERT INTO usage VALUES (25, 1, 100);
INSERT INTO usage VALUES (65, 1, 100);
INSERT INTO usage VALUES (95, 1, 100);
INSERT INTO usage VALUES (105, 1, 100);

\succeeds : will be copied as stored, because joined tables or functions may have changed
CALL run_job(1000);
CALL run_job(1001);
CALL run_job(1002);
\same TABLE joined ORDER BY 1, 2
\same TABLE called ORDER BY 1
\same TABLE replaced ORDER BY 1
\same TABLE by_hand ORDER BY 1

-- A later refresh computes the buckets whose rows have changed, before or after the import, and no others.
INSERT INTO usage VALUES (85, 1, 100);
\here INSERT INTO usage VALUES (85, 1, 100)
CALL run_job(1000);
CALL run_job(1002);
\here CALL run_job(1000)
\here CALL run_job(1002)
\same TABLE joined ORDER BY 1, 2
\same TABLE replaced ORDER BY 1
CALL refresh_continuous_aggregate('joined', NULL, NULL);
CALL refresh_continuous_aggregate('called', NULL, NULL);
CALL refresh_continuous_aggregate('by_hand', NULL, NULL);
\here CALL refresh_continuous_aggregate('joined', NULL, NULL)
\here CALL refresh_continuous_aggregate('called', NULL, NULL)
\here CALL refresh_continuous_aggregate('by_hand', NULL, NULL)
\same TABLE joined ORDER BY 1, 2
\same TABLE called ORDER BY 1
\same TABLE by_hand ORDER BY 1
