-- What would slow rows down or change them, and what reads them. `steps.rs` says what a query gives.

-- step: defaults, tracked
SELECT format('default of %s.%I', c.name, attname), c.name,
    ARRAY[format('ALTER TABLE %s ALTER COLUMN %I SET DEFAULT %s', c.name, attname, pg_get_expr(adbin, adrelid))], NULL
FROM pg_attrdef JOIN relations c ON c.oid = adrelid JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
WHERE attgenerated = '' ORDER BY c.oid, attnum;

-- step: defaults of domains, tracked
SELECT format('default of domain %s', oid::regtype), NULL, ARRAY[format('ALTER DOMAIN %s SET DEFAULT %s', oid::regtype, pg_get_expr(typdefaultbin, 0))], NULL
FROM types WHERE typdefaultbin IS NOT NULL ORDER BY oid;

-- step: sequences of columns
SELECT format('sequence of %s.%I', c.name, attname), c.name, CASE deptype
    WHEN 'a' THEN ARRAY[format('ALTER SEQUENCE %s OWNED BY %s.%I', objid::regclass, c.name, attname)]
    ELSE ARRAY[
        format('ALTER TABLE %s ALTER COLUMN %I ADD GENERATED %s AS IDENTITY (SEQUENCE NAME %s INCREMENT BY %s MINVALUE %s MAXVALUE %s START WITH %s %sCYCLE)',
            c.name, attname, CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END, objid::regclass, seqincrement, seqmin, seqmax, seqstart,
            CASE WHEN NOT seqcycle THEN 'NO ' END),
        format('SELECT pg_catalog.setval(pg_catalog.pg_get_serial_sequence(%L, %L), %s, %s)', c.name, attname, last, called::text),
        format('REVOKE ALL ON SEQUENCE %s FROM ', objid::regclass)]
    END, NULL
FROM pg_depend JOIN {sequences} ON seqrelid = objid JOIN relations c ON c.oid = refobjid
    JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
WHERE classid = 'pg_class'::regclass AND refclassid = classid AND deptype IN ('a', 'i') ORDER BY 1;

-- step: values of sequences
SELECT format('value of sequence %s', c.name), c.name, ARRAY[format('SELECT pg_catalog.setval(%L, %s, %s)', c.name, last, called::text)], NULL
FROM relations c JOIN {sequences} ON seqrelid = c.oid
WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'i')
ORDER BY 1;

-- step: progress of sequences, tracked
-- The source may have used more values since an earlier run. So may this side, and a sequence never goes back.
SELECT format('progress of sequence %s', c.name), coalesce(owner.name, c.name), ARRAY[
    format('SELECT pg_catalog.setval(%1$L, %2$s, %3$s) FROM %1$s WHERE last_value %4$s %2$s OR last_value = %2$s AND NOT is_called',
        c.name, last, called::text, CASE WHEN seqincrement > 0 THEN '<' ELSE '>' END)], NULL
FROM relations c JOIN {sequences} ON seqrelid = c.oid
    LEFT JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'i' LEFT JOIN relations owner ON owner.oid = refobjid
ORDER BY 1;

-- step: constraints, tracked
-- `work.sql` validates the active checks, and `validations.sql` the late constraints. That happens once, so one that has changed is validated
-- when it is added again. A foreign key would pass on the deletions with which an incomplete table is copied again.
SELECT format('constraint %I of %s', conname, c.name), c.name,
    ARRAY[concat(addition, CASE WHEN is_late OR convalidated AND k.oid IN (TABLE active_checks) THEN ' NOT VALID' END)],
    CASE WHEN to_jsonb(k) ->> 'conenforced' = 'false' THEN 'it would be enforced here' END,
    ARRAY(SELECT name FROM relations WHERE oid = confrelid) AS needs, CASE WHEN is_late THEN addition END AS revision
FROM pg_constraint k JOIN relations c ON c.oid = conrelid,
    format('ALTER TABLE %s ADD CONSTRAINT %I %s', c.name, conname, pg_get_constraintdef(k.oid)) AS addition,
    LATERAL (SELECT k.oid IN (TABLE late_constraints)) AS own (is_late)
WHERE contype IN ('c', 'f') AND conparentid = 0 ORDER BY k.oid;

-- step: other constraints of domains, tracked
-- The owner tells a later run whose code they are.
SELECT format('constraint %I of %s', conname, t.oid::regtype), NULL, ARRAY[
    format('ALTER DOMAIN %s ADD CONSTRAINT %I %s%s', t.oid::regtype, conname, pg_get_constraintdef(k.oid), CASE WHEN convalidated THEN ' NOT VALID' END),
    format('ALTER DOMAIN %s OWNER TO %s', t.oid::regtype, typowner::regrole)], NULL
FROM pg_constraint k JOIN types t ON t.oid = contypid WHERE contype = 'c' AND (NOT convalidated OR k.oid IN (TABLE active_checks)) ORDER BY k.oid;

-- step: integer time, timescaledb
SELECT format('integer_now function of %s', c.name), c.name,
    ARRAY[format('SELECT pg_catalog.set_integer_now_func(%L, %L)', c.name, format('%I.%I', integer_now_func_schema, integer_now_func))], NULL
FROM _timescaledb_catalog.dimension d JOIN _timescaledb_catalog.hypertable h ON h.id = hypertable_id
    JOIN relations c ON (nspname, relname) = (schema_name, table_name)
WHERE integer_now_func IS NOT NULL ORDER BY 1;

-- step: continuous aggregates, vital, tracked, timescaledb
-- The days and months of a bucket's offset are counted in the time zone in which the source's jobs run.
SELECT format('view %s', c.name), c.name, ARRAY(
    SELECT format('SET LOCAL TimeZone = %L', reset_val)
    FROM pg_settings, _timescaledb_catalog.continuous_agg JOIN _timescaledb_catalog.continuous_aggs_bucket_function f USING (mat_hypertable_id)
    WHERE pg_settings.name = 'TimeZone' AND (user_view_schema, user_view_name) = (view_schema, view_name)
        AND to_jsonb(f) ->> 'bucket_offset' ~ 'day|mon|year') || ARRAY[
    format('CREATE MATERIALIZED VIEW %s (%s) WITH (timescaledb.continuous, timescaledb.materialized_only = %s) AS %s WITH NO DATA',
        c.name, (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0),
        materialized_only::text, rtrim(view_definition, ';')), format('REVOKE ALL ON TABLE %s FROM ', c.name)]
    || CASE WHEN compression_enabled THEN ARRAY[format('ALTER MATERIALIZED VIEW %s SET (timescaledb.compress = true)', c.name)] END, NULL
FROM timescaledb_information.continuous_aggregates JOIN relations c ON (nspname, relname) = (view_schema, view_name) ORDER BY c.oid;

-- step: views, vital, tracked
-- A view reads with its owner's rights, so it never belongs to the importer. `work.sql` fills the materialized ones.
SELECT format('view %s', c.name), c.name, ARRAY[CASE relkind
    WHEN 'v' THEN format('CREATE VIEW %s%s AS %s', c.name, ' WITH (' || array_to_string(reloptions, ', ') || ')', query)
    ELSE format('CREATE MATERIALIZED VIEW %s AS %s WITH NO DATA', c.name, query) END, format('REVOKE ALL ON TABLE %s FROM ', c.name),
    format('ALTER %sVIEW %s OWNER TO %s', CASE relkind WHEN 'm' THEN 'MATERIALIZED ' END, c.name, relowner::regrole)], NULL
FROM relations c, rtrim(pg_get_viewdef(c.oid), ';') AS query WHERE relkind IN ('v', 'm') ORDER BY c.oid;

-- step: options of views, vital
-- A view that was created here by hand needs them too, before anybody may read it.
SELECT format('options of %s', c.name), c.name, ARRAY[format('ALTER VIEW %s SET (%s)', c.name, array_to_string(reloptions, ', '))], NULL
FROM relations c WHERE relkind = 'v' AND reloptions IS NOT NULL ORDER BY c.oid;

-- step: indexes of materialized views, optional
SELECT format('index %s', indexrelid::regclass), c.name, ARRAY[pg_get_indexdef(indexrelid)], NULL
FROM pg_index JOIN relations c ON c.oid = indrelid WHERE relkind = 'm' AND indisvalid ORDER BY indexrelid;

-- step: triggers, tracked
SELECT format('trigger %I of %s', tgname, c.name), c.name, ARRAY[pg_get_triggerdef(t.oid)]
    || CASE WHEN tgenabled <> 'O' THEN ARRAY[format('ALTER TABLE %s %s TRIGGER %I', c.name,
        CASE tgenabled WHEN 'D' THEN 'DISABLE' WHEN 'R' THEN 'ENABLE REPLICA' ELSE 'ENABLE ALWAYS' END, tgname)] END, NULL
FROM pg_trigger t JOIN relations c ON c.oid = tgrelid JOIN pg_proc p ON p.oid = tgfoid
WHERE NOT tgisinternal AND pronamespace::regnamespace::text !~ '^_timescaledb_' ORDER BY t.oid;

-- step: protection of rows
-- It names no relation, so that an incomplete table and one whose policies are refused show no rows, even to pg_read_all_data.
SELECT format('protection of %s', c.name), NULL, ARRAY[format('ALTER TABLE IF EXISTS %s ENABLE ROW LEVEL SECURITY', c.name)], NULL
FROM relations c WHERE relrowsecurity ORDER BY c.oid;

-- step: memberships
-- A role that was here before may have attributes that it lacks at the source. `catalogs.rs` has named those by now.
SELECT name, NULL, ARRAY[format('GRANT %s TO %I%s', roleid::regrole, rolname, CASE WHEN is_admin THEN ' WITH ADMIN OPTION' END)],
    CASE WHEN NOT can_set THEN 'it has SET FALSE, and every membership here allows SET ROLE'
        WHEN inherits <> rolinherit THEN 'its INHERIT differs from that of the member, which alone counts here' END,
    ARRAY(SELECT format('extra %s of role %s', attribute, roleid::regrole)
        FROM unnest('{SUPERUSER, CREATEROLE, CREATEDB, REPLICATION, BYPASSRLS}'::text[]) AS attribute)
    || ARRAY[format('extra INHERIT of role %I', rolname), format('extra NOINHERIT of role %I', rolname)] AS needs
FROM memberships ORDER BY 1;

-- step: row-level security, vital, tracked
-- A role that lacks a membership would escape the restrictive policies of that group.
SELECT format('row-level security of %s', c.name), c.name, array_remove(ARRAY[
    CASE WHEN relrowsecurity THEN format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', c.name) END,
    CASE WHEN relforcerowsecurity THEN format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', c.name) END], NULL)
    || ARRAY(SELECT format('CREATE POLICY %I ON %s AS %s FOR %s TO %s%s%s', policyname, c.name, permissive, cmd,
            (SELECT string_agg(CASE role WHEN 'public' THEN 'PUBLIC' ELSE quote_ident(role) END, ', ') FROM unnest(p.roles) AS role),
            ' USING (' || qual || ')', ' WITH CHECK (' || with_check || ')')
        FROM pg_policies p WHERE (schemaname, tablename) = (c.nspname, c.relname) ORDER BY policyname), NULL,
    ARRAY(SELECT m.name FROM memberships m, pg_policy, unnest(polroles) AS subject
        WHERE polrelid = c.oid AND NOT polpermissive AND inherits AND pg_has_role(roleid, nullif(subject, 0), 'USAGE')) AS needs
FROM relations c WHERE relrowsecurity OR relforcerowsecurity OR EXISTS (SELECT FROM pg_policy WHERE polrelid = c.oid) ORDER BY c.oid;

-- step: comments
SELECT format('comments on %s', c.name), c.name, array_agg(format('COMMENT ON %s IS %L', CASE
    WHEN objsubid > 0 THEN format('COLUMN %s.%I', c.name, attname)
    ELSE CASE relkind WHEN 'v' THEN 'VIEW ' WHEN 'm' THEN 'MATERIALIZED VIEW ' WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || c.name END,
    description)), NULL
FROM pg_description JOIN relations c ON c.oid = objoid AND classoid = 'pg_class'::regclass
    LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum = objsubid
GROUP BY c.name ORDER BY 1;

-- step: other comments, optional
SELECT format('comment on %s %s', type, identity), NULL, ARRAY[format('COMMENT ON %s IS %L', CASE type
    WHEN 'table constraint' THEN 'CONSTRAINT ' || identity WHEN 'composite type column' THEN 'COLUMN ' || identity
    ELSE type || ' ' || identity END, description)], NULL
FROM (
    SELECT classoid, objoid, objsubid, description FROM pg_description
    UNION ALL
    SELECT classoid, objoid, 0, description FROM pg_shdescription WHERE classoid = 'pg_authid'::regclass
) AS comments, pg_identify_object(classoid, objoid, objsubid)
WHERE objoid >= 16384 AND type <> 'extension' AND (classoid, objoid) NOT IN (TABLE members)
    AND NOT (classoid = 'pg_class'::regclass AND objoid IN (SELECT oid FROM relations)) ORDER BY 1;

-- step: replica identities, optional
SELECT format('replica identity of %s', c.name), c.name, ARRAY[format('ALTER TABLE %s REPLICA IDENTITY %s', c.name, coalesce(
    CASE relreplident WHEN 'f' THEN 'FULL' END,
    (SELECT format('USING INDEX %I', i.relname) FROM pg_index JOIN pg_class i ON i.oid = indexrelid WHERE indrelid = c.oid AND indisreplident),
    'NOTHING'))], NULL
FROM relations c WHERE relkind IN ('r', 'p') AND relreplident <> 'd' ORDER BY c.oid;
