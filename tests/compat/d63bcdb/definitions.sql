-- What the release ran to make definitions.tar.gz.
CREATE DOMAIN pos AS integer DEFAULT 1 CHECK (VALUE > 0);
CREATE DOMAIN small AS pos NOT NULL CHECK (VALUE < 100);
CREATE TABLE t (id integer CONSTRAINT own CHECK (id > 0), a pos, b small, c pos[]);
CREATE VIEW v AS SELECT b, a FROM t;
CREATE TABLE words (w text, n integer);
CREATE UNIQUE INDEX ON words (upper(w));
CREATE INDEX ON words (lower(w));
INSERT INTO words VALUES ('Maße', 1), ('ΟΔΟΣ', 2);
CREATE TABLE ascii (LIKE words INCLUDING INDEXES);
INSERT INTO ascii VALUES ('Masse', 1);
CREATE TABLE parted (w text, n integer) PARTITION BY LIST (n);
CREATE TABLE part PARTITION OF parted DEFAULT;
CREATE UNIQUE INDEX ON parted (n, upper(w)) WHERE n > 0;
INSERT INTO parted VALUES ('Maße', 1);
CREATE TABLE towns (name text);
CREATE UNIQUE INDEX ON towns (lower(name));
INSERT INTO towns VALUES ('İzmir'), ('izmir');
CREATE TABLE waits (w interval[]);
CREATE TABLE streets (name text) PARTITION BY LIST (upper(name));
CREATE TABLE german PARTITION OF streets FOR VALUES IN ('STRASSE');
INSERT INTO streets VALUES ('Straße');
CREATE TABLE shouted (w text, loud text GENERATED ALWAYS AS (upper(w)) STORED UNIQUE);
INSERT INTO shouted VALUES ('ß');
CREATE TABLE events (time timestamptz NOT NULL, w text);
SELECT create_hypertable('events', 'time');
INSERT INTO events SELECT timestamptz '2024-01-01 00:00+00' + i * interval '1 hour', 'Maße' FROM generate_series(0, 47) i;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
SELECT time_bucket('1 day', time), upper(w), count(*) FROM events GROUP BY 1, 2;
CREATE TABLE tagged (time timestamptz NOT NULL, tags bpchar[], n integer);
SELECT create_hypertable('tagged', 'time');
INSERT INTO tagged VALUES ('2024-01-01 00:00+00', '{a,b}', 7);
CREATE MATERIALIZED VIEW by_tags WITH (timescaledb.continuous) AS
SELECT time_bucket('1 day', time), tags, max(tags), first(n, tags) FROM tagged GROUP BY 1, 2;
