//! Record batches into a table: straight into its columns, all of them in one transaction.

use super::session::{Place, Session};
use super::settings::IDEMPOTENCY_KEY;
use super::statement::prepared;
use crate::quoted;
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use arrow_clients::{column_type, incoming};
use futures::TryStreamExt;
use proto::budget::WRITES;
use proto::flight::{BatchStream, Ingest, IngestMode};
use proto::footprint::expansion_bytes;
use proto::{Error, Result, SqlState};
use service::{Author, Outcome, SqlSession, TransactionStatus};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Rows that are converted and sent at a time.
const ROWS_MAX: usize = 65_536;

pub(super) async fn run(
    session: Arc<Session>,
    target: Ingest,
    rows: BatchStream,
    key: Option<String>,
    gone: CancellationToken,
) -> Result<u64> {
    if let Some(catalog) = target.catalog.as_deref().filter(|catalog| *catalog != session.database()) {
        let text = format!("cross-database references are not implemented: cannot ingest into database \"{catalog}\"");
        let hint = format!(
            "The session is in database \"{}\". Choose another with the header `database`.",
            session.database()
        );
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).hint(hint));
    }
    let transaction = match &target.transaction {
        Some(named) => Some(named.clone()),
        None => session.only_transaction()?,
    };
    let mut place = session.place(transaction.as_ref(), Author::Product).await?;
    let mut watch = place.worker().watch(&gone);
    match watch.guard(written(&mut place, &target, rows, key)).await {
        Ok(rows_count) => {
            session.done(place, true, "COPY").await?;
            Ok(rows_count)
        }
        Err(error) => {
            session.failed(place).await;
            Err(error)
        }
    }
}

async fn command(sql_session: &mut dyn SqlSession, sql: &str) -> Result<()> {
    let prepared = prepared(sql_session, sql).await?.ok_or_else(|| Error::internal("an empty command"))?;
    match sql_session.execute(&prepared, Vec::new()).await? {
        Outcome::Done { .. } => Ok(()),
        _ => Err(Error::internal("a command with rows")),
    }
}

async fn written(place: &mut Place, target: &Ingest, mut rows: BatchStream, key: Option<String>) -> Result<u64> {
    let sql_session = place.worker().sql_session();
    let Some(first) = rows.try_next().await? else {
        // Without a batch there are no columns to make a table of.
        return match target.mode {
            IngestMode::Append | IngestMode::CreateOrAppend => Ok(0),
            _ => Err(Error::new(SqlState::PROTOCOL_VIOLATION, "no rows came, and so no columns")),
        };
    };
    // Only now: a key that no write uses up would name the client's next transaction.
    if let Some(key) = key {
        if sql_session.transaction_status() != TransactionStatus::Idle {
            let text = "an idempotency key is for an ingest with a transaction of its own";
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text).hint("Connect with autocommit."));
        }
        command(sql_session, &format!("SET {IDEMPOTENCY_KEY} = '{}'", key.replace('\'', "''"))).await?;
    }
    let schema = first.schema();
    define(sql_session, target, &schema).await?;
    let names = schema.fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
    let context = sql_session.time_context();
    let mut sink = sql_session.ingest(target.schema.as_deref(), &target.table, names).await?;
    let mut next = Some(first);
    while let Some(batch) = next {
        if batch.num_columns() != sink.columns().len() {
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, "batches of one ingest must have the same columns"));
        }
        for start in (0..batch.num_rows()).step_by(ROWS_MAX) {
            let part = batch.slice(start, ROWS_MAX.min(batch.num_rows() - start));
            let _memory = WRITES.charge(expansion_bytes(&part))?;
            let columns = part.columns().iter().zip(sink.columns()).map(|(array, column)| {
                let within = |error: Error| error.context(format!("column {}", column.name));
                incoming(array, &column.ty, &context).map_err(within)
            });
            let columns = columns.collect::<Result<Vec<_>>>()?;
            let fields = sink.columns().iter().map(|column| column.ty.field(&column.name, true)).collect::<Vec<_>>();
            let converted = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns);
            sink.write(converted.map_err(|error| Error::internal(error.to_string()))?).await?;
        }
        // A call is charged for one message at a time.
        drop(batch);
        next = rows.try_next().await?;
    }
    sink.finish().await
}

/// Makes the table, where that is asked for.
async fn define(sql_session: &mut dyn SqlSession, target: &Ingest, schema: &SchemaRef) -> Result<()> {
    let schema_name = target.schema.as_ref().map_or(String::new(), |schema| format!("{}.", quoted(schema)));
    let name = format!("{schema_name}{}", quoted(&target.table));
    let existing = match target.mode {
        IngestMode::Append => return Ok(()),
        IngestMode::Replace => {
            command(sql_session, &format!("DROP TABLE IF EXISTS {name}")).await?;
            ""
        }
        IngestMode::Create => "",
        IngestMode::CreateOrAppend => "IF NOT EXISTS ",
    };
    let column = |field: &Arc<arrow::datatypes::Field>| {
        Ok(format!("{} {}", quoted(field.name()), column_type(field.data_type())?))
    };
    let columns = schema.fields().iter().map(column).collect::<Result<Vec<_>>>()?.join(", ");
    command(sql_session, &format!("CREATE TABLE {existing}{name} ({columns})")).await
}
