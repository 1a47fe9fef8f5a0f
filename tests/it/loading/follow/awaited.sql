-- The newest buckets lie after the policy's window, so the source has not stored them yet.
CREATE EXTENSION timescaledb;
CREATE TABLE readings (time timestamptz NOT NULL, kwh integer);
SELECT create_hypertable('readings', 'time');
INSERT INTO readings SELECT current_date - n * interval '6 hours', 10 FROM generate_series(0, 19) n;
CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = true) AS
    SELECT time_bucket('1 day', time) AS day, sum(kwh) FROM readings GROUP BY 1 WITH NO DATA;
SELECT add_continuous_aggregate_policy('daily', interval '10 days', interval '1 day', '1 day', initial_start => '2200-01-01');
\follow
\said public.daily: filled
INSERT INTO readings VALUES (now(), 5);
\equal
\succeeds --finish: public.daily: filled
CALL run_job(1000);
\same TABLE daily ORDER BY 1

-- The window gets there. A policy would pass over buckets that had become history.
SELECT remove_continuous_aggregate_policy('daily');
SELECT add_continuous_aggregate_policy('daily', interval '10 days', NULL, '1 day', initial_start => '2200-01-01');
CALL run_job(1001);
\here SELECT remove_continuous_aggregate_policy('daily')
\here SELECT add_continuous_aggregate_policy('daily', interval '10 days', NULL, '1 day', initial_start => '2200-01-01')
\here CALL run_job(1001)
\same TABLE daily ORDER BY 1
\slots 0
