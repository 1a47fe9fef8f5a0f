-- The tables that all workloads may read. None changes them.
CREATE TABLE sites (site integer PRIMARY KEY, region text);
INSERT INTO sites SELECT n, 'region ' || n % 10 FROM generate_series(0, 99) n;
CREATE TABLE devices (device integer PRIMARY KEY, site integer, name text);
INSERT INTO devices SELECT n, n % 100, 'device ' || n FROM generate_series(0, 499) n;

-- 500 devices report for eight days. The ids are unique, and grow with the time.
CREATE TABLE readings (time timestamptz NOT NULL, device integer, id integer, value float8, cost numeric(10, 2), status text);
SELECT create_distributed_hypertable('readings', 'time', 'device', chunk_time_interval => interval '2 days');
INSERT INTO readings SELECT to_timestamp(n * 691200::bigint / {rows}), n % 500, n, n * 48271::bigint % 99991 / 8::float8, n % 997 * 0.01,
    'running in mode ' || n % 23 FROM generate_series(0, {rows} - 1) n;
ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'device');
SELECT compress_chunk(c) FROM show_chunks('readings') c;

-- A customer has ten orders.
CREATE TABLE customers (customer integer PRIMARY KEY, site integer, name text);
INSERT INTO customers SELECT n, n % 100, md5(n::text) FROM generate_series(0, {rows} / 50 - 1) n;
CREATE TABLE orders (id integer PRIMARY KEY, customer integer, total integer);
CREATE INDEX ON orders (customer);
INSERT INTO orders SELECT n, n * 48271::bigint % ({rows} / 50), n % 9973 FROM generate_series(0, {rows} / 5 - 1) n;
ANALYZE
