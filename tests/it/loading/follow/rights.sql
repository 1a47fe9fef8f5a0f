-- A tenant's function stands wherever an import could call it. It fails if it has a superuser's rights, or can get them back.
CREATE ROLE ROLE_tenant REPLICATION;
CREATE TABLE readings (who name, v text); INSERT INTO readings VALUES ('ROLE_tenant', 'own'), ('other', 'hidden');
ALTER TABLE readings ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON readings USING (who = current_user);
GRANT SELECT ON readings TO ROLE_tenant; GRANT CREATE ON SCHEMA public TO ROLE_tenant;
SET SESSION AUTHORIZATION ROLE_tenant;
CREATE FUNCTION is_mighty() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN BEGIN RESET ROLE; EXCEPTION WHEN insufficient_privilege
    THEN NULL; END; RETURN (SELECT rolsuper FROM pg_roles WHERE rolname = current_user); END $$;
CREATE FUNCTION modest(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN IF public.is_mighty()
    THEN RAISE 'called by a superuser'; END IF; RETURN n; END $$;
CREATE FUNCTION me() RETURNS text SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN RETURN current_user; END $$;
CREATE DOMAIN checked AS int CHECK (modest(VALUE) > 0);
CREATE TABLE own (a int DEFAULT modest(1) CHECK (modest(a) > 0), b checked);
CREATE INDEX ON own (modest(a));
CREATE TABLE computed (a int, b int GENERATED ALWAYS AS (modest(a)) STORED);
INSERT INTO own VALUES (1, 2); INSERT INTO computed VALUES (3);
CREATE VIEW constant AS SELECT modest(1);
CREATE MATERIALIZED VIEW mine AS SELECT v, me(), modest(1) FROM readings;
CREATE VIEW invoked WITH (security_invoker) AS TABLE readings;
RESET SESSION AUTHORIZATION;
\here CREATE ROLE bystander; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bystander, PUBLIC
\succeeds : public.computed: 1 rows
\equal
\same TABLE mine
\same SELECT me(), rolreplication FROM pg_roles WHERE rolname = 'ROLE_tenant'
\same SELECT conname, convalidated FROM pg_constraint WHERE conname IN ('own_a_check', 'checked_check') ORDER BY 1
\refused 42501 SET LOCAL ROLE bystander; TABLE own

-- The domain has its check by now.
SET SESSION AUTHORIZATION ROLE_tenant; CREATE TABLE later AS SELECT b FROM own; RESET SESSION AUTHORIZATION;
\succeeds : public.later: 1 rows

-- Rights that only this side has.
\here ALTER VIEW invoked RESET (security_invoker); CREATE POLICY wide ON readings USING (true)
REVOKE SELECT ON readings FROM ROLE_tenant;
\fails : differs: extra SELECT on table public.readings for ROLE_tenant
\printed differs: extra policy wide of public.readings
\printed differs: view public.invoked: security_invoker

-- A group is a superuser here. Its members do not join it, and so its restrictive policy would not hold for them.
CREATE ROLE ROLE_staff ROLE ROLE_tenant;
CREATE TABLE pay AS SELECT 1 AS n; GRANT SELECT ON pay TO ROLE_tenant; ALTER TABLE pay ENABLE ROW LEVEL SECURITY;
CREATE POLICY everybody ON pay USING (true); CREATE POLICY but_staff ON pay AS RESTRICTIVE TO ROLE_staff USING (false);
\here CREATE ROLE ROLE_staff SUPERUSER; GRANT pg_read_all_data TO bystander
\fails : left out: membership of ROLE_tenant in ROLE_staff
\refused 42501 SET LOCAL ROLE ROLE_tenant; TABLE pay
\refused 22012 SET LOCAL ROLE bystander; SELECT 1 / count(*) FROM pay

-- A role of the source has taken the name of another's table.
CREATE TABLE secrets AS SELECT 1 AS n;
\here CREATE TABLE secrets (n int); ALTER TABLE secrets OWNER TO ROLE_tenant
\fails : public.secrets of role ROLE_tenant has a name that the source uses
