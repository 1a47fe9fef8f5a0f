-- Statements that between them take every shortcut of SQL. They are separated by empty lines, and those after the tables run five times.
CREATE EXTENSION postgis;
CREATE TABLE sites (site integer PRIMARY KEY, region text);
CREATE TABLE devices (id text PRIMARY KEY, site integer REFERENCES sites, uses integer CHECK (uses >= 0));
CREATE TABLE counters (id integer PRIMARY KEY, n integer);
CREATE TABLE notes (note text);
CREATE TABLE readings (time timestamptz NOT NULL, device text, value integer);
CREATE FUNCTION twice(n integer) RETURNS integer IMMUTABLE LANGUAGE sql AS 'SELECT n * 2';
CREATE FUNCTION loud() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note := upper(NEW.note); RETURN NEW; END';
CREATE TRIGGER loud BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION loud();
SELECT create_distributed_hypertable('readings', 'time', 'device', chunk_time_interval => interval '1 day');
INSERT INTO sites SELECT n, 'r' || n % 4 FROM generate_series(0, 19) n;
INSERT INTO devices SELECT 'd' || n, n % 20, 0 FROM generate_series(0, 99) n;
INSERT INTO readings SELECT timestamptz '2024-01-01 00:00+00' + n * interval '10 seconds', 'd' || n % 100, n FROM generate_series(0, 11999) n;
CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 hour', time), avg(value) FROM readings GROUP BY 1 WITH NO DATA

CALL refresh_continuous_aggregate('hourly', NULL, NULL)

ANALYZE

SELECT time_bucket('1 day', time), avg(value) FROM readings GROUP BY 1 ORDER BY 1

SELECT twice(value) FROM readings WHERE device = 'd7' AND time >= '2024-01-02 00:00+00' AND value % 3 = 0 ORDER BY value

SELECT max(value) FROM readings

SELECT value, site FROM readings JOIN devices ON id = device ORDER BY value DESC LIMIT 3

SELECT DISTINCT ON (device) device, value FROM readings WHERE time > '2024-01-02 09:00+00' ORDER BY device, time DESC

SELECT value FROM readings WHERE time < '2024-01-01 01:00+00' ORDER BY time DESC LIMIT 3

SELECT * FROM (SELECT id, row_number() OVER (PARTITION BY site ORDER BY id) AS place FROM devices) ranked WHERE place <= 2 ORDER BY id

SELECT region, sum(value) FROM readings JOIN devices ON device = id JOIN sites USING (site) GROUP BY 1 ORDER BY 1

SELECT value FROM readings JOIN devices ON device = id JOIN sites USING (site) WHERE region = 'r1' AND value + site < 12 ORDER BY 1

SELECT site, n FROM sites JOIN (SELECT time_bucket(2, value) v, count(*) n FROM readings GROUP BY 1) r ON v = site WHERE region = 'r2' ORDER BY 1

WITH sums AS (SELECT device, sum(value) FROM readings GROUP BY 1) SELECT device FROM sums WHERE sum = (SELECT max(sum) FROM sums)

SELECT count(*) FROM (SELECT generate_series(site, 2000) n FROM sites) many JOIN readings ON value = n WHERE value < 3000

SELECT count(*) FROM readings JOIN sites ON value BETWEEN site * 10 AND site * 10 + 2

SELECT count(*) FROM readings JOIN sites ON ST_DWithin(ST_Point(0, value), ST_Point(1, site * 10), 2) WHERE value < 300

WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT site FROM r JOIN sites ON site = n + 3) SELECT sum(n) FROM r

SET LOCAL seriatim.shuffle = on; SELECT count(*) FROM readings a JOIN readings b ON a.value = b.value + 1 WHERE b.value < 50

SELECT (SELECT region FROM sites WHERE site = d.site), (SELECT max(site) FROM (SELECT site FROM sites WHERE site < d.site ORDER BY 1 LIMIT d.site) s)
FROM devices d WHERE id IN ('d3', 'd23') ORDER BY id

SELECT sum((SELECT count(*) FROM sites WHERE site < s.site)) FROM sites s WHERE site < 6

SELECT attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relname = 'devices' ORDER BY attnum

INSERT INTO notes VALUES ('constant')

INSERT INTO notes VALUES (repeat('x', 2))

INSERT INTO counters SELECT n, n FROM generate_series(1, 3) n ON CONFLICT (id) DO UPDATE SET n = excluded.n

UPDATE counters SET n = n + 1 WHERE id = 2

INSERT INTO devices SELECT 'e' || count(*), 3, 0 FROM devices

DO 'BEGIN FOR i IN 1..2 LOOP UPDATE devices SET uses = uses + i WHERE site = 3; END LOOP; END'

SELECT (SELECT string_agg(note, '' ORDER BY note) FROM notes), (SELECT sum(n) FROM counters), (SELECT sum(uses) FROM devices)
