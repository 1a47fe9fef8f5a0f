-- A generated column needs a role's function before the rows, and a composite type changes without a change of its texts' form.
CREATE ROLE ROLE_author;
CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 2 * n';
CREATE FUNCTION fourfold(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT twice(twice(n))';
ALTER FUNCTION fourfold OWNER TO ROLE_author;
CREATE TABLE computed (id int PRIMARY KEY, v int GENERATED ALWAYS AS (fourfold(id)) STORED);
CREATE TYPE c AS (x int, y int); CREATE TABLE t (id int PRIMARY KEY, c c);
INSERT INTO t VALUES (1, '(1,2)'); INSERT INTO computed VALUES (1);
\follow
\equal
INSERT INTO computed VALUES (2); UPDATE computed SET id = 3 WHERE id = 1;
\applied

ALTER TYPE c DROP ATTRIBUTE x, ADD ATTRIBUTE z int; INSERT INTO t (id, c.y, c.z) VALUES (2, 20, 30);
\fails --finish: differs: type c: fields
\slots 1
\here DROP TABLE t; ALTER TYPE c DROP ATTRIBUTE x, ADD ATTRIBUTE z int
\succeeds --finish: public.t: 2 rows
\same SELECT (c).y FROM t ORDER BY id
\equal
