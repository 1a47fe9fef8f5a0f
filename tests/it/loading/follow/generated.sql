-- The expression of a generated column changes at the source, but none of its values does.
CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 2 * n';
CREATE TABLE t (n int, name varchar(9), loud text GENERATED ALWAYS AS (upper(name) || '!') STORED, more int GENERATED ALWAYS AS (twice(n)) STORED);
INSERT INTO t VALUES (2, 'a');
\succeeds : public.t: 1 rows
\succeeds : was loaded before
ALTER TABLE t DROP more, ADD more int GENERATED ALWAYS AS (n * n) STORED;
\fails : differs: column public.t.more: it is generated as ((n * n)) at the source
\here ALTER TABLE t DROP more; ALTER TABLE t ADD more int GENERATED ALWAYS AS (n*n) STORED
\succeeds : was loaded before
\same INSERT INTO t VALUES (3, 'b') RETURNING *
