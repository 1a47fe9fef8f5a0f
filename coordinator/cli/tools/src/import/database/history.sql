-- Finds the stored buckets of one continuous aggregate that its input no longer gives. `aggregates.rs` fills in what stands in braces.
--
-- A bucket that differs from its query has either lost rows, and must be copied, or waits for a refresh, and is better computed again.
-- TimescaleDB does not record which. So all that differ are copied up to the last one that shows a loss. Times are in the units of
-- the invalidation logs.
WITH stored AS (
    SELECT {bucket} AS bucket, count(*) AS groups, sum({count}::numeric) AS counted, sum(abs({weight}::float8)) AS weight,
        sum(hashtextextended(ROW({columns})::text, 0)) AS digest
    FROM {stored} AS rows GROUP BY 1),
computed AS (
    SELECT {bucket} AS bucket, count(*) AS groups, sum({count}::numeric) AS counted, sum(abs({weight}::float8)) AS weight,
        sum(hashtextextended(ROW({columns})::text, 0)) AS digest
    FROM {computed} AS rows GROUP BY 1),
invalidated (low, high) AS MATERIALIZED (
    SELECT lowest_modified_value, greatest_modified_value FROM _timescaledb_catalog.continuous_aggs_materialization_invalidation_log
    WHERE materialization_id = {own_id}
    UNION ALL
    SELECT lowest_modified_value, greatest_modified_value FROM _timescaledb_catalog.continuous_aggs_hypertable_invalidation_log
    WHERE hypertable_id = {input_id}),
chunks (low, high) AS (
    SELECT DISTINCT coalesce(range_start_integer, extract(epoch FROM range_start) * 1e6),
        coalesce(range_end_integer, extract(epoch FROM range_end) * 1e6)
    FROM timescaledb_information.chunks JOIN _timescaledb_catalog.hypertable h
        ON (schema_name, table_name) = (hypertable_schema, hypertable_name)
    WHERE h.id = {input_id}),
-- Where the input has no rows: before its first, and between its chunks.
gaps (low, high) AS MATERIALIZED (
    SELECT -1e19, coalesce((SELECT ({first_time})::numeric FROM {input} LIMIT 1), min(low), 1e19) FROM chunks
    UNION ALL
    SELECT * FROM (SELECT max(high) OVER w, lead(low) OVER w FROM chunks WINDOW w AS (ORDER BY low)) AS pairs (low, high) WHERE low < high),
-- Buckets beyond the input's last row say nothing about earlier ones. They may come from a deleted row with a wrong, far later time.
compared AS (
    SELECT bucket, start, start - lag(start) OVER (ORDER BY bucket) AS distance, s.groups, bucket = newest AS is_newest,
        (bucket <= newest) IS NOT TRUE AS is_beyond, s.digest IS DISTINCT FROM c.digest OR NOT {is_compared} AS differs,
        (c.groups IS NULL OR lead(start) OVER (ORDER BY bucket) <= (SELECT min(high) FROM gaps) AND NOT {is_compared}) IS TRUE AS is_gone,
        c.groups < s.groups OR c.counted < s.counted AS has_shrunk,
        c.weight < 0.9999 * s.weight OR start <= {lost_until} AS is_suspect,
        c.counted > s.counted OR (bucket = newest AND c.weight > s.weight) AS has_grown
    FROM stored s FULL JOIN computed c USING (bucket), LATERAL (SELECT ({start})::numeric) AS own (start),
        (SELECT max(bucket) FROM stored WHERE bucket <= (SELECT max(bucket) FROM computed)) AS last (newest)
    WHERE (bucket <= newest OR s.groups > 0) AND abs(start) < 1e19),
-- Months differ in length by up to a ninth. If there is only one bucket, it has all rows.
bounded AS (
    SELECT *, coalesce(CASE WHEN lead(distance) OVER w < 1.12 * width THEN lead(start) OVER w END, start + width,
        greatest(start + 1, (SELECT max(high) FROM chunks))) AS finish
    FROM compared, (SELECT min(distance) FROM compared) AS shortest (width) WINDOW w AS (ORDER BY bucket)),
-- Sums of floats also differ when their rows are only read in another order. Such a bucket has not been invalidated.
placed AS (
    SELECT *, bool_or(is_gone AND NOT is_beyond) OVER (ORDER BY bucket ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) AS is_beside_gone,
        differs AND NOT is_gone AND groups IS NOT NULL
            AND EXISTS (SELECT FROM invalidated WHERE low < finish AND high >= start) AS has_changed
    FROM bounded),
-- The newest bucket may still get rows, which would not count once it is copied. A few deleted rows are no reason for that.
judged AS (
    SELECT *, differs AND (is_gone OR (NOT is_newest AND (has_shrunk OR is_beside_gone OR (has_changed AND is_suspect))) OR (has_grown IS NOT TRUE
        AND (is_beside_gone OR (has_changed AND EXISTS (SELECT FROM gaps g, invalidated i
            WHERE g.low < finish AND g.high > start AND i.low < least(g.high, finish) AND i.high >= greatest(g.low, start)))))) AS shows_loss
    FROM placed),
-- If a bucket differs although its rows have not changed, a function now gives other results. No refresh would change that bucket.
explained AS (
    SELECT *, (shows_loss OR (has_changed AND bool_or(shows_loss AND NOT is_beyond) OVER (ORDER BY bucket DESC))) IS TRUE AS is_lost,
        ({has_mutable_call} AND {is_compared} AND differs AND groups > 0 AND NOT has_changed AND NOT is_newest) IS TRUE AS has_drifted
    FROM judged),
chosen AS (SELECT *, is_lost OR has_drifted AS is_copied FROM explained),
numbered AS (
    SELECT *, count(*) FILTER (WHERE NOT is_copied OR (is_beyond AND distance > 1.5 * width)) OVER w AS run,
        div(coalesce(sum(groups) OVER w, 0), {piece_rows}) AS piece
    FROM chosen WINDOW w AS (ORDER BY bucket)),
pieces AS (
    SELECT min(bucket) AS first, max(bucket) AS last, coalesce(sum(groups), 0) AS groups, max(start) FILTER (WHERE is_lost AND NOT is_beyond) AS edge,
        bool_and(is_lost) AS is_lost,
        max(bucket) >= ALL (SELECT max(bucket) FROM computed HAVING count(*) > 0) AS is_open, ntile({pieces_max}) OVER (ORDER BY min(bucket)) AS number
    FROM numbered WHERE is_copied GROUP BY run, piece)
-- The ranges to copy, and one around the other buckets that differ.
SELECT true AS is_copied, min(first)::text AS first, max(last)::text AS last, sum(groups)::bigint AS rows_count,
    bool_or(is_open) AS is_open, bool_and(is_lost) AS is_lost, max(edge)::bigint AS edge, number
FROM pieces GROUP BY number
UNION ALL
SELECT false, min(bucket)::text, max(bucket)::text, sum(groups)::bigint, false, false, min(start)::bigint, 0
FROM chosen WHERE NOT is_copied AND (has_changed OR has_shrunk OR (differs AND ({has_join} OR {has_mutable_call}))) HAVING sum(groups) > 0
ORDER BY number
