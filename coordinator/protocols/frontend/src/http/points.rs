//! Tables of points: hypertables that are made and widened as agents write. A point is known by its series and its time, and writing
//! it again replaces the values that it brings, so that a request may be repeated. The nodes do that as they check the keys. Where
//! they cannot, as for a table with triggers, the request is written again, with `ON CONFLICT` for those tables.

use super::client::Client;
use super::prometheus::{RecentDescriptions, RecentVerdicts, SeriesCache};
use super::request::Request;
use super::series_limit::SeriesLimits;
use crate::quoted;
use arrow::array::ArrayRef;
use arrow_clients::incoming;
use datafusion::common::utils::SingleRowListArrayBuilder;
pub use lineprotocol::{KEY, NANOS, SERIES, TIME};
use parking_lot::RwLock;
use proto::{Clock, Error, Result, SqlState};
use service::{KnownPoints, OutputColumn, Points};
use types::PgType;

pub const SCHEMA: &str = "public";

/// Others may define or write the same at the same time.
pub const TRIES_MAX: usize = 8;
/// Of one statement, which keeps what it changes in the memory of queries.
const UPSERT_ROWS_MAX: usize = 16_384;
/// Tables that one transaction creates or widens. If one of them fails, each is tried by itself.
const DEFINED_TOGETHER_MAX: usize = 100;

/// The columns that points have, each with the type that it gets if it is new.
pub type Wanted<'a> = [(&'a str, PgType)];

/// What a server remembers from one write to the next.
#[derive(Default)]
pub struct WriteState {
    pub series: RwLock<SeriesCache>,
    pub descriptions: RecentDescriptions,
    pub senders: RecentVerdicts,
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
    qualified_in(SCHEMA, table)
}

fn qualified_in(schema: &str, table: &str) -> String {
    format!("{}.{}", types::quote_ident(schema), quoted(table))
}

pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub fn is_race(error: &Error) -> bool {
    matches!(
        error.code,
        SqlState::SERIALIZATION_FAILURE
            | SqlState::DEADLOCK_DETECTED
            | SqlState::DUPLICATE_TABLE
            | SqlState::DUPLICATE_COLUMN
    )
}

/// Who has won a race is not seen before his commit is on disk.
pub async fn back_off(tries_count: usize) {
    proto::mark!("retry: the write of an agent lost a race");
    tokio::time::sleep(std::time::Duration::from_millis(5 << tries_count)).await;
}

fn busy(table: &str) -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, format!("others keep changing the columns of \"{table}\""))
}

pub async fn column_names(client: &mut Client, table: &str) -> Result<Vec<String>> {
    let names = client.worker.sql_session().points()?.column_names(&client.schema, table).await;
    client.end(names).await
}

/// The columns that can be written.
///
/// # Errors
/// `42P01` if there is no such table, `42809` if the name is something else's; `42501` if the role does not trust its
/// owner; `55000` while the cluster takes no writes.
pub async fn columns(client: &mut Client, table: &str) -> Result<Vec<OutputColumn>> {
    let found = locked_columns(client, &[table]).await;
    client.worker.sql_session().fail().await;
    found?.pop().expect("each table has an answer")
}

/// As `columns` for each table. Their locks stay with the transaction, so that `store` need not ask for them again.
async fn locked_columns(client: &mut Client, tables: &[&str]) -> Result<Vec<Result<Vec<OutputColumn>>>> {
    let mut tries = 1..TRIES_MAX;
    loop {
        let (mut watch, sql_session) = (client.worker.watch(&client.gone), client.worker.sql_session());
        let error = match watch.guard(sql_session.points()?.writable_columns(&client.schema, tables)).await {
            Err(error) => error,
            found => return found,
        };
        sql_session.fail().await;
        back_off(tries.next().filter(|_| is_race(&error)).ok_or(error)?).await;
    }
}

/// As `defined` for many tables at once. `None` for a table that has to be passed to `defined`, which also tells what is wrong.
///
/// # Errors
/// Those that concern all tables.
pub async fn all_defined(
    client: &mut Client,
    tables: &[&str],
    wanted: &[&Wanted<'_>],
) -> Result<Vec<Option<Vec<OutputColumn>>>> {
    let mut found = locked_columns(client, tables).await?;
    let (mut creations, mut additions) = (Vec::new(), Vec::new());
    for ((table, wanted), found) in tables.iter().zip(wanted).zip(&found) {
        match found {
            Ok(columns) => additions.extend(addition(&client.schema, table, &lacking(wanted, columns))),
            Err(error) if error.code == SqlState::UNDEFINED_TABLE => {
                creations.push(creation(&client.schema, table, wanted, None))
            }
            Err(_) => {}
        }
    }
    if creations.is_empty() && additions.is_empty() {
        return Ok(found.into_iter().map(Result::ok).collect());
    }
    client.worker.sql_session().fail().await;
    for statements in creations.chunks(DEFINED_TOGETHER_MAX) {
        try_together(client, statements).await?;
    }
    for statements in additions.chunks(DEFINED_TOGETHER_MAX) {
        client.worker.sql_session().points()?.begin_adding_columns().await?;
        try_together(client, statements).await?;
    }
    found = locked_columns(client, tables).await?;
    Ok(found
        .into_iter()
        .zip(wanted)
        .map(|(found, wanted)| found.ok().filter(|columns| lacking(wanted, columns).is_empty()))
        .collect())
}

/// Runs DDL in one transaction. It fails only if trying again would ignore a cancel or a timeout.
async fn try_together(client: &mut Client, statements: &[String]) -> Result<()> {
    let done = client.run(&statements.join("; "), Vec::new()).await;
    match client.end(done).await {
        Err(error) if error.code.as_str().starts_with("57") || error.code == SqlState::LOCK_NOT_AVAILABLE => Err(error),
        Err(_) => {
            proto::mark!("retry: the tables of an agent are defined one by one");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

/// The table's columns, once it has the `wanted` ones. A table that somebody else made gets neither the key nor the constraint.
///
/// # Errors
/// Of the rights to write to it and to define it.
pub async fn defined(
    client: &mut Client,
    table: &str,
    wanted: &Wanted<'_>,
    constraint: Option<String>,
) -> Result<Vec<OutputColumn>> {
    let (mut was_taken, mut existing) = (false, Vec::<String>::new());
    for tries_count in 0..TRIES_MAX {
        let statements = match columns(client, table).await {
            Ok(columns) => {
                let lacking = lacking(wanted, &columns);
                if let Some((name, _)) = lacking.iter().find(|(name, _)| existing.iter().any(|own| own == *name)) {
                    return Err(Error::new(
                        SqlState::GENERATED_ALWAYS,
                        format!("column \"{name}\" is a generated column"),
                    ));
                }
                let Some(statement) = addition(&client.schema, table, &lacking) else { return Ok(columns) };
                client.worker.sql_session().points()?.begin_adding_columns().await?;
                statement
            }
            Err(error) if error.code == SqlState::UNDEFINED_TABLE => {
                creation(&client.schema, table, wanted, constraint.clone())
            }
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

fn lacking<'a>(wanted: &Wanted<'a>, columns: &[OutputColumn]) -> Vec<(&'a str, PgType)> {
    let mut last = 0;
    let mut has = |name: &str| {
        // Mostly they come in the table's order.
        let found = (last..columns.len()).chain(0..last).find(|at| columns[*at].name == name);
        found.map(|at| last = at).is_some()
    };
    wanted.iter().filter(|(name, _)| ![SERIES, NANOS].contains(name) && !has(name)).cloned().collect()
}

fn creation(schema: &str, table: &str, wanted: &Wanted<'_>, constraint: Option<String>) -> String {
    let name = qualified_in(schema, table);
    format!(
        "CREATE TABLE {name} ({}, PRIMARY KEY ({})); SELECT pg_catalog.create_distributed_hypertable({}, '{TIME}', '{SERIES}')",
        wanted.iter().map(declaration).chain(constraint).collect::<Vec<_>>().join(", "),
        key_among(wanted.iter().map(|(name, _)| *name)),
        literal(&name)
    )
}

fn addition(schema: &str, table: &str, lacking: &Wanted<'_>) -> Option<String> {
    let actions = lacking.iter().map(|column| format!("ADD COLUMN {}", declaration(column))).collect::<Vec<_>>();
    (!actions.is_empty()).then(|| format!("ALTER TABLE {} {}", qualified_in(schema, table), actions.join(", ")))
}

fn declaration((name, ty): &(&str, PgType)) -> String {
    format!("{} {}", quoted(name), ty.in_sql())
}

/// Whether the name is taken by a relation that the role does not trust with its rows.
///
/// # Errors
/// Those of the session.
pub async fn is_distrusted(client: &mut Client, table: &str) -> Result<bool> {
    let checked = client.worker.sql_session().points()?.check_owner(&client.schema, table).await;
    match client.end(checked).await {
        Err(error) if error.code == SqlState::INSUFFICIENT_PRIVILEGE => Ok(true),
        checked => checked.map(|()| false),
    }
}

/// # Errors
/// `42501` if the request names another tenant than that of its database.
pub async fn check_tenant(client: &mut Client, request: &Request) -> Result<()> {
    let Some(tenant) = request.tenant()? else { return Ok(()) };
    let admitted = client.worker.sql_session().points()?.admit_tenant(&tenant, false).await;
    client.end(admitted).await
}

fn key_among<'a>(names: impl Iterator<Item = &'a str> + Clone) -> String {
    KEY.into_iter().filter(|key| names.clone().any(|name| name == *key)).map(quoted).collect::<Vec<_>>().join(", ")
}

/// Points have a key only if they have a series.
pub fn with_key(table: &str, columns: Vec<(OutputColumn, ArrayRef)>) -> Points {
    let has = |key: &str| columns.iter().any(|(column, _)| column.name == key);
    let key = KEY.into_iter().filter(|key| has(key) && has(SERIES)).collect();
    Points { table: table.to_owned(), columns, key, normalized: None }
}

/// In one transaction, which happens once under the request's idempotency key.
///
/// # Errors
/// Of the tables' constraints, and of the commit.
pub async fn store(client: &mut Client, tables: &[Points], request: &Request) -> Result<()> {
    let tenant = request.tenant()?.filter(|_| !tables.is_empty());
    let (mut known, mut tries) = (KnownPoints::Unlikely, 1..TRIES_MAX);
    loop {
        let written = async {
            if let Some(key) = request.header("idempotency-key") {
                client.run(&format!("SET seriatim.idempotency_key = {}", literal(key)), Vec::new()).await?;
            }
            let (mut watch, sql_session) = (client.worker.watch(&client.gone), client.worker.sql_session());
            if let Some(tenant) = tenant.as_deref() {
                watch.guard(sql_session.points()?.admit_tenant(tenant, true)).await?;
            }
            let left_out = watch.guard(sql_session.points()?.write_points(&client.schema, tables, known)).await?;
            if tables.is_empty() || (left_out.is_empty() && watch.guard_load(&mut *sql_session).await?) {
                return Ok(());
            }
            watch.guard(sql_session.end_copy()).await?;
            drop(watch);
            for at in left_out {
                upsert(client, &tables[at]).await?;
            }
            Ok(())
        };
        let written = written.await;
        match client.end(written).await {
            Err(error) if error.code == SqlState::UNIQUE_VIOLATION && known != KnownPoints::NotReplaced => {
                proto::mark!("retry: the points of an agent met their keys");
                known = if known == KnownPoints::Unlikely { KnownPoints::Likely } else { KnownPoints::NotReplaced }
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

async fn upsert(client: &mut Client, points: &Points) -> Result<()> {
    client.worker.sql_session().points()?.check_owner(&client.schema, &points.table).await?;
    let rows_count = points.columns.first().map_or(0, |(_, values)| values.len());
    for first in (0..rows_count).step_by(UPSERT_ROWS_MAX) {
        upsert_rows(client, points, first, UPSERT_ROWS_MAX.min(rows_count - first)).await?;
    }
    Ok(())
}

async fn upsert_rows(client: &mut Client, points: &Points, first: usize, count: usize) -> Result<()> {
    let context = client.worker.sql_session().time_context();
    let (mut names, mut sources, mut updates, mut arrays) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (column, values) in &points.columns {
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
            (!KEY.contains(&column.name.as_str())).then(|| format!("{name} = coalesce(excluded.{name}, known.{name})")),
        );
        names.push(name);
    }
    let (table, key) = (
        qualified_in(&client.schema, &points.table),
        key_among(points.columns.iter().map(|(column, _)| column.name.as_str())),
    );
    let [names, sources, updates] = [names, sources, updates].map(|list| list.join(", "));
    client
        .run(
            &format!(
                "INSERT INTO {table} AS known ({names}) SELECT {sources} ON CONFLICT ({key}) DO UPDATE SET {updates}"
            ),
            arrays,
        )
        .await
}
