-- Writes a query of all catalogs, for `inventory.sql`. It gives each user's object, and the id 0 for any other catalog that has rows.
SELECT string_agg(CASE WHEN NOT relisshared AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname = 'oid')
    THEN format('SELECT tableoid, oid FROM %s WHERE oid >= 16384', c.oid::regclass)
    ELSE format('(SELECT tableoid, 0 FROM %s LIMIT 1)', c.oid::regclass) END, ' UNION ')
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = 'r' AND has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE') AND CASE nspname
    WHEN 'pg_catalog' THEN relname NOT IN (
        -- The steps and `catalogs.sql` read these, or the objects that they describe.
        'pg_aggregate', 'pg_attribute', 'pg_auth_members', 'pg_authid', 'pg_database', 'pg_db_role_setting', 'pg_description', 'pg_enum',
        'pg_foreign_table', 'pg_index', 'pg_inherits', 'pg_largeobject', 'pg_largeobject_metadata', 'pg_partitioned_table', 'pg_range',
        'pg_sequence', 'pg_shdescription', 'pg_subscription', 'pg_subscription_rel', 'pg_tablespace', 'pg_ts_config_map',
        -- The server keeps these for itself.
        'pg_depend', 'pg_init_privs', 'pg_replication_origin', 'pg_shdepend', 'pg_statistic', 'pg_statistic_ext_data')
        -- A multi-node source labels its own database.
        AND (relname <> 'pg_shseclabel' OR EXISTS (SELECT FROM pg_shseclabel WHERE provider <> 'timescaledb'))
    WHEN '_timescaledb_catalog' THEN relname !~ '^(bgw_job|chunk(_constraint|_copy_operation|_data_node|_index)?$|compression_|continuous_agg|dimension|hypertable|metadata|remote_txn|telemetry)'
END
