-- Chunks that come, are compressed, change and go.
CREATE EXTENSION timescaledb;
CREATE TABLE metrics (time timestamptz, device int, v float8, note text, PRIMARY KEY (device, time));
ALTER TABLE metrics ALTER note SET STORAGE EXTERNAL;
SELECT create_hypertable('metrics', 'time', 'device', 2, chunk_time_interval => interval '1 day');
INSERT INTO metrics SELECT timestamptz '2024-01-01' + n * interval '1 hour', n % 4, n FROM generate_series(0, 191) n;
UPDATE metrics SET note = repeat('x', 3000) WHERE v = 150;
ALTER TABLE metrics SET (timescaledb.compress, timescaledb.compress_segmentby = 'device');
SELECT compress_chunk(c) FROM show_chunks('metrics', older_than => timestamptz '2024-01-05') c;
SELECT add_retention_policy('metrics', interval '200 years');
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time) AS day, sum(v) FROM metrics GROUP BY 1;
CREATE TABLE ticks (n smallint NOT NULL, v int);
SELECT create_hypertable('ticks', 'n', chunk_time_interval => 100);
INSERT INTO ticks SELECT generate_series(-150, 450, 10) UNION VALUES (-32768), (32767);
CREATE TABLE days (day date NOT NULL, v int);
SELECT create_hypertable('days', 'day', chunk_time_interval => interval '3 days');
CREATE TABLE events (id uuid PRIMARY KEY, v int);
SELECT create_hypertable('events', 'id', chunk_time_interval => interval '1 day');
INSERT INTO events SELECT to_uuidv7(time), v FROM metrics WHERE v < 60;
\follow
\equal

INSERT INTO metrics VALUES ('2024-01-08 00:30', 1, 0.5), ('2024-01-02 00:30', 1, 0.25);
UPDATE metrics SET v = -v, time = time + interval '1 minute' WHERE time >= '2024-01-07';
DELETE FROM metrics WHERE time >= '2024-01-06' AND device = 3;
INSERT INTO ticks VALUES (5, 5);
UPDATE events SET v = v + 1;
\applied

UPDATE metrics SET v = 0 WHERE time = '2024-01-03 01:00';
\equal
\said public.metrics: copied 24 rows in 1 of its slices

-- Whole batches go without being decompressed.
DELETE FROM metrics WHERE device = 0;
INSERT INTO metrics VALUES ('2024-01-04 01:00', 1, 7) ON CONFLICT (device, time) DO UPDATE SET v = excluded.v;
INSERT INTO metrics VALUES ('2024-02-01', 1, 1);
INSERT INTO days SELECT date '2024-01-01' + n, n FROM generate_series(0, 9) n;
UPDATE ticks SET v = 1 WHERE n IN (0, 32767);
\equal

SET timescaledb.enable_direct_compress_insert = on;
ALTER TABLE ticks SET (timescaledb.compress);
INSERT INTO ticks SELECT generate_series(400, 499), 2;
CALL refresh_continuous_aggregate('daily', NULL, NULL);
SELECT drop_chunks('metrics', older_than => timestamptz '2024-01-02');
\equal
INSERT INTO ticks SELECT generate_series(400, 499), 3;
\equal

\kill
SELECT decompress_chunk(c) FROM show_chunks('metrics', older_than => timestamptz '2024-01-03') c;
INSERT INTO metrics VALUES ('2024-01-05 00:30', 1, 0.5);
SELECT compress_chunk(c) FROM show_chunks('metrics', newer_than => timestamptz '2024-01-05') c;
DO $$ DECLARE c regclass[] = ARRAY(SELECT show_chunks('days')); BEGIN CALL merge_chunks(c[1], c[2]); END $$;
INSERT INTO days VALUES ('2024-01-04', 40), ('2020-01-01', 0);
SELECT drop_chunks('days', older_than => date '2021-01-01');
TRUNCATE events;
CALL refresh_continuous_aggregate('daily', '2024-01-02', NULL);
\follow
\equal
\succeeds --finish: public.daily: filled
\equal
\same TABLE daily ORDER BY 1
\same SELECT proc_name FROM timescaledb_information.jobs WHERE job_id >= 1000
\slots 0
