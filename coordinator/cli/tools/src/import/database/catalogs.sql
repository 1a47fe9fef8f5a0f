-- The objects of a database, by queries that run on both sides. `catalogs.rs` says what a query gives.
-- What stands before the first query replaces `objects.sql` at the target.
WITH members AS (SELECT 0::oid AS classid, 0::oid AS objid),
text_order AS (SELECT coalesce(pg_catalog.current_setting('seriatim.default_collation', true), 'default') AS name),
schemas AS (SELECT * FROM pg_namespace WHERE nspname !~ '^(pg_|_timescaledb_)' AND nspname <> 'information_schema'),
relations AS (
    SELECT c.*, pg_catalog.format('%I.%I', nspname, relname) AS name FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'v', 'm', 'S')),
functions AS (SELECT * FROM pg_proc WHERE pronamespace IN (SELECT oid FROM schemas)),
types AS (SELECT * FROM pg_type WHERE typnamespace IN (SELECT oid FROM schemas))

-- catalog: pg_authid, adaptable
-- ignored: rolpassword rolconfig rolvaliduntil rolsuper rolcreaterole rolcreatedb rolreplication rolbypassrls
SELECT pg_catalog.format('role %I', rolname) AS name, r.*, nullif(rolvaliduntil, 'infinity') AS valid_until
FROM pg_roles r WHERE rolname !~ '^pg_';

-- catalog: pg_authid, rights, adaptable
SELECT pg_catalog.format('%s of role %I', word, rolname) AS name, pg_catalog.format('role %I', rolname) AS parent FROM pg_roles, pg_catalog.unnest(ARRAY[
    CASE WHEN rolsuper THEN 'SUPERUSER' END, CASE WHEN rolcreaterole THEN 'CREATEROLE' END, CASE WHEN rolcreatedb THEN 'CREATEDB' END,
    CASE WHEN rolreplication THEN 'REPLICATION' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
    CASE WHEN rolinherit THEN 'INHERIT' ELSE 'NOINHERIT' END]) AS word
WHERE word IS NOT NULL AND rolname !~ '^pg_' AND (word = 'SUPERUSER' OR NOT rolsuper);

-- catalog: pg_auth_members, rights
-- ignored: roleid member grantor admin_option inherit_option set_option
SELECT pg_catalog.format('membership of %I in %I', r.rolname, g.rolname) AS name,
    pg_catalog.format('role %I', CASE WHEN g.rolname ~ '^pg_' OR g.rolsuper THEN r.rolname ELSE g.rolname END) AS parent, pg_catalog.format('role %I', r.rolname) AS holder, m.*,
    pg_catalog.bool_or(admin_option) OVER (PARTITION BY roleid, member) AS admin
FROM pg_auth_members m JOIN pg_roles r ON r.oid = member JOIN pg_roles g ON g.oid = roleid WHERE r.rolname !~ '^pg_';

-- catalog: pg_namespace
-- ignored: nspowner nspacl
SELECT pg_catalog.format('schema %I', nspname) AS name, n.*, CASE WHEN nspname <> 'public' THEN pg_catalog.pg_get_userbyid(nspowner) END AS owner FROM schemas n;

-- catalog: pg_type, early
-- ignored: typnamespace typowner typlen typbyval typcategory typrelid typsubscript typelem typarray typinput typoutput typreceive typsend
-- ignored: typanalyze typalign typstorage typbasetype typtypmod typndims typcollation typdefaultbin typdefault typacl
-- ignored: typmodin typmodout typispreferred
-- later: owner has_default
SELECT 'type ' || pg_catalog.format_type(t.oid, NULL) AS name, t.*, pg_catalog.pg_get_userbyid(typowner) AS owner, labels, fields,
    CASE typtype WHEN 'd' THEN pg_catalog.format_type(typbasetype, typtypmod) WHEN 'r' THEN pg_catalog.format_type(rngsubtype, NULL) END AS base,
    (typdefault !~ '^\(*NULL($|::)') IS TRUE AS has_default
FROM types t LEFT JOIN pg_range ON rngtypid = t.oid
    LEFT JOIN (SELECT enumtypid, pg_catalog.string_agg(pg_catalog.quote_literal(enumlabel::text), ', ' ORDER BY enumsortorder) AS labels FROM pg_enum GROUP BY 1) AS e
        ON enumtypid = t.oid
    LEFT JOIN (
        SELECT attrelid, pg_catalog.string_agg(pg_catalog.format('%I %s', attname, pg_catalog.regexp_replace(pg_catalog.format_type(atttypid, atttypmod), '(\[\])+$', '[]')), ', ' ORDER BY attnum) AS fields
        FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE relkind = 'c' AND NOT attisdropped GROUP BY 1) AS f ON attrelid = typrelid;

-- catalog: pg_class
-- ignored: relnamespace reltype relowner relam relfilenode reltablespace relpages reltuples relallvisible relallfrozen reltoastrelid relhasindex
-- ignored: relpersistence relkind relnatts relchecks relhasrules relhastriggers relhassubclass relreplident relfrozenxid relminmxid relacl reloptions
-- ignored: relispopulated
SELECT CASE relkind WHEN 'S' THEN 'sequence ' WHEN 'v' THEN 'view ' WHEN 'm' THEN 'view ' ELSE 'table ' END || r.name AS name, r.name AS relation,
    c.*, pg_catalog.pg_get_userbyid(c.relowner) AS owner,
    (pg_catalog.array_to_string(c.reloptions, ',') ~* 'security_invoker=(t|y|on|1)') IS TRUE AS security_invoker,
    (pg_catalog.array_to_string(c.reloptions, ',') ~* 'security_barrier=(t|y|on|1)') IS TRUE AS security_barrier,
    pg_catalog.lower(pg_catalog.substring(pg_catalog.array_to_string(c.reloptions, ','), 'check_option=(\w+)')) AS check_option
FROM (SELECT oid, name FROM relations) AS r JOIN pg_class c ON c.oid = r.oid;

-- catalog: pg_attribute, early, adaptable
-- ignored: attrelid atttypid attstattarget attlen attnum attndims attcacheoff atttypmod attbyval attalign attstorage attcompression
-- ignored: atthasmissing attgenerated attislocal attinhcount attcollation attacl attoptions attmissingval atthasdef
-- later: attidentity sorts_by_language
SELECT pg_catalog.format('column %s.%I', c.name, attname) AS name, 'table ' || c.name AS parent, c.name AS relation, a.*,
    pg_catalog.regexp_replace(pg_catalog.format_type(atttypid, atttypmod), '(\[\])+$', '[]') AS type, attgenerated <> '' AS is_generated,
    (CASE collname WHEN 'default' THEN (SELECT name FROM text_order) ELSE collname::text END
        !~ '^(default|C|POSIX|ucs_basic|pg_c_utf8|pg_unicode_fast)($|[.])') IS TRUE AS sorts_by_language
FROM pg_attribute a JOIN relations c ON c.oid = attrelid LEFT JOIN pg_collation l ON l.oid = attcollation
WHERE relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped;

-- catalog: pg_attrdef
-- ignored: adrelid adnum adbin
SELECT pg_catalog.format('default of %s.%I', c.name, attname) AS name, c.name AS relation, d.*
FROM pg_attrdef d JOIN relations c ON c.oid = adrelid JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
WHERE attgenerated = '' AND pg_catalog.pg_get_expr(adbin, adrelid) !~ '^\(*NULL($|::)';

-- catalog: pg_sequence, early
-- ignored: seqrelid seqcache
SELECT 'sequence ' || c.name AS name, c.name AS relation, s.* FROM pg_sequence s JOIN relations c ON c.oid = seqrelid;

-- catalog: pg_constraint, early
-- ignored: connamespace conrelid contypid conindid confrelid conislocal coninhcount connoinherit conkey confkey conpfeqop conppeqop conffeqop
-- ignored: confdelsetcols conexclop conbin convalidated confupdtype confdeltype confmatchtype
-- implied: conenforced=t conenforced=NULL conperiod=f conperiod=NULL
SELECT pg_catalog.format('constraint %I of %s', conname, coalesce(c.name, pg_catalog.format_type(contypid, NULL))) AS name, c.name AS relation, k.*,
    CASE WHEN contype IN ('p', 'u', 'f') THEN pg_catalog.substring(pg_catalog.pg_get_constraintdef(k.oid), '\([^)]*\)') END AS columns,
    CASE contype WHEN 'f' THEN confrelid::regclass::text END AS refers_to,
    CASE contype WHEN 'f' THEN confupdtype::text || confdeltype::text END AS actions, confmatchtype = 'f' AND pg_catalog.cardinality(conkey) > 1 AS matches_full
FROM pg_constraint k LEFT JOIN relations c ON c.oid = conrelid LEFT JOIN types t ON t.oid = contypid
WHERE (c.oid IS NOT NULL OR t.oid IS NOT NULL) AND contype NOT IN ('n', 't') AND conparentid = 0;

-- catalog: pg_class, early
-- ignored: indexrelid indrelid indnatts indisclustered indcheckxmin indisreplident indkey indcollation indclass indoption indexprs indpred
-- implied: indnullsnotdistinct=NULL
SELECT 'index ' || indexrelid::regclass::text AS name, c.name AS relation, indexrelid AS oid, i.*, indisunique AND indpred IS NOT NULL AS is_partial
FROM pg_index i JOIN relations c ON c.oid = indrelid
WHERE indisvalid AND indexrelid NOT IN (SELECT conindid FROM pg_constraint WHERE contype IN ('p', 'u', 'x'));

-- catalog: pg_proc
-- ignored: pronamespace proowner prolang procost prorows provariadic proleakproof proparallel prorettype proargtypes proallargtypes
-- ignored: proargmodes proargnames proargdefaults prosrc prosqlbody proconfig proacl
SELECT 'function ' || p.oid::regprocedure::text AS name, p.*, pg_catalog.pg_get_userbyid(proowner) AS owner, pg_catalog.format_type(prorettype, NULL) AS result,
    pg_catalog.cardinality(proconfig) AS settings,
    -- A function's OUT parameters are listed last here, and unnamed ones have the names of their columns.
    (SELECT pg_catalog.string_agg(proargnames[n], ', ' ORDER BY coalesce(proargmodes[n]::text, 'i') = 'o', n)
     FROM pg_catalog.generate_series(1, pg_catalog.cardinality(proargnames)) AS n WHERE proargnames[n] !~ '^(column[0-9]+)?$') AS parameters
FROM functions p;

-- catalog: pg_operator
-- ignored: oprnamespace oprowner oprcanmerge oprcanhash oprleft oprright oprresult oprcom oprnegate oprrest oprjoin
SELECT pg_catalog.format('operator %s%s(%s,%s)', CASE WHEN nspname <> 'public' THEN pg_catalog.format('%I.', nspname) END, oprname,
    CASE oprleft WHEN 0 THEN 'NONE' ELSE pg_catalog.format_type(oprleft, NULL) END, pg_catalog.format_type(oprright, NULL)) AS name, o.*, pg_catalog.pg_get_userbyid(oprowner) AS owner
FROM pg_operator o JOIN schemas n ON n.oid = oprnamespace WHERE oprcode::oid <> 0 AND o.oid NOT IN (SELECT objid FROM members);

-- catalog: pg_cast
-- ignored: castsource casttarget castfunc
SELECT pg_catalog.format('cast from %s to %s', pg_catalog.format_type(castsource, NULL), pg_catalog.format_type(casttarget, NULL)) AS name, k.* FROM pg_cast k
WHERE oid >= 16384 AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_cast'::regclass AND deptype IN ('e', 'i'));

-- catalog: pg_trigger
-- ignored: tgrelid tgfoid tgattr tgargs tgqual tgconstraint
SELECT pg_catalog.format('trigger %I of %s', tgname, c.name) AS name, c.name AS relation, t.*, tgfoid::regproc::text AS calls
FROM pg_trigger t JOIN relations c ON c.oid = tgrelid WHERE NOT tgisinternal AND tgfoid::regproc::text !~ '^_timescaledb_';

-- catalog: pg_policy, rights
-- ignored: polrelid polroles polqual polwithcheck
SELECT pg_catalog.format('policy %I of %s for %s', polname, c.name, CASE subject WHEN 0 THEN 'PUBLIC' ELSE pg_catalog.quote_ident(pg_catalog.pg_get_userbyid(subject)) END) AS name,
    'table ' || c.name AS parent, c.name AS relation, p.*, polqual IS NOT NULL AS has_using, polwithcheck IS NOT NULL AS has_check
FROM pg_policy p JOIN relations c ON c.oid = polrelid, pg_catalog.unnest(polroles) AS subject;

-- catalog: pg_publication
-- ignored: pubowner
-- implied: pubgencols=n pubgencols=NULL
SELECT pg_catalog.format('publication %I', pubname) AS name, p.* FROM pg_publication p;

-- catalog: privileges, rights
SELECT pg_catalog.format('%s%s on %s for %s', privilege_type, part, parent, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE pg_catalog.quote_ident(pg_catalog.pg_get_userbyid(grantee)) END) AS name,
    parent, relation, pg_catalog.bool_or(is_grantable AND parent NOT LIKE 'schema %') AS grant_option
FROM (
    SELECT CASE relkind WHEN 'S' THEN 'sequence ' WHEN 'v' THEN 'view ' WHEN 'm' THEN 'view ' ELSE 'table ' END || name, name, part, relowner, acl
    FROM relations c JOIN (
        SELECT oid, '', relacl FROM relations
        UNION ALL SELECT attrelid, pg_catalog.format(' (%I)', attname), attacl FROM pg_attribute WHERE attacl IS NOT NULL AND NOT attisdropped
    ) AS parts (id, part, acl) ON id = c.oid
    UNION ALL SELECT pg_catalog.format('schema %I', nspname), NULL, '', nspowner, nspacl FROM schemas
    UNION ALL SELECT 'function ' || oid::regprocedure::text, NULL, '', proowner, coalesce(proacl, pg_catalog.acldefault('f', proowner)) FROM functions
    UNION ALL SELECT 'type ' || pg_catalog.format_type(oid, NULL), NULL, '', typowner, coalesce(typacl, pg_catalog.acldefault('T', typowner)) FROM types
) AS objects (parent, relation, part, owner, acl), pg_catalog.aclexplode(CASE WHEN pg_catalog.cardinality(acl) > 0 THEN acl END)
WHERE grantee <> owner AND privilege_type <> 'MAINTAIN' AND grantee NOT IN (SELECT oid FROM pg_roles WHERE rolsuper) GROUP BY 1, 2, 3;

-- catalog: privileges on the database, rights, adaptable
-- ignored: parent
SELECT pg_catalog.format('%s on the database for %s', privilege_type, coalesce(pg_catalog.quote_ident(rolname::text), 'PUBLIC')) AS name,
    'role ' || pg_catalog.quote_ident(rolname::text) AS holder, CASE WHEN grantee = datdba THEN 'owner of the database' END AS parent
FROM pg_database CROSS JOIN pg_catalog.aclexplode(CASE WHEN datacl IS NULL THEN pg_catalog.acldefault('d', datdba) WHEN pg_catalog.cardinality(datacl) > 0 THEN datacl END)
    LEFT JOIN pg_roles r ON r.oid = grantee
WHERE datname = pg_catalog.current_database() AND rolsuper IS NOT TRUE;

-- catalog: pg_default_acl
SELECT pg_catalog.format('default privileges of %I on %s%s', pg_catalog.pg_get_userbyid(defaclrole),
        CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES' WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END,
        ' IN SCHEMA ' || pg_catalog.quote_ident(nspname::text)) AS name,
    pg_catalog.string_agg(privilege_type || ' for ' || coalesce(rolname::text, 'PUBLIC'), ', ' ORDER BY rolname, privilege_type) AS grants
FROM pg_default_acl CROSS JOIN pg_catalog.aclexplode(CASE WHEN pg_catalog.cardinality(defaclacl) > 0 THEN defaclacl END)
    LEFT JOIN pg_namespace n ON n.oid = defaclnamespace LEFT JOIN pg_roles r ON r.oid = grantee
WHERE grantee <> defaclrole AND privilege_type <> 'MAINTAIN' GROUP BY 1;

-- catalog: pg_db_role_setting
SELECT pg_catalog.format('setting %I of role %I%s', pg_catalog.lower(pg_catalog.split_part(setting, '=', 1)), rolname, CASE WHEN setdatabase <> 0 THEN ' in this database' END) AS name
FROM pg_db_role_setting JOIN pg_roles r ON r.oid = setrole, pg_catalog.unnest(setconfig) AS setting
WHERE rolname !~ '^pg_' AND (setdatabase = 0 OR setdatabase IN (SELECT oid FROM pg_database WHERE datname = pg_catalog.current_database()));

-- catalog: jobs, timescaledb, numbered
-- ignored: parent
-- A job has another id here, so it is known by what it runs. Those that run the same are told apart by their order.
SELECT CASE WHEN c.name IS NULL THEN 'job ' || proc_name::text
        ELSE pg_catalog.replace(proc_name::text, 'policy_', '') || ' policy of ' || c.name END
        || coalesce(' number ' || nullif(pg_catalog.row_number() OVER (PARTITION BY proc_name, c.name ORDER BY job_id), 1)::text, '') AS name,
    pg_catalog.format('job %s (%s%s)', job_id, proc_name, ' of ' || c.name) AS parent, c.name AS relation,
    schedule_interval, max_runtime, max_retries, retry_period,
    CASE WHEN is_custom THEN config::text END AS config, CASE WHEN is_custom THEN j.owner::text END AS owner,
    CASE WHEN NOT is_custom THEN (
        SELECT pg_catalog.string_agg(key || ' ' || CASE pg_catalog.jsonb_typeof(value) WHEN 'string' THEN (value #>> '{}')::interval::text ELSE value::text END,
            ', ' ORDER BY key)
        FROM pg_catalog.jsonb_each(config) WHERE key ~ '_(after|offset)$' AND pg_catalog.jsonb_typeof(value) <> 'null') END AS ages
FROM (SELECT *, proc_schema !~ '^_timescaledb_' AND proc_name <> 'policy_movechunk_to_s3' AS is_custom FROM timescaledb_information.jobs) AS j
    LEFT JOIN timescaledb_information.continuous_aggregates a
        ON materialization_hypertable_schema = j.hypertable_schema AND materialization_hypertable_name = j.hypertable_name
    LEFT JOIN relations c ON c.name = pg_catalog.quote_ident(coalesce(view_schema, j.hypertable_schema)::text) || '.' || pg_catalog.quote_ident(coalesce(view_name, j.hypertable_name)::text)
WHERE job_id >= 1000;

-- catalog: jobs of pg_cron, pg_cron, numbered
-- ignored: parent
SELECT pg_catalog.format('job %L of %s in pg_cron', coalesce(jobname::text, 'job ' || jobid::text), username) AS name,
    pg_catalog.format('job %s of pg_cron', jobid) AS parent, schedule, command
FROM cron.job WHERE database = pg_catalog.current_database();

-- catalog: dimensions, timescaledb, adaptable
-- ignored: num_partitions
SELECT pg_catalog.format('dimension %I of %s', column_name, c.name) AS name, 'hypertable ' || c.name AS parent, c.name AS relation, d.*
FROM timescaledb_information.dimensions d JOIN relations c ON c.name = pg_catalog.format('%I.%I', hypertable_schema, hypertable_name);
