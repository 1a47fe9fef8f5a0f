-- Prepares a new database of TimescaleDB for a script.
CREATE EXTENSION timescaledb;

-- Seriatim has no built-in jobs. This also keeps telemetry from being sent.
SELECT delete_job(job_id) FROM timescaledb_information.jobs;

-- TimescaleDB 2.14 removed this function. It made a partition for each data node, and the clusters of the scripts have two.
CREATE FUNCTION create_distributed_hypertable(
    relation regclass, time_column name, space_column name = NULL, chunk_time_interval anyelement = NULL::bigint, if_not_exists boolean = false,
    OUT hypertable_id integer, OUT schema_name name, OUT table_name name, OUT created boolean)
LANGUAGE sql AS $$
    SELECT * FROM create_hypertable(relation, time_column, space_column, 2, chunk_time_interval => chunk_time_interval, if_not_exists => if_not_exists)
$$;
