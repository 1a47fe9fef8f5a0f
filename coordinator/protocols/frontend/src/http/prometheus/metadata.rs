//! The type, help text and unit of each metric, in a plain table beside that of the samples.
//!
//! Its row policy gives each role the access that it has to the samples, so it needs no grants of its own. Keeping a description
//! is best effort: no write of samples fails for it.

use super::companion::{exists, regclass, text_array};
use super::table;
use crate::http::client::Client;
use crate::http::points::{SCHEMA, WriteContext, is_race, qualified};
use arrow::array::AsArray;
use arrow_clients::incoming;
use datafusion::scalar::ScalarValue;
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Duration;
use types::PgType;

const TABLE: &str = "_prometheus_metadata";
/// Of one request, of one answer, and of those that a server remembers.
const METRICS_MAX: usize = 100_000;
const DESCRIPTION_BYTES_MAX: usize = 16 << 10;
const REQUEST_BYTES_MAX: usize = 8 << 20;
/// A server writes the same description again after this time, in case its row has changed or gone.
const REWRITE_AFTER: Duration = Duration::from_secs(600);
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// By their numbers in both versions of remote write.
const TYPES: [&str; 8] = ["unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];

pub(super) fn type_name(number: u64) -> &'static str {
    TYPES.get(number as usize).copied().unwrap_or(TYPES[0])
}

/// What a request says of its metrics.
#[derive(Default)]
pub struct Descriptions {
    by_metric: foldhash::HashMap<String, [String; 3]>,
    bytes: usize,
}

/// A metric, and its type, help and unit.
type Row = (String, [String; 3]);

impl Descriptions {
    pub(super) fn add(&mut self, metric: &str, kind: &str, help: &str, unit: &str) {
        let bytes = metric.len() + help.len() + unit.len();
        let is_empty = metric.is_empty() || (kind == TYPES[0] && bytes == metric.len());
        let fits =
            bytes <= DESCRIPTION_BYTES_MAX && self.bytes < REQUEST_BYTES_MAX && self.by_metric.len() < METRICS_MAX;
        if !is_empty && fits && !self.by_metric.contains_key(metric) {
            self.bytes += bytes;
            if ![metric, help, unit].iter().any(|text| text.contains('\0')) {
                self.by_metric.insert(metric.to_owned(), [kind, help, unit].map(str::to_owned));
            }
        }
    }
}

/// When each description is due to be written again, by a hash of it and its sender.
#[derive(Default)]
pub struct RecentDescriptions {
    hasher: RandomState,
    due: Mutex<HashMap<u64, Duration>>,
}

impl RecentDescriptions {
    fn hash(&self, context: &WriteContext<'_>, row: &Row) -> u64 {
        self.hasher.hash_one((context.database, context.role, row))
    }

    /// Those that are due, sorted.
    fn due(&self, context: &WriteContext<'_>, descriptions: Descriptions) -> Vec<Row> {
        let (due, now) = (self.due.lock(), context.clock.elapsed());
        let is_due = |row: &Row| due.get(&self.hash(context, row)).is_none_or(|due| *due <= now);
        let mut rows = descriptions.by_metric.into_iter().filter(is_due).collect::<Vec<_>>();
        rows.sort_unstable();
        rows
    }

    fn postpone(&self, context: &WriteContext<'_>, rows: &[Row], by: Duration) {
        let (mut due, next) = (self.due.lock(), context.clock.elapsed() + by);
        if due.len() > METRICS_MAX {
            due.clear();
        }
        due.extend(rows.iter().map(|row| (self.hash(context, row), next)));
    }
}

/// Writes the descriptions that are news, in transactions of their own.
pub(super) async fn keep(client: &mut Client, context: &WriteContext<'_>, descriptions: Descriptions) {
    let recent = &context.state.descriptions;
    let rows = recent.due(context, descriptions);
    if rows.is_empty() {
        return;
    }
    recent.postpone(context, &rows, RETRY_AFTER);
    let mut written = write(client, &rows).await;
    if written.as_ref().is_err_and(is_race) {
        written = write(client, &rows).await;
    }
    match written {
        Ok(()) => recent.postpone(context, &rows, REWRITE_AFTER),
        Err(error) => tracing::info!(role = context.role, %error, "the metadata of metrics was not stored"),
    }
}

async fn write(client: &mut Client, rows: &[Row]) -> Result<()> {
    let (name, samples) = (qualified(TABLE), regclass(table::defined(client).await?));
    let mut first = "SET LOCAL lock_timeout = '1s'".to_owned();
    match exists(client, TABLE, &samples).await? {
        Some(true) => {}
        Some(false) => {
            first += &format!(
                "; CREATE TABLE {name} (metric text PRIMARY KEY, type text NOT NULL, help text NOT NULL, unit text NOT NULL); \
                 ALTER TABLE {name} ENABLE ROW LEVEL SECURITY; GRANT SELECT, INSERT, UPDATE ON {name} TO PUBLIC; \
                 CREATE POLICY like_samples ON {name} \
                 USING (pg_catalog.has_table_privilege({samples}, 'SELECT, INSERT') AND NOT pg_catalog.row_security_active({samples})) \
                 WITH CHECK (pg_catalog.has_table_privilege({samples}, 'INSERT') AND NOT pg_catalog.row_security_active({samples}))"
            )
        }
        None => {
            let text = format!("table \"{TABLE}\" must be created by the owner of the samples");
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
    }
    let upsert = format!(
        "INSERT INTO {name} AS known (metric, type, help, unit) \
         SELECT pg_catalog.unnest($1::text[]), pg_catalog.unnest($2::text[]), \
         pg_catalog.unnest($3::text[]), pg_catalog.unnest($4::text[]) \
         ON CONFLICT (metric) DO UPDATE SET type = excluded.type, help = excluded.help, unit = excluded.unit \
         WHERE known.type <> excluded.type OR known.help <> excluded.help OR known.unit <> excluded.unit"
    );
    let done = async {
        client.run(&first, Vec::new()).await?;
        client.worker.sql_session().points()?.check_owner(SCHEMA, TABLE).await?;
        client.run(&upsert, arrays(rows)).await
    };
    let done = done.await;
    client.end(done).await
}

fn arrays(rows: &[Row]) -> Vec<ScalarValue> {
    let column = |at: usize| {
        text_array(rows.iter().map(|(metric, others)| if at == 0 { metric.as_str() } else { others[at - 1].as_str() }))
    };
    (0..4).map(column).collect()
}

/// The `data` of `/api/v1/metadata`. Each metric has one description.
///
/// # Errors
/// Of the query.
pub async fn list(client: &mut Client, metric: Option<&str>, limit: Option<usize>) -> Result<Value> {
    let (samples, mut found) = (regclass(table::find(client).await?), Map::new());
    if exists(client, TABLE, &samples).await? != Some(true) {
        return Ok(found.into());
    }
    let sql = format!(
        "SELECT metric, type, help, unit FROM {} WHERE $1::text IN (metric, '') ORDER BY metric LIMIT {}",
        qualified(TABLE),
        limit.unwrap_or(METRICS_MAX).min(METRICS_MAX)
    );
    let done = client
        .query(&sql, vec![ScalarValue::from(metric.unwrap_or_default())], &mut |rows, _, context| {
            let columns = rows.columns().iter().map(|column| incoming(column, &PgType::Text, context));
            let columns = columns.collect::<Result<Vec<_>>>()?;
            for row in 0..rows.num_rows() {
                let [metric, kind, help, unit] =
                    [0, 1, 2, 3].map(|at: usize| columns[at].as_string::<i32>().value(row));
                found.insert(metric.to_owned(), json!([{"type": kind, "help": help, "unit": unit}]));
            }
            Ok(true)
        })
        .await;
    client.end(done).await.map(|()| found.into())
}
