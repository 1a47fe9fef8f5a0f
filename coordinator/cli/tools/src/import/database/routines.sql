-- Functions, and what calls them under another name. `steps.rs` says what a query gives.

-- step: functions, tracked
-- A function belongs to the importer at first, so SECURITY DEFINER waits for its owner in `access.sql`.
SELECT format('function %s', p.oid::regprocedure), NULL, ARRAY[CASE WHEN prokind IN ('f', 'p') THEN pg_get_functiondef(p.oid)
    WHEN prokind = 'a' THEN format('CREATE AGGREGATE %s.%I(%s) (%s)', pronamespace::regnamespace, proname,
        coalesce(nullif(pg_get_function_arguments(p.oid), ''), '*'),
        concat_ws(', ', 'sfunc = ' || aggtransfn::text, 'stype = ' || aggtranstype::regtype::text, 'initcond = ' || quote_literal(agginitval),
            'combinefunc = ' || nullif(aggcombinefn::text, '-'), 'finalfunc = ' || nullif(aggfinalfn::text, '-'),
            CASE WHEN aggfinalextra THEN 'finalfunc_extra' END, CASE aggkind WHEN 'h' THEN 'hypothetical' END)) END,
    CASE WHEN prosecdef THEN format('ALTER ROUTINE %s SECURITY INVOKER', p.oid::regprocedure) END,
    format('REVOKE ALL ON ROUTINE %s FROM ', p.oid::regprocedure)],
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
