-- The source compresses late rows during an import, and has jobs that would delete all rows.
CREATE EXTENSION timescaledb;
CREATE TABLE readings (time timestamptz NOT NULL, device int, temp float8);
SELECT create_hypertable('readings', 'time', chunk_time_interval => interval '1 day');
INSERT INTO readings SELECT timestamptz '2024-01-01' + n * interval '6 hours', d, n FROM generate_series(0, 35) n, generate_series(1, 3) d;
ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'device');
SELECT compress_chunk(c) FROM show_chunks('readings') c;
INSERT INTO readings SELECT time + interval '1 minute', device, temp FROM readings WHERE device = 1;
SELECT alter_job(add_compression_policy('readings', interval '7 days'), next_start => '2200-01-01', max_retries => 4);
SELECT alter_job(add_retention_policy('readings', interval '30 days'), next_start => 'infinity');
CREATE PROCEDURE purge(job int, config jsonb) LANGUAGE sql AS 'DELETE FROM readings';
SELECT add_job('purge', '1 day', initial_start => '2200-01-01', timezone => 'Europe/Berlin', job_name => 'Purge');
\meanwhile CALL run_job(1000)
\said public.readings: 144 rows
\said job 1001 (retention of readings) is paused; alter_job(1001, scheduled => true)
\said job 1002 (purge) is paused
\equal
\here SELECT alter_job(1002, scheduled => true)
\same SELECT application_name, scheduled, next_start FROM timescaledb_information.jobs WHERE job_id = 1002
\same SELECT scheduled, max_retries, next_start FROM timescaledb_information.jobs WHERE job_id = 1000

-- Compression is enabled without any settings.
CREATE TABLE plain (time timestamptz NOT NULL); SELECT create_hypertable('plain', 'time'); ALTER TABLE plain SET (timescaledb.compress);
\succeeds : public.plain: 0 rows
\same SELECT compression_enabled FROM timescaledb_information.hypertables WHERE hypertable_name = 'plain'

-- Once resumed, the copy of this policy would delete rows that the source now keeps.
SELECT alter_job(job_id, config => config || '{"drop_after": "90 days"}') FROM timescaledb_information.jobs WHERE job_id = 1001;
\fails : differs: retention policy of public.readings: ages is (drop_after 90 days) at the source, and (drop_after 30 days) here
SELECT remove_retention_policy('readings'), alter_job(1002, config => '{"after": "10 years"}');
\fails : differs: retention policy of public.readings: the source no longer has it
\printed differs: job purge: config is ({"after": "10 years"}) at the source, and (NULL) here
\printed job 1001 (retention of readings) is paused; leave it so
\here SELECT delete_job(1001), alter_job(1002, config => '{"after": "10 years"}')
\succeeds : public.plain: was loaded before
