-- Decides how each bucket of one continuous aggregate arrives. `history.rs` describes the verdicts, and fills in what stands in braces.
--
-- The source's next refresh computes the buckets that are in its invalidation logs and in the window of a policy, and leaves all others
-- as they are. The query runs only to find the buckets that need no copy, because computing them gives the same rows.
--
-- Times are in the units of the invalidation logs. $1 is the current time. $2 and $3 are the starts and the ends of the buckets that
-- will change in the aggregate below this one. Only the buckets from $4 to $5 are decided, and only they and the one before are read.
WITH now AS (SELECT $1::bigint),
stored AS MATERIALIZED (
    SELECT {bucket} AS bucket, count(*) AS groups, sum(hashtextextended(ROW({compared})::text, 0)) AS digest,
        sum(hashtextextended(ROW({repeatable})::text, 0)) AS repeatable, sum({magnitude}) AS magnitude
    FROM {stored} AS rows WHERE {reads_bucket} GROUP BY 1),
stored_span AS MATERIALIZED (SELECT min({bucket}) AS oldest, max({bucket}) AS newest FROM {stored} AS rows),
computed AS MATERIALIZED (
    SELECT {bucket} AS bucket, count(*) AS groups, sum(hashtextextended(ROW({compared})::text, 0)) AS digest,
        sum(hashtextextended(ROW({repeatable})::text, 0)) AS repeatable, sum({magnitude}) AS magnitude
    FROM {computed} AS rows WHERE {is_compared} AND {reads_bucket} GROUP BY 1),
-- Without the query, the input tells which buckets have rows. The aggregate below may get its rows only with its own next refresh.
occupied (bucket) AS ({input_buckets} WHERE NOT {is_compared} AND {reads_input}),
expected (bucket) AS (SELECT DISTINCT {bucket_at_moment} FROM unnest($2::bigint[]) AS moment),
buckets AS MATERIALIZED (
    SELECT bucket, start::bigint, least(greatest({finish}, start + 1), 9e18)::bigint AS finish, coalesce(s.groups, 0) AS groups,
        c.groups IS NULL AND o.bucket IS NULL AS is_empty, coalesce(c.groups < s.groups, false) AS has_fewer,
        s.digest IS DISTINCT FROM c.digest OR differs_clearly AS differs, differs_clearly
    FROM stored s FULL JOIN computed c USING (bucket) FULL JOIN occupied o USING (bucket) FULL JOIN expected USING (bucket),
        LATERAL (SELECT {start}, s.repeatable IS DISTINCT FROM c.repeatable OR (s.magnitude <> c.magnitude
            AND abs(s.magnitude - c.magnitude) > {tolerance} * (1 + least(s.magnitude, c.magnitude))) IS TRUE) AS own (start, differs_clearly)
    WHERE abs(start) < 9e18),
-- All windows of its policies, and what lies between them. A paused policy counts, because jobs are often paused for the move.
policies AS MATERIALIZED (
    SELECT count(*) > 0 AS has_policy,
        min((SELECT coalesce({time_before}, -1e19) FROM (SELECT config ->> 'start_offset') AS own (span))) AS window_start,
        max((SELECT coalesce({time_before}, 1e19) FROM (SELECT config ->> 'end_offset') AS own (span))) AS window_end
    FROM timescaledb_information.jobs WHERE proc_name = 'policy_refresh_continuous_aggregate' AND config ->> 'mat_hypertable_id' = '{own_id}'),
-- The hypertable's log has the exact times of changed rows and dropped chunks. A refresh moves its entries to the log of each aggregate,
-- where they are widened to buckets and joined. Both include the end of a range.
exact_log (low, high) AS MATERIALIZED (
    SELECT lowest_modified_value, greatest_modified_value FROM _timescaledb_catalog.continuous_aggs_hypertable_invalidation_log
    WHERE hypertable_id = {input_id}),
widened_log (low, high) AS (
    SELECT lowest_modified_value, greatest_modified_value FROM _timescaledb_catalog.continuous_aggs_materialization_invalidation_log
    WHERE materialization_id = {own_id}
    UNION ALL
    SELECT lowest_modified_value, greatest_modified_value FROM {pending} WHERE materialization_id = {own_id}
    UNION ALL
    -- A multi-node source has its logs on the data nodes, so any bucket may be in them.
    SELECT -9e18, 9e18 WHERE {is_distributed}),
chunks (low, high, created) AS MATERIALIZED (
    SELECT coalesce(range_start_integer, (extract(epoch FROM range_start) * 1e6)::numeric, -1e19),
        coalesce(range_end_integer, (extract(epoch FROM range_end) * 1e6)::numeric, 1e19),
        min(to_regclass(format('%I.%I', chunk_schema, chunk_name))::oid::bigint)
    FROM timescaledb_information.chunks JOIN _timescaledb_catalog.hypertable h
        ON (schema_name, table_name) = (hypertable_schema, hypertable_name)
    WHERE h.id = {input_id} GROUP BY 1, 2),
ranges (kind, low, high) AS (
    SELECT 'exact', low, high + 1.0 FROM exact_log
    UNION ALL SELECT 'widened', low, high + 1.0 FROM widened_log
    UNION ALL SELECT 'lower', * FROM unnest($2::bigint[], $3::bigint[])
    UNION ALL SELECT 'chunks', low, high FROM chunks),
-- Each kind becomes a sorted array of the times at which it begins and ends. `width_bucket` searches that for the *slot* of a time,
-- which is odd within a range and even in a gap.
bounds AS MATERIALIZED (
    SELECT kind, array_agg(least(greatest(time, -9e18), 9e18)::bigint ORDER BY time) AS times
    FROM (SELECT kind, time, sum(sum(step)) OVER (PARTITION BY kind ORDER BY time) AS depth, sum(step) AS change
        FROM ranges, LATERAL (VALUES (low, 1), (high, -1)) AS ends (time, step) GROUP BY kind, time) AS steps
    WHERE (depth > 0) <> (depth - change > 0) GROUP BY kind),
slots AS MATERIALIZED (SELECT coalesce((SELECT times FROM bounds WHERE kind = 'chunks'), ARRAY[]::bigint[]) AS times),
placed AS MATERIALIZED (
    SELECT *, width_bucket(start, (TABLE slots)) AS first_slot, width_bucket(finish - 1, (TABLE slots)) AS last_slot, ARRAY(
        SELECT kind FROM bounds WHERE width_bucket(start, times) % 2 = 1 OR width_bucket(start, times) < width_bucket(finish - 1, times)) AS kinds
    FROM buckets),
-- A gap between chunks may never have had any. It had if the log says so, or if any aggregate of the input has stored a bucket that lies
-- wholly in it. The gap after the last chunk does not count, because the newest bucket reaches into it.
dropped_gaps (slot) AS MATERIALIZED (
    SELECT * FROM (
        SELECT width_bucket(low, (TABLE slots)) FROM exact_log
        UNION
        SELECT width_bucket(start::bigint, (TABLE slots)) FROM ({sibling_buckets}) AS siblings (start, finish)
        WHERE CASE WHEN abs(start) < 9e18 AND finish < 9e18
            THEN width_bucket(start::bigint, (TABLE slots)) = width_bucket(finish::bigint - 1, (TABLE slots)) END) AS known (slot)
    WHERE slot % 2 = 0 AND slot < cardinality((TABLE slots))),
-- A late row brings a dropped chunk back. The log then has its exact range, or it is newer than a later chunk, lies in or beside a dropped
-- period, and has stored buckets without rows.
returned AS MATERIALIZED (
    SELECT low, high FROM (SELECT *, created > min(created) OVER (ORDER BY low DESC) AS is_late FROM chunks) AS c
    WHERE (low, high) IN (SELECT low::numeric, high::numeric FROM exact_log)
        OR (is_late AND low <= (SELECT times[max(slot) + 1] FROM slots, dropped_gaps GROUP BY times)
            AND EXISTS (SELECT FROM placed WHERE groups > 0 AND is_empty AND start >= low AND finish <= high))),
described AS (
    SELECT p.*, has_policy, is_invalid, finish > (TABLE now) AS is_open, has_policy AND start >= window_start AS is_owed,
        -- Without a policy, the next refresh is one by hand. It is anticipated only where it can change no price.
        CASE WHEN has_policy THEN start >= window_start AND finish <= window_end ELSE NOT {stores_results} END AS is_due,
        NOT {is_materialized_only} AND (bucket <= (SELECT newest FROM stored_span)) IS NOT TRUE AS is_real_time,
        'lower' = ANY (kinds) OR CASE
            WHEN {is_compared} THEN CASE WHEN is_invalid OR {stores_results} THEN differs ELSE differs_clearly END
            ELSE is_invalid OR {stores_results} OR (is_empty AND groups > 0) OR bucket < (SELECT oldest FROM stored_span) END AS would_change,
        groups > 0 AND ('chunks' <> ALL (kinds) OR (is_invalid AND (
            EXISTS (SELECT FROM generate_series(first_slot, last_slot) AS slot WHERE slot IN (TABLE dropped_gaps))
            OR EXISTS (SELECT FROM returned WHERE low < finish AND high > start)))) AS is_dropped,
        -- Computing it would remove a stored row, or it is where a deletion of old rows ends, or a chunk may have been dropped from it.
        groups > 0 AND (is_empty OR has_fewer OR lag(groups > 0 AND is_empty) OVER (ORDER BY bucket)
                AND lag(finish) OVER (ORDER BY bucket) >= start
            OR 'widened' = ANY (kinds) AND first_slot + first_slot % 2 <= least(last_slot, cardinality((TABLE slots)) - 1)) AS may_lose_rows
    FROM placed p, policies, LATERAL (SELECT kinds && ARRAY['exact', 'widened', 'lower']) AS logs (is_invalid)),
-- A policy never refreshes history here. So what it still has to compute is computed now, unless the server can store it as outdated.
judged AS (
    SELECT *, CASE
        WHEN would_change IS NOT TRUE THEN 'computed'
        WHEN is_dropped AND (is_owed AND is_open) IS NOT TRUE THEN 'dropped'
        WHEN groups = 0 AND is_real_time AND NOT {stores_results} THEN 'computed'
        WHEN groups = 0 AND is_real_time AND NOT (is_invalid AND is_due) THEN 'absent'
        WHEN NOT is_invalid THEN CASE WHEN {stores_results} THEN 'refreshed' WHEN is_open THEN 'computed' ELSE 'edited' END
        WHEN is_due THEN CASE WHEN may_lose_rows AND NOT has_policy THEN 'outdated' ELSE 'computed' END
        WHEN groups = 0 AND ({is_materialized_only} OR {stores_results}) THEN 'absent'
        WHEN is_owed AND NOT {stores_results} THEN 'computed'
        ELSE 'outdated' END AS verdict
    FROM described WHERE start >= $4::bigint AND start < $5::bigint),
-- A run of buckets also takes in the empty ones between them, but not across the present, where new rows will arrive.
numbered AS (
    SELECT *, count(*) FILTER (WHERE is_first) OVER w AS run, div(sum(groups) OVER w, {piece_rows}) AS piece
    FROM (SELECT *, verdict IS DISTINCT FROM lag(verdict) OVER w OR is_open IS DISTINCT FROM lag(is_open) OVER w AS is_first
        FROM judged WINDOW w AS (ORDER BY bucket)) AS marked
    WINDOW w AS (ORDER BY bucket)),
-- The server keeps a limited number of periods. Beyond that, the shortest runs that would not change join the run before them.
runs AS (
    SELECT run, CASE WHEN can_join AND lag(verdict) OVER w <> 'absent'
        AND row_number() OVER (PARTITION BY can_join ORDER BY length DESC, run DESC) > {runs_max} THEN lag(verdict) OVER w ELSE verdict END AS verdict
    FROM (SELECT run, verdict, count(*) AS length, verdict = 'computed' AND bool_or(would_change OR is_open OR is_owed) IS NOT TRUE AS can_join
        FROM numbered GROUP BY run, verdict) AS found
    WINDOW w AS (ORDER BY run)),
joined AS (
    SELECT *, count(*) FILTER (WHERE is_first) OVER (ORDER BY bucket) AS number
    FROM (SELECT bucket, groups, is_open, start, finish, CASE WHEN r.verdict = 'absent' AND is_owed THEN 'awaited' ELSE r.verdict END AS verdict,
            CASE WHEN r.verdict NOT IN ('computed', 'absent') THEN piece END AS piece,
            r.verdict IS DISTINCT FROM lag(r.verdict) OVER w OR is_open IS DISTINCT FROM lag(is_open) OVER w AS is_first
        FROM numbered JOIN runs r USING (run) WINDOW w AS (ORDER BY bucket)) AS marked)
-- The runs in their order. One more row sums up the buckets that will show something else than the source has stored.
SELECT verdict, min(bucket)::text AS first, max(bucket)::text AS last, sum(groups)::bigint AS rows_count,
    bool_or(is_open AND start <= (TABLE now)) IS TRUE AS is_current, array_agg(start) FILTER (WHERE verdict = 'awaited') AS starts,
    array_agg(finish) FILTER (WHERE verdict = 'awaited') AS ends, min(start) AS position
FROM joined GROUP BY number, piece, verdict
UNION ALL
SELECT 'changes', coalesce((min(bucket) FILTER (WHERE groups > 0))::text, ''), coalesce((max(bucket) FILTER (WHERE groups > 0))::text, ''),
    sum(groups)::bigint, false, array_agg(start), array_agg(finish), NULL
FROM judged WHERE would_change AND (verdict = 'computed' OR is_real_time) HAVING count(*) > 0
ORDER BY position
