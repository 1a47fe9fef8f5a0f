-- Who owns and may use what, then what runs with these rights, and the jobs. `steps.rs` says what a query gives.

-- step: owners of relations, vital
SELECT format('owner of %s', c.name), c.name, ARRAY[format('ALTER %s %s OWNER TO %s',
    CASE relkind WHEN 'S' THEN 'SEQUENCE' WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'TABLE' END, c.name, relowner::regrole)], NULL
FROM relations c
WHERE relkind <> 'S' OR NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype IN ('a', 'i'))
ORDER BY c.oid;

-- step: other owners
SELECT format('owner of schema %I', nspname), NULL, ARRAY[format('ALTER SCHEMA %I OWNER TO %s', nspname, nspowner::regrole)], NULL
FROM schemas WHERE nspname <> 'public' OR nspowner IN (SELECT oid FROM roles WHERE NOT rolsuper)
UNION ALL
SELECT format('owner of function %s', oid::regprocedure), NULL, ARRAY[format('ALTER %s %s OWNER TO %s',
    CASE prokind WHEN 'p' THEN 'PROCEDURE' ELSE 'FUNCTION' END, oid::regprocedure, proowner::regrole)], NULL
FROM functions WHERE prokind <> 'w'
UNION ALL
SELECT format('owner of operator %s', oid::regoperator), NULL, ARRAY[format('ALTER OPERATOR %s OWNER TO %s', oid::regoperator, oprowner::regrole)], NULL
FROM pg_operator WHERE oprnamespace IN (SELECT oid FROM schemas) AND oprcode::oid <> 0 AND (tableoid, oid) NOT IN (TABLE members)
UNION ALL
SELECT format('owner of type %s', oid::regtype), NULL, ARRAY[format('ALTER %s %s OWNER TO %s',
    CASE typtype WHEN 'd' THEN 'DOMAIN' ELSE 'TYPE' END, oid::regtype, typowner::regrole)], NULL
FROM types;

-- step: revoked privileges
-- What PUBLIC has by default stays revoked even if a grant on the same object is refused.
SELECT format('REVOKE %s on %s', privilege, object), NULL, ARRAY[format('REVOKE %s ON %s FROM PUBLIC', privilege, object)], NULL FROM (
    SELECT 'SCHEMA public', '{CREATE, USAGE}'::text[], coalesce((SELECT nspacl FROM schemas WHERE nspname = 'public'), '{}')
    UNION ALL SELECT format('DATABASE %I', (TABLE target)), '{CONNECT, TEMPORARY}', datacl FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT format('ROUTINE %s', oid::regprocedure), '{EXECUTE}', proacl FROM functions
    UNION ALL SELECT format('TYPE %s', oid::regtype), '{USAGE}', typacl FROM types
) AS objects (object, privileges, acl), unnest(privileges) AS privilege
WHERE acl IS NOT NULL AND privilege NOT IN (SELECT privilege_type FROM aclexplode(nullif(acl, '{}')) WHERE grantee = 0) ORDER BY 1;

-- step: privileges
SELECT format('privileges on %s', object), relation, format('REVOKE ALL ON %s FROM PUBLIC', object) || array_remove(array_agg(
    CASE WHEN grantee <> owner THEN format('GRANT %s%s ON %s TO %s%s', privilege_type, columns, object,
        CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END) END), NULL),
    NULL
FROM (
    SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || name, name, '', relowner, relacl FROM relations
    UNION ALL
    SELECT 'TABLE ' || name, name, format(' (%I)', attname), relowner, attacl
    FROM relations c JOIN pg_attribute ON attrelid = c.oid WHERE attnum > 0 AND NOT attisdropped
    UNION ALL
    SELECT format('SCHEMA %I', nspname), NULL, '', nspowner, nspacl FROM schemas
    UNION ALL
    SELECT format('%s %s', CASE prokind WHEN 'p' THEN 'PROCEDURE' ELSE 'FUNCTION' END, oid::regprocedure), NULL, '', proowner, proacl
    FROM functions WHERE prokind <> 'w'
    UNION ALL
    SELECT format('TYPE %s', oid::regtype), NULL, '', typowner, typacl FROM pg_type
    WHERE oid IN (SELECT oid FROM types) OR typrelid IN (SELECT oid FROM relations) OR typtype = 'm' AND typnamespace IN (SELECT oid FROM schemas)
) AS objects (object, relation, columns, owner, acl) LEFT JOIN LATERAL aclexplode(nullif(acl, '{}')) ON privilege_type <> 'MAINTAIN'
WHERE acl IS NOT NULL GROUP BY object, relation ORDER BY 1;

-- step: functions that run as their owners, tracked
SELECT format('SECURITY DEFINER of %s', name), NULL, ARRAY[pg_get_functiondef(oid), format('ALTER ROUTINE %s OWNER TO %s', name, proowner::regrole)], NULL,
    ARRAY[format('function %s', name), format('REVOKE EXECUTE on ROUTINE %s', name)] AS needs
FROM functions, CAST(oid AS regprocedure) AS name WHERE prosecdef ORDER BY oid;

-- step: privileges on the database, tracked
SELECT 'privileges on the database', NULL, format('REVOKE ALL ON DATABASE %I FROM PUBLIC', (TABLE target)) || array_agg(
    format('GRANT %s ON DATABASE %I TO %s', privilege_type, (TABLE target), CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)),
    NULL
FROM pg_database, aclexplode(datacl) WHERE datname = current_database() GROUP BY datname;

-- step: default privileges, tracked
SELECT format('default privileges of %s on %s%s', defaclrole::regrole, kind, place), NULL,
    format('ALTER DEFAULT PRIVILEGES FOR ROLE %s%s REVOKE ALL ON %s FROM PUBLIC', defaclrole::regrole, place, kind) || ARRAY(
        SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s%s GRANT %s ON %s TO %s', defaclrole::regrole, place, privilege_type, kind,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
        FROM aclexplode(nullif(defaclacl, '{}')) WHERE grantee <> defaclrole AND privilege_type <> 'MAINTAIN'), NULL
FROM pg_default_acl, LATERAL (SELECT
    CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES'
        WHEN 'n' THEN 'SCHEMAS' WHEN 'L' THEN 'LARGE OBJECTS' END,
    CASE WHEN defaclnamespace <> 0 THEN ' IN SCHEMA ' || defaclnamespace::regnamespace END) AS names (kind, place)
ORDER BY 1;

-- step: settings of roles, tracked
SELECT format('setting %I of role %I%s', name, rolname, CASE WHEN setdatabase <> 0 THEN ' in this database' END), NULL, ARRAY[
    format('ALTER ROLE %I%s SET %s = %s', rolname, CASE WHEN setdatabase <> 0 THEN format(' IN DATABASE %I', (TABLE target)) END,
        (SELECT string_agg(quote_ident(part), '.') FROM unnest(string_to_array(name, '.')) AS part), CASE name
        WHEN 'search_path' THEN (SELECT string_agg(quote_ident(btrim(part, ' "')), ', ') FROM unnest(string_to_array(value, ',')) AS part)
        ELSE quote_literal(value) END)], NULL
FROM pg_db_role_setting JOIN roles r ON r.oid = setrole, unnest(setconfig) AS setting,
    split_part(setting, '=', 1) AS name, substr(setting, length(name) + 2) AS value
WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) ORDER BY 1;

-- step: publications, optional, tracked
SELECT format('publication %I', pubname), NULL, ARRAY[format('CREATE PUBLICATION %I%s WITH (publish = %L, publish_via_partition_root = %s)', pubname,
    ' FOR ' || CASE WHEN puballtables THEN 'ALL TABLES' ELSE (SELECT string_agg(part, ', ' ORDER BY part) FROM (
        SELECT format('TABLE %s%s%s', prrelid::regclass,
            (SELECT ' (' || string_agg(quote_ident(attname), ', ' ORDER BY attnum) || ')' FROM pg_attribute WHERE attrelid = prrelid AND attnum = ANY (prattrs)),
            ' WHERE (' || pg_get_expr(prqual, prrelid) || ')')
        FROM pg_publication_rel WHERE prpubid = p.oid
        UNION ALL
        SELECT 'TABLES IN SCHEMA ' || schema.refobjid::regnamespace FROM pg_depend own JOIN pg_depend schema USING (classid, objid)
        WHERE (own.refclassid, own.refobjid) = (p.tableoid, p.oid) AND schema.refclassid = 'pg_namespace'::regclass) AS parts (part)) END,
    concat_ws(', ', CASE WHEN pubinsert THEN 'insert' END, CASE WHEN pubupdate THEN 'update' END, CASE WHEN pubdelete THEN 'delete' END,
        CASE WHEN pubtruncate THEN 'truncate' END), pubviaroot::text),
    format('ALTER PUBLICATION %I OWNER TO %s', pubname, pubowner::regrole)], NULL
-- Before PostgreSQL 15, the subquery finds these columns here.
FROM pg_publication p, (SELECT NULL::int2[], NULL::pg_node_tree) AS older (prattrs, prqual) ORDER BY 1;

-- step: active checks, optional
-- One that stays NOT VALID still holds for new rows, and the old rows are the source's.
SELECT format('validation of %s', step), c.name, ARRAY[format('ALTER %s %s VALIDATE CONSTRAINT %I',
        CASE WHEN c.oid IS NULL THEN 'DOMAIN' ELSE 'TABLE' END, subject, conname)], NULL,
    ARRAY[step] AS needs, CASE WHEN owner NOT IN (TABLE trusted) THEN owner::regrole END AS actor
FROM pg_constraint k LEFT JOIN relations c ON c.oid = conrelid LEFT JOIN types t ON t.oid = contypid,
    coalesce(c.name, t.oid::regtype::text) AS subject, coalesce(relowner, typowner) AS owner, format('constraint %I of %s', conname, subject) AS step
WHERE convalidated AND k.oid IN (TABLE active_checks) AND subject IS NOT NULL ORDER BY k.oid;

-- step: aggregates of aggregates, vital, timescaledb
-- They may store what the lower one has joined, which depends on the owners' rights.
SELECT format('buckets of %s', c.name), c.name, ARRAY[format('CALL pg_catalog.refresh_continuous_aggregate(%L, NULL, NULL)', c.name)], NULL,
    ARRAY[format('%I.%I', lower.user_view_schema, lower.user_view_name)] AS needs, CASE WHEN relowner NOT IN (TABLE trusted) THEN relowner::regrole END AS actor
FROM _timescaledb_catalog.continuous_agg a JOIN _timescaledb_catalog.continuous_agg lower ON lower.mat_hypertable_id = a.raw_hypertable_id
    JOIN relations c ON (nspname, relname) = (a.user_view_schema, a.user_view_name)
ORDER BY a.mat_hypertable_id;

-- step: rows of materialized views
-- The server computes them as their owners.
SELECT format('rows of %s', c.name), c.name, ARRAY[format('REFRESH MATERIALIZED VIEW %s', c.name)], NULL, ARRAY(
    WITH RECURSIVE inputs (id) AS (
        SELECT c.oid
        UNION
        SELECT refobjid FROM inputs JOIN pg_rewrite r ON ev_class = id JOIN pg_depend ON (classid, objid) = (r.tableoid, r.oid)
        WHERE refclassid = 'pg_class'::regclass)
    SELECT name FROM relations JOIN inputs ON id = oid) AS needs
FROM relations c WHERE relkind = 'm' AND relispopulated ORDER BY c.oid;

-- step: jobs, timescaledb
-- A job keeps the source's schedule. One that can delete is also paused, in the transaction that adds it. A refresh policy cannot:
-- it keeps the buckets of dropped chunks. A server of release 0.4 has no reminder of paused jobs.
SELECT format('job %s (%s%s)', job_id, proc_name, ' of ' || c.name), c.name, ARRAY['DO ' || quote_literal('DECLARE id integer; BEGIN ' || addition
    || format('; PERFORM pg_catalog.alter_job(id, scheduled => %s, max_runtime => %L, max_retries => %s, retry_period => %L%s); ',
        (is_running AND NOT can_delete)::text, max_runtime, max_retries, retry_period, concat(
            CASE WHEN isfinite(next_start) THEN format(', next_start => %L', next_start) END,
            CASE WHEN is_custom THEN ', check_config => ' || quote_literal(quote_ident(more ->> 'check_schema') || '.' || quote_ident(more ->> 'check_name')) END))
    || CASE WHEN is_running AND can_delete THEN
        'BEGIN PERFORM seriatim.pause_job(id, ''an import''); EXCEPTION WHEN undefined_function THEN NULL; END; ' ELSE '' END
    || 'END')], NULL
FROM timescaledb_information.jobs j
    LEFT JOIN timescaledb_information.continuous_aggregates a
        ON (materialization_hypertable_schema, materialization_hypertable_name) = (j.hypertable_schema, j.hypertable_name)
    LEFT JOIN relations c ON (nspname, relname) = (coalesce(view_schema, j.hypertable_schema), coalesce(view_name, j.hypertable_name)),
    LATERAL (SELECT to_jsonb(b) FROM _timescaledb_config.bgw_job b WHERE id = job_id) AS newer (more),
    concat(', initial_start => ' || quote_literal(more ->> 'initial_start'), ', timezone => ' || quote_literal(more ->> 'timezone')) AS start,
    LATERAL (SELECT jsonb_object_agg(key, CASE jsonb_typeof(value) WHEN 'string' THEN 'interval ' || quote_literal(value #>> '{}')
        WHEN 'number' THEN value::text END) FROM jsonb_each(CASE jsonb_typeof(config) WHEN 'object' THEN config END)) AS spans (spans),
    LATERAL (SELECT proc_schema !~ '^_timescaledb_' AND proc_name <> 'policy_movechunk_to_s3') AS kind (is_custom),
    LATERAL (SELECT scheduled AND next_start IS DISTINCT FROM 'infinity', is_custom OR proc_name = 'policy_retention') AS state (is_running, can_delete),
    LATERAL (SELECT CASE
        WHEN is_custom THEN format('SET LOCAL ROLE %s; id := pg_catalog.add_job(%L, %L, config => %L%s%s%s); RESET ROLE', j.owner,
            format('%I.%I', proc_schema, proc_name), schedule_interval, config, start, ', fixed_schedule => ' || (more ->> 'fixed_schedule'),
            ', job_name => ' || quote_literal(nullif(regexp_replace(application_name, ' \[\d+\]$', ''), 'User-Defined Action')))
        WHEN proc_name = 'policy_refresh_continuous_aggregate' THEN format('id := pg_catalog.add_continuous_aggregate_policy(%L, %s, %s, %L%s)',
            c.name, coalesce(spans ->> 'start_offset', 'NULL'), coalesce(spans ->> 'end_offset', 'NULL'), schedule_interval, start)
        ELSE (SELECT format('id := pg_catalog.%s(%L, %s, schedule_interval => %L%s)', adder, c.name, spans ->> age, schedule_interval, start)
            FROM (VALUES ('policy_retention', 'add_retention_policy', 'drop_after'), ('policy_compression', 'add_compression_policy', 'compress_after'),
                ('policy_movechunk_to_s3', 'add_tiering_policy', 'move_after')) AS policies (policy, adder, age)
            WHERE policy = proc_name AND spans ? age) END) AS first (addition)
WHERE job_id >= 1000 ORDER BY job_id;

-- step: jobs of pg_cron, pg_cron
-- A command can delete, so its job is paused.
SELECT format('job %s of pg_cron', jobid), NULL, ARRAY[
    format('SET LOCAL cron.timezone = %L', coalesce(current_setting('cron.timezone', true), 'UTC')),
    format(CASE WHEN active THEN 'SELECT seriatim.pause_job(%s::integer, ''an import'')' ELSE 'SELECT %s' END,
        format('cron.schedule_in_database(%L::text, %L::text, %L::text, pg_catalog.current_database()::text, %L::text, false)',
            coalesce(jobname::text, 'job ' || jobid), schedule, command, username))],
    CASE WHEN database <> current_database() THEN 'it runs in another database' END
FROM cron.job ORDER BY jobid;

-- step: hidden jobs of pg_cron
SELECT 'the jobs of pg_cron', NULL, '{}'::text[], 'only a superuser sees them all'
FROM pg_extension WHERE extname = 'pg_cron' AND NOT current_setting('is_superuser')::bool;
