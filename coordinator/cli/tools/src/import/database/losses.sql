-- What is known to stay behind. `inventory.sql` finds the objects that no query knows. `steps.rs` says what a query gives.

-- step: what has no counterpart
SELECT format('inheritance of %s from %s', c.name, inhparent::regclass), NULL, NULL, 'each of the tables has its own rows alone'
FROM pg_inherits JOIN relations c ON c.oid = inhrelid
UNION ALL
SELECT 'large objects', NULL, NULL, 'keep them in a column of bytea' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
UNION ALL
SELECT 'settings of the database', NULL, NULL, 'set those that you need with ALTER DATABASE: ' || array_to_string(setconfig, ', ')
FROM pg_db_role_setting WHERE setrole = 0 AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
UNION ALL
SELECT 'connection limit of the database', NULL, NULL, 'give limits to its roles' FROM pg_database WHERE datname = current_database() AND datconnlimit >= 0
UNION ALL
SELECT format('subscription %I', subname), NULL, NULL, 'there are no subscriptions'
FROM pg_subscription WHERE subdbid = (SELECT oid FROM pg_database WHERE datname = current_database())
UNION ALL
SELECT format('rows of %s', name), NULL, NULL, 'it has no column that takes values' FROM relations c
WHERE relkind = 'r' AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '')
    AND pg_relation_size(c.oid) > 0;

-- step: what partitions and chunks have changed of their table's rules
SELECT format('NOT NULL of %s.%I', inhrelid::regclass, own.attname), NULL, NULL, 'partitions and chunks have only the rules of their table'
FROM pg_inherits JOIN pg_attribute own ON own.attrelid = inhrelid JOIN pg_attribute parent ON (parent.attrelid, parent.attname) = (inhparent, own.attname)
WHERE own.attnotnull AND NOT parent.attnotnull AND inhrelid NOT IN (SELECT oid FROM relations)
    AND coalesce(pg_partition_root(inhparent), inhparent) IN (SELECT oid FROM relations)
UNION ALL
SELECT format('trigger %I of %s', own.tgname, inhrelid::regclass), NULL, NULL, 'it is not enabled in the same way on the whole table'
FROM pg_inherits JOIN pg_trigger own ON own.tgrelid = inhrelid LEFT JOIN pg_trigger parent ON (parent.tgrelid, parent.tgname) = (inhparent, own.tgname)
WHERE own.tgfoid IN (SELECT oid FROM functions) AND own.tgenabled IS DISTINCT FROM parent.tgenabled
    AND (own.tgparentid <> 0 OR inhrelid IN (TABLE chunk_tables))
UNION ALL
SELECT format('constraint %I of %s', conname, conrelid::regclass), NULL, NULL, 'chunks have only the rules of their table'
FROM pg_constraint WHERE conrelid IN (TABLE chunk_tables) AND contype = 'c' AND coninhcount = 0 AND conname !~ '^constraint_\d+$'
UNION ALL
SELECT format('unique index of %s', inhrelid::regclass), NULL, NULL, 'chunks have only the rules of their table'
FROM pg_inherits WHERE inhrelid IN (TABLE chunk_tables)
    AND (SELECT count(*) FROM pg_index WHERE indrelid = inhrelid AND indisunique) > (SELECT count(*) FROM pg_index WHERE indrelid = inhparent AND indisunique);

-- step: privileges that cannot be revoked
SELECT format('REVOKE on %s', pg_describe_object(class, id, 0)), NULL, NULL, 'everybody may use what is built in here'
FROM (
    SELECT tableoid, oid, proacl, acldefault('f', proowner) FROM pg_proc
    UNION ALL SELECT tableoid, oid, typacl, acldefault('T', typowner) FROM pg_type
    UNION ALL SELECT tableoid, oid, lanacl, acldefault('l', lanowner) FROM pg_language
    UNION ALL SELECT tableoid, oid, relacl, NULL FROM pg_class
    UNION ALL SELECT tableoid, oid, nspacl, CASE nspname WHEN 'information_schema' THEN ARRAY[makeaclitem(0, nspowner, 'USAGE', false)] END
        FROM pg_namespace WHERE oid NOT IN (SELECT oid FROM schemas)
) AS objects (class, id, acl, usual) LEFT JOIN pg_init_privs ON (classoid, objoid, objsubid) = (class, id, 0)
WHERE acl IS NOT NULL AND (id < 16384 OR (class, id) IN (TABLE members)) AND EXISTS (
    SELECT privilege_type FROM aclexplode(coalesce(initprivs, usual)) WHERE grantee = 0
    EXCEPT SELECT privilege_type FROM aclexplode(nullif(acl, '{}')) WHERE grantee = 0);

-- step: what changes neither rows nor rules, optional
SELECT format('partitions of %s', c.name), NULL, NULL, 'it becomes one table, with the rows of ' || string_agg(relid::text, ', ' ORDER BY relid)
FROM relations c, pg_partition_tree(c.oid) WHERE relkind = 'p' AND level > 0 GROUP BY c.name
UNION ALL
SELECT format('storage options of %s', name), NULL, NULL, 'all tables are stored alike, and logged' FROM relations c
WHERE relkind <> 'v' AND (reloptions IS NOT NULL OR reltablespace <> 0 OR relpersistence = 'u' OR relam >= 16384 OR EXISTS (
    SELECT FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid WHERE attrelid = c.oid AND attnum > 0
        AND (attstorage <> typstorage OR attstattarget >= 0 OR attoptions::text ~ 'n_distinct' OR to_jsonb(a) ->> 'attcompression' <> '')))
UNION ALL
SELECT 'owner of the database', NULL, NULL, format('ALTER DATABASE gives it to %s', datdba::regrole)
FROM pg_database WHERE datname = current_database() AND datdba NOT IN (TABLE trusted)
UNION ALL
SELECT format('privileges of %s on built-in objects', refobjid::regrole), NULL, NULL, 'they cannot be granted here' FROM pg_shdepend
WHERE deptype = 'a' AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND classid <> 'pg_namespace'::regclass AND (objid < 16384 OR (classid, objid) IN (TABLE members))
UNION ALL
SELECT 'grants of MAINTAIN', NULL, NULL, 'there is no such privilege'
WHERE EXISTS (SELECT FROM relations, aclexplode(nullif(relacl, '{}')) WHERE privilege_type = 'MAINTAIN' AND grantee <> relowner)
UNION ALL
SELECT format('grant options of %s', grantee::regrole), NULL, NULL, 'schemas, databases and default privileges have none here'
FROM (SELECT nspacl FROM schemas UNION ALL SELECT defaclacl FROM pg_default_acl
    UNION ALL SELECT datacl FROM pg_database WHERE datname = current_database()) AS lists (acl), aclexplode(nullif(acl, '{}'))
WHERE is_grantable
UNION ALL
SELECT format('replication slot %I', slot_name), NULL, NULL, 'its consumer needs a new one here'
FROM pg_replication_slots WHERE database = current_database() AND slot_name !~ '^seriatim_import_';

-- step: partitioning functions, optional, timescaledb
SELECT format('partitioning function of %s', c.name), NULL, NULL, 'the values of the column place the rows'
FROM _timescaledb_catalog.dimension JOIN _timescaledb_catalog.hypertable h ON h.id = hypertable_id
    JOIN relations c ON (nspname, relname) = (schema_name, table_name)
WHERE partitioning_func_schema !~ '^_timescaledb_';

-- step: indexes of continuous aggregates, optional, timescaledb
SELECT format('index %I of %I.%I', indexname, view_schema, view_name), NULL, NULL, 'it would only speed up queries'
FROM timescaledb_information.continuous_aggregates
    JOIN pg_indexes ON (schemaname, tablename) = (materialization_hypertable_schema, materialization_hypertable_name)
WHERE indexname !~ '^_materialized_hypertable_';
