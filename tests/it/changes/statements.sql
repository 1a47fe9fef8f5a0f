-- Each statement or line of statements is one transaction. Its changes are in the order in which Seriatim sends them.
-- The slots are created at the empty line.
CREATE SCHEMA "Other"; CREATE TYPE mood AS ENUM ('low', 'high'); CREATE TYPE "Other".pair AS (a integer, b text);
CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
CREATE TABLE devices (id integer PRIMARY KEY, name text UNIQUE, "order" integer, twice integer GENERATED ALWAYS AS (id * 2) STORED);
CREATE TABLE "Other"."Whole" (id integer PRIMARY KEY, note text); ALTER TABLE "Other"."Whole" REPLICA IDENTITY FULL;
CREATE TABLE indexed (id integer PRIMARY KEY, code text NOT NULL UNIQUE, n integer);
ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_code_key;
CREATE TABLE readings (time timestamptz NOT NULL, device integer, value float8, PRIMARY KEY (time, device));
CREATE TABLE kinds (a smallint, b bigint, c real, d numeric, e numeric(8, 2), f boolean, g varchar(5), h char(3), i bytea, j date,
    k time(2), l timestamp, m interval, n uuid, o json, p jsonb, q integer[], r text[], s inet, t bit(3), u int4range, v mood,
    w "Other".pair, x positive, y oid, z money);
ALTER TABLE kinds REPLICA IDENTITY FULL;
CREATE TABLE parts (id integer PRIMARY KEY, note text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10); CREATE TABLE high PARTITION OF parts FOR VALUES FROM (10) TO (20);
CREATE PUBLICATION p FOR ALL TABLES;
CREATE PUBLICATION "Some, too" FOR TABLE devices (id, name) WHERE (id > 1), "Other"."Whole" WHERE (note LIKE 'in%'), parts
    WITH (publish_via_partition_root);
CREATE PUBLICATION added FOR TABLE readings WHERE (value > 1), "Other"."Whole" WHERE (id = 2) WITH (publish = 'insert');

INSERT INTO devices VALUES (1, 'it''s \ ü', NULL), (2, 'pump', 7), (3, '', -1);
UPDATE devices SET "order" = 1 WHERE id > 1;
UPDATE devices SET name = 'fan' WHERE id = 2;
DELETE FROM devices WHERE id = 3; UPDATE devices SET name = '' WHERE id = 2; INSERT INTO devices VALUES (0, 'fan');
INSERT INTO devices VALUES (2) ON CONFLICT (id) DO UPDATE SET "order" = 5;
BEGIN; INSERT INTO devices VALUES (8); ROLLBACK;
BEGIN; INSERT INTO devices VALUES (8); SAVEPOINT s; DELETE FROM devices; ROLLBACK TO s; COMMIT;
INSERT INTO "Other"."Whole" VALUES (1, 'in'), (2, NULL), (3, 'out');
UPDATE "Other"."Whole" SET note = 'inside' WHERE id < 3;
UPDATE "Other"."Whole" SET note = 'out' WHERE id = 1;
DELETE FROM "Other"."Whole" WHERE id = 2;
INSERT INTO indexed VALUES (1, 'a', 1); INSERT INTO readings VALUES ('2024-01-01', 1, 0.5), ('2024-01-01', 2, 1e100), ('2024-03-01', 1, 'NaN');
UPDATE indexed SET id = 2;
UPDATE indexed SET n = 2; UPDATE readings SET value = 2 WHERE value = 0.5;
DELETE FROM indexed; DELETE FROM readings WHERE device = 2;
INSERT INTO kinds VALUES (1, -2, 1.5, 1.500, 2.5, true, 'abc', 'a', '\x00ff', '2024-02-29', '12:00:01.25', 'infinity', '1 month 2 seconds',
    'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{"a":  1}', '{"b": [1, "it''s"]}', '{1,NULL}', '{"a b",c}', '10.0.0.1/8', '101', '[1,5]', 'high',
    (1, 'x y'), 4, 77, 1.5);
INSERT INTO kinds (f) VALUES (false), (false);
ALTER TYPE mood RENAME VALUE 'high' TO 'top';
DELETE FROM kinds WHERE f;
DELETE FROM kinds;
INSERT INTO devices VALUES (20, 'outbox'); DELETE FROM devices WHERE id = 20;
INSERT INTO readings VALUES ('2024-01-02', 1, 7); UPDATE readings SET value = 8 WHERE value = 7;
UPDATE readings SET value = 9 WHERE value = 8; DELETE FROM readings WHERE value = 9;
INSERT INTO parts VALUES (1, 'a'), (11, 'b');
UPDATE parts SET id = 12 WHERE id = 1;
TRUNCATE high;
ALTER TABLE devices ADD site text DEFAULT 'north';
UPDATE devices SET "order" = 6 WHERE id = 2;
ALTER TABLE devices DROP "order"; INSERT INTO devices VALUES (9);
ALTER TABLE readings ALTER device TYPE bigint;
UPDATE readings SET value = 3 WHERE value = 2;
ALTER TABLE devices RENAME TO machines;
DELETE FROM machines WHERE id = 9;
ALTER PUBLICATION added ADD TABLE indexed;
INSERT INTO indexed VALUES (3, 'c');
TRUNCATE machines, readings; INSERT INTO readings VALUES ('2024-01-01', 1, 4);
CREATE TABLE brief (id numeric PRIMARY KEY, n integer); INSERT INTO brief VALUES (1.0, 1);
UPDATE brief SET n = 2;
DROP TABLE brief;
INSERT INTO machines VALUES (10);
