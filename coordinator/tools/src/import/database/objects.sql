-- The user's own objects, ahead of every query: not the system's, not those of extensions, and no partitions or chunks, whose
-- rows come with their parent. $1 is the database that they go to; `source.rs` fills in what stands in braces.
WITH target AS (SELECT $1::text),
members AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'),
roles AS (SELECT * FROM {roles} WHERE rolname !~ '^pg_'),
schemas AS (
    SELECT * FROM pg_namespace
    WHERE nspname !~ '^(pg_|_timescaledb_)' AND nspname <> 'information_schema' AND ('pg_namespace'::regclass, oid) NOT IN (TABLE members)),
relations AS (
    SELECT c.*, nspname, format('%I.%I', nspname, relname) AS name FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'f', 'v', 'm', 'S') AND NOT relispartition AND ('pg_class'::regclass, c.oid) NOT IN (TABLE members)
        AND c.oid NOT IN ({chunks})),
sequences AS (
    SELECT s.*, pg_sequence_last_value(seqrelid) IS NOT NULL AS called, substring(query_to_xml(
        format('SELECT last_value AS n FROM %s', seqrelid::regclass), false, true, '')::text FROM '<n>(.*)</n>') AS last
    FROM pg_sequence s JOIN relations c ON c.oid = seqrelid),
functions AS (
    SELECT * FROM pg_proc WHERE pronamespace IN (SELECT oid FROM schemas) AND ('pg_proc'::regclass, oid) NOT IN (TABLE members)
        AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'i')),
types AS (
    SELECT * FROM pg_type t
    WHERE typnamespace IN (SELECT oid FROM schemas) AND ('pg_type'::regclass, oid) NOT IN (TABLE members)
        AND (typtype IN ('e', 'd', 'r') OR (SELECT relkind FROM pg_class WHERE oid = typrelid) = 'c'))
