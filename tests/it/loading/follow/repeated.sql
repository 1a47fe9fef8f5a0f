-- The source changes between two runs, but its rows do not.
CREATE ROLE ROLE_app LOGIN PASSWORD 'first'; CREATE ROLE ROLE_kept LOGIN PASSWORD 'first'; CREATE ROLE ROLE_local LOGIN PASSWORD 'first';
DO $$ BEGIN EXECUTE format('GRANT CREATE ON DATABASE %1$I TO ROLE_app; ALTER ROLE ROLE_app IN DATABASE %1$I SET app.tenant = 1', current_database()); END $$;
ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT ON TABLES TO ROLE_app; ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT USAGE ON SEQUENCES TO ROLE_app;
CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY); CREATE SEQUENCE down INCREMENT -1; CREATE SEQUENCE ahead;
\here CREATE ROLE ROLE_local LOGIN PASSWORD 'ours'
\succeeds : public.t: 0 rows
\here ALTER ROLE ROLE_kept PASSWORD 'ours'; SELECT setval('ahead', 90)
ALTER ROLE ROLE_app PASSWORD 'second'; ALTER ROLE ROLE_local PASSWORD 'second';
DO $$ BEGIN EXECUTE format('ALTER ROLE ROLE_app IN DATABASE %I SET app.tenant = 2', current_database()); END $$;
SELECT nextval('t_id_seq'), setval('down', -50), setval('ahead', 50);
\succeeds : was loaded before
\login ROLE_app second
\login ROLE_kept ours
\login ROLE_local ours
SELECT setval('ahead', 90);
\same SELECT nextval('t_id_seq'), nextval('down'), nextval('ahead')
\same SELECT setconfig FROM pg_db_role_setting WHERE setrole = 'ROLE_app'::regrole

DO $$ BEGIN EXECUTE format('REVOKE CREATE ON DATABASE %1$I FROM ROLE_app; ALTER ROLE ROLE_app IN DATABASE %1$I RESET ALL', current_database()); END $$;
ALTER DEFAULT PRIVILEGES REVOKE INSERT ON TABLES FROM ROLE_app; ALTER DEFAULT PRIVILEGES IN SCHEMA public REVOKE USAGE ON SEQUENCES FROM ROLE_app;
-- Release 0.4 noted no digests.
\here UPDATE seriatim_imports SET rows = NULL WHERE target = 'role ROLE_app'
\fails : differs: extra CREATE on the database for ROLE_app
\printed on TABLES: grants is (SELECT for ROLE_app) at the source
\printed on SEQUENCES IN SCHEMA public: the source no longer has it
\printed differs: setting "app.tenant" of role ROLE_app
\printed note: definitions that release 0.4 or earlier has copied
