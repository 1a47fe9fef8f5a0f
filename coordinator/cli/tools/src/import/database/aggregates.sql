-- The continuous aggregates, each after the one that it reads. `aggregates.rs` describes the columns.
SELECT c.name, format('%I.%I', raw.schema_name, raw.table_name) AS input, shown.columns, shown.states,
    (SELECT format('%I.%I', user_view_schema, user_view_name) FROM _timescaledb_catalog.continuous_agg
        WHERE mat_hypertable_id = raw.id) AS lower,
    quote_ident(bucket.column_name) AS bucket, stored, c.relowner::regrole::text AS owner,
    CASE WHEN NOT shown.has_bucket THEN 'it does not show its bucket'
        WHEN EXISTS (SELECT FROM pg_rewrite WHERE ev_class = direct::regclass AND ev_action::text ~ ':hasWindowFuncs true')
        THEN 'it has window functions' END AS obstacle,
    -- The query would run as the importer, so it must not reach the code of another role that is no superuser.
    CASE WHEN shown.has_bucket AND NOT EXISTS (
        WITH RECURSIVE used (class, id) AS (
            SELECT 'pg_class'::regclass::oid, direct::regclass::oid
            UNION
            SELECT refclassid, refobjid FROM used JOIN pg_rewrite r ON class = 'pg_class'::regclass AND ev_class = used.id
                JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid)
        SELECT FROM used JOIN (
            SELECT tableoid, oid, proowner FROM pg_proc
            UNION ALL SELECT tableoid, oid, oprowner FROM pg_operator
            UNION ALL SELECT tableoid, oid, typowner FROM pg_type WHERE typtype <> 'e') AS code (class, id, owner) USING (class, id)
            JOIN pg_roles r ON r.oid = owner
        WHERE NOT rolsuper AND rolname <> current_user)
    THEN direct END AS direct,
    -- The rest is for `history.sql`.
    own.id::text AS own_id, raw.id::text AS input_id, (definition ~ ' JOIN |\n +FROM .*,\n')::text AS has_join,
    EXISTS (SELECT FROM pg_rewrite r JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
        JOIN pg_proc p ON refclassid = 'pg_proc'::regclass AND p.oid = refobjid
        WHERE ev_class = direct::regclass AND provolatile <> 'i')::text AS has_mutable_call,
    coalesce(shown.count, 'NULL') AS count, coalesce(shown.count, shown.sum, 'NULL') AS weight,
    CASE WHEN bucket.column_type::text ~ 'int' THEN 'bucket' ELSE 'extract(epoch FROM bucket) * 1e6' END AS start,
    CASE WHEN time.column_type = 'uuid'::regtype THEN 'NULL' WHEN time.column_type::text ~ 'int' THEN format('min(%I)', time.column_name)
        ELSE format('extract(epoch FROM min(%I)) * 1e6', time.column_name) END AS first_time
FROM _timescaledb_catalog.continuous_agg a JOIN relations c ON (nspname, relname) = (user_view_schema, user_view_name)
    JOIN _timescaledb_catalog.hypertable own ON own.id = mat_hypertable_id
    JOIN _timescaledb_catalog.hypertable raw ON raw.id = raw_hypertable_id,
    LATERAL (SELECT * FROM _timescaledb_catalog.dimension WHERE hypertable_id = own.id ORDER BY id LIMIT 1) AS bucket,
    LATERAL (SELECT * FROM _timescaledb_catalog.dimension WHERE hypertable_id = raw.id ORDER BY id LIMIT 1) AS time,
    format('%I.%I', direct_view_schema, direct_view_name) AS direct, pg_get_viewdef(direct::regclass) AS definition,
    format('%I.%I', own.schema_name, own.table_name) AS materialized,
    LATERAL (
        SELECT string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE NOT is_state) AS columns,
            string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE is_state) AS states, bool_or(attname = bucket.column_name) AS has_bucket,
            min(name) FILTER (WHERE call[1] = 'count') AS count,
            min(name) FILTER (WHERE call[1] = 'sum' AND atttypid = ANY ('{int8, float4, float8, numeric}'::regtype[])) AS sum
        FROM pg_attribute CROSS JOIN quote_ident(attname) AS name
            LEFT JOIN regexp_matches(definition, '^ +(?:SELECT )?(count|sum)\([^()]*\) AS (.*[^,]),?$', 'gn') AS call ON call[2] = name,
            LATERAL (SELECT EXISTS (SELECT FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
                WHERE classid = 'pg_type'::regclass AND objid = atttypid AND extname = 'timescaledb_toolkit')) AS toolkit (is_state)
        WHERE attrelid = c.oid AND attnum > 0) AS shown,
    -- Aggregates from before TimescaleDB 2.7 store states, which only their view can read.
    concat(CASE WHEN EXISTS (SELECT attname, atttypid FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0
            EXCEPT SELECT attname, atttypid FROM pg_attribute WHERE attrelid = materialized::regclass) AND shown.has_bucket
        THEN format('(SELECT * FROM %s WHERE %I <= (SELECT max(%2$I) FROM %s))', c.name, bucket.column_name, materialized)
        ELSE materialized END) AS stored
ORDER BY own.id
