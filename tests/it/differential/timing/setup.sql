-- The tables, readers and trigger functions of the test of timing.
CREATE TABLE parents (id int PRIMARY KEY, v bigint);
CREATE TABLE children (id int, parent int REFERENCES parents ON DELETE CASCADE ON UPDATE SET NULL);
CREATE TABLE calls (position bigint, name text, command text, seen bigint);
INSERT INTO parents VALUES (1, 0), (2, 0), (3, 0);
INSERT INTO children VALUES (1, 1), (2, 1), (3, 2), (4, 2), (5, 3);
CREATE VIEW effects AS SELECT 100 * (SELECT count(*) FROM calls) + (SELECT count(parent) FROM children) AS n;
CREATE VIEW families AS SELECT id, (SELECT count(*) FROM children WHERE parent = parents.id) AS size FROM parents;

CREATE FUNCTION stable_sql() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT n FROM effects';
CREATE FUNCTION stable_plpgsql() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM effects); END';
CREATE FUNCTION volatile_sql() RETURNS bigint LANGUAGE sql AS 'SELECT n FROM effects';
CREATE FUNCTION volatile_plpgsql() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM effects); END';
CREATE FUNCTION noted() RETURNS int LANGUAGE sql AS $$INSERT INTO calls SELECT n / 100, 'noted', '', n FROM effects RETURNING 1$$;

CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO calls SELECT n / 100, TG_NAME, TG_OP, n FROM effects;
    IF TG_OP = 'DELETE' THEN RETURN OLD; END IF;
    RETURN NEW;
END $$;
CREATE FUNCTION add_parent() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO parents SELECT NEW.parent WHERE NEW.parent IS NOT NULL ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;
CREATE FUNCTION add_row() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO parents VALUES (8, 0) ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$
