-- Widens the times from $1 to $2, both included, to whole chunks of an aggregate's input, and then to whole buckets. `history.sql` needs
-- to see all of a chunk, and the bucket before the first. `history.rs` fills in what stands in braces.
WITH widened (low, high) AS (
    SELECT least($1::bigint, min(low)), greatest($2::bigint, max(high) - 1)
    FROM timescaledb_information.chunks JOIN _timescaledb_catalog.hypertable h ON (schema_name, table_name) = (hypertable_schema, hypertable_name),
        coalesce(range_start_integer, (extract(epoch FROM range_start) * 1e6)::numeric) AS low,
        coalesce(range_end_integer, (extract(epoch FROM range_end) * 1e6)::numeric) AS high
    WHERE h.id = {input_id} AND low <= $2::bigint AND high > $1::bigint)
SELECT margin::bigint, start::bigint, finish::bigint FROM widened,
    LATERAL (SELECT {start} FROM (SELECT {bucket_at_moment} FROM (SELECT low) AS m (moment)) AS b (bucket)) AS first (start),
    LATERAL (SELECT {finish} FROM (SELECT {bucket_at_moment} FROM (SELECT high) AS m (moment)) AS b (bucket)) AS last (finish),
    LATERAL (SELECT {start} FROM (SELECT {bucket_at_moment} FROM (SELECT start - 1) AS m (moment)) AS b (bucket)) AS previous (margin)
