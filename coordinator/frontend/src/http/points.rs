//! Tables of points: hypertables that are made and widened as agents write. A point is known by its series and its time, and writing
//! it again replaces the values that it brings, so that a request may be repeated. The nodes do that as they check the keys. Where
//! they cannot, as for a table with triggers, the request is written again with `ON CONFLICT`.

use super::client::Client;
use super::prometheus::{RecentDescriptions, SeriesCache};
use super::request::Request;
use super::series_limit::SeriesLimits;
use crate::quoted;
use arrow::array::{ArrayRef, RecordBatch};
use datafusion::common::utils::SingleRowListArrayBuilder;
use exec::client::incoming;
pub use lineprotocol::{KEY, NANOS, SERIES, TIME};
use parking_lot::RwLock;
use proto::{Clock, Error, Result, SqlState};
use service::{OutputColumn, PointTarget};
use types::PgType;

pub const SCHEMA: &str = "public";

/// Others may define or write the same at the same time.
const TRIES_MAX: usize = 8;
/// Of one statement, which keeps what it changes in the memory of queries.
const UPSERT_ROWS_MAX: usize = 16_384;

/// Rows for one table, no two of them with the same key.
pub struct Points {
    pub table: String,
    pub columns: Vec<(OutputColumn, ArrayRef)>,
    /// As `PointTarget::normalized`.
    pub normalized: Option<&'static str>,
}

/// What a server remembers from one write to the next.
#[derive(Default)]
pub struct WriteState {
    pub series: RwLock<SeriesCache>,
    pub descriptions: RecentDescriptions,
    pub limits: SeriesLimits,
}

/// A request that writes points, and who has sent it.
pub struct WriteContext<'a> {
    pub request: &'a Request,
    pub role: &'a str,
    pub database: &'a str,
    pub state: &'a WriteState,
    pub clock: &'a dyn Clock,
}

pub fn qualified(table: &str) -> String {
    format!("{SCHEMA}.{}", quoted(table))
}

pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub fn is_race(error: &Error) -> bool {
    matches!(error.code.as_str(), "40001" | "40P01" | "42P07" | "42701")
}

/// Who has won a race is not seen before his commit is on disk.
async fn back_off(tries_count: usize) {
    proto::mark!("retry: the write of an agent lost a race");
    tokio::time::sleep(std::time::Duration::from_millis(5 << tries_count)).await;
}

fn busy(table: &str) -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, format!("others keep changing the columns of \"{table}\""))
}

pub async fn column_names(client: &mut Client, table: &str) -> Result<Vec<String>> {
    let names = client.worker.sql_session().points()?.column_names(SCHEMA, table).await;
    client.end(names).await
}

/// The columns that can be written.
///
/// # Errors
/// `42P01` if there is no such table, `42809` if the name is something else's; `42501` if the role does not trust its
/// owner; `55000` while the cluster takes no writes.
pub async fn columns(client: &mut Client, table: &str) -> Result<Vec<OutputColumn>> {
    let sql_session = client.worker.sql_session();
    let found = sql_session.points()?.writable_columns(SCHEMA, table).await;
    sql_session.fail().await;
    // A view is refused with the same code as a write during a restore, which is worth sending again.
    if found.as_ref().is_err_and(|error| error.code == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE) {
        let sql = format!(
            "SELECT c.relname::text FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
             WHERE n.nspname = '{SCHEMA}' AND c.relname = {} AND c.relkind = 'v'",
            literal(table)
        );
        if !client.texts(&sql).await?.is_empty() {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot insert into view \"{table}\"")));
        }
    }
    found
}

/// The table's columns, once it has the `wanted` ones. A table that somebody else made gets neither the key nor the constraint.
///
/// # Errors
/// Of the rights to write to it and to define it.
pub async fn defined(
    client: &mut Client,
    table: &str,
    wanted: &[(&str, PgType)],
    constraint: Option<String>,
) -> Result<Vec<OutputColumn>> {
    let (name, declared) =
        (qualified(table), |(name, ty): &(&str, PgType)| format!("{} {}", quoted(name), ty.in_sql()));
    let (mut was_taken, mut existing) = (false, Vec::<String>::new());
    for tries_count in 0..TRIES_MAX {
        let statements = match columns(client, table).await {
            Ok(columns) => {
                let lacking = wanted
                    .iter()
                    .filter(|(name, _)| ![SERIES, NANOS].contains(name) && columns.iter().all(|own| own.name != *name))
                    .collect::<Vec<_>>();
                if let Some((name, _)) = lacking.iter().find(|(name, _)| existing.iter().any(|own| own == *name)) {
                    return Err(Error::new(SqlState::new("428C9"), format!("column \"{name}\" is a generated column")));
                }
                let additions =
                    lacking.into_iter().map(|column| format!("ADD COLUMN {}", declared(column))).collect::<Vec<_>>();
                if additions.is_empty() {
                    return Ok(columns);
                }
                client.worker.sql_session().points()?.begin_adding_columns().await?;
                format!("ALTER TABLE {name} {}", additions.join(", "))
            }
            Err(error) if error.code == SqlState::UNDEFINED_TABLE => format!(
                "CREATE TABLE {name} ({}, PRIMARY KEY ({})); SELECT pg_catalog.create_distributed_hypertable({}, '{TIME}', '{SERIES}')",
                wanted.iter().map(declared).chain(constraint.clone()).collect::<Vec<_>>().join(", "),
                key_among(wanted.iter().map(|(name, _)| *name)),
                literal(&name)
            ),
            Err(error) => return Err(error),
        };
        let done = client.run(&statements, Vec::new()).await;
        let is_taken = done.as_ref().is_err_and(|error| error.code == SqlState::DUPLICATE_TABLE);
        match client.end(done).await {
            // Were the name that of a table, it would have been found in between.
            Err(error) if !is_race(&error) || (is_taken && was_taken) => return Err(error),
            Err(_) => back_off(tries_count).await,
            Ok(()) => {}
        }
        was_taken = is_taken;
        // A column that exists now, and cannot be written in the next try, is generated.
        existing = column_names(client, table).await?;
    }
    Err(busy(table))
}

/// Whether the name is taken by a relation that the role does not trust with its rows.
///
/// # Errors
/// Those of the session.
pub async fn is_distrusted(client: &mut Client, table: &str) -> Result<bool> {
    let checked = client.worker.sql_session().points()?.check_owner(SCHEMA, table).await;
    match client.end(checked).await {
        Err(error) if error.code == SqlState::INSUFFICIENT_PRIVILEGE => Ok(true),
        checked => checked.map(|()| false),
    }
}

fn key_among<'a>(names: impl Iterator<Item = &'a str> + Clone) -> String {
    KEY.into_iter().filter(|key| names.clone().any(|name| name == *key)).map(quoted).collect::<Vec<_>>().join(", ")
}

/// In one transaction, which happens once under an `idempotency_key`.
///
/// # Errors
/// Of the tables' constraints, and of the commit.
pub async fn store(client: &mut Client, tables: &[Points], idempotency_key: Option<&str>) -> Result<()> {
    let (mut has_known, mut tries) = (false, 1..TRIES_MAX);
    loop {
        let written = async {
            if let Some(key) = idempotency_key {
                client.run(&format!("SET seriatim.idempotency_key = {}", literal(key)), Vec::new()).await?;
            }
            for points in tables {
                match has_known && points.columns.iter().any(|(column, _)| column.name == SERIES) {
                    true => points.upsert(client).await?,
                    false => points.write(client).await?,
                }
            }
            Ok(())
        };
        let written = written.await;
        match client.end(written).await {
            Err(error) if error.code == SqlState::UNIQUE_VIOLATION && !has_known => {
                proto::mark!("retry: the points of an agent met their keys");
                has_known = true
            }
            Err(error)
                if is_race(&error)
                    && let Some(tries_count) = tries.next() =>
            {
                back_off(tries_count).await
            }
            ended => return ended,
        }
    }
}

impl Points {
    async fn write(&self, client: &mut Client) -> Result<()> {
        let (mut watch, sql_session) = (client.worker.watch(&client.gone), client.worker.sql_session());
        let columns = self.columns.iter().map(|(column, _)| column.name.clone()).collect::<Vec<_>>();
        let has = |key: &str| columns.iter().any(|name| name == key);
        let key = KEY.into_iter().filter(|key| has(key) && has(SERIES)).collect();
        let target =
            PointTarget { schema: SCHEMA, table: self.table.clone(), columns, key, normalized: self.normalized };
        let context = sql_session.time_context();
        let written = async {
            let mut sink = sql_session.points()?.open_points(target).await?;
            let mut arrays = Vec::new();
            for ((_, values), column) in self.columns.iter().zip(sink.columns()) {
                arrays.push((column.name.clone(), incoming(values, &column.ty, &context)?));
            }
            sink.write(RecordBatch::try_from_iter(arrays).map_err(|error| Error::internal(error.to_string()))?).await?;
            sink.finish().await.map(drop)
        };
        watch.guard(written).await
    }

    async fn upsert(&self, client: &mut Client) -> Result<()> {
        client.worker.sql_session().points()?.check_owner(SCHEMA, &self.table).await?;
        let rows_count = self.columns.first().map_or(0, |(_, values)| values.len());
        for first in (0..rows_count).step_by(UPSERT_ROWS_MAX) {
            self.upsert_rows(client, first, UPSERT_ROWS_MAX.min(rows_count - first)).await?;
        }
        Ok(())
    }

    async fn upsert_rows(&self, client: &mut Client, first: usize, count: usize) -> Result<()> {
        let context = client.worker.sql_session().time_context();
        let (mut names, mut sources, mut updates, mut arrays) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (column, values) in &self.columns {
            let name = quoted(&column.name);
            let sent_as = PgType::from_arrow(values.data_type()).map_or(PgType::Text, |ty| ty.without_modifiers());
            arrays.push(
                SingleRowListArrayBuilder::new(incoming(&values.slice(first, count), &sent_as, &context)?)
                    .build_list_scalar(),
            );
            // An enum's name may not be on the search path; its column takes the text as it is.
            let cast = match column.ty.innermost().0 {
                PgType::Enum(_) => String::new(),
                _ => format!("::{}", column.ty.in_sql()),
            };
            sources.push(format!("pg_catalog.unnest(${}::{}[]){cast} AS {name}", arrays.len(), sent_as.in_sql()));
            updates.extend(
                (!KEY.contains(&column.name.as_str()))
                    .then(|| format!("{name} = coalesce(excluded.{name}, known.{name})")),
            );
            names.push(name);
        }
        let (table, key) =
            (qualified(&self.table), key_among(self.columns.iter().map(|(column, _)| column.name.as_str())));
        let [names, sources, updates] = [names, sources, updates].map(|list| list.join(", "));
        client.run(&format!("INSERT INTO {table} AS known ({names}) SELECT {sources} ON CONFLICT ({key}) DO UPDATE SET {updates}"), arrays).await
    }
}
