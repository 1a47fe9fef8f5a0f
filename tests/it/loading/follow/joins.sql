-- A tenant's aggregate of an aggregate stores the result of a join with a table that hides rows from the tenant. Others
-- have history, and call a function that fails for a superuser.
CREATE EXTENSION timescaledb;
CREATE ROLE ROLE_tenant; GRANT CREATE ON SCHEMA public TO ROLE_tenant;
CREATE TABLE devices (id int, name text); INSERT INTO devices VALUES (1, 'own'), (2, 'hidden'); GRANT SELECT ON devices TO ROLE_tenant;
SET ROLE ROLE_tenant;
CREATE TABLE readings (time timestamptz NOT NULL, device int); SELECT create_hypertable('readings', 'time');
INSERT INTO readings VALUES ('2024-01-01', 1), ('2024-01-01', 2);
CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 hour', time) AS hour, name, count(*) AS n FROM readings JOIN devices ON id = device GROUP BY 1, 2 WITH NO DATA;
RESET ROLE; ALTER TABLE devices ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON devices USING (id = 1); SET ROLE ROLE_tenant;
CALL refresh_continuous_aggregate('hourly', NULL, NULL);
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', hour), name, sum(n) FROM hourly GROUP BY 1, 2;
CREATE FUNCTION modest(n bigint) RETURNS bigint IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
    IF (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN RAISE 'called by a superuser'; END IF; RETURN n; END $$;
CREATE TABLE events (time timestamptz NOT NULL); SELECT create_hypertable('events', 'time');
INSERT INTO events VALUES ('2024-01-01'), ('2024-03-01'), ('2024-05-01');
CREATE MATERIALIZED VIEW kept WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time), modest(count(*)) FROM events GROUP BY 1;
CREATE MATERIALIZED VIEW live WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
    SELECT time_bucket('1 day', time), count(*) FROM events WHERE modest(1) = 1 GROUP BY 1;
SELECT drop_chunks('events', older_than => timestamptz '2024-02-01');
\succeeds : public.readings: 2 rows
\same TABLE daily
\same TABLE hourly
\same TABLE kept ORDER BY 1
