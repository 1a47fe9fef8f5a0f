-- Digests of what the source has stored for one continuous aggregate: of the rows of each period, and of the storage of each chunk.
-- Times are in the units of the invalidation logs. `history.rs` fills in what stands in braces.
SELECT greatest(period * {period}, -9e18)::bigint AS start, least((period + 1) * {period}, 9e18)::bigint AS finish, false AS is_chunk,
    hashtextextended(sum(digest)::text, 0) AS digest
FROM (SELECT {bucket}, sum(hashtextextended(ROW({columns})::text, 0)) FROM {stored} AS rows WHERE {reads_rows} GROUP BY 1) AS own (bucket, digest),
    floor({start} / {period}) AS period
WHERE abs({start}) < 9e18 GROUP BY period
UNION ALL
SELECT greatest(coalesce(range_start_integer, (extract(epoch FROM range_start) * 1e6)::numeric), -9e18)::bigint,
    least(coalesce(range_end_integer, (extract(epoch FROM range_end) * 1e6)::numeric), 9e18)::bigint, true,
    hashtextextended(concat(c.relfilenode, is_compressed), 0)
FROM timescaledb_information.chunks JOIN _timescaledb_catalog.hypertable h ON (schema_name, table_name) = (hypertable_schema, hypertable_name)
    JOIN pg_namespace n ON nspname = chunk_schema JOIN pg_class c ON (relnamespace, relname) = (n.oid, chunk_name)
WHERE h.id = {own_id}
