//! Statements: prepared, run once for their rows, or for their effect.

use super::placeholders::numbered;
use super::results::{AGE_MAX, Owner, Rest, Results};
use super::session::{Place, Session};
use crate::worker::{Watch, Worker};
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Schema, SchemaRef};
use arrow_clients::{ClientRows, Forms, client_field, incoming};
use bytes::Bytes;
use datafusion::scalar::ScalarValue;
use functions::scalar_value::parse_scalar;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::budget::WRITES;
use proto::flight::{Answer, BatchStream, Part, PreparedQuery, Query};
use proto::footprint::expansion_bytes;
use proto::{Error, Result, SqlState};
use service::{Author, OfferRequest, OfferedRows, Outcome, OutputColumn, Prepared, RowStream, Spool, SqlSession, Tag};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use types::{PgType, TimeContext};

/// A result up to this size is complete before its client is answered.
const HEAD_BYTES: usize = 1 << 20;
/// Parameters that wait for their statement.
const BOUND_BYTES_MAX: usize = 64 << 20;
/// Rows of parameters for one query with rows: each is a query of its own.
const RUNS_MAX: usize = 10_000;

pub(super) struct PreparedStatement {
    sql: String,
    transaction: Option<Bytes>,
    pub columns: SchemaRef,
    bound: Mutex<Vec<RecordBatch>>,
}

impl PreparedStatement {
    /// # Errors
    /// `54000` for more than may wait.
    pub(super) async fn bind(&self, mut rows: BatchStream) -> Result<()> {
        let (mut bound, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = rows.try_next().await? {
            let batch = proto::footprint::detached(&batch)?;
            bytes += batch.get_array_memory_size();
            if bytes > BOUND_BYTES_MAX {
                let text = format!("parameters of a query cannot have more than {BOUND_BYTES_MAX} bytes");
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
            }
            bound.push(batch);
        }
        *self.bound.lock() = bound;
        Ok(())
    }
}

/// The only statement of a text. `None` for an empty one.
pub(super) async fn prepared(sql_session: &mut dyn SqlSession, sql: &str) -> Result<Option<Prepared>> {
    let mut statements = sql_session.parse(&numbered(sql))?;
    let Some(statement) = statements.pop().filter(|statement| !statement.is_empty()) else { return Ok(None) };
    if !statements.is_empty() {
        let text = "cannot run several commands as one statement";
        return Err(Error::new(SqlState::SYNTAX_ERROR, text).hint("Send them one after the other."));
    }
    sql_session.prepare(&statement, &[]).await.map(Some)
}

fn rows_of(columns: &[OutputColumn], forms: Forms) -> ClientRows {
    ClientRows::new(columns.iter().map(|column| (column.name.clone(), column.columnar_type())), forms)
}

fn schema_of(columns: &[OutputColumn], forms: Forms) -> SchemaRef {
    rows_of(columns, forms).schema()
}

pub(super) async fn prepare(
    session: Arc<Session>,
    handle: Bytes,
    sql: String,
    transaction: Option<Bytes>,
    gone: CancellationToken,
) -> Result<PreparedQuery> {
    let mut place = session.place(transaction.as_ref(), Author::User).await?;
    let mut watch = place.worker().watch(&gone);
    let prepared = match watch.guard(prepared(place.worker().sql_session(), &sql)).await {
        Ok(prepared) => prepared.unwrap_or_else(Prepared::empty),
        Err(error) => {
            session.failed(place).await;
            return Err(error);
        }
    };
    session.done(place, false, "").await?;
    let parameters =
        prepared.params.iter().enumerate().map(|(n, ty)| client_field(&format!("${}", n + 1), ty, Forms::Exact));
    let answer = PreparedQuery {
        handle: handle.clone(),
        parameters: Arc::new(Schema::new(parameters.collect::<Vec<_>>())),
        columns: schema_of(prepared.columns.as_deref().unwrap_or_default(), session.forms()),
    };
    session.keep_statement(
        handle,
        PreparedStatement { sql, transaction, columns: Arc::clone(&answer.columns), bound: Mutex::default() },
    )?;
    Ok(answer)
}

/// Text, transaction, and rows of parameters.
fn asked(session: &Session, query: Query) -> Result<(String, Option<Bytes>, Vec<RecordBatch>)> {
    Ok(match query {
        Query::Text { sql, transaction } => (sql, transaction, Vec::new()),
        Query::Prepared(handle) => {
            let statement = session.statement(&handle)?;
            let bound = std::mem::take(&mut *statement.bound.lock());
            (statement.sql.clone(), session.successor_of(statement.transaction.as_ref()), bound)
        }
    })
}

/// The values of each row, of the types that the statement wants.
fn parameters(prepared: &Prepared, batch: &RecordBatch, context: &TimeContext) -> Result<Vec<Vec<ScalarValue>>> {
    let (wanted, given) = (prepared.params.len(), batch.num_columns());
    if wanted != given {
        let text = format!("bind message supplies {given} parameters, but prepared statement requires {wanted}");
        return Err(Error::new(SqlState::PROTOCOL_VIOLATION, text));
    }
    // A batch can have any number of rows without having a byte for each.
    let row_bytes = size_of::<Vec<ScalarValue>>() + wanted * size_of::<ScalarValue>();
    let mut memory = WRITES.charge(batch.num_rows().saturating_mul(row_bytes))?;
    memory.grow(expansion_bytes(batch).saturating_mul(2))?;
    let mut rows = vec![Vec::with_capacity(wanted); batch.num_rows()];
    for (ty, array) in prepared.params.iter().zip(batch.columns()) {
        let column = incoming(array, ty, context)?;
        // Types that are kept as text, each in a form of its own.
        let is_read = ty.has_own_text() || matches!(ty, PgType::Bpchar(_) | PgType::Varchar(_));
        for (row, values) in rows.iter_mut().enumerate() {
            values.push(match column.as_string_opt::<i32>().filter(|_| is_read && !column.is_null(row)) {
                Some(texts) => parse_scalar(ty, texts.value(row), context)?,
                None => {
                    let value = ScalarValue::try_from_array(&column, row);
                    value.map_err(|error| Error::internal(error.to_string()))?
                }
            });
        }
    }
    Ok(rows)
}

/// What running a statement has given so far.
struct Ran {
    columns: Arc<[OutputColumn]>,
    head: Vec<RecordBatch>,
    /// The rows after the head, of a statement that has written. It ends before its client reads them.
    tail: Spool,
    /// `None`: the result is complete.
    rest: Option<RowStream>,
    rows_count: u64,
    tag: String,
    wrote: bool,
}

/// The number at the end of a command's tag.
fn counted(tag: &str) -> u64 {
    tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Whether a statement with this tag leaves everything as it was, as far as its rows are concerned.
fn only_reads(tag: &Tag) -> bool {
    matches!(tag, Tag::Counted(tag) if matches!(&**tag, "SELECT" | "FETCH"))
}

async fn execute(sql_session: &mut dyn SqlSession, sql: &str, bound: &[RecordBatch]) -> Result<Ran> {
    let nothing = Ran {
        columns: [].into(),
        head: Vec::new(),
        tail: sql_session.spool(),
        rest: None,
        rows_count: 0,
        tag: String::new(),
        wrote: false,
    };
    let Some(prepared) = prepared(sql_session, sql).await? else { return Ok(nothing) };
    let context = sql_session.time_context();
    let runs = match bound {
        [] if prepared.params.is_empty() => vec![Vec::new()],
        [] => {
            let text = format!("the statement has {} parameters, and none were bound", prepared.params.len());
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, text));
        }
        bound => {
            let rows = bound.iter().map(|batch| parameters(&prepared, batch, &context)).collect::<Result<Vec<_>>>()?;
            rows.concat()
        }
    };
    if prepared.columns.is_some() && runs.len() > RUNS_MAX {
        let text = format!("a query cannot run for more than {RUNS_MAX} rows of parameters");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
    }
    let (mut ran, last) = (nothing, runs.len().saturating_sub(1));
    sql_session.announce_pipelined();
    for (number, values) in runs.into_iter().enumerate() {
        match sql_session.execute(&prepared, values).await? {
            Outcome::Done { tag } => {
                ran.rows_count += counted(&tag);
                ran.wrote |= !matches!(tag.as_str(), "SET" | "RESET" | "BEGIN" | "SAVEPOINT" | "RELEASE");
                ran.tag = tag;
            }
            Outcome::Rows { columns, mut stream, tag } => {
                ran.columns = columns;
                let (mut bytes, may_wait) = (0, only_reads(&tag) && number == last);
                ran.wrote |= !only_reads(&tag);
                while let Some(batch) = stream.try_next().await? {
                    ran.rows_count += batch.num_rows() as u64;
                    if !only_reads(&tag) && (bytes > HEAD_BYTES || !ran.tail.is_empty()) {
                        ran.tail.push(&batch)?;
                        continue;
                    }
                    let batch = proto::footprint::detached(&batch)?;
                    bytes += batch.get_array_memory_size();
                    ran.head.push(batch);
                    if may_wait && bytes > HEAD_BYTES {
                        ran.rest = Some(stream);
                        break;
                    }
                }
                ran.tag = tag.with_count(ran.rows_count);
            }
            Outcome::CopyIn(_) | Outcome::CopyOut { .. } => {
                return Err(Error::unsupported("COPY over Arrow Flight").hint("Write record batches, or run a SELECT."));
            }
        }
    }
    Ok(ran)
}

/// Executes in its place. On an error the place is given back.
async fn ran(
    session: &Session,
    mut place: Place,
    sql: &str,
    bound: &[RecordBatch],
    gone: &CancellationToken,
) -> Result<(Place, Watch, Ran)> {
    let worker: &mut Worker = place.worker();
    let mut watch = worker.watch(gone);
    let work = async {
        let ran = watch.guard(execute(worker.sql_session(), sql, bound)).await?;
        if !ran.columns.is_empty() || ran.rest.is_some() || worker.sql_session().sync_alone().await? {
            return Ok(ran);
        }
        watch.guard(execute(worker.sql_session(), sql, bound)).await
    };
    let done: Result<Ran> = work.await;
    match done {
        Ok(ran) => Ok((place, watch, ran)),
        Err(error) => {
            session.failed(place).await;
            Err(error)
        }
    }
}

/// The result is taken out again within the statement's task, so it does not stay behind if the caller has gone.
pub(super) async fn run_and_read(
    session: Arc<Session>,
    results: Arc<Results>,
    ticket: Bytes,
    query: Query,
    gone: CancellationToken,
) -> Result<(SchemaRef, BatchStream)> {
    let answer = run(Arc::clone(&session), Arc::clone(&results), ticket.clone(), query, false, gone).await?;
    if answer.parts.is_empty() {
        return Ok((answer.columns, stream::empty().boxed()));
    }
    results.take(session.role_oid(), &ticket)
}

/// With `may_split`, a large result may be left in parts at the data nodes.
pub(super) async fn run(
    session: Arc<Session>,
    results: Arc<Results>,
    ticket: Bytes,
    query: Query,
    may_split: bool,
    gone: CancellationToken,
) -> Result<Answer> {
    let (sql, transaction, bound) = asked(&session, query)?;
    let place = session.place(transaction.as_ref(), Author::User).await?;
    let (mut place, watch, ran) = ran(&session, place, &sql, &bound, &gone).await?;
    let context = place.worker().sql_session().time_context();
    let rows = rows_of(&ran.columns, session.forms());
    let schema = rows.schema();
    // Of several runs, one for each row of parameters, only the last could be read there.
    let runs = bound.iter().map(RecordBatch::num_rows).sum::<usize>();
    if may_split && ran.rest.is_some() && !ran.wrote && runs < 2 {
        let wanted = OfferRequest {
            rows: rows.clone(),
            ticket: String::from_utf8_lossy(&ticket).into_owned(),
            lifetime: AGE_MAX,
            reads_all_parts: session.reads_all_parts(),
        };
        if let Some(offered) = place.worker().sql_session().publish_endpoints(wanted).await {
            drop(ran.rest);
            let mut parts = Vec::with_capacity(offered.len());
            for OfferedRows { ticket, node, rows } in offered {
                results.offer(ticket.clone(), session.role_oid(), Arc::clone(&schema), rows);
                parts.push(Part { ticket, node });
            }
            session.done(place, false, tag_of(&ran.tag)).await?;
            return Ok(Answer { columns: schema, parts, rows_count: None });
        }
    }
    let head = ran.head.iter().map(|batch| rows.converted(batch, &schema, &context)).collect::<Result<Vec<_>>>();
    let tail = ran.tail.mapped(|batch| rows.converted(&batch, &schema, &context));
    let tail = tail.await.and_then(Spool::set_aside);
    let (head, tail) = match head.and_then(|head| Ok((head, tail?))) {
        Ok(both) => both,
        Err(error) => {
            session.failed(place).await;
            return Err(error);
        }
    };
    if ran.columns.is_empty() && head.is_empty() {
        session.done(place, ran.wrote, tag_of(&ran.tag)).await?;
        return Ok(Answer { columns: schema, parts: Vec::new(), rows_count: Some(ran.rows_count) });
    }
    let Some(stream) = ran.rest else {
        session.done(place, ran.wrote, tag_of(&ran.tag)).await?;
        results.keep(ticket.clone(), session.role_oid(), Arc::clone(&schema), head, tail);
        return Ok(Answer {
            columns: schema,
            parts: vec![Part { ticket, node: None }],
            rows_count: Some(ran.rows_count),
        });
    };
    let client = Arc::clone(&schema);
    let stream = stream.map(move |batch| rows.converted(&batch?, &client, &context)).boxed();
    let owner = match place {
        Place::Own(_) => Owner::Own(Arc::clone(&session), place),
        Place::Inside(transaction, worker) => {
            // The next statement of the transaction need not wait for this one's reader.
            drop(worker);
            Owner::Inside(transaction)
        }
    };
    results.keep_running(
        ticket.clone(),
        session.role_oid(),
        Arc::clone(&schema),
        head,
        Rest { stream, watch, owner },
    )?;
    Ok(Answer { columns: schema, parts: vec![Part { ticket, node: None }], rows_count: None })
}

/// Without the count.
fn tag_of(tag: &str) -> &str {
    tag.trim_end_matches(|c: char| c.is_ascii_digit() || c == ' ')
}

pub(super) async fn update(
    session: Arc<Session>,
    query: Query,
    rows: Option<BatchStream>,
    gone: CancellationToken,
) -> Result<u64> {
    let (sql, transaction, bound) = asked(&session, query)?;
    let mut place = session.place(transaction.as_ref(), Author::User).await?;
    let mut watch = place.worker().watch(&gone);
    let sql_session = place.worker().sql_session();
    let work = async {
        // Parameters that come as a stream cannot be read again.
        let is_streamed = rows.is_some();
        let first = watch.guard(changed(sql_session, &sql, bound.clone(), rows)).await?;
        if is_streamed || sql_session.sync_alone().await? {
            return Ok(first);
        }
        watch.guard(changed(sql_session, &sql, bound, None)).await
    };
    let done: Result<(u64, String)> = work.await;
    match done {
        Ok((rows_count, tag)) => {
            session.done(place, true, tag_of(&tag)).await?;
            Ok(rows_count)
        }
        Err(error) => {
            session.failed(place).await;
            Err(error)
        }
    }
}

/// Runs for each row of parameters. The session gathers the executions of a write into batches.
async fn changed(
    sql_session: &mut dyn SqlSession,
    sql: &str,
    bound: Vec<RecordBatch>,
    rows: Option<BatchStream>,
) -> Result<(u64, String)> {
    // Taken as they come; without any, those that were bound before.
    let mut rows = rows.unwrap_or_else(|| stream::empty().boxed());
    let mut next = rows.try_next().await?;
    if next.is_none() {
        rows = stream::iter(bound.into_iter().map(Ok)).boxed();
        next = rows.try_next().await?;
    }
    if next.is_none() {
        let mut ran = execute(sql_session, sql, &[]).await?;
        while let Some(rest) = &mut ran.rest {
            match rest.try_next().await? {
                Some(batch) => ran.rows_count += batch.num_rows() as u64,
                None => ran.rest = None,
            }
        }
        return Ok((ran.rows_count, ran.tag));
    }
    let Some(prepared) = prepared(sql_session, sql).await? else { return Ok((0, String::new())) };
    let (context, mut done) = (sql_session.time_context(), (0, String::new()));
    while let Some(batch) = next {
        for values in parameters(&prepared, &batch, &context)? {
            if sql_session.gather(&prepared, &values) {
                continue;
            }
            run_gathered(sql_session, &mut done).await?;
            if !sql_session.gather(&prepared, &values) {
                count(sql_session.execute(&prepared, values).await?, &mut done).await?;
            }
        }
        next = rows.try_next().await?;
    }
    run_gathered(sql_session, &mut done).await.map(|()| done)
}

async fn run_gathered(sql_session: &mut dyn SqlSession, done: &mut (u64, String)) -> Result<()> {
    loop {
        let outcomes = sql_session.run_gathered().await?;
        if outcomes.is_empty() {
            return Ok(());
        }
        for outcome in outcomes {
            count(outcome, done).await?;
        }
    }
}

/// Adds its rows to the count, and keeps its tag.
async fn count(outcome: Outcome, (rows_count, last_tag): &mut (u64, String)) -> Result<()> {
    *last_tag = match outcome {
        Outcome::Done { tag } => {
            *rows_count += counted(&tag);
            tag
        }
        Outcome::Rows { mut stream, tag, .. } => {
            while let Some(batch) = stream.try_next().await? {
                *rows_count += batch.num_rows() as u64;
            }
            tag.with_count(*rows_count)
        }
        Outcome::CopyIn(_) | Outcome::CopyOut { .. } => {
            return Err(Error::unsupported("COPY over Arrow Flight")
                .hint("Use bulk ingestion to write rows, and SELECT to read them."));
        }
    };
    Ok(())
}

/// All rows of a query of our own, as text.
pub(super) async fn texts(session: &Session, sql: &str, gone: &CancellationToken) -> Result<Vec<Vec<String>>> {
    let place = session.place(None, Author::Product).await?;
    let (mut place, mut watch, mut ran) = ran(session, place, sql, &[], gone).await?;
    if let Some(rest) = ran.rest.take() {
        match watch.guard(rest.try_collect::<Vec<_>>()).await {
            Ok(more) => ran.head.extend(more),
            Err(error) => {
                session.failed(place).await;
                return Err(error);
            }
        }
    }
    let context = place.worker().sql_session().time_context();
    session.done(place, false, "").await?;
    let mut rows = Vec::new();
    for batch in &ran.head {
        let columns = ran.columns.iter().zip(batch.columns());
        let columns = columns.map(|(_, array)| incoming(array, &PgType::Text, &context)).collect::<Result<Vec<_>>>()?;
        let row = |row| columns.iter().map(|column| column.as_string::<i32>().value(row).to_owned()).collect();
        rows.extend((0..batch.num_rows()).map(row));
    }
    Ok(rows)
}
