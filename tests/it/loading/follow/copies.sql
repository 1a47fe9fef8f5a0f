-- Changes that the stream does not show, or not well enough.
CREATE TABLE keyless AS SELECT n / 2 AS n FROM generate_series(1, 9) n;
CREATE TABLE deferred (n int PRIMARY KEY DEFERRABLE);
CREATE TABLE emptied (n int PRIMARY KEY);
CREATE TABLE rewritten (n int PRIMARY KEY);
CREATE TABLE renamed (n int PRIMARY KEY);
CREATE SCHEMA plant; CREATE TABLE plant.pumps (n int PRIMARY KEY); INSERT INTO plant.pumps VALUES (1);
CREATE TABLE meddled (n int PRIMARY KEY, note text);
CREATE UNLOGGED TABLE unlogged (n int);
CREATE TABLE parts (n int, note text) PARTITION BY RANGE (n);
CREATE TABLE parts_0 PARTITION OF parts FOR VALUES FROM (0) TO (10);
CREATE TABLE parts_1 PARTITION OF parts FOR VALUES FROM (10) TO (20) PARTITION BY LIST (note);
CREATE TABLE parts_1a PARTITION OF parts_1 FOR VALUES IN ('a', NULL);
CREATE TABLE parts_1b PARTITION OF parts_1 DEFAULT;
CREATE TABLE parts_2 PARTITION OF parts FOR VALUES FROM (20) TO (30);
CREATE TABLE hashed (n int) PARTITION BY HASH (n);
CREATE TABLE hashed_0 PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE hashed_1 PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO parts SELECT n, (ARRAY['a', 'b'])[n % 3] FROM generate_series(0, 29) n;
INSERT INTO hashed SELECT generate_series(1, 9);
INSERT INTO deferred TABLE hashed; INSERT INTO emptied TABLE hashed; INSERT INTO rewritten TABLE hashed;
INSERT INTO meddled TABLE hashed; INSERT INTO unlogged TABLE hashed;
\follow
\equal

\here DELETE FROM meddled WHERE n < 3
BEGIN;
UPDATE meddled SET note = 'missing here' WHERE n = 1;
UPDATE keyless SET n = 7 WHERE n = 1;
UPDATE deferred SET n = n + 1;
DELETE FROM parts WHERE n = 3;
INSERT INTO emptied VALUES (20);
TRUNCATE emptied, hashed_1;
INSERT INTO emptied VALUES (1);
ALTER TABLE rewritten ALTER n TYPE int USING n * 10;
ALTER TABLE renamed RENAME TO away; INSERT INTO away VALUES (1); ALTER TABLE away RENAME TO renamed;
COMMIT;
\equal
\said public.parts: copied 9 rows in 1 of its slices

\kill
DROP TABLE parts_1a;
ALTER TABLE parts DETACH PARTITION parts_2;
CREATE TABLE parts_3 AS SELECT 31 AS n, 'attached' AS note;
ALTER TABLE parts ATTACH PARTITION parts_3 FOR VALUES FROM (25) TO (40);
ALTER SCHEMA plant RENAME TO away; UPDATE away.pumps SET n = 2; ALTER SCHEMA away RENAME TO plant;
UPDATE unlogged SET n = -n;
\here INSERT INTO keyless VALUES (100)
\here INSERT INTO parts VALUES (100); UPDATE meddled SET note = 'ours' WHERE n = 5
\succeeds --finish: public.meddled: its 9 rows differ from the 9 at the source
\equal
\slots 0
