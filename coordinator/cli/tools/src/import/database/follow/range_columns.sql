-- For each table, the column by whose ranges it is compared. The source can read a range of it without reading the whole table.
-- One in the primary key is preferred, because the stream then has it for deleted rows too. `layout.rs` fills in what stands in braces.
SELECT t.name AS table_name, attname::text AS column_name, atttypid::regtype::text AS type_name, NOT attnotnull AS is_nullable,
    -- The text of such a value can change with neither a trace in the stream nor a new version of its slice.
    EXISTS (
        WITH RECURSIVE used (id) AS (
            SELECT atttypid FROM pg_attribute WHERE attrelid = t.oid AND attnum > 0
            UNION
            SELECT unnest(ARRAY[typelem, typbasetype]) FROM used JOIN pg_type y ON y.oid = id)
        SELECT FROM used JOIN pg_type y ON y.oid = id
        WHERE typtype = 'c' OR typnamespace = 'pg_catalog'::regnamespace AND typname ~ '^(reg|aclitem)') AS prints_definitions
FROM relations t LEFT JOIN LATERAL (
    SELECT * FROM pg_attribute,
        LATERAL (SELECT (t.nspname, t.relname, attname) IN ({time_columns})
            OR attnum IN (SELECT partattrs[0] FROM pg_partitioned_table WHERE partrelid = t.oid AND partstrat <> 'h')) AS own (partitions)
    WHERE attrelid = t.oid AND atttypid = ANY ('{int2, int4, int8, date, timestamp, timestamptz}'::regtype[])
        AND (partitions OR attnum IN (
            SELECT indkey[0] FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_am m ON m.oid = relam
            WHERE indrelid = t.oid AND indisvalid AND indpred IS NULL AND amname IN ('btree', 'brin')))
    ORDER BY partitions DESC, EXISTS (SELECT FROM pg_index WHERE indrelid = t.oid AND indisprimary AND attnum = ANY (indkey)) DESC,
        atttypid = ANY ('{int2, int4, int8}'::regtype[]), attnum
    LIMIT 1) AS chosen ON true
WHERE relkind IN ('r', 'p')
