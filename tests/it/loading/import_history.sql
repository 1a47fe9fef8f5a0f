-- A TimescaleDB whose continuous aggregates have outlived their rows. Each statement ends its line, and runs by itself.
CREATE EXTENSION timescaledb;
CREATE TYPE side AS ENUM ('north', 'east');
CREATE TABLE rooms AS SELECT n AS id, ('{north,east}'::side[])[1 + n % 2] AS side, n::char(3) AS code FROM generate_series(1, 8) n;
CREATE TABLE power (time timestamptz NOT NULL, room integer, kwh numeric(8,3), volts float8);
SELECT create_hypertable('power', 'time', 'room', 2);
-- 2,885 hours of eight rooms.
INSERT INTO power SELECT timestamptz '2024-08-30 00:00+00' + n * interval '30 min', room, (n * room % 997) / 400.0, 220 + n % 37 / 4.0
    FROM generate_series(0, 5769) n, generate_series(1, 8) room;
CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 hour', time) AS hour, room, count(*) AS n, sum(kwh) AS kwh, avg(volts) AS volts FROM power GROUP BY 1, 2;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 day', hour) AS day, room, sum(kwh) AS kwh, avg(kwh) FROM hourly GROUP BY 1, 2;
CREATE MATERIALIZED VIEW monthly WITH (timescaledb.continuous, timescaledb.materialized_only = true) AS
    SELECT time_bucket('1 month', day) AS month, sum(kwh) AS kwh FROM daily GROUP BY 1;
CREATE MATERIALIZED VIEW "Berlin's {bucket}" (mean, "the month") WITH (timescaledb.continuous) AS
    SELECT avg(kwh), time_bucket('1 month', time, 'Europe/Berlin'), percentile_cont(0.5) WITHIN GROUP (ORDER BY volts),
        count(DISTINCT room), max(time) - min(time) AS span, array_agg(kwh ORDER BY time, room) FILTER (WHERE kwh > 2.489)
    FROM power GROUP BY 2 ORDER BY 2 DESC;
CREATE MATERIALIZED VIEW peaks WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 week', time) AS week, room, max(volts) FROM power GROUP BY 1, 2 HAVING sum(kwh) < 400;
CREATE MATERIALIZED VIEW sides WITH (timescaledb.continuous) AS
    SELECT time_bucket('10 days', time) AS start, side, min(code), avg(kwh) FROM power JOIN rooms ON id = room GROUP BY 1, 2;
CREATE MATERIALIZED VIEW yearly WITH (timescaledb.continuous) AS SELECT time_bucket('1 year', time), avg(kwh) FROM power GROUP BY 1;
CREATE MATERIALIZED VIEW total AS SELECT sum(kwh) FROM monthly;
SELECT drop_chunks('power', older_than => timestamptz '2024-11-28 00:00+00');
-- The lower aggregate has a retention of its own.
SELECT drop_chunks('daily', older_than => timestamptz '2024-11-01 00:00+00');
-- A late row brings a chunk back.
INSERT INTO power VALUES ('2024-09-10 10:10+00', 1, 1, 230);
-- Rows that were deleted, not dropped, one of them far ahead, and a late row that no refresh has counted.
CREATE TABLE ticks (n integer NOT NULL, price integer);
SELECT create_hypertable('ticks', 'n', chunk_time_interval => 1000);
CREATE FUNCTION newest() RETURNS integer LANGUAGE sql STABLE AS 'SELECT 500';
SELECT set_integer_now_func('ticks', 'newest');
INSERT INTO ticks SELECT n, n % 7 FROM generate_series(-250, 499) n UNION ALL VALUES (90000, 1);
CREATE MATERIALIZED VIEW hundreds WITH (timescaledb.continuous) AS SELECT time_bucket(100, n) AS n, avg(price) FROM ticks GROUP BY 1;
CREATE MATERIALIZED VIEW unnamed WITH (timescaledb.continuous) AS SELECT avg(price) FROM ticks GROUP BY time_bucket(100, n);
CREATE AGGREGATE product(integer) (sfunc = int4_accum, stype = internal, finalfunc = numeric_poly_sum);
CREATE MATERIALIZED VIEW products WITH (timescaledb.continuous) AS SELECT time_bucket(5, n), product(price) FROM ticks GROUP BY 1;
DELETE FROM ticks WHERE n < 130 OR n = 90000;
INSERT INTO ticks VALUES (350, 9);
-- One customer's rows were deleted before the window of the policies.
CREATE TABLE sales (day date NOT NULL, customer integer);
SELECT create_hypertable('sales', 'day', chunk_time_interval => interval '100 days');
INSERT INTO sales SELECT date '2024-01-01' + n / 2, 1 + n % 2 FROM generate_series(0, 79) n;
CREATE MATERIALIZED VIEW means WITH (timescaledb.continuous) AS SELECT time_bucket('1 week', day), avg(customer) FROM sales GROUP BY 1;
CREATE MATERIALIZED VIEW sums WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', day), sum(customer) FROM sales GROUP BY 1;
SELECT add_continuous_aggregate_policy(name, interval '30 days', NULL, '1 day') FROM unnest('{means, sums}'::regclass[]) AS name;
DELETE FROM sales WHERE customer = 2 AND day < '2024-01-18';
