-- Objects that change neither rows nor rules are named, and the import succeeds.
CREATE TABLE t (id int, day int CHECK (day >= 0), v int DEFAULT 1, UNIQUE (id, day)) PARTITION BY RANGE (day);
CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10);
CREATE INDEX only_faster ON t1 (v);
CREATE STATISTICS correlated ON id, v FROM t;
CREATE TABLE former (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v int CONSTRAINT small CHECK (v < 9)) WITH (fillfactor = 70);
ALTER TABLE former RENAME TO plain;
ALTER TABLE plain REPLICA IDENTITY FULL;
CREATE PUBLICATION positive FOR TABLE plain WHERE (id > 0) WITH (publish = 'insert');
CREATE MATERIALIZED VIEW outdated AS SELECT count(*) AS n FROM t;
CREATE VIEW shown AS SELECT 1 AS n;
GRANT SELECT ON shown TO pg_monitor;
INSERT INTO t VALUES (1, 1, 1);
\succeeds : note: partitions of public.t
\printed note: index only_faster
\printed note: statistics object correlated
\printed note: storage options of public.plain
\printed note: rows of public.outdated
\same SELECT pubname, tablename, rowfilter IS NULL, relreplident FROM pg_publication_tables JOIN pg_class ON relname = tablename

-- Definitions that change between two runs.
CREATE OR REPLACE VIEW shown AS SELECT 2 AS n;
ALTER TABLE plain DROP CONSTRAINT small, ALTER v SET NOT NULL;
\fails : view public.shown: it has changed at the source
\printed differs: constraint small of public.plain
\printed differs: column public.plain.v: attnotnull
\here DROP VIEW shown; ALTER TABLE plain DROP CONSTRAINT small, ALTER v SET NOT NULL
\succeeds : was loaded before
\same SELECT n, has_table_privilege('pg_monitor', 'shown', 'SELECT') FROM shown

-- The rules of one partition, and kinds of objects that no step knows.
ALTER TABLE t1 ADD PRIMARY KEY (id), ADD CONSTRAINT not_bad CHECK (v > 0);
CREATE UNIQUE INDEX once_only ON t1 (v);
CREATE FUNCTION scaled() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.v = NEW.v * 10; RETURN NEW; END $$;
CREATE TRIGGER scaled BEFORE INSERT ON t1 FOR EACH ROW EXECUTE FUNCTION scaled();
CREATE TEXT SEARCH CONFIGURATION words (COPY = english);
CREATE COLLATION bytes FROM "C";
CREATE OPERATOR FAMILY kin USING btree;
CREATE FOREIGN DATA WRAPPER elsewhere;
CREATE TYPE pair AS (a int, b int); CREATE TABLE typed OF pair;
REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC;
\fails : left out: constraint t1_pkey on table t1
\printed left out: constraint not_bad on table t1
\printed left out: index once_only
\printed left out: trigger scaled on table t1
\printed left out: NOT NULL of t1.id
\printed left out: text search configuration words
\printed left out: collation bytes
\printed left out: operator family kin
\printed left out: foreign-data wrapper elsewhere
\printed differs: table public.typed: reloftype
\printed left out: REVOKE on function md5(text)
