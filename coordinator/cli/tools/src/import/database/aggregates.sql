-- The continuous aggregates, each after the one that it reads. All texts but `obstacle` and `zone` are SQL.
--
-- TimescaleDB has renamed and moved the columns that describe a bucket, so they are read as JSON.
SELECT c.name, format('%I.%I', raw.schema_name, raw.table_name) AS input, root.name AS hypertable, c.relowner::regrole::text AS owner,
    (SELECT format('%I.%I', user_view_schema, user_view_name) FROM _timescaledb_catalog.continuous_agg
        WHERE mat_hypertable_id = raw.id) AS lower,
    -- The relation with the stored rows, its columns that can be copied, and the Toolkit's states, which cannot.
    stored, shown.columns, shown.states, quote_ident(bucket.column_name) AS bucket, obstacle,
    -- The view that computes the rows. It would run as the importer, so it must not reach the code of another role that is no superuser.
    -- The stored rows of a join are copied whatever it gives now, as long as they can be.
    CASE WHEN (NOT has_join OR obstacle IS NOT NULL OR shown.states IS NOT NULL) AND NOT EXISTS (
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
    THEN CASE WHEN shown.has_bucket THEN direct ELSE format('%I.%I', partial_view_schema, partial_view_name) END END AS query,
    -- The time zone in which the source's jobs refresh it, if that can matter.
    CASE WHEN calls.follows_zone OR has_offset THEN (SELECT reset_val FROM pg_settings WHERE name = 'TimeZone') END AS zone,
    -- Queries for the current time in the units of the invalidation logs. The second stands in where the first is missing or fails.
    CASE WHEN NOT is_integer THEN 'SELECT (extract(epoch FROM pg_catalog.now()) * 1e6)::bigint' ELSE (
        SELECT format('SELECT %I.%I()::bigint', root.integer_now_func_schema, root.integer_now_func)
        FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace JOIN pg_roles r ON r.oid = proowner
        WHERE (nspname, proname, pronargs) = (root.integer_now_func_schema, root.integer_now_func, 0) AND (rolsuper OR rolname = current_user))
    END AS now, format('SELECT pg_catalog.max(%I)::bigint FROM %s', root.column_name, root.name) AS newest,
    -- A plain one can be built before the source's roles and functions. It is built again when anything in its definition changes.
    NOT (has_join OR calls.is_mutable OR calls.has_routine OR obstacle IS NOT NULL OR shown.states IS NOT NULL
        OR (SELECT relrowsecurity FROM pg_class WHERE oid = root.name::regclass)
        OR pg_get_viewdef(direct::regclass) ~ 'time_bucket_ng') AS is_plain,
    (SELECT ROW(own.id, shown.columns, view_definition, materialized_only, compression_enabled, time.interval_length,
            (SELECT reset_val FROM pg_settings WHERE name = 'TimeZone'), ARRAY(
                SELECT config FROM timescaledb_information.jobs
                WHERE proc_name = 'policy_refresh_continuous_aggregate' AND config ->> 'mat_hypertable_id' = own.id::text ORDER BY job_id))::text
        FROM timescaledb_information.continuous_aggregates WHERE (view_schema, view_name) = (user_view_schema, user_view_name)) AS definition,
    bucket.column_name::text AS bucket_name, time.column_name::text AS input_name, bucket.column_type::text AS time_type,
    -- The rest is for `history.sql`, `marks.sql` and `window.sql`.
    own.id::text AS own_id, raw.id::text AS input_id, a.materialized_only::text AS is_materialized_only,
    is_distributed::text, stores_results::text, coalesce(time.interval_length, 86400000000)::text AS period,
    -- Any bucket of a multi-node source may be in its logs, so the rounding of floats must not count as a change there.
    CASE WHEN is_distributed AND NOT stores_results THEN coalesce(shown.unrounded, '') ELSE shown.columns END AS compared,
    coalesce(shown.repeatable, '') AS repeatable, coalesce(shown.magnitude, '0') AS magnitude,
    CASE WHEN calls.has_routine OR calls.has_float4 THEN '1e-4' ELSE '1e-9' END AS tolerance,
    start, finish,
    string_agg(format('SELECT %s, %s FROM (SELECT DISTINCT %I FROM %s) AS own (bucket)', start, finish, bucket.column_name, materialized), ' UNION ALL ')
        OVER (PARTITION BY raw.id) AS sibling_buckets,
    format(in_units, CASE WHEN is_integer THEN '(TABLE now) - span::numeric' ELSE 'now() - span::interval' END) AS time_before,
    format('SELECT DISTINCT %s%I%s FROM %I.%I', bucket_call[1], time.column_name, bucket_call[2], raw.schema_name, raw.table_name) AS input_buckets,
    -- The bucket of a time that is called `moment`, and is in the units of the invalidation logs.
    concat(bucket_call[1], CASE WHEN is_integer THEN 'moment' WHEN bucket.column_type = 'timestamptz'::regtype THEN from_units
        ELSE format('timezone(''UTC'', %s)', from_units) END, '::', bucket.column_type, bucket_call[2]) AS bucket_at_moment,
    -- Some releases move an entry here while a refresh works on it.
    coalesce(to_regclass('_timescaledb_catalog.continuous_aggs_materialization_ranges')::text,
        '_timescaledb_catalog.continuous_aggs_materialization_invalidation_log') AS pending
FROM _timescaledb_catalog.continuous_agg a JOIN relations c ON (nspname, relname) = (user_view_schema, user_view_name)
    JOIN _timescaledb_catalog.hypertable own ON own.id = mat_hypertable_id
    JOIN _timescaledb_catalog.hypertable raw ON raw.id = raw_hypertable_id,
    LATERAL (SELECT * FROM _timescaledb_catalog.dimension WHERE hypertable_id = own.id ORDER BY id LIMIT 1) AS bucket,
    LATERAL (SELECT * FROM _timescaledb_catalog.dimension WHERE hypertable_id = raw.id ORDER BY id LIMIT 1) AS time,
    LATERAL (
        WITH RECURSIVE below (id, depth) AS (
            SELECT raw.id, 0
            UNION ALL
            SELECT l.raw_hypertable_id, depth + 1 FROM below JOIN _timescaledb_catalog.continuous_agg l ON l.mat_hypertable_id = below.id)
        SELECT format('%I.%I', schema_name, table_name) AS name, d.*
        FROM below JOIN _timescaledb_catalog.hypertable USING (id) JOIN _timescaledb_catalog.dimension d ON hypertable_id = below.id
        ORDER BY depth DESC, d.id LIMIT 1) AS root,
    LATERAL (SELECT bucket.column_type = ANY ('{int2, int4, int8}'::regtype[])) AS kind (is_integer),
    concat(CASE WHEN is_integer THEN '(%s)::numeric' ELSE '(extract(epoch FROM %s) * 1e6)::numeric' END) AS in_units,
    concat('(timestamptz ''epoch'' + moment::float8 * interval ''1 microsecond'')') AS from_units,
    LATERAL (
        SELECT coalesce(f ->> 'bucket_width', (to_jsonb(a) ->> 'bucket_width') || CASE WHEN is_integer THEN '' ELSE ' microseconds' END),
            nullif(coalesce(f ->> 'bucket_timezone', f ->> 'timezone'), ''), nullif(coalesce(f ->> 'bucket_origin', f ->> 'origin'), ''),
            f ->> 'bucket_offset', f ->> 'bucket_offset' ~ 'day|mon|year'
        FROM (SELECT (SELECT to_jsonb(f) FROM _timescaledb_catalog.continuous_aggs_bucket_function f WHERE f.mat_hypertable_id = own.id)) AS described (f)
    ) AS form (width, bucket_zone, origin, bucket_offset, has_offset),
    concat(CASE WHEN is_integer THEN bucket.column_type::text ELSE 'interval' END) AS span_type,
    format('%L::%s', coalesce(bucket_offset, '0'), span_type) AS shift,
    format(in_units, 'bucket') AS start,
    format(in_units, CASE WHEN is_integer THEN format('bucket::numeric + %L', width)
        WHEN bucket.column_type <> 'timestamptz'::regtype THEN format('bucket - %1$s + %2$L::interval + %1$s', shift, width)
        WHEN bucket_zone IS NULL THEN format('timezone(''UTC'', timezone(''UTC'', bucket - %1$s) + %2$L::interval) + %1$s', shift, width)
        ELSE format('timezone(%3$L, timezone(%3$L, bucket) - %1$s + %2$L::interval + %1$s)', shift, width, bucket_zone) END) AS finish,
    -- What stands before and after the time column in a call of `time_bucket`.
    LATERAL (
        SELECT ARRAY[format('%s.time_bucket(%L::%s, ', extnamespace::regnamespace, width, span_type),
            concat(', timezone => ' || quote_literal(bucket_zone), ', origin => ' || quote_literal(origin) || '::' || bucket.column_type::text,
                CASE WHEN bucket_offset IS NOT NULL THEN ', "offset" => ' || shift END, ')')]
        FROM pg_extension WHERE extname = 'timescaledb') AS parts (bucket_call),
    format('%I.%I', direct_view_schema, direct_view_name) AS direct, format('%I.%I', own.schema_name, own.table_name) AS materialized,
    LATERAL (
        SELECT ev_action::text, ev_action::text ~ 'JOINEXPR |:fromlist \(\{RANGETBLREF :rtindex \d+\} \{'
        FROM pg_rewrite WHERE ev_class = direct::regclass) AS rule (tree, has_join),
    -- The server counts a built-in function as mutable if it reads the clock or the session, and not if it only formats a value.
    LATERAL (
        SELECT coalesce(bool_or(is_routine), false) AS has_routine, bool_or(prokind = 'a' AND prorettype = 'float4'::regtype) AS has_float4,
            coalesce(bool_or(provolatile = 'v' OR provolatile = 's' AND (is_routine OR pronargs = 0 OR proname = 'current_setting')), false)
                OR tree ~ 'SQLVALUEFUNCTION ' AS is_mutable,
            bool_or(provolatile <> 'i') OR tree ~ 'COERCEVIAIO ' AS follows_zone
        FROM regexp_matches(tree, ':(?:(?:op)?funcid|aggfnoid) (\d+)', 'g') AS call JOIN pg_proc p ON p.oid = call[1]::oid,
            LATERAL (SELECT p.oid IN (SELECT oid FROM functions)) AS own (is_routine)) AS calls,
    -- A column is repeatable if the order of the rows cannot change it. Of the others, sums of floats are at least close.
    LATERAL (
        SELECT string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE NOT is_state) AS columns,
            string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE is_state) AS states, bool_or(attname = bucket.column_name) AS has_bucket,
            string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE NOT is_state AND is_repeatable IS NOT FALSE) AS repeatable,
            string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE NOT is_state AND is_rounded IS NOT TRUE) AS unrounded,
            string_agg(format('coalesce(abs(%s::float8), 0)', name), ' + ') FILTER (WHERE is_rounded) AS magnitude
        FROM pg_attribute, quote_ident(attname) AS name,
            LATERAL (SELECT EXISTS (SELECT FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
                WHERE classid = 'pg_type'::regclass AND objid = atttypid AND extname = 'timescaledb_toolkit')) AS toolkit (is_state),
            LATERAL (SELECT (SELECT part FROM regexp_split_to_table(tree, ' :resname (?!<>)') WITH ORDINALITY AS parts (part, number)
                WHERE part LIKE '%:resno ' || attnum ORDER BY number DESC LIMIT 1)) AS target (expression),
            LATERAL (
                SELECT bool_and(pronamespace = 'pg_catalog'::regnamespace), bool_and(pronamespace = 'pg_catalog'::regnamespace
                    AND (proname ~ '^(count|min|max|every|bool_|bit_|percentile_)'
                        OR proname IN ('sum', 'avg') AND prorettype <> ALL ('{float4, float8}'::regtype[])))
                FROM regexp_matches(expression, ':aggfnoid (\d+)', 'g') AS call JOIN pg_proc p ON p.oid = call[1]::oid
            ) AS aggregates (is_built_in, is_repeatable),
            LATERAL (SELECT NOT is_repeatable AND is_built_in AND atttypid = ANY ('{int4, int8, float4, float8, numeric}'::regtype[])
                AND (calls.has_routine OR expression !~ 'FUNCEXPR ')) AS floats (is_rounded)
        WHERE attrelid = c.oid AND attnum > 0) AS shown,
    LATERAL (SELECT coalesce(to_jsonb(raw) ->> 'replication_factor', '0')::integer > 0,
        has_join OR calls.is_mutable OR (a.materialized_only AND calls.has_routine)) AS traits (is_distributed, stores_results),
    LATERAL (SELECT CASE WHEN NOT shown.has_bucket THEN 'it does not show its bucket'
        WHEN tree ~ ':hasWindowFuncs true' THEN 'it has window functions' END) AS limits (obstacle),
    -- Aggregates from before TimescaleDB 2.7 store states, which only their view can read.
    concat(CASE WHEN EXISTS (SELECT attname, atttypid FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0
            EXCEPT SELECT attname, atttypid FROM pg_attribute WHERE attrelid = materialized::regclass) AND shown.has_bucket
        THEN format('(SELECT * FROM %s WHERE %I <= (SELECT max(%2$I) FROM %s))', c.name, bucket.column_name, materialized)
        ELSE materialized END) AS stored
ORDER BY own.id
