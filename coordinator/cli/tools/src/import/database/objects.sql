-- The user's own objects, ahead of every query: not the system's, not those of extensions, and no partitions or chunks, whose
-- rows come with their parent. $1 is the database that they go to; `source.rs` fills in what stands in braces.
WITH target AS (SELECT $1::text),
-- The collation here that sorts as the database does.
text_order (name) AS (SELECT {collation}::text),
-- The clauses that give a column the collation which it has at the source.
collate_clauses (id, clause) AS (
    SELECT oid, CASE WHEN collname <> 'default' THEN format(' COLLATE %s.%I', collnamespace::regnamespace, collname)
        WHEN name <> 'default' THEN format(' COLLATE %I', name) END
    FROM pg_collation, text_order),
members AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'),
roles AS (SELECT * FROM {roles} WHERE rolname !~ '^pg_'),
schemas AS (
    SELECT * FROM pg_namespace
    WHERE nspname !~ '^(pg_|_timescaledb_)' AND nspname <> 'information_schema' AND ('pg_namespace'::regclass, oid) NOT IN (TABLE members)),
chunk_tables (id) AS ({chunks}),
relations AS (
    SELECT c.*, nspname, format('%I.%I', nspname, relname) AS name FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'f', 'v', 'm', 'S') AND NOT relispartition AND ('pg_class'::regclass, c.oid) NOT IN (TABLE members)
        AND c.oid NOT IN (TABLE chunk_tables)),
functions AS (
    SELECT * FROM pg_proc WHERE pronamespace IN (SELECT oid FROM schemas) AND ('pg_proc'::regclass, oid) NOT IN (TABLE members)
        AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'i')),
types AS (
    SELECT * FROM pg_type t
    WHERE typnamespace IN (SELECT oid FROM schemas) AND ('pg_type'::regclass, oid) NOT IN (TABLE members)
        AND (typtype IN ('e', 'd', 'r') OR (SELECT relkind FROM pg_class WHERE oid = typrelid) = 'c')),
-- The roles whose code may run with the importer's rights.
trusted AS (SELECT oid FROM pg_roles WHERE rolsuper),
-- The checks that can do more than compute a value from the row, by themselves or through a user's function or domain.
active_checks AS (
    SELECT oid FROM pg_constraint k WHERE contype = 'c' AND (conbin::text ~ 'COERCETODOMAIN ' OR EXISTS (
        SELECT FROM regexp_matches(conbin::text, ':(?:op)?funcid (\d+)', 'g') AS call JOIN pg_proc p ON p.oid = call[1]::oid
        WHERE provolatile <> 'i' AND NOT EXISTS (SELECT FROM pg_operator WHERE oprcode = p.oid) OR p.oid IN (SELECT oid FROM functions)))),
-- The other checks of tables, and the foreign keys, if they are valid and their table's owner can validate them beside the writers.
late_constraints AS (
    SELECT k.oid FROM pg_constraint k JOIN relations c ON c.oid = conrelid
    WHERE contype IN ('c', 'f') AND conparentid = 0 AND convalidated AND k.oid NOT IN (TABLE active_checks)
        AND has_schema_privilege(relowner, relnamespace, 'USAGE')),
-- From PostgreSQL 16 on, each membership says whether it is inherited and allows SET ROLE.
memberships AS (
    SELECT format('membership of %I in %s', rolname, roleid::regrole) AS name, roleid, rolname, rolinherit, rolsuper,
        bool_or(admin_option) AS is_admin, bool_or(coalesce((to_jsonb(m) -> 'set_option')::boolean, true)) AS can_set,
        bool_or(coalesce((to_jsonb(m) -> 'inherit_option')::boolean, rolinherit)) AS inherits
    FROM pg_auth_members m JOIN roles r ON r.oid = member GROUP BY roleid, rolname, rolinherit, rolsuper)
