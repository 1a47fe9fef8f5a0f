-- What release 0.5.0 has run for `spellings.tar.gz`, in one process that was then killed.
CREATE TABLE bits (n integer, u integer DEFAULT 6 XOR 3, label text CHECK (NOT label == 'bad'));
INSERT INTO bits (n, label) VALUE (1, 'a1'), (2, 'b2');
CREATE ROLE reader;
GRANT SELECT ON bits TO reader;
ALTER TABLE bits ENABLE ROW LEVEL SECURITY;
CREATE POLICY odd ON bits USING (n XOR 1 == 0);
CREATE VIEW spelled AS SELECT 7days, 4 & b.n XOR 7 AS x, u&"m" AS masked, label OPERATOR(pg_catalog.~) '^a' || b.n AS matches
    FROM bits b SAMPLE (100) LEFT JOIN (VALUES (3)) v (m) WHERE b.n == 1;
CREATE FUNCTION in_sql(u integer, m integer) RETURNS text LANGUAGE sql AS $$
    SELECT concat_ws(' ', days, 4 & u XOR 7, u&"m", 'a1' OPERATOR(pg_catalog.~) '^a' || m, count(*))
    FROM (SELECT 7days) d JOIN (SELECT n FROM bits b SAMPLE (100)) b JOIN (VALUES (7)) v (k) ON k == days GROUP BY days $$;
CREATE FUNCTION standard(a integer) RETURNS boolean LANGUAGE sql RETURN a XOR 1 == 0;
CREATE PROCEDURE add_bits(a integer) LANGUAGE sql AS $$ INSERT OR IGNORE INTO bits (n, label) VALUE (a, 'c3') $$;
CREATE FUNCTION in_block(a integer) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    xor integer := a XOR 1;
BEGIN
    CREATE OR REPLACE TEMP TABLE scratch (id integer AUTO_INCREMENT, v integer) ENGINE = InnoDB;
    CREATE TEMP MATERIALIZED VIEW IF NOT EXISTS doubled AS SELECT 2 * v AS v FROM scratch;
    FOR i IN 1..xor XOR 1 LOOP
        INSERT INTO scratch (v) VALUE (i);
    END LOOP;
    IF xor == 5 THEN
        SELECT sum(v) XOR 1 INTO a FROM doubled JOIN bits;
    END IF;
    DROP TABLE scratch CASCADE;
    RETURN a;
END $$;
CREATE FUNCTION by_types(label text, n bigint) RETURNS text LANGUAGE sql AS $$
    SELECT concat_ws(' ', coalesce(label, n) + 1, n::boolean, list_append(ARRAY[1], 2)) $$;
