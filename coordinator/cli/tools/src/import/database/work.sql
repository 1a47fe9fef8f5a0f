-- What runs with the owners' rights: checks, refreshes and jobs. `steps.rs` says what a query gives.

-- step: active checks, optional
-- One that stays NOT VALID still holds for new rows, and the old rows are the source's.
SELECT format('validation of %s', step), c.name, ARRAY[format('ALTER %s %s VALIDATE CONSTRAINT %I',
        CASE WHEN c.oid IS NULL THEN 'DOMAIN' ELSE 'TABLE' END, subject, conname)], NULL,
    ARRAY[step] AS needs, CASE WHEN owner NOT IN (TABLE trusted) THEN owner::regrole END AS actor
FROM pg_constraint k LEFT JOIN relations c ON c.oid = conrelid LEFT JOIN types t ON t.oid = contypid,
    coalesce(c.name, t.oid::regtype::text) AS subject, coalesce(relowner, typowner) AS owner, format('constraint %I of %s', conname, subject) AS step
WHERE convalidated AND k.oid IN (TABLE active_checks) AND subject IS NOT NULL ORDER BY k.oid;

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
-- it keeps the buckets of dropped chunks.
SELECT format('job %s (%s%s)', job_id, proc_name, ' of ' || c.name), c.name, ARRAY['DO ' || quote_literal('DECLARE id integer; BEGIN ' || addition
    || format('; PERFORM pg_catalog.alter_job(id, scheduled => %s, max_runtime => %L, max_retries => %s, retry_period => %L%s); ',
        (is_running AND NOT can_delete)::text, max_runtime, max_retries, retry_period, concat(
            CASE WHEN isfinite(next_start) THEN format(', next_start => %L', next_start) END,
            CASE WHEN is_custom THEN ', check_config => ' || quote_literal(quote_ident(more ->> 'check_schema') || '.' || quote_ident(more ->> 'check_name')) END))
    || CASE WHEN is_running AND can_delete THEN
        'PERFORM seriatim.pause_job(id, ''an import''); ' ELSE '' END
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
