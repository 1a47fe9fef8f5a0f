-- What a source has besides its tables when it is a TimescaleDB with its own licence.
CREATE TABLE metrics (time timestamptz NOT NULL, device integer NOT NULL REFERENCES devices, v float8, UNIQUE (time, device));
SELECT create_hypertable('metrics', 'time', 'device', 3, chunk_time_interval => interval '2 days');
INSERT INTO metrics SELECT timestamptz '2024-01-01 00:00+00' + n * interval '10 min', 1 + n % 3, n / 8.0 FROM generate_series(0, 2999) n;
ALTER TABLE metrics SET (timescaledb.compress, timescaledb.compress_segmentby = 'device', timescaledb.compress_orderby = 'time DESC');
SELECT compress_chunk(chunk) FROM show_chunks('metrics', older_than => timestamptz '2024-01-10 00:00+00') chunk;
SELECT add_compression_policy('metrics', interval '100 years');
SELECT add_retention_policy('metrics', interval '200 years');
CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 hour', time) AS hour, device, sum(v) AS total FROM metrics GROUP BY 1, 2 WITH NO DATA;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 day', hour) AS day, sum(total) AS total FROM hourly GROUP BY 1 WITH NO DATA;
SELECT add_continuous_aggregate_policy('hourly', NULL, interval '1 hour', interval '30 min');
GRANT SELECT ON daily TO pg_monitor;
CREATE TABLE ticks (n bigint NOT NULL, day date NOT NULL, price numeric(8,2));
SELECT create_hypertable('ticks', 'n', chunk_time_interval => 100, associated_schema_name => 'public');
SELECT add_dimension('ticks', 'day', chunk_time_interval => interval '30 days');
CREATE FUNCTION newest() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT 500::bigint';
SELECT set_integer_now_func('ticks', 'newest');
SELECT add_retention_policy('ticks', 100000);
INSERT INTO ticks SELECT n, date '2024-01-01' + n / 10, n / 4.0 FROM generate_series(-50, 499) n;
CREATE PROCEDURE tidy(job integer, config jsonb) LANGUAGE plpgsql AS $$ BEGIN DELETE FROM ticks WHERE n < -1000; END $$;
SELECT add_job('tidy', '1 day', config => '{"keep": "it''s"}', scheduled => false);
