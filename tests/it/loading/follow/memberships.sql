-- From PostgreSQL 16 on, memberships and CREATEROLE can be narrower than they are here.
CREATE ROLE ROLE_staff; CREATE ROLE ROLE_member IN ROLE ROLE_staff;
CREATE TABLE pay (n int PRIMARY KEY, doubled int GENERATED ALWAYS AS (n * 2) VIRTUAL); INSERT INTO pay VALUES (1); GRANT ALL ON pay TO ROLE_staff;
\succeeds : note: grants of MAINTAIN
\equal
\same SELECT has_table_privilege('ROLE_member', 'pay', 'SELECT')

CREATE ROLE ROLE_aloof; GRANT ROLE_staff TO ROLE_aloof WITH INHERIT FALSE;
CREATE ROLE ROLE_heir; GRANT ROLE_staff TO ROLE_heir WITH SET FALSE;
CREATE ROLE ROLE_maker CREATEROLE; SET ROLE ROLE_maker; CREATE ROLE ROLE_made; RESET ROLE;
CREATE TABLE plans AS SELECT 1 AS n; GRANT SELECT ON plans TO ROLE_heir; ALTER TABLE plans ENABLE ROW LEVEL SECURITY;
CREATE POLICY everybody ON plans USING (true); CREATE POLICY but_staff ON plans AS RESTRICTIVE TO ROLE_staff USING (false);
\fails : left out: CREATEROLE of role ROLE_maker
\printed left out: membership of ROLE_aloof in ROLE_staff
\printed left out: membership of ROLE_heir in ROLE_staff
\printed left out: membership of ROLE_maker in ROLE_made
\same SELECT has_table_privilege('ROLE_aloof', 'pay', 'SELECT'), pg_has_role('ROLE_maker', 'ROLE_made', 'USAGE')
\refused 42501 SET LOCAL SESSION AUTHORIZATION ROLE_heir; SET LOCAL ROLE ROLE_staff
\refused 42501 SET LOCAL ROLE ROLE_maker; GRANT ROLE_staff TO ROLE_maker
\refused 42501 SET LOCAL ROLE ROLE_heir; TABLE plans

-- These roles would make every later import from this server fail.
DROP TABLE pay, plans; DROP ROLE ROLE_aloof, ROLE_heir, ROLE_made, ROLE_maker;
