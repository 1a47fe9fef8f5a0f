-- The users' objects in every catalog of the source, whatever their kind. `catalogs.rs` fills in the rows of all catalogs.
-- An object is harmless if queries and writes give the same results without it.
SELECT class::regclass::text AS catalog, id::text,
    CASE id WHEN 0 THEN 'entries of ' || class::regclass ELSE pg_describe_object(class, id, 0) END AS name,
    class::regclass::text ~ '^(pg_statistic_ext|pg_parameter_acl|_timescaledb_)'
        OR (class, id) IN (SELECT 'pg_class'::regclass, indexrelid FROM pg_index WHERE NOT indisunique OR NOT indisready)
        -- Only a statement that names the partition would use them.
        OR (class, id) IN (SELECT tableoid, oid FROM pg_policy) AS is_harmless
FROM (
    WITH RECURSIVE internal (class, id) AS (
        TABLE members
        UNION SELECT 'pg_class'::regclass, id FROM chunk_tables
        UNION SELECT tableoid, oid FROM pg_class WHERE relnamespace::regnamespace::text ~ '^_timescaledb_' AND relname ~ '^(_|compress_)'
        UNION SELECT tableoid, oid FROM pg_class WHERE relkind = 't'
        UNION SELECT tableoid, oid FROM pg_namespace WHERE nspname ~ '^pg_(toast|temp)'
        UNION SELECT classid, objid FROM pg_depend JOIN pg_namespace n ON (n.tableoid, n.oid) = (refclassid, refobjid) WHERE nspname ~ '^pg_temp'
        -- These are the data nodes of a multi-node source, and their user mappings.
        UNION SELECT classid, objid FROM pg_foreign_server s JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw
            JOIN pg_depend ON (refclassid, refobjid) IN ((s.tableoid, s.oid), (w.tableoid, w.oid)) WHERE fdwname = 'timescaledb_fdw'
        UNION SELECT t.tableoid, t.oid FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid WHERE pronamespace::regnamespace::text ~ '^_timescaledb_'
        UNION SELECT classid, objid FROM internal JOIN pg_depend ON (refclassid, refobjid) = (class, id) WHERE deptype IN ('a', 'i'))
    -- This also finds the objects of catalogs that the importer may not read.
    SELECT classid, objid FROM pg_depend WHERE objid >= 16384
    UNION {everything}
    EXCEPT TABLE internal
    -- These are parts of other objects.
    EXCEPT SELECT classid, objid FROM pg_depend WHERE deptype IN ('i', 'P') AND objsubid = 0
    EXCEPT SELECT tableoid, oid FROM pg_constraint WHERE coninhcount > 0 OR contype = 'n' AND convalidated
    EXCEPT SELECT tableoid, oid FROM pg_attrdef
    EXCEPT SELECT tableoid, oid FROM pg_operator WHERE oprcode::oid = 0
    -- The steps copy or name each of these.
    EXCEPT SELECT tableoid, oid FROM pg_class WHERE relispartition
    EXCEPT SELECT tableoid, oid FROM pg_extension
    EXCEPT SELECT classid, objid FROM pg_depend WHERE refclassid = 'pg_publication'::regclass
    EXCEPT SELECT tableoid, oid FROM pg_default_acl
) AS objects (class, id) ORDER BY 3
