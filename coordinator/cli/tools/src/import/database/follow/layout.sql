-- Each table, followed by its partitions or chunks. `layout.rs` describes the columns, and fills in what stands in braces.
SELECT t.name AS table_name, t.nspname::text AS schema, t.relname::text AS plain_name, c.oid = t.oid AS is_table,
    format('%I.%I', n.nspname, c.relname) AS name, condition, compressed_chunk, c.relkind = 'r' AND c.relpersistence = 'p' AS is_logged,
    names, labels, types, generated, coalesce(key, '{}') AS key, node,
    -- The rows of the schema and of the relation's type change with their names, so a name that was changed and changed back shows too.
    ROW(c.oid, c.relfilenode, n.xmin, (SELECT xmin FROM pg_type WHERE oid = c.reltype), numbers, names, types, generated, key, enums,
        ARRAY(SELECT xmin FROM pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno))::text || coalesce(placement, '') AS version
FROM (
    WITH RECURSIVE tree (root, id, kind) AS (
        SELECT oid, oid, relkind FROM relations WHERE relkind IN ('r', 'p')
        UNION ALL
        SELECT root, inhrelid, relkind FROM tree JOIN pg_inherits ON inhparent = id JOIN pg_class c ON c.oid = inhrelid WHERE kind = 'p'),
    -- The bounds of their partitions could select other rows at the target, so each of these tables is one slice.
    unsliced AS (
        SELECT root FROM tree JOIN pg_partitioned_table ON partrelid = id
            CROSS JOIN unnest(partattrs::int2[], partclass::oid[], partcollation::oid[]) AS keys (number, class, sorting)
            LEFT JOIN pg_attribute ON attrelid = id AND attnum = number
        WHERE (partstrat <> 'h' AND (SELECT opcdefault FROM pg_opclass WHERE oid = class)
            AND (atttypid = ANY ('{int2, int4, int8, date, timestamp, timestamptz, uuid}'::regtype[])
                OR partstrat = 'l' AND sorting = 100 AND atttypid = ANY ('{text, varchar}'::regtype[]))) IS NOT TRUE),
    chunks (root, id, condition, compressed_chunk) AS ({chunks})
    SELECT root, id, CASE WHEN kind = 'p' THEN NULL WHEN id = root OR root IN (TABLE unsliced) THEN 'true'
        ELSE coalesce(pg_get_partition_constraintdef(id), 'true') END, NULL::text
    FROM tree WHERE root NOT IN (SELECT root FROM chunks)
    UNION ALL
    TABLE chunks
) AS parts (root, id, condition, compressed_chunk)
    JOIN relations t ON t.oid = root JOIN pg_class c ON c.oid = id JOIN pg_namespace n ON n.oid = c.relnamespace
    -- Of the replicas of a distributed chunk, the access node reads the one that its foreign table names.
    LEFT JOIN (
        SELECT ftrelid, srvname::text, concat(srvname, ' ', f.xmin)
        FROM pg_foreign_table f JOIN pg_foreign_server s ON s.oid = ftserver JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw
        WHERE fdwname = 'timescaledb_fdw') AS distributed (chunk, node, placement) ON chunk = c.oid
    JOIN LATERAL (
        SELECT array_agg(attnum ORDER BY attnum), array_agg(attname::text ORDER BY attnum), array_agg(quote_ident(attname) ORDER BY attnum),
            array_agg(format_type(atttypid, atttypmod) ORDER BY attnum), array_agg(attgenerated <> '' ORDER BY attnum)
        FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
    ) AS columns (numbers, names, labels, types, generated) ON false = ANY (generated)
    LEFT JOIN LATERAL (
        SELECT array_agg(attname::text ORDER BY attnum) AS key
        FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1])
        WHERE indrelid = c.oid AND indisunique AND indimmediate AND indisvalid AND indpred IS NULL AND indexprs IS NULL
            AND CASE c.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident ELSE c.relreplident = 'f' END
        GROUP BY indexrelid HAVING bool_and(attnotnull) ORDER BY indexrelid LIMIT 1) AS identity ON true
    -- The same goes for the labels of the enums that its columns use, also within arrays, domains, ranges and composite types.
    LEFT JOIN (
        WITH RECURSIVE users (type, enum) AS (
            SELECT enumtypid, enumtypid FROM pg_enum
            UNION
            SELECT CASE classid WHEN refclassid THEN objid ELSE (SELECT reltype FROM pg_class WHERE oid = objid) END, enum
            FROM users JOIN pg_depend ON refclassid = 'pg_type'::regclass AND refobjid = type
            WHERE classid = refclassid OR classid = 'pg_class'::regclass AND objsubid > 0)
        SELECT type, string_agg(writers, ' ' ORDER BY enum)
        FROM users JOIN (SELECT enumtypid, md5(array_agg(xmin ORDER BY oid)::text) FROM pg_enum GROUP BY 1) AS e (enum, writers) USING (enum)
        GROUP BY type
    ) AS used (row_type, enums) ON row_type = c.reltype
ORDER BY t.oid, is_table DESC, c.oid
