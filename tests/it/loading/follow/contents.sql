-- An import without --follow, whose source changes after its first snapshot.
CREATE TABLE updated AS SELECT generate_series(1, 5) AS n;
CREATE TABLE rewritten AS TABLE updated;
CREATE TABLE refilled AS TABLE updated;
CREATE SEQUENCE tickets;
\meanwhile UPDATE updated SET n = -n; ALTER TABLE rewritten ALTER n TYPE int USING n * 2; TRUNCATE refilled; INSERT INTO refilled VALUES (nextval('tickets'))
\said public.updated: 5 rows, after copying again
\equal
\same SELECT nextval('tickets')

-- A complete table is never written to again.
UPDATE updated SET n = -n;
\fails : differs: rows of public.updated
UPDATE updated SET n = -n;

-- Another type is fine as long as it loses nothing.
CREATE TABLE converted AS SELECT timestamp '2024-01-01' AS time, 0.123456789012::float8 AS v;
\here CREATE TABLE converted (time timestamptz, v real)
\fails : the values of "v" change when they are stored here
\here ALTER TABLE converted ALTER v TYPE float8
\succeeds : public.converted: 1 rows
\same SELECT v FROM converted
