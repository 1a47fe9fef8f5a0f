//! The statements of a history. They are the same for Seriatim and TimescaleDB, and can be run again on any later day.

use super::buckets::{Bucket, Hour, Window, text};
use super::steps::{Action, COPIES, Condition, Definition, History, METERS, Row, Step, Total};

/// Removes all that a history creates.
pub const CLEANUP: [&str; 3] = [
    "DROP MATERIALIZED VIEW IF EXISTS v2; DROP MATERIALIZED VIEW IF EXISTS v1; DROP MATERIALIZED VIEW IF EXISTS v0",
    "DROP TABLE IF EXISTS readings, staged",
    "DROP TABLE IF EXISTS meters, tariffs; DROP FUNCTION IF EXISTS rate()",
];
/// Keeps the scheduler from ever starting a job.
const NEVER: &str = "initial_start => '2999-01-01'";

/// Creates only what the steps need.
pub fn setup(history: &History) -> Vec<String> {
    let has = |is_it: fn(&Step) -> bool| history.steps.iter().any(is_it);
    let (mut statements, meters) = (Vec::new(), format!("generate_series(0, {})", METERS - 1));
    let mut reference = "";
    if has(|step| matches!(step, Step::Cascade(_))) {
        statements.push(format!("CREATE TABLE meters (id integer PRIMARY KEY); INSERT INTO meters SELECT {meters}"));
        reference = " REFERENCES meters ON DELETE CASCADE";
    }
    if has(|step| match step {
        Step::On(_, Action::Create { definition, .. }) => definition.total != Total::Sum,
        _ => matches!(step, Step::Reprice(..)),
    }) {
        statements.push(format!("CREATE TABLE tariffs AS SELECT id, id % 2 AS customer, 1 AS price FROM {meters} id"));
        let body = "SELECT sum(price)::integer FROM public.tariffs";
        statements.push(format!("CREATE FUNCTION rate() RETURNS integer STABLE LANGUAGE sql AS '{body}'"));
    }
    let (space, hours) = (if history.has_space_column { ", 'meter', 2" } else { "" }, history.chunk_hours);
    statements
        .push(format!("CREATE TABLE readings (time timestamptz NOT NULL, meter integer{reference}, kwh integer)"));
    statements.push(format!(
        "SELECT create_hypertable('readings', 'time'{space}, chunk_time_interval => interval '{hours} hours')"
    ));
    if has(|step| matches!(step, Step::Compress)) {
        statements.push("ALTER TABLE readings SET (timescaledb.compress)".to_owned());
    }
    statements
}

pub fn statements(step: &Step) -> Vec<String> {
    let statement = match step {
        Step::Insert(rows) => {
            let rows = rows.iter().map(|row| format!("({}, {}, {})", at(row.hour), row.key, row.total / row.count));
            let rows = rows.collect::<Vec<_>>().join(", ");
            format!("INSERT INTO readings SELECT r.* FROM (VALUES {rows}) r, generate_series(1, {COPIES})")
        }
        Step::Update(condition, 0) => format!("UPDATE readings SET kwh = kwh + 1 WHERE {}", on_readings(*condition)),
        Step::Update(condition, hours) => {
            let condition = on_readings(*condition);
            format!("UPDATE readings SET kwh = kwh + 1, time = time + interval '{hours} hours' WHERE {condition}")
        }
        Step::Delete(condition) => format!("DELETE FROM readings WHERE {}", on_readings(*condition)),
        Step::MergeDelete(condition) => {
            let (source, condition) = (format!("generate_series(0, {}) s (id)", METERS - 1), on_readings(*condition));
            format!("MERGE INTO readings USING {source} ON meter = id WHEN MATCHED AND {condition} THEN DELETE")
        }
        Step::Cascade(meter) => format!("DELETE FROM meters WHERE id = {meter}; INSERT INTO meters VALUES ({meter})"),
        Step::Truncate => "TRUNCATE readings".to_owned(),
        Step::DropChunks(window) => {
            let newer_than = window.start.map(|start| format!(", newer_than => {}", at(start))).unwrap_or_default();
            format!("SELECT drop_chunks('readings', older_than => {}{newer_than})", bound(window.end))
        }
        Step::Retention(end) => {
            let add = format!("SELECT add_retention_policy('readings', {}, {NEVER})", age(Some(*end)));
            return vec![delete_jobs("readings"), add, run_jobs("readings")];
        }
        Step::Compress => "SELECT compress_chunk(chunk, true) FROM show_chunks('readings') chunk".to_owned(),
        Step::Reprice(meter, tariff) => {
            let insert =
                tariff.map(|it| format!("; INSERT INTO tariffs VALUES ({meter}, {}, {})", it.customer, it.price));
            format!("DELETE FROM tariffs WHERE id = {meter}{}", insert.unwrap_or_default())
        }
        Step::On(view, action) => return of_action(&format!("v{view}"), action),
        Step::Begin => "BEGIN".to_owned(),
        Step::Commit => "COMMIT".to_owned(),
        Step::Rollback => "ROLLBACK".to_owned(),
        Step::Event(_) => return Vec::new(),
    };
    vec![statement]
}

fn of_action(view: &str, action: &Action) -> Vec<String> {
    let statement = match action {
        Action::Create { definition, with_data } => {
            let (only, query) = (definition.materialized_only, query(*definition));
            format!(
                "CREATE MATERIALIZED VIEW {view} WITH (timescaledb.continuous, timescaledb.materialized_only = {only}, \
                 timescaledb.chunk_interval = '2 days') AS {query}{}",
                if *with_data { "" } else { " WITH NO DATA" }
            )
        }
        Action::Refresh { window, force } => {
            let (start, end, force) =
                (bound(window.start), bound(window.end), if *force { ", force => true" } else { "" });
            format!("CALL refresh_continuous_aggregate('{view}', {start}, {end}{force})")
        }
        Action::Schedule(windows) => {
            let add = |window: &Window| {
                let (start, end) = (age(window.start.map(|start| start - 1)), age(window.end));
                format!(
                    "SELECT add_continuous_aggregate_policy('{view}', {start}, {end}, interval '1 hour', {NEVER}, \
                     buckets_per_batch => 0)"
                )
            };
            return std::iter::once(delete_jobs(view)).chain(windows.iter().map(add)).collect();
        }
        Action::RunPolicies => run_jobs(view),
        Action::Delete { condition, names_hidden_table: false } => {
            format!("DELETE FROM {view} WHERE {}", on_columns(*condition, "bucket", "key"))
        }
        Action::Delete { condition, names_hidden_table: true } => format!(
            "DO $$ BEGIN EXECUTE 'DELETE FROM _timescaledb_internal.' || {} || $w$ WHERE {} $w$; END $$",
            hidden_table(view),
            on_columns(*condition, "bucket", "key")
        ),
        Action::Import(row) => {
            let (start, Row { key, count, total, .. }) = (at(row.hour), row);
            return vec![
                format!("CREATE TEMPORARY TABLE staged AS TABLE {view} WITH NO DATA"),
                format!("INSERT INTO staged VALUES ({start}, {key}, {count}, {total})"),
                format!("CALL import_buckets('{view}', 'staged', {start}, {start}, replace_if_exists => true)"),
                "DROP TABLE staged".to_owned(),
            ];
        }
        Action::Truncate => format!("TRUNCATE {view}"),
        Action::DropChunks(before) => format!("SELECT drop_chunks('{view}', older_than => {})", at(*before)),
    };
    vec![statement]
}

fn query(definition: Definition) -> String {
    let bucket = definition.bucket;
    match (definition.lower, definition.total) {
        (Some(lower), _) => format!(
            "SELECT {} AS bucket, key, sum(n) AS n, sum(total) AS total FROM v{lower} GROUP BY 1, 2",
            bucket.sql("bucket")
        ),
        (None, Total::Sum) => of_readings(bucket, "meter", "sum(kwh)", ""),
        (None, Total::Joined) => of_readings(bucket, "customer", "sum(kwh * price)", " JOIN tariffs ON id = meter"),
        (None, Total::RatedSum) => of_readings(bucket, "meter", "sum(kwh) * rate()", ""),
        (None, Total::RatedValues) => of_readings(bucket, "meter", "sum(kwh * rate())", ""),
    }
}

pub fn of_readings(bucket: Bucket, key: &str, total: &str, join: &str) -> String {
    let bucket = bucket.sql("time");
    format!(
        "SELECT {bucket} AS bucket, {key} AS key, count(*) AS n, {total} AS total FROM readings{join} GROUP BY 1, 2"
    )
}

/// A query for the bounds of the chunks, in hours, if the model needs them for this step.
pub fn chunks(step: &Step) -> Option<String> {
    let table = match step {
        Step::DropChunks(_) | Step::Retention(_) | Step::On(_, Action::Refresh { .. }) => "'readings'".to_owned(),
        Step::On(view, Action::DropChunks(_)) => hidden_table(&format!("v{view}")),
        _ => return None,
    };
    let [start, end] = ["start", "end"].map(|it| format!("extract(epoch FROM range_{it} - {})::bigint / 3600", at(0)));
    Some(format!("SELECT {start}, {end} FROM timescaledb_information.chunks WHERE hypertable_name = {table}"))
}

fn hidden_table(view: &str) -> String {
    format!(
        "(SELECT materialization_hypertable_name FROM timescaledb_information.continuous_aggregates WHERE view_name = '{view}')"
    )
}

fn delete_jobs(table: &str) -> String {
    format!("SELECT delete_job(job_id) {}", jobs(table))
}

fn run_jobs(table: &str) -> String {
    let ids = format!("ARRAY(SELECT job_id {})", jobs(table));
    format!(
        "DO $$ DECLARE ids integer[] := {ids}; id integer; BEGIN FOREACH id IN ARRAY ids LOOP CALL run_job(id); END LOOP; END $$"
    )
}

fn jobs(table: &str) -> String {
    format!("FROM timescaledb_information.jobs WHERE hypertable_name = '{table}'")
}

fn on_readings(condition: Condition) -> String {
    on_columns(condition, "time", "meter")
}

fn on_columns(condition: Condition, time: &str, key: &str) -> String {
    let parts = [
        condition.window.start.map(|start| format!("{time} >= {}", at(start))),
        condition.window.end.map(|end| format!("{time} < {}", at(end))),
        condition.key.map(|value| format!("{key} = {value}")),
    ];
    let parts = parts.into_iter().flatten().collect::<Vec<_>>();
    if parts.is_empty() { "true".to_owned() } else { parts.join(" AND ") }
}

/// The offset of a policy, which counts from `now()`. It points just after the hour, and stays within that hour while the history runs.
fn age(hour: Option<Hour>) -> String {
    let of = |hour| format!("extract(epoch FROM now() - {} - interval '1 minute') * interval '1 second'", at(hour));
    hour.map_or_else(|| "NULL".to_owned(), of)
}

fn bound(hour: Option<Hour>) -> String {
    hour.map_or_else(|| "NULL".to_owned(), at)
}

fn at(hour: Hour) -> String {
    format!("timestamptz '{}'", text(hour))
}
