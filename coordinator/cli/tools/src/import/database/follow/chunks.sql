-- For `layout.sql`: each hypertable, its chunks, and the relations that hold their compressed rows.
WITH named AS NOT MATERIALIZED (
    SELECT c.oid, nspname AS schema_name, relname AS table_name FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace),
hypertables AS (
    SELECT DISTINCT ON (h.id) h.id, named.oid, column_name, column_type::text, partitioning_func
    FROM _timescaledb_catalog.hypertable h JOIN named USING (schema_name, table_name)
        JOIN _timescaledb_catalog.dimension d ON hypertable_id = h.id
    ORDER BY h.id, d.id)
SELECT oid, oid, NULL, NULL FROM hypertables
UNION ALL
SELECT h.oid, named.oid, (
    SELECT coalesce(string_agg(format('%I %s ', column_name, operator) || CASE
        WHEN number IS NOT NULL THEN quote_literal(nullif(number, 9223372036854775807)) || '::bigint'
        WHEN NOT isfinite(moment) THEN NULL
        ELSE quote_literal(CASE column_type
            WHEN 'date' THEN (moment + interval '23:59:59.999999')::date::text
            WHEN 'timestamp without time zone' THEN moment::timestamp::text
            WHEN 'timestamp with time zone' THEN moment::text
            WHEN 'uuid' THEN lpad(to_hex(floor(extract(epoch FROM moment) * 1000 + rounding)::bigint), 12, '0') || '70008000000000000000'
        END) || '::' || column_type END, ' AND ' ORDER BY rounding), 'true')
    FROM (VALUES ('>=', range_start, range_start_integer, 0), ('<', range_end, range_end_integer, 0.999))
        AS bounds (operator, moment, number, rounding)
    WHERE partitioning_func IS NULL), CASE WHEN part.id <> chunk.id THEN format('%I.%I', chunk.schema_name, chunk.table_name) END
FROM hypertables h JOIN _timescaledb_catalog.chunk ON chunk.hypertable_id = h.id
    LEFT JOIN timescaledb_information.chunks ON (chunk_schema, chunk_name) = (chunk.schema_name, chunk.table_name)
    CROSS JOIN unnest(ARRAY[chunk.id, chunk.compressed_chunk_id]) AS ids (id)
    JOIN _timescaledb_catalog.chunk part ON part.id = ids.id
    JOIN named ON (named.schema_name, named.table_name) = (part.schema_name, part.table_name)
