-- Who owns and may use what. `steps.rs` says what a query gives.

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

-- step: privileges that owners lack
SELECT format('REVOKE %s on %s from its owner', privilege_type, object), NULL,
    ARRAY[format('REVOKE %s ON %s FROM %s', privilege_type, object, owner::regrole)], NULL
FROM (
    SELECT 'SEQUENCE ' || name, 's'::"char", relowner, relacl FROM relations WHERE relkind = 'S'
    UNION ALL SELECT 'TABLE ' || name, 'r', relowner, relacl FROM relations WHERE relkind <> 'S'
    UNION ALL SELECT format('SCHEMA %I', nspname), 'n', nspowner, nspacl FROM schemas
    UNION ALL SELECT format('ROUTINE %s', oid::regprocedure), 'f', proowner, proacl FROM functions WHERE prokind <> 'w'
    UNION ALL SELECT format('TYPE %s', oid::regtype), 'T', typowner, typacl FROM types
) AS objects (object, kind, owner, acl), aclexplode(acldefault(kind, owner)) AS usual
WHERE acl IS NOT NULL AND grantee = owner AND privilege_type <> 'MAINTAIN' AND owner IN (SELECT oid FROM roles WHERE NOT rolsuper)
    AND privilege_type NOT IN (SELECT held.privilege_type FROM aclexplode(nullif(acl, '{}')) AS held WHERE held.grantee = owner)
ORDER BY 1;

-- step: privileges
SELECT format('privileges on %s', object), relation, format('REVOKE ALL ON %s FROM PUBLIC', object) || array_remove(array_agg(
    CASE WHEN grantee <> owner OR columns <> '' THEN format('GRANT %s%s ON %s TO %s%s', privilege_type, columns, object,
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
