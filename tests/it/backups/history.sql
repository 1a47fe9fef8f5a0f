-- Each meter has used 1 kWh on each of the 20 days from Monday, 1 January 2024.
CREATE TABLE tariffs (meter int PRIMARY KEY, price int);
INSERT INTO tariffs VALUES (1, 2), (2, 3);
CREATE TABLE usage (time timestamptz NOT NULL, meter int, kwh int, phases int[]);
SELECT create_hypertable('usage', 'time', chunk_time_interval => interval '2 days');
INSERT INTO usage SELECT '2024-01-01 12:00Z'::timestamptz + day * interval '1 day', meter, 1, array_fill(day, ARRAY[meter])
FROM generate_series(0, 19) day, generate_series(1, 2) meter;
CREATE FUNCTION cost(kwh int) RETURNS int LANGUAGE sql STABLE AS 'SELECT kwh * max(price) FROM public.tariffs';

CREATE MATERIALIZED VIEW weekly WITH (timescaledb.continuous) AS
SELECT time_bucket('1 week', time) AS bucket, sum(kwh) AS total, avg(kwh), count(DISTINCT phases) FROM usage GROUP BY 1;
CREATE MATERIALIZED VIEW stale WITH (timescaledb.continuous, timescaledb.materialized_only) AS
SELECT time_bucket('1 day', time) AS bucket, sum(kwh) AS total FROM usage GROUP BY 1;
CREATE MATERIALIZED VIEW bills WITH (timescaledb.continuous) AS
SELECT time_bucket('1 day', time) AS bucket, meter, sum(kwh * price) AS total FROM usage JOIN tariffs USING (meter) GROUP BY 1, 2;
CREATE MATERIALIZED VIEW all_bills WITH (timescaledb.continuous, timescaledb.materialized_only) AS
SELECT time_bucket('1 week', bucket) AS bucket, sum(total) AS total FROM bills GROUP BY 1;
CREATE MATERIALIZED VIEW costs WITH (timescaledb.continuous) AS
SELECT time_bucket('1 day', time) AS bucket, sum(cost(kwh)) AS total FROM usage GROUP BY 1;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
SELECT time_bucket('1 day', time) AS bucket, sum(kwh) AS total FROM usage GROUP BY 1;

CREATE TABLE earlier AS SELECT '2023-06-01Z'::timestamptz AS bucket, 500::bigint AS total;
CALL import_buckets('daily', 'earlier', '2023-06-01Z', '2023-06-01Z');
SELECT drop_chunks('usage', older_than => '2024-01-05Z'::timestamptz);
UPDATE tariffs SET price = 100;
INSERT INTO usage VALUES ('2024-01-10 13:00Z', 1, 10);
