-- What is in the directories beside this file: see tests/it/compat/mod.rs.
CREATE ROLE reader LOGIN PASSWORD 'readpass';
CREATE ROLE owner1 LOGIN PASSWORD 'ownerpass' CREATEDB;
CREATE TABLE sites (id integer PRIMARY KEY, name text NOT NULL, opened date, note varchar(40));
INSERT INTO sites VALUES (1,'north','2020-01-31',NULL),(2,'süd','2021-02-28','Ünïcode ✓'),(3,'east',NULL,'');
CREATE TABLE readings (time timestamptz NOT NULL, site integer NOT NULL, sensor text, temp double precision, load real, n bigint, s smallint,
  price numeric(12,4), any_num numeric, ok boolean, tag uuid, raw bytea, doc jsonb, local_ts timestamp, day date, at time, span interval, arr integer[]);
SELECT create_hypertable('readings', 'time', 'site', 4, chunk_time_interval => interval '1 day');
INSERT INTO readings SELECT t, (extract(epoch FROM t)::bigint/600 % 7)::int, 's' || (extract(epoch FROM t)::bigint/600 % 3), round((20 + sin(extract(epoch FROM t)/3600))::numeric,2)::float8, 1.5, extract(epoch FROM t)::bigint, 7,
  12.3456, 0.1, extract(hour FROM t)::int % 2 = 0, '00000000-0000-0000-0000-00000000000a', '\x00ff10', '{"a": 1, "b": [true, null]}', '2024-02-29 12:00:00', '2024-02-29', '23:59:59.999999', '1 mon 2 days 03:04:05', ARRAY[1,NULL,3]
  FROM generate_series('2024-01-01'::timestamptz, '2024-01-05', interval '10 min') t;
CREATE TABLE last_seen (time timestamptz NOT NULL, device text NOT NULL, v double precision, PRIMARY KEY (device, time));
SELECT create_hypertable('last_seen', 'time', 'device', 2);
INSERT INTO last_seen SELECT '2024-03-01'::timestamptz + i * interval '1 min', 'dev' || i % 10, i FROM generate_series(1, 500) i;
ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'site');
SELECT compress_chunk(c) FROM show_chunks('readings') c;
UPDATE readings SET temp = -1 WHERE site = 3 AND time < '2024-01-02';
DELETE FROM readings WHERE site = 5 AND time >= '2024-01-03' AND time < '2024-01-04';
INSERT INTO last_seen VALUES ('2024-03-01 00:01+00', 'dev1', 1000) ON CONFLICT (device, time) DO UPDATE SET v = excluded.v;
CREATE VIEW hourly AS SELECT time_bucket('1 hour', time) AS hour, site, avg(temp) AS avg_temp, count(*) AS n FROM readings GROUP BY 1, 2;
ALTER TABLE readings ADD COLUMN added integer DEFAULT 42;
INSERT INTO readings (time, site, sensor, temp, added) VALUES ('2024-01-06 00:00+00', 1, NULL, 'NaN', 1), ('2024-01-06 00:01+00', 2, 'late', '-Infinity', NULL);
ALTER TABLE readings RENAME COLUMN load TO amps;
ALTER TABLE readings DROP COLUMN s;
GRANT SELECT ON readings, sites TO reader;
SELECT add_compression_policy('readings', interval '3650 days');
SELECT add_retention_policy('last_seen', interval '36500 days');
ALTER ROLE reader SET statement_timeout = '17s';
-- Numerics with places in common, without zeros at the end, and of other kinds; in a segment, and in the log.
-- > SELECT id, same, trimmed, other, list FROM amounts ORDER BY id
-- > SELECT same, count(*), sum(trimmed) FROM amounts GROUP BY same ORDER BY same
CREATE TABLE amounts (time timestamptz NOT NULL, id integer, same numeric, trimmed numeric, other numeric, list numeric[]);
SELECT create_hypertable('amounts', 'time');
ALTER TABLE amounts SET (timescaledb.compress);
INSERT INTO amounts VALUES ('2024-01-01', 1, 1.50, 1.5, 'NaN', '{1.50,NULL}'), ('2024-01-01', 2, -2.00, 200, 1.50, '{}'), ('2024-01-01', 3, 1.50, 0, 12345678901234567890123456789012345678901234567890.5, NULL), ('2024-01-01', 4, NULL, NULL, NULL, NULL);
SELECT compress_chunk(c) FROM show_chunks('amounts') c;
INSERT INTO amounts VALUES ('2024-01-01', 5, 1.5, 0.25, '-Infinity', '{NaN}');
-- What belongs to a table beside its columns, and types of the user's own.
-- > SELECT id, state, ip, net, price, twice FROM machines ORDER BY state, id
-- > SELECT machine, count(*) FROM visits GROUP BY machine ORDER BY machine
-- > SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('machines'::regclass, 'visits'::regclass) ORDER BY conname
-- > SELECT nextval('tickets') > 12, max(id) FROM machines
CREATE TYPE machine_state AS ENUM ('on', 'off', 'lost');
CREATE SEQUENCE tickets START 10 INCREMENT 3;
SELECT nextval('tickets');
CREATE TABLE machines (id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY, state machine_state DEFAULT 'on', ip inet, net cidr, price numeric(60,2), load integer CHECK (load < 100), twice integer GENERATED ALWAYS AS (load * 2) STORED);
INSERT INTO machines (state, ip, net, price, load) VALUES ('off', '10.0.0.1', '10.0.0.0/8', 1.5, 7), (DEFAULT, '2001:db8::1', NULL, 12345678901234567890123456789012345678901234567890, 8), ('lost', NULL, NULL, NULL, NULL);
CREATE TABLE visits (time timestamptz NOT NULL, machine integer REFERENCES machines ON DELETE CASCADE);
SELECT create_hypertable('visits', 'time');
INSERT INTO visits SELECT '2024-01-01'::timestamptz + i * interval '1 day', 1 + i % 3 FROM generate_series(1, 20) i;
ALTER TYPE machine_state ADD VALUE 'new' BEFORE 'on';
-- The rows of a query, which no later release may lose.
-- > SELECT * FROM busiest ORDER BY machine
-- > SELECT matviewname, ispopulated FROM pg_matviews ORDER BY matviewname
CREATE MATERIALIZED VIEW busiest AS SELECT machine, count(*) AS visits FROM visits GROUP BY machine;
CREATE MATERIALIZED VIEW pending AS SELECT 1 AS x WITH NO DATA;
-- Functions and procedures.
-- > SELECT state_of(1), load_above(7)
-- > SELECT * FROM over_load(6) ORDER BY id
-- > SELECT proname, prokind FROM pg_proc WHERE proname IN ('state_of', 'load_above', 'over_load', 'set_load') ORDER BY proname
CREATE FUNCTION state_of(machine integer) RETURNS machine_state LANGUAGE sql STABLE AS 'SELECT state FROM machines WHERE id = machine';
CREATE FUNCTION load_above(low integer) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM machines WHERE load > low); END';
CREATE FUNCTION over_load(low integer DEFAULT 0) RETURNS TABLE (id integer, load integer) LANGUAGE sql AS 'SELECT id, load FROM machines WHERE load > low';
CREATE PROCEDURE set_load(machine integer, new integer) LANGUAGE plpgsql AS 'BEGIN UPDATE machines SET load = new WHERE id = machine; END';
CALL set_load(1, 8);
-- Triggers.
-- > SELECT tgname, pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = 'machines'::regclass
-- > SELECT id, price FROM machines WHERE load = 9
CREATE FUNCTION rounded() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.price := round(NEW.price); RETURN NEW; END';
CREATE TRIGGER rounds BEFORE INSERT ON machines FOR EACH ROW EXECUTE FUNCTION rounded();
INSERT INTO machines (price, load) VALUES (2.4, 9);
-- Triggers that run statements, jobs of users' own, functions that give rows.
-- > SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname IN ('counts', 'notes') ORDER BY tgname
-- > SELECT * FROM arrivals ORDER BY device
-- > SELECT proc_name, schedule_interval, config FROM timescaledb_information.jobs WHERE proc_name = 'tidied'
-- > SELECT * FROM halves(6)
CREATE TABLE arrivals (device text PRIMARY KEY, n bigint);
CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO arrivals VALUES (NEW.device, 1) ON CONFLICT (device) DO UPDATE SET n = arrivals.n + 1; RETURN NULL; END';
CREATE TRIGGER counts AFTER INSERT OR UPDATE OF v ON last_seen FOR EACH ROW WHEN (NEW.v > 10) EXECUTE FUNCTION counted();
CREATE FUNCTION noted() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO arrivals VALUES (TG_OP, 1) ON CONFLICT (device) DO UPDATE SET n = arrivals.n + 1; RETURN NULL; END';
CREATE TRIGGER notes BEFORE DELETE ON last_seen FOR EACH STATEMENT EXECUTE FUNCTION noted();
INSERT INTO last_seen VALUES ('2024-03-02', 'dev1', 11), ('2024-03-02', 'dev2', 9), ('2024-03-03', 'dev1', 12);
DELETE FROM last_seen WHERE time >= '2024-03-02';
CREATE PROCEDURE tidied(job_id int, config jsonb) LANGUAGE plpgsql AS 'BEGIN DELETE FROM arrivals WHERE n = 0; END';
SELECT add_job('tidied', '1 day', config => '{"keep": 3}', initial_start => '2124-01-01');
CREATE FUNCTION halves(top int, OUT a int, OUT b numeric) RETURNS SETOF record LANGUAGE plpgsql AS 'BEGIN FOR i IN 1..top LOOP a := i; b := i / 2.0; RETURN NEXT; END LOOP; END';
-- What roles may do with schemas, and what new relations are granted.
-- > SELECT has_schema_privilege('auditor', 'closed', 'USAGE'), has_schema_privilege('auditor', 'closed', 'CREATE')
-- > SELECT relname, relacl FROM pg_class WHERE relnamespace = 'closed'::regnamespace
CREATE ROLE auditor;
CREATE SCHEMA closed;
GRANT USAGE ON SCHEMA closed TO auditor;
ALTER DEFAULT PRIVILEGES IN SCHEMA closed GRANT SELECT ON TABLES TO auditor;
CREATE TABLE closed.entries (a integer);
-- Chunks with two replicas: written to both, and copied after rows were sealed and removed.
-- > SELECT count(*), sum(v) FROM mirrored
-- > SELECT node_name, state, count(*) FROM seriatim_information.replicas WHERE table_name = 'mirrored' GROUP BY 1, 2 ORDER BY 1, 2
CREATE TABLE mirrored (time timestamptz NOT NULL, v integer);
SELECT create_distributed_hypertable('mirrored', 'time', data_nodes => '{dn1}');
ALTER TABLE mirrored SET (timescaledb.compress);
INSERT INTO mirrored SELECT '2024-01-05', n FROM generate_series(1, 100) n;
SELECT compress_chunk(c) FROM show_chunks('mirrored') c;
DELETE FROM mirrored WHERE v > 90;
SELECT attach_data_node('dn2', 'mirrored');
SELECT set_replication_factor('mirrored', 2);
SELECT pg_sleep(5);
INSERT INTO mirrored VALUES ('2024-01-05', 1000), ('2024-02-05', 2000);
-- A continuous aggregate with each kind of state and summary, history, late rows and changes that no refresh has seen; one on top of it.
-- > SELECT day, device, n, total, mean, exact, least, latest, round(deviation::numeric, 6), kinds, median, bins, sum(stats), round(approx_percentile(0.5, sketch)), max_val(digest), distinct_count(hll), into_array(top), close(candle), delta(counter), average(weighted), duration_in(states, 't1'), uptime(beats), max_frequency(frequent, 't1') FROM gauged_days ORDER BY 1, 2
-- > SELECT month, n, mean(sketch) FROM gauged_months ORDER BY 1
CREATE TABLE gauged (time timestamptz NOT NULL, device integer, v float, price numeric, tag text);
SELECT create_distributed_hypertable('gauged', 'time', 'device', chunk_time_interval => interval '1 day');
INSERT INTO gauged SELECT timestamptz '2024-01-01 00:00+00' + n * interval '2 hours', n % 2, n, n * 0.5, 't' || n % 3 FROM generate_series(0, 35) n;
CREATE MATERIALIZED VIEW gauged_days WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time) AS day, device, count(*) AS n, sum(device) AS total, avg(v) AS mean, avg(price) AS exact, min(tag) AS least, last(v, time) AS latest, stddev(v) AS deviation, count(DISTINCT tag) AS kinds, percentile_cont(0.5) WITHIN GROUP (ORDER BY v) AS median, histogram(v, 0, 30, 2) AS bins, stats_agg(v) AS stats, percentile_agg(v) AS sketch, tdigest(50, v) AS digest, hyperloglog(256, tag) AS hll, max_n(v, 2) AS top, candlestick_agg(time, v, 1) AS candle, counter_agg(time, v) AS counter, time_weight('Linear', time, v) AS weighted, state_agg(time, tag) AS states, heartbeat_agg(time, time_bucket('1 day', time), '1 day', '1 hour') AS beats, freq_agg(0.1, tag) AS frequent FROM gauged GROUP BY 1, 2;
CREATE MATERIALIZED VIEW gauged_months WITH (timescaledb.continuous) AS SELECT time_bucket('1 month', day) AS month, sum(n) AS n, rollup(sketch) AS sketch FROM gauged_days GROUP BY 1;
SELECT drop_chunks('gauged', older_than => timestamptz '2024-01-02 00:00+00');
INSERT INTO gauged VALUES ('2024-01-01 23:00+00', 1, 13, 1, 't1'), ('2024-01-03 23:00+00', 0, 36, 1, 't4');
-- Row-level policies, privileges on columns and functions, further types and dimensions.
-- > SELECT policyname, permissive, roles, cmd, qual, with_check FROM pg_policies WHERE tablename = 'fees'
-- > SELECT relrowsecurity, has_column_privilege('auditor', 'fees', 'fee', 'SELECT'), has_column_privilege('auditor', 'fees', 'opens', 'SELECT') FROM pg_class WHERE relname = 'fees'
-- > SELECT has_function_privilege('auditor', 'fee_of(integer)', 'EXECUTE')
-- > SELECT n, fee, opens, cells, cells[2][1] FROM fees ORDER BY n
-- > SELECT column_name, dimension_type, integer_interval, num_partitions FROM timescaledb_information.dimensions WHERE hypertable_name = 'fees' ORDER BY dimension_number
CREATE TABLE fees (time timestamptz NOT NULL, n integer, site text, seq bigint, fee money, opens timetz, cells integer[][]);
SELECT create_distributed_hypertable('fees', 'time', 'n');
SELECT add_dimension('fees', 'site', 3);
SELECT add_dimension('fees', 'seq', chunk_time_interval => 100);
ALTER TABLE fees SET (timescaledb.compress);
INSERT INTO fees VALUES ('2024-01-05', 1, 'a', 1, -1234.5, '08:30+05:30', '{{1,2},{3,NULL}}');
SELECT compress_chunk(c) FROM show_chunks('fees') c;
INSERT INTO fees VALUES ('2024-01-05', 2, 'b', 2, 0.01, '23:59:59.5-08', '{{5},{6}}');
ALTER TABLE fees ENABLE ROW LEVEL SECURITY;
CREATE POLICY low ON fees FOR SELECT TO auditor USING (n < 2);
GRANT SELECT (n, fee) ON fees TO auditor;
CREATE FUNCTION fee_of(wanted integer) RETURNS money LANGUAGE sql AS 'SELECT fee FROM fees WHERE n = wanted';
REVOKE ALL ON FUNCTION fee_of(integer) FROM PUBLIC;
-- Functions that run as their owner, keys that can be deferred, numbers of many digits.
-- > SELECT proname, prosecdef, proconfig FROM pg_proc WHERE proname = 'count_of_tolls'
-- > SELECT count_of_tolls()
-- > SELECT condeferrable, condeferred FROM pg_constraint WHERE conname = 'tolls_gate'
-- > SELECT gate, amount, rounded FROM tolls
CREATE TABLE gates (id integer PRIMARY KEY);
CREATE TABLE tolls (gate integer CONSTRAINT tolls_gate REFERENCES gates DEFERRABLE, amount numeric(300, 130), rounded numeric(5, -2));
INSERT INTO gates VALUES (1);
INSERT INTO tolls VALUES (1, 1.5, 1250);
CREATE FUNCTION count_of_tolls() RETURNS bigint LANGUAGE sql SECURITY DEFINER SET search_path = public AS 'SELECT 1; SELECT count(*) FROM tolls';
-- Unique indexes that are partial and over expressions, views that are security barriers.
-- > SELECT indexdef FROM pg_indexes WHERE tablename = 'badges'
-- > INSERT INTO badges VALUES ('ANN', true, 0) ON CONFLICT (lower(holder)) WHERE valid DO UPDATE SET n = badges.n RETURNING holder, n
-- > SELECT holder FROM valid_badges WHERE 1 / n = 1
-- > SELECT reloptions FROM pg_class WHERE relname = 'valid_badges'
-- > SELECT extract(epoch FROM morning) FROM tokyo
CREATE TABLE badges (holder text, valid boolean, n integer);
CREATE UNIQUE INDEX ON badges (lower(holder)) WHERE valid;
INSERT INTO badges VALUES ('Ann', true, 1), ('ann', false, 0);
CREATE VIEW valid_badges WITH (security_barrier) AS SELECT * FROM badges WHERE valid;
SET TIME ZONE 'Asia/Tokyo';
CREATE VIEW tokyo AS SELECT timestamptz '1970-01-01 09:00' AS morning;
SET TIME ZONE 'UTC';
-- Materialized views keep their zone, and a plain hypertable reports one row of sizes.
-- > SELECT count(*) FROM hypertable_detailed_size('tides')
-- > SELECT extract(epoch FROM morning) FROM stored_tokyo
-- > SELECT extract(epoch FROM hour), n FROM hourly_tides ORDER BY 1
SET TIME ZONE 'Asia/Tokyo';
CREATE MATERIALIZED VIEW stored_tokyo AS SELECT timestamptz '1970-01-01 09:00' AS morning;
SET TIME ZONE 'UTC';
REFRESH MATERIALIZED VIEW stored_tokyo;
CREATE TABLE tides (at timestamptz NOT NULL, level integer) WITH (tsdb.hypertable, tsdb.columnstore = false);
INSERT INTO tides VALUES ('2025-10-26 00:30+00', 1), ('2025-10-26 01:30+00', 2);
CREATE MATERIALIZED VIEW hourly_tides WITH (timescaledb.continuous) AS SELECT time_bucket('1 hour', at, 'Europe/Vienna') AS hour, count(*) AS n FROM tides GROUP BY 1;
-- Definitions are trees that name objects by id, and functions may be overloaded.
-- > SELECT * FROM doubled_gauges ORDER BY 1
-- > INSERT INTO gauges (id) VALUES (9) RETURNING reading, twice
-- > SELECT doubled(2), doubled('ab'::text)
-- > SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'gauges'::regclass
CREATE FUNCTION doubled(n integer) RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT n * 2';
CREATE FUNCTION doubled(s text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT s || s';
CREATE TABLE gauges (id integer, level integer DEFAULT doubled(4) CHECK (doubled(level) < 100), twice integer GENERATED ALWAYS AS (doubled(level)) STORED);
INSERT INTO gauges (id, level) VALUES (1, 3);
CREATE VIEW doubled_gauges AS SELECT id, doubled(level) AS n, rank() OVER (ORDER BY level) FROM gauges WHERE id IN (SELECT 1);
ALTER TABLE gauges RENAME level TO reading;

-- A native histogram of the observations -1.5, 0, 3 and 3.5.
CREATE TABLE prometheus (time timestamptz, metric text, labels jsonb, value float8, histogram bytea);
INSERT INTO prometheus VALUES ('2024-07-01 00:00+00', 'waits', '{}', NULL, '\x010400000000000000e03f00000000000000144004010104010201020101');
-- > SELECT * FROM waits_counted
CREATE VIEW waits_counted AS SELECT value, histogram FROM promql_samples('histogram_count(waits </ 0.5) or label_replace(waits, "a", "b", "", "")', '2024-07-01 00:01+00'::timestamptz) ORDER BY 1;

-- Partitions, ranges, exclusion constraints, transition tables, uuid hypertables, and continuous aggregates of joined values.
-- > SELECT * FROM metered_cost
-- > SELECT tgenabled, pg_get_triggerdef(oid), doubled_up(1, 'c') FROM pg_trigger WHERE tgrelid = 'watched'::regclass ORDER BY tgname
-- > SELECT time_bucket('1 day', id), sum(n), (SELECT count(*) FROM show_chunks('uuid_events')) FROM uuid_events GROUP BY 1 ORDER BY 1
-- > SELECT during, (SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'x') FROM room_bookings ORDER BY during
-- > SELECT * FROM compat_checked ORDER BY n
-- > SELECT tableoid::regclass::text, id FROM parted WHERE day > '2020-01-01' ORDER BY id
-- > SELECT at, reloptions, pg_get_viewdef(oid) LIKE '%USING (id)%' FROM opening_pairs, pg_class WHERE relname = 'opening_pairs'
-- > SELECT open, pg_typeof(open), open @> time '14:00' FROM opening_hours
-- > SELECT passed, hull_of(passed), rngsubdiff FROM filters JOIN pg_range ON rngmultitypid = pg_typeof(passed)
CREATE TABLE tariff (id int PRIMARY KEY, price int);
CREATE TABLE metered (at timestamptz NOT NULL, tariff int, kwh int, note text);
SELECT 1 FROM create_hypertable('metered', 'at');
INSERT INTO tariff VALUES (1, 3);
INSERT INTO metered VALUES ('2025-01-01 03:00+00', 1, 5, 'a'), ('2025-01-01 09:00+00', 1, 6, 'b');
CREATE MATERIALIZED VIEW metered_cost WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', at) AS day, sum(kwh * price), avg(price), last(price, at), max(kwh + price), (array_agg(kwh ORDER BY at DESC))[1] AS newest FROM metered JOIN tariff t ON t.id = tariff GROUP BY 1;
ALTER MATERIALIZED VIEW metered_cost ADD COLUMN notes text GENERATED ALWAYS AS (string_agg(note, ',' ORDER BY at DESC)) STORED;
SELECT 1 FROM add_continuous_aggregate_policy('metered_cost', NULL, NULL, interval '1 hour', initial_start => '2100-01-01', buckets_per_batch => 3);
SELECT count(*) FROM drop_chunks('metered', older_than => timestamptz '2026-01-01');
CREATE TABLE watched (id int);
CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM fresh; RETURN NULL; END';
CREATE TRIGGER watch_rows AFTER UPDATE ON watched REFERENCING OLD TABLE AS gone NEW TABLE AS fresh EXECUTE FUNCTION watch();
CREATE TRIGGER watch_all AFTER TRUNCATE ON watched EXECUTE FUNCTION watch();
ALTER TABLE watched DISABLE TRIGGER watch_all;
CREATE FUNCTION doubled_up(a anyelement, c refcursor) RETURNS anyarray LANGUAGE sql AS 'SELECT ARRAY[a, a]';
CREATE TABLE uuid_events (id uuid PRIMARY KEY, n int) WITH (tsdb.hypertable, tsdb.partition_column = 'id', tsdb.chunk_interval = '1 day');
INSERT INTO uuid_events SELECT to_uuidv7_boundary(timestamptz '2025-01-01+00' + n * interval '12 hours'), n FROM generate_series(0, 3) n;
SELECT merge_chunks(array_agg(c)) FROM show_chunks('uuid_events') c;
SELECT alter_job(job_id, scheduled => false, job_name => 'named') FROM timescaledb_information.jobs WHERE hypertable_name = 'uuid_events';
CREATE TABLE room_bookings (room integer, during tstzrange, EXCLUDE USING gist (room WITH =, during WITH &&) WHERE (room > 0));
INSERT INTO room_bookings VALUES (1, '[2024-01-01 00:00+00,2024-01-02 00:00+00)'), (1, '[2024-01-02 00:00+00,)');
CREATE DOMAIN compat_positive AS integer CHECK (VALUE > 0);
CREATE VIEW compat_checked AS SELECT n::compat_positive AS n, uuid_generate_v5(uuid_ns_dns(), n::text) AS id FROM generate_series(1, 2) n;
CREATE TABLE parted (id int, day date, note text, CHECK (id > 0)) PARTITION BY RANGE (day);
CREATE TABLE parted_old PARTITION OF parted FOR VALUES FROM (MINVALUE) TO ('2025-01-01') PARTITION BY LIST (lower(note));
CREATE TABLE parted_old_a PARTITION OF parted_old FOR VALUES IN ('a', NULL);
CREATE TABLE parted_new PARTITION OF parted (UNIQUE (id)) DEFAULT PARTITION BY HASH (id);
CREATE TABLE parted_new_0 PARTITION OF parted_new FOR VALUES WITH (MODULUS 1, REMAINDER 0);
INSERT INTO parted VALUES (1, '2024-01-01', 'A'), (2, '2025-06-01', 'b');
CREATE TABLE opening (id int, at timetz(1));
INSERT INTO opening VALUES (1, '10:00:00.26+02');
CREATE VIEW opening_pairs WITH (security_invoker) AS WITH w (id) AS MATERIALIZED (SELECT 1) SELECT * FROM opening JOIN w USING (id);
CREATE TYPE hours AS RANGE (SUBTYPE = time);
CREATE TABLE opening_hours (open hours DEFAULT hours('6:00', '14:00', '[]'));
INSERT INTO opening_hours DEFAULT VALUES;
CREATE TYPE band AS RANGE (SUBTYPE = float8, SUBTYPE_DIFF = float8mi, MULTIRANGE_TYPE_NAME = bands);
CREATE TABLE filters (passed bands DEFAULT bands('[1,2]', '(3,)'));
INSERT INTO filters DEFAULT VALUES;
CREATE FUNCTION hull_of(anymultirange) RETURNS anyrange LANGUAGE sql AS 'SELECT range_merge($1)';
-- > SELECT id FROM restarted ORDER BY id
CREATE TABLE restarted (id serial);
BEGIN;
ALTER SEQUENCE restarted_id_seq RESTART 70;
INSERT INTO restarted VALUES (DEFAULT), (DEFAULT);
COMMIT;
-- > SELECT proc_name, config FROM timescaledb_information.jobs WHERE proc_name = 'policy_backup'
-- > SELECT rolconfig FROM pg_roles WHERE rolname = 'limited'
-- > SELECT n, pg_get_function_arguments('first_of'::regproc) FROM first_above_zero
-- > SELECT count(*), sum(id), sum(length(note)) FROM spilled
SELECT seriatim.add_backup_policy('kept', '1 day', keep => 3, initial_start => '2999-01-01');
DO $$ DECLARE job integer := seriatim.add_backup_policy('held', '1 minute', initial_start => '2999-01-01'); BEGIN
    COMMIT; CALL run_job(job); CALL run_job(job); END $$;
CREATE ROLE limited;
ALTER ROLE limited SET seriatim.query_memory_limit = '64MB';
CREATE DOMAIN above_zero AS integer CHECK (VALUE > 0);
CREATE FUNCTION first_of(a above_zero[]) RETURNS above_zero LANGUAGE plpgsql AS $$ BEGIN RETURN a[1]; END $$;
CREATE VIEW first_above_zero AS SELECT first_of(ARRAY[3, 4]::above_zero[]) AS n;
CREATE TABLE spilled (id int, note text);
BEGIN;
INSERT INTO spilled SELECT n, repeat('x', 1000) FROM generate_series(1, 12000) n;
DELETE FROM spilled WHERE id % 3 = 0;
COMMIT;
-- > SELECT indexdef FROM pg_indexes WHERE tablename = 'newest_first'
CREATE TABLE newest_first (device int, time timestamptz);
CREATE UNIQUE INDEX ON newest_first (device NULLS FIRST, time DESC);
-- > SELECT name, at, box, note FROM extended WHERE name = 'ANN' AND note ILIKE '%FULL%'
-- > SELECT indexdef FROM pg_indexes WHERE tablename = 'extended' ORDER BY 1
CREATE EXTENSION citext;
CREATE EXTENSION earthdistance CASCADE;
CREATE EXTENSION pg_trgm;
CREATE TABLE extended (name citext PRIMARY KEY, at point, box cube, place earth DEFAULT ll_to_earth(0, 0), note text);
CREATE INDEX ON extended USING gin (note gin_trgm_ops);
INSERT INTO extended (name, at, box, note) VALUES ('Ann', '(1,2)', '(3),(1)', 'disk full');
-- > SELECT * FROM factors_daily ORDER BY 1
-- > SELECT 2 %* 3, true::numeric
-- > SELECT * FROM scaled_products
-- > SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'labelled'::regclass ORDER BY 1
CREATE FUNCTION times(a int, b int) RETURNS int LANGUAGE sql IMMUTABLE STRICT AS 'SELECT a * b';
CREATE AGGREGATE product(int) (sfunc = times, stype = int, combinefunc = int4mul);
CREATE OPERATOR %* (leftarg = int, rightarg = int, function = times);
CREATE FUNCTION digit_of(bool) RETURNS numeric LANGUAGE sql IMMUTABLE AS 'SELECT $1::int';
CREATE CAST (bool AS numeric) WITH FUNCTION digit_of(bool);
CREATE AGGREGATE scaled_product(int ORDER BY int) (sfunc = times, stype = int, finalfunc = times, parallel = safe);
CREATE VIEW scaled_products AS
    SELECT scaled_product(10) WITHIN GROUP (ORDER BY n), array_agg(n > 2 ORDER BY n)::numeric[] AS digits FROM generate_series(2, 3) n;
CREATE TABLE factors (time timestamptz NOT NULL, n int);
SELECT create_hypertable('factors', 'time');
INSERT INTO factors VALUES ('2024-01-01 01:00+00', 2), ('2024-01-01 02:00+00', 3), ('2024-01-02 01:00+00', NULL);
CREATE MATERIALIZED VIEW factors_daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time), product(n) FROM factors GROUP BY 1;
CREATE TABLE labelled (labels jsonb, tags text[], place int UNIQUE INITIALLY DEFERRED, PRIMARY KEY (labels, tags));
INSERT INTO labelled VALUES ('{"a": 1.50}', '{x,NULL}', 1);
-- > SELECT typname, typacl FROM pg_type WHERE typname IN ('clearance', 'badge', 'labelled') ORDER BY 1
-- > SELECT defaclacl FROM pg_default_acl WHERE defaclobjtype = 'T' ORDER BY defaclnamespace
CREATE TYPE clearance AS ENUM ('low', 'high');
CREATE DOMAIN badge AS text;
REVOKE USAGE ON TYPE clearance, labelled FROM PUBLIC;
GRANT USAGE ON TYPE clearance, badge TO auditor WITH GRANT OPTION;
ALTER DEFAULT PRIVILEGES FOR ROLE owner1 REVOKE USAGE ON TYPES FROM PUBLIC;
ALTER DEFAULT PRIVILEGES FOR ROLE owner1 GRANT USAGE ON TYPES TO auditor;
-- > SELECT file, group_name, owner, scheduled, evaluation_interval, name, expr, for_duration, labels FROM seriatim_information.rules
GRANT EXECUTE ON FUNCTION seriatim.load_rules TO reader;
SELECT seriatim.load_rules('kept.yml', 'groups: [{name: kept, interval: 1d, rules: [{alert: Down, expr: up == 0, for: 5m, labels: {team: a}}]}]');
SELECT alter_job(job_id, scheduled => false) FROM seriatim_information.rules;
CREATE DOMAIN few AS above_zero DEFAULT 2 CHECK (VALUE < 5);
-- > SELECT * FROM amounts_named
CREATE FUNCTION amount_name(few) RETURNS text LANGUAGE sql AS $$ SELECT 'few' $$;
CREATE FUNCTION amount_name(int) RETURNS text LANGUAGE sql AS $$ SELECT 'any' $$;
CREATE VIEW amounts_named AS SELECT amount_name(1::few) AS a, amount_name(1::above_zero) AS b;
CREATE TYPE delivery AS (at timestamptz, boxes few);
CREATE TABLE deliveries (first delivery, later delivery[], tries few);
INSERT INTO deliveries VALUES (('2024-01-01 08:00+00', 1), '{"(,3)"}');
ALTER TYPE delivery ADD ATTRIBUTE note text;
CREATE VIEW delivered AS SELECT (first).*, (tries + 1)::few AS next_try, first IS NULL AS is_open FROM deliveries;
-- > SELECT *, pg_get_replica_identity_index('sites')::text FROM pg_publication_tables ORDER BY 1, 2, 3
CREATE PUBLICATION office FOR TABLE sites (id, name) WHERE (id > 1), last_seen WITH (publish = 'insert, update');
ALTER TABLE sites REPLICA IDENTITY USING INDEX sites_pkey;
-- A slot, and two tiered chunks. The first then gets a late row, and removals of so many commits that they are packed.
-- > SELECT time::date, count(*), sum(n) FROM archived GROUP BY 1 ORDER BY 1
-- > SELECT config - 'hypertable_id' FROM timescaledb_information.jobs WHERE hypertable_name = 'archived'
SELECT pg_create_logical_replication_slot('office', 'pgoutput');
CREATE TABLE archived (time timestamptz NOT NULL, n int);
SELECT create_hypertable('archived', 'time', chunk_time_interval => interval '1 day');
INSERT INTO archived SELECT timestamptz '2024-01-01 00:00+00' + n * interval '10 minutes', n FROM generate_series(0, 299) n;
SELECT add_tiering_policy('archived', move_after => interval '500 years');
SELECT tier_chunk(c) FROM show_chunks('archived', older_than => timestamptz '2024-01-03 00:00+00') c;
DO $$ BEGIN WHILE (SELECT count(*) FROM timescaledb_osm.tiered_chunks) < 2 LOOP PERFORM pg_sleep(0.1); COMMIT; END LOOP; END $$;
DO $$ BEGIN FOR gone IN 1..6 LOOP DELETE FROM archived WHERE n = 7 * gone; COMMIT; END LOOP; END $$;
INSERT INTO archived VALUES ('2024-01-01 00:05+00', 1000);
SELECT reorder_chunk(c) FROM show_chunks('archived') c;
-- A row type that has grown, a gap, a converted column, and a job with a reminder.
-- > SELECT was, (was).b FROM grown_audit
-- > SELECT n, scheduled FROM gapped, timescaledb_information.jobs WHERE hypertable_name = 'gapped' ORDER BY n
CREATE TABLE grown (a int);
CREATE TABLE grown_audit (was grown);
INSERT INTO grown_audit VALUES ('(1)');
ALTER TABLE grown ADD b int;
CREATE TABLE gapped (time timestamptz NOT NULL, n int);
SELECT create_hypertable('gapped', 'time', chunk_time_interval => interval '1 day');
INSERT INTO gapped SELECT timestamptz '2024-01-01 00:00+00' + n * interval '1 day', n FROM generate_series(0, 2) n;
ALTER TABLE gapped ALTER n TYPE bigint USING n * 10;
SELECT set_config('compat.before_drop', now()::text, false);
SELECT drop_chunks('gapped', older_than => timestamptz '2024-01-03 00:00+00');
CALL seriatim.restore_chunks('gapped', current_setting('compat.before_drop')::timestamptz, newer_than => timestamptz '2024-01-02 00:00+00');
SELECT seriatim.pause_job(add_retention_policy('gapped', interval '500 years'), 'a test');
-- Finished rows with and without partials, of which some are history. The merge renews their refresh points.
-- > SELECT day::date, cents, per_row FROM heat_bills JOIN heat_rows USING (day) ORDER BY 1
CREATE TABLE heat (time timestamptz NOT NULL, kwh int);
SELECT create_hypertable('heat', 'time', chunk_time_interval => interval '1 day');
INSERT INTO heat SELECT timestamptz '2024-01-01 10:00+00' + n * interval '1 day', n + 1 FROM generate_series(0, 2) n;
CREATE TABLE heat_price AS SELECT 2 AS cents;
CREATE FUNCTION heat_cents() RETURNS int LANGUAGE sql STABLE AS 'SELECT cents FROM public.heat_price';
CREATE MATERIALIZED VIEW heat_bills WITH (timescaledb.continuous, timescaledb.materialized_only) AS
    SELECT time_bucket('1 day', time) AS day, sum(kwh) * heat_cents() AS cents FROM heat GROUP BY 1;
CREATE MATERIALIZED VIEW heat_rows WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 day', time) AS day, sum(kwh * heat_cents()) AS per_row FROM heat GROUP BY 1;
SELECT drop_chunks('heat', older_than => timestamptz '2024-01-02 00:00+00');
DO $$ DECLARE chunks regclass[] := ARRAY(SELECT show_chunks('heat')); BEGIN CALL merge_chunks(chunks); END $$;
UPDATE heat_price SET cents = 5;
-- A foreign key that is disabled on both sides. The function rolls back its writes, and returns the rows that they left.
-- > SELECT lax_writes()
CREATE TABLE lax_owners (id int PRIMARY KEY);
CREATE TABLE lax_pets (owner int REFERENCES lax_owners ON DELETE CASCADE);
INSERT INTO lax_owners VALUES (1);
INSERT INTO lax_pets VALUES (1);
ALTER TABLE lax_owners DISABLE TRIGGER ALL;
ALTER TABLE lax_pets DISABLE TRIGGER ALL;
CREATE FUNCTION lax_writes() RETURNS text LANGUAGE plpgsql AS $$ BEGIN DELETE FROM public.lax_owners; INSERT INTO public.lax_pets VALUES (2); RAISE '%',
    ARRAY(SELECT owner FROM public.lax_pets ORDER BY 1); EXCEPTION WHEN raise_exception THEN RETURN SQLERRM; END $$;
-- Collations of a column, a domain and a view.
-- > SELECT name, swedish < 'Z', (SELECT last FROM last_town) FROM towns ORDER BY name
CREATE DOMAIN swedish_word AS text COLLATE "sv-x-icu";
CREATE TABLE towns (name text COLLATE "de-x-icu" CHECK (name < 'ZZ'), swedish swedish_word);
INSERT INTO towns VALUES ('Zwickau', 'Zinkgruvan'), ('Öhringen', 'Örebro'), ('aachen', 'arboga');
CREATE VIEW last_town AS SELECT max(name) AS last FROM towns;
-- The collation of an index's column, and the order of its expression.
-- > SELECT indexdef FROM pg_indexes WHERE indexname = 'towns_sorted'
CREATE INDEX towns_sorted ON towns (name COLLATE "C", lower(name) DESC);
-- The collation of a composite type's field.
-- > SELECT (ROW('aachen')::town_name).name < 'Z'
CREATE TYPE town_name AS (name text COLLATE "de-x-icu");
-- Text search, a key with equal NULLs, a named NOT NULL constraint, and the trigger of a view.
-- > SELECT line, words FROM log_lines WHERE words @@ to_tsquery('english', 'disk')
-- > SELECT indexdef FROM pg_indexes WHERE tablename = 'log_lines' ORDER BY 1
-- > SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname = 'log_input_insert'
CREATE TABLE log_lines (code int UNIQUE NULLS NOT DISTINCT, line text CONSTRAINT has_line NOT NULL,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', line)) STORED);
CREATE INDEX ON log_lines USING gin (words);
CREATE VIEW log_input AS SELECT DISTINCT line FROM log_lines;
CREATE FUNCTION log_line() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO public.log_lines (line) VALUES (NEW.line); RETURN NEW; END $$;
CREATE TRIGGER log_input_insert INSTEAD OF INSERT ON log_input FOR EACH ROW EXECUTE FUNCTION log_line();
INSERT INTO log_input VALUES ('two disks failed');
-- A job of pg_cron.
-- > SELECT jobname, schedule, command FROM cron.job
CREATE EXTENSION pg_cron;
SELECT cron.schedule('leap', '0 0 29 2 *', 'SELECT 1');
-- Shapes and vectors.
-- > SELECT ST_AsEWKT(place), ST_AsText(region), bounds, embedding FROM sightings
-- > SELECT * FROM near_sightings
-- > SELECT type, srid FROM geometry_columns WHERE f_table_name = 'sightings'
CREATE EXTENSION postgis;
CREATE EXTENSION vector;
CREATE TABLE sightings (place geometry(PointZ, 4326), region geography(Polygon), bounds box2d, embedding vector(2));
CREATE INDEX ON sightings USING gist (place);
CREATE INDEX ON sightings USING hnsw (embedding vector_l2_ops);
INSERT INTO sightings VALUES ('POINT(1 2 3)', 'POLYGON((0 0,5 0,0 5,0 0))', 'BOX(0 0,5 5)', '[3,4]');
CREATE VIEW near_sightings AS SELECT embedding <-> '[0,0]' AS gap FROM sightings WHERE ST_DWithin(place::geography, region, 10);
-- A space column that is younger than the first chunk.
-- > SELECT meter, count(*), sum(litres) FROM water WHERE meter IN (1, 2) GROUP BY 1 ORDER BY 1
CREATE TABLE water (time timestamptz, meter int, litres int);
SELECT create_hypertable('water', 'time');
INSERT INTO water SELECT '2024-01-01', n, n FROM generate_series(1, 9) n;
SELECT add_dimension('water', by_hash('meter', 2));
INSERT INTO water SELECT '2024-02-01', n, 10 * n FROM generate_series(1, 9) n;
-- Samples with keys, whose segment gets an index of labels.
-- > SELECT _series, value FROM scrapes WHERE labels ->> 'instance' = 'h7'
CREATE TABLE scrapes (time timestamptz, metric text, labels jsonb, value float8, _series text,
    PRIMARY KEY (_series, time), CONSTRAINT series_key CHECK (is_prometheus_series(_series, metric, labels)));
SELECT create_distributed_hypertable('scrapes', 'time', '_series', 1);
INSERT INTO scrapes SELECT '2024-01-01', 'up', jsonb_build_object('instance', 'h' || n), n FROM generate_series(1, 9) n;
SELECT reorder_chunk(c) FROM show_chunks('scrapes') c;
-- Bodies that are bound when they are created, and a privilege that an owner lacks.
-- > SELECT tokens_above(1), (SELECT relacl::text LIKE '%=arwDxt/%' FROM pg_class WHERE relname = 'spent_tokens')
CREATE TABLE tokens (n int PRIMARY KEY);
CREATE PROCEDURE add_token(n int) BEGIN ATOMIC INSERT INTO tokens VALUES (n), (n + 1) ON CONFLICT (n) DO NOTHING; END;
CREATE FUNCTION tokens_above(low int) RETURNS bigint RETURN (SELECT count(*) FROM tokens WHERE n > low);
CALL add_token(1);
ALTER TABLE tokens RENAME TO spent_tokens;
REVOKE DELETE ON spent_tokens FROM CURRENT_USER;
-- The history of an aggregate: a dropped period with a row that does not count, and a bucket that has outlived a DELETE.
-- > SELECT day, sum FROM rain_days ORDER BY 1
CREATE TABLE rain (time timestamptz NOT NULL, mm int);
SELECT create_hypertable('rain', 'time', chunk_time_interval => interval '1 day');
INSERT INTO rain VALUES ('2024-01-01 12:00+00', 1), ('2024-01-02 12:00+00', 2);
CREATE MATERIALIZED VIEW rain_days WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time) AS day, sum(mm) FROM rain GROUP BY 1;
SELECT 1 FROM add_continuous_aggregate_policy('rain_days', interval '7 days', NULL, interval '1 hour', initial_start => '2100-01-01');
SELECT count(*) FROM drop_chunks('rain', older_than => timestamptz '2024-01-02 00:00+00');
DELETE FROM rain;
INSERT INTO rain VALUES ('2024-01-01 13:00+00', 4);
