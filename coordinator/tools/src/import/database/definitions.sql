-- What would slow rows down or change them, and what reads them. `steps.rs` says what a query gives.

-- step: functions
SELECT format('function %s', p.oid::regprocedure), NULL, ARRAY[CASE WHEN prokind IN ('f', 'p') THEN pg_get_functiondef(p.oid)
    WHEN prokind = 'a' THEN format('CREATE AGGREGATE %s.%I(%s) (%s)', pronamespace::regnamespace, proname,
        coalesce(nullif(pg_get_function_arguments(p.oid), ''), '*'),
        concat_ws(', ', 'sfunc = ' || aggtransfn::text, 'stype = ' || aggtranstype::regtype::text, 'initcond = ' || quote_literal(agginitval),
            'combinefunc = ' || nullif(aggcombinefn::text, '-'), 'finalfunc = ' || nullif(aggfinalfn::text, '-'),
            CASE WHEN aggfinalextra THEN 'finalfunc_extra' END, CASE aggkind WHEN 'h' THEN 'hypothetical' END)) END],
    CASE prokind WHEN 'w' THEN 'it is a window function' END
FROM functions p LEFT JOIN pg_aggregate ON aggfnoid::oid = p.oid ORDER BY prokind = 'a', p.oid;

-- step: operators and casts
SELECT format('operator %s', oid::regoperator), NULL, ARRAY[format('CREATE OPERATOR %s.%s (%s)', oprnamespace::regnamespace, oprname,
    concat_ws(', ', 'function = ' || oprcode::text, 'leftarg = ' || nullif(oprleft::regtype::text, '-'), 'rightarg = ' || oprright::regtype::text))], NULL
FROM pg_operator WHERE oprnamespace IN (SELECT oid FROM schemas) AND oprcode::oid <> 0 AND (tableoid, oid) NOT IN (TABLE members)
UNION ALL
SELECT format('cast from %s to %s', castsource::regtype, casttarget::regtype), NULL, ARRAY[format('CREATE CAST (%s AS %s) %s %s',
    castsource::regtype, casttarget::regtype,
    CASE castmethod WHEN 'f' THEN 'WITH FUNCTION ' || castfunc::regprocedure::text WHEN 'i' THEN 'WITH INOUT' ELSE 'WITHOUT FUNCTION' END,
    CASE castcontext WHEN 'i' THEN 'AS IMPLICIT' WHEN 'a' THEN 'AS ASSIGNMENT' END)], NULL
FROM pg_cast WHERE oid >= 16384 AND (tableoid, oid) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype IN ('e', 'i'));

-- step: defaults
SELECT format('default of %s.%I', c.name, attname), c.name,
    ARRAY[format('ALTER TABLE %s ALTER COLUMN %I SET DEFAULT %s', c.name, attname, pg_get_expr(adbin, adrelid))], NULL
FROM pg_attrdef JOIN relations c ON c.oid = adrelid JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
WHERE attgenerated = '' ORDER BY c.oid, attnum;

-- step: sequences of columns
SELECT format('sequence of %s.%I', c.name, attname), c.name, CASE deptype
    WHEN 'a' THEN ARRAY[format('ALTER SEQUENCE %s OWNED BY %s.%I', objid::regclass, c.name, attname)]
    ELSE ARRAY[
        format('ALTER TABLE %s ALTER COLUMN %I ADD GENERATED %s AS IDENTITY (INCREMENT BY %s MINVALUE %s MAXVALUE %s START WITH %s %sCYCLE)',
            c.name, attname, CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END, seqincrement, seqmin, seqmax, seqstart,
            CASE WHEN NOT seqcycle THEN 'NO ' END),
        format('SELECT pg_catalog.setval(pg_catalog.pg_get_serial_sequence(%L, %L), %s, %s)', c.name, attname, last, called::text)]
    END, NULL
FROM pg_depend JOIN sequences ON seqrelid = objid JOIN relations c ON c.oid = refobjid
    JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
WHERE classid = 'pg_class'::regclass AND refclassid = classid AND deptype IN ('a', 'i') ORDER BY 1;

-- step: values of sequences
SELECT format('value of sequence %s', c.name), c.name, ARRAY[format('SELECT pg_catalog.setval(%L, %s, %s)', c.name, last, called::text)], NULL
FROM relations c JOIN sequences ON seqrelid = c.oid
WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'i')
ORDER BY 1;

-- step: constraints
SELECT format('constraint %I of %s', conname, c.name), c.name,
    ARRAY[format('ALTER TABLE %s ADD CONSTRAINT %I %s', c.name, conname, pg_get_constraintdef(k.oid))], NULL
FROM pg_constraint k JOIN relations c ON c.oid = conrelid WHERE contype IN ('c', 'f') AND conparentid = 0 ORDER BY k.oid;

-- step: integer time, timescaledb
SELECT format('integer_now function of %s', c.name), c.name,
    ARRAY[format('SELECT pg_catalog.set_integer_now_func(%L, %L)', c.name, format('%I.%I', integer_now_func_schema, integer_now_func))], NULL
FROM _timescaledb_catalog.dimension d JOIN _timescaledb_catalog.hypertable h ON h.id = hypertable_id
    JOIN relations c ON (nspname, relname) = (schema_name, table_name)
WHERE integer_now_func IS NOT NULL ORDER BY 1;

-- step: continuous aggregates, vital, timescaledb
SELECT format('view %s', c.name), c.name, ARRAY[
    format('CREATE MATERIALIZED VIEW %s (%s) WITH (timescaledb.continuous, timescaledb.materialized_only = %s) AS %s WITH NO DATA',
        c.name, (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0),
        materialized_only::text, rtrim(view_definition, ';'))]
    || CASE WHEN compression_enabled THEN ARRAY[format('ALTER MATERIALIZED VIEW %s SET (timescaledb.compress = true)', c.name)] END, NULL
FROM timescaledb_information.continuous_aggregates JOIN relations c ON (nspname, relname) = (view_schema, view_name) ORDER BY c.oid;

-- step: views, vital
SELECT format('view %s', c.name), c.name, ARRAY[CASE relkind
    WHEN 'v' THEN format('CREATE VIEW %s%s AS %s', c.name, ' WITH (' || array_to_string(reloptions, ', ') || ')', query)
    ELSE format('CREATE MATERIALIZED VIEW %s AS %s%s', c.name, query, CASE WHEN NOT relispopulated THEN ' WITH NO DATA' END) END], NULL
FROM relations c, rtrim(pg_get_viewdef(c.oid), ';') AS query WHERE relkind IN ('v', 'm') ORDER BY c.oid;

-- step: triggers
SELECT format('trigger %I of %s', tgname, c.name), c.name, ARRAY[pg_get_triggerdef(t.oid)]
    || CASE WHEN tgenabled IN ('D', 'R') THEN ARRAY[format('ALTER TABLE %s DISABLE TRIGGER %I', c.name, tgname)] END, NULL
FROM pg_trigger t JOIN relations c ON c.oid = tgrelid JOIN pg_proc p ON p.oid = tgfoid
WHERE NOT tgisinternal AND pronamespace::regnamespace::text !~ '^_timescaledb_' ORDER BY t.oid;

-- step: row-level security, vital
SELECT format('row-level security of %s', c.name), c.name, array_remove(ARRAY[
    CASE WHEN relrowsecurity THEN format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', c.name) END,
    CASE WHEN relforcerowsecurity THEN format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', c.name) END], NULL)
    || ARRAY(SELECT format('CREATE POLICY %I ON %s AS %s FOR %s TO %s%s%s', policyname, c.name, permissive, cmd,
            (SELECT string_agg(CASE role WHEN 'public' THEN 'PUBLIC' ELSE quote_ident(role) END, ', ') FROM unnest(p.roles) AS role),
            ' USING (' || qual || ')', ' WITH CHECK (' || with_check || ')')
        FROM pg_policies p WHERE (schemaname, tablename) = (c.nspname, c.relname) ORDER BY policyname), NULL
FROM relations c WHERE relrowsecurity OR relforcerowsecurity OR EXISTS (SELECT FROM pg_policy WHERE polrelid = c.oid) ORDER BY c.oid;

-- step: comments
SELECT format('comments on %s', c.name), c.name, array_agg(format('COMMENT ON %s IS %L', CASE
    WHEN objsubid > 0 THEN format('COLUMN %s.%I', c.name, attname)
    ELSE CASE relkind WHEN 'v' THEN 'VIEW ' WHEN 'm' THEN 'MATERIALIZED VIEW ' WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || c.name END,
    description)), NULL
FROM pg_description JOIN relations c ON c.oid = objoid AND classoid = 'pg_class'::regclass
    LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum = objsubid
GROUP BY c.name ORDER BY 1;

-- step: what has no counterpart
SELECT format('inheritance of %s from %s', c.name, inhparent::regclass), NULL, NULL, 'each of the tables has its own rows alone'
FROM pg_inherits JOIN relations c ON c.oid = inhrelid
UNION ALL
SELECT format('rule %I of %s', rulename, c.name), NULL, NULL, 'there are no rules'
FROM pg_rewrite JOIN relations c ON c.oid = ev_class WHERE rulename <> '_RETURN'
UNION ALL
SELECT 'large objects', NULL, NULL, 'keep them in a column of bytea' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
UNION ALL
SELECT 'settings of the database', NULL, NULL, 'ALTER ROLE … SET gives them to a role: ' || array_to_string(setconfig, ', ')
FROM pg_db_role_setting WHERE setrole = 0 AND setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database());
