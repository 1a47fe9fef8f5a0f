-- What rows need: schemas, types, tables and their keys. `steps.rs` says what a query gives.

-- step: collation of the database, optional
-- Columns get their collation by name. This is for all other texts, such as the values of jsonb. It would also reorder older tables.
SELECT 'collation of the database', NULL, ARRAY['DO ' || quote_literal(format(
    'BEGIN IF coalesce(pg_catalog.current_setting(%1$L, true), ''default'') = %2$L THEN RETURN; END IF; '
    || 'IF EXISTS (SELECT FROM pg_catalog.pg_tables WHERE schemaname !~ %3$L AND tablename !~ %4$L) THEN RAISE %5$L; END IF; '
    || 'ALTER DATABASE %6$I SET %1$s = %2$L; END',
    'seriatim.default_collation', name, '^(pg_|_timescaledb_|information_schema$)', '^seriatim_imports',
    format('there are tables here already, so its other texts keep their order; ALTER DATABASE can set seriatim.default_collation to %s', name),
    (TABLE target)))], NULL
FROM text_order;

-- step: schemas
SELECT format('schema %I', nspname), NULL, ARRAY[format('CREATE SCHEMA %I', nspname), format('REVOKE ALL ON SCHEMA %I FROM ', nspname)], NULL
FROM schemas ORDER BY 1;

-- step: extensions
SELECT format('extension %I', extname), NULL, ARRAY[format('CREATE EXTENSION IF NOT EXISTS %I%s', extname,
    CASE WHEN extname IN ('citext', 'cube', 'earthdistance', 'pg_trgm', 'postgis', 'vector') THEN ' SCHEMA ' || extnamespace::regnamespace END)], NULL
FROM pg_extension WHERE extname NOT IN ('plpgsql', 'pg_stat_statements') ORDER BY 1;

-- step: types
SELECT format('type %s', t.oid::regtype), NULL, ARRAY[CASE typtype
    WHEN 'e' THEN format('CREATE TYPE %s AS ENUM (%s)', t.oid::regtype,
        (SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid))
    WHEN 'r' THEN (SELECT format('CREATE TYPE %s AS RANGE (SUBTYPE = %s%s%s%s)', t.oid::regtype, rngsubtype::regtype,
            -- PostgreSQL has this column from version 14 on.
            ', MULTIRANGE_TYPE_NAME = ' || (to_jsonb(r) ->> 'rngmultitypid')::oid::regtype,
            ', CANONICAL = ' || nullif(rngcanonical::text, '-'), CASE WHEN NOT opcdefault THEN format(', SUBTYPE_OPCLASS = %I', opcname) END)
        FROM pg_range r JOIN pg_opclass o ON o.oid = rngsubopc WHERE rngtypid = t.oid)
    WHEN 'c' THEN format('CREATE TYPE %s AS (%s)', t.oid::regtype,
        (SELECT string_agg(format('%I %s%s%s', attname, format_type(atttypid, atttypmod), repeat('[]', attndims - 1),
            (SELECT clause FROM collate_clauses WHERE id = attcollation AND (id <> b.typcollation OR id = 100))),
            ', ' ORDER BY attnum)
         FROM pg_attribute JOIN pg_type b ON b.oid = atttypid WHERE attrelid = t.typrelid AND NOT attisdropped))
    ELSE format('CREATE DOMAIN %s AS %s%s%s', t.oid::regtype, format_type(typbasetype, typtypmod),
        (SELECT clause FROM collate_clauses, pg_type b WHERE id = t.typcollation AND b.oid = t.typbasetype AND (id <> b.typcollation OR id = 100)),
        CASE WHEN typnotnull THEN ' NOT NULL' END) END,
    format('REVOKE ALL ON TYPE %s FROM ', t.oid::regtype)],
    NULL
FROM types t ORDER BY t.oid;

-- step: constraints of domains, tracked
SELECT format('constraint %I of %s', conname, t.oid::regtype), NULL,
    ARRAY[format('ALTER DOMAIN %s ADD CONSTRAINT %I %s', t.oid::regtype, conname, pg_get_constraintdef(k.oid))], NULL
FROM pg_constraint k JOIN types t ON t.oid = contypid WHERE contype = 'c' AND convalidated AND k.oid NOT IN (TABLE active_checks) ORDER BY k.oid;

-- step: sequences
SELECT format('sequence %s', c.name), c.name, ARRAY[
    format('CREATE SEQUENCE %s AS %s INCREMENT BY %s MINVALUE %s MAXVALUE %s START WITH %s %sCYCLE', c.name, seqtypid::regtype,
        seqincrement, seqmin, seqmax, seqstart, CASE WHEN NOT seqcycle THEN 'NO ' END), format('REVOKE ALL ON SEQUENCE %s FROM ', c.name)], NULL
FROM relations c JOIN pg_sequence ON seqrelid = c.oid
WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'i') ORDER BY c.oid;

-- step: tables, vital
SELECT format('table %s', c.name), c.name, ARRAY[format('CREATE TABLE %s (%s)', c.name, concat_ws(', ',
    (SELECT string_agg(format('%I %s%s%s%s%s', attname, format_type(atttypid, atttypmod), repeat('[]', attndims - 1),
        (SELECT clause FROM collate_clauses WHERE id = attcollation AND (id <> t.typcollation OR id = 100)),
        CASE WHEN attgenerated <> '' THEN format(' GENERATED ALWAYS AS (%s) STORED', pg_get_expr(adbin, adrelid)) END,
        CASE WHEN attnotnull THEN concat((SELECT format(' CONSTRAINT %I', conname) FROM pg_constraint
            WHERE conrelid = attrelid AND contype = 'n' AND conkey = ARRAY[attnum] AND conname <> format('%s_%s_not_null', c.relname, attname)),
            ' NOT NULL') END), ', ' ORDER BY attnum)
     FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
     WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped))), format('REVOKE ALL ON TABLE %s FROM ', c.name)],
    CASE WHEN relkind = 'f' THEN 'it is a foreign table' END
FROM relations c WHERE relkind IN ('r', 'p', 'f') ORDER BY c.oid;

-- step: keys, tracked
SELECT format('constraint %I of %s', conname, c.name), c.name,
    ARRAY[format('ALTER TABLE %s ADD CONSTRAINT %I %s', c.name, conname, pg_get_constraintdef(k.oid))], NULL
FROM pg_constraint k JOIN relations c ON c.oid = conrelid WHERE contype IN ('p', 'u', 'x') ORDER BY k.oid;

-- step: indexes, tracked
SELECT format('index %s', indexrelid::regclass), c.name, ARRAY[regexp_replace(pg_get_indexdef(indexrelid), ' ON ONLY ', ' ON ')], NULL
FROM pg_index JOIN relations c ON c.oid = indrelid
WHERE relkind IN ('r', 'p') AND indisvalid
    AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u', 'x'))
ORDER BY indexrelid;

-- step: hypertables, vital, timescaledb
SELECT format('hypertable %s', c.name), c.name, array_agg(CASE
    WHEN dimension_number = 1 THEN format('SELECT pg_catalog.create_hypertable(%L, %L, chunk_time_interval => %s, create_default_indexes => false)',
        c.name, column_name, width)
    WHEN num_partitions IS NULL THEN format('SELECT pg_catalog.add_dimension(%L, %L, chunk_time_interval => %s)', c.name, column_name, width)
    ELSE format('SELECT pg_catalog.add_dimension(%L, %L, number_partitions => %s)', c.name, column_name, num_partitions) END
    ORDER BY dimension_number), NULL
FROM timescaledb_information.dimensions JOIN relations c ON (nspname, relname) = (hypertable_schema, hypertable_name),
    coalesce('interval ' || quote_literal(time_interval), integer_interval::text) AS width
GROUP BY c.name ORDER BY 1;

-- step: replication, timescaledb
SELECT format('replication factor of %s', c.name), c.name, ARRAY[format('SELECT pg_catalog.set_replication_factor(%L, %s)', c.name, factor)], NULL
FROM timescaledb_information.hypertables h JOIN relations c ON (nspname, relname) = (hypertable_schema, hypertable_name),
    CAST(to_jsonb(h) ->> 'replication_factor' AS integer) AS factor
WHERE factor > 1 ORDER BY 1;

-- step: compression, tracked, timescaledb
SELECT format('compression of %s', c.name), c.name, ARRAY[format('ALTER TABLE %s SET (timescaledb.compress%s%s)', c.name,
    ', timescaledb.compress_segmentby = ' || quote_literal(
        string_agg(quote_ident(attname), ', ' ORDER BY segmentby_column_index) FILTER (WHERE segmentby_column_index IS NOT NULL)),
    ', timescaledb.compress_orderby = ' || quote_literal(
        string_agg(format('%I %s NULLS %s', attname, CASE WHEN orderby_asc THEN 'ASC' ELSE 'DESC' END,
            CASE WHEN orderby_nullsfirst THEN 'FIRST' ELSE 'LAST' END), ', ' ORDER BY orderby_column_index)
        FILTER (WHERE orderby_column_index IS NOT NULL)))], NULL
-- A table that leaves its settings to TimescaleDB has none in the view.
FROM timescaledb_information.hypertables LEFT JOIN timescaledb_information.compression_settings USING (hypertable_schema, hypertable_name)
    JOIN relations c ON (nspname, relname) = (hypertable_schema, hypertable_name)
WHERE compression_enabled GROUP BY c.name ORDER BY 1;
