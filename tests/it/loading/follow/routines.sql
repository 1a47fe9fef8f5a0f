-- Rows name a function, whose OUT parameter comes first.
CREATE FUNCTION twice(OUT doubled int, n int) LANGUAGE sql AS 'SELECT n * 2';
CREATE FUNCTION unnamed(INOUT int, OUT int) LANGUAGE sql AS 'SELECT 1, 2';
CREATE TABLE handlers AS SELECT 'twice'::regproc AS name, ARRAY['twice(int)'::regprocedure] AS signatures;
\succeeds : public.handlers: 1 rows
\same SELECT name::text, signatures::text, twice(n => 2) FROM handlers

-- Views follow the rows, so a row that names one needs a second run.
CREATE VIEW shown AS SELECT 1 AS n; CREATE TABLE watched AS SELECT 'shown'::regclass AS relation;
\fails : left out: rows of public.watched
\succeeds : public.watched: 1 rows
\same SELECT relation::text FROM watched
