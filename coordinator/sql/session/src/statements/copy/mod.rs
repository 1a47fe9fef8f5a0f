//! COPY FROM and COPY TO, between a table or a query and bytes.

mod file;
mod object_names;
mod parquet_format;
pub mod points;

use crate::query;
use crate::routines::statement::rows_of_any;
use crate::session::Session;
use crate::state::TransactionState;
use ::copy::{BinaryParser, BinaryWriter, CopyDirection, CopyForm, CopyWriter, ParallelParser, ParquetTarget};
use arrow::array::{ArrayRef, AsArray, RecordBatch, new_null_array};
use arrow::compute::filter_record_batch;
use binder::{BoundQuery, Environment, bind_copy_condition};
use bytes::Bytes;
use catalog::Relation;
use cluster::locks::Mode;
use definitions::{ColumnDef, ColumnSource, TableDef};
use file::CopyFile;
use futures::StreamExt;
use futures::future::BoxFuture;
use gateway::ingest::ScatteredRows;
use object_names::ObjectNames;
use parquet_format::Upload;
use pgcatalog::privileges::HiddenKeys;
use planner::{Bindable, ForClient};
use proto::budget::Pressure;
use proto::{ColumnId, Error, Result, SqlState};
use service::{BatchSink, CopyBlock, CopyFormat, CopySink, CopyStream, Outcome, OutputColumn, RowStream};
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::{CopySource, CopyStmt, Expr, Ident};
use tree::{Builder, Column, FromItem, RelationName};
use types::TimeContext;
use write::{
    Changes, LocalRelations, Progress, RowCoercion, RowExpressions, Writer, fitted, for_binder, target_columns,
};

/// How long a load waits to begin while the process is over its memory limit.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(30);

pub async fn run(session: &mut Session, statement: &CopyStmt) -> Result<Outcome> {
    let CopyStmt { source, is_from, target, options, condition } = statement;
    let file = CopyFile::of(&session.server, &mut session.txn, target).await?;
    let direction = if *is_from { CopyDirection::From } else { CopyDirection::To };
    let form = CopyForm::parse(direction, options)?;
    let begun = match (direction, source) {
        (CopyDirection::To, _) if condition.is_some() => {
            Err(Error::new(SqlState::SYNTAX_ERROR, "WHERE clause not allowed with COPY TO"))
        }
        (CopyDirection::To, source) => copy_out(session, source, form).await,
        (CopyDirection::From, CopySource::Table { name, columns }) => {
            let names = columns.iter().map(Ident::folded).collect();
            let target = Target::open(session, &name.schema_and_name(), names, condition.as_ref()).await?;
            if file.is_none() && condition.is_none() {
                session.txn.begin_load(&[&target.table]).await;
            }
            copy_in(session, target, !columns.is_empty(), form).await
        }
        (CopyDirection::From, CopySource::Query(_)) => {
            Err(Error::new(SqlState::SYNTAX_ERROR, "COPY from a query is not possible"))
        }
    }?;
    let Some(file) = file else { return Ok(begun) };
    let outcome = file.finish(begun).await?;
    if *is_from {
        write::run_deferred_checks(session, false).await?;
    }
    Ok(outcome)
}

async fn copy_out(session: &mut Session, source: &CopySource, form: CopyForm) -> Result<Outcome> {
    let (columns, stream) = match source {
        CopySource::Query(query) => rows_of_any(session, query).await?,
        CopySource::Table { name, columns } => {
            let name = name.schema_and_name();
            let mut columns = columns.iter().map(Ident::folded).collect::<Vec<_>>();
            if columns.is_empty() {
                columns = given_columns(&mut session.txn, &name).await;
            }
            let names_objects = matches!(form, CopyForm::Delimited(_));
            let query = Arc::new(ForClient(WholeRelation { name, columns, names_objects }));
            let plan = query::prepare_bindable(session, query, &LocalRelations::default()).await?;
            query::rows(session, &plan, &[]).await?
        }
    };
    let context = session.txn.times()?;
    let (columns_count, shortcuts) = (columns.len(), session.txn.shortcuts());
    let (format, stream) = match form {
        CopyForm::Delimited(options) => {
            let typed = columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect();
            let writer = CopyWriter::new(options, typed, context.formatter(), shortcuts)?;
            let mut header = Vec::new();
            writer.write_header(&mut header);
            let header = futures::stream::iter(message(header).map(Ok));
            let write = move |batch: &RecordBatch, bytes: &mut _, ends: &mut _| writer.write_rows(batch, bytes, ends);
            (CopyFormat::Text, header.chain(encoded(Vec::new(), write, Vec::new(), stream)).boxed())
        }
        CopyForm::Parquet => (CopyFormat::Binary, parquet_format::encoded(&columns, stream)?),
        CopyForm::Binary => {
            let writer = BinaryWriter::new(columns.iter().map(|column| column.ty.clone()).collect(), shortcuts);
            let (header, trailer) = (writer.header(), writer.trailer());
            let write = move |batch: &RecordBatch, bytes: &mut _, ends: &mut _| writer.write_rows(batch, bytes, ends);
            (CopyFormat::Binary, encoded(header, write, trailer, stream))
        }
    };
    Ok(Outcome::CopyOut { columns_count, format, stream })
}

/// All columns of a table but the generated ones; none for another relation.
async fn given_columns(txn: &mut TransactionState, name: &(Option<String>, String)) -> Vec<String> {
    let catalog = txn.catalog().await;
    let Some(Relation::Table(table)) = txn.find(&catalog, name) else { return Vec::new() };
    table.columns.iter().filter(|column| !is_computed(column)).map(|column| column.name.clone()).collect()
}

/// These columns of all rows; all columns if none is named.
struct WholeRelation {
    name: (Option<String>, String),
    columns: Vec<String>,
    /// Whether a `regclass` and its like are written as names.
    names_objects: bool,
}

impl Bindable for WholeRelation {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        let name = RelationName::written(self.name.0.as_deref(), &self.name.1);
        let relation = environment.catalog.relation(&name)?.ok_or_else(|| ddl::no_relation(&self.name))?;
        let mut builder = Builder::default();
        let columns = relation.columns.iter().map(|own| builder.column(&own.name, own.ty.clone())).collect::<Vec<_>>();
        let shown = relation.columns.iter().take_while(|own| !own.hidden).map(|own| own.name.as_str());
        let positions = binder::column_positions(&self.name.1, &shown.collect::<Vec<_>>(), &self.columns)?;
        let copied = if self.names_objects { Column::read } else { object_names::as_oid };
        let values = positions.iter().map(|at| copied(&columns[*at])).collect();
        let mut query = builder.select(values, Some(FromItem::relation(&self.name.1, name, columns.clone())), None);
        query.columns.iter_mut().zip(positions).for_each(|(shown, at)| shown.name.clone_from(&columns[at].name));
        Ok(BoundQuery::of(query))
    }
}

/// One message per row. `header` is the beginning of the first message, `trailer` a message of its own unless there was no
/// row: clients that take messages apart rely on both.
fn encoded(
    header: Vec<u8>,
    write: impl FnMut(&RecordBatch, &mut Vec<u8>, &mut Vec<usize>) -> Result<()> + Send + 'static,
    trailer: Vec<u8>,
    stream: RowStream,
) -> CopyStream {
    let start = (stream, write, header, Some(trailer));
    let blocks = futures::stream::unfold(start, |(mut stream, mut write, mut header, mut trailer)| async move {
        // Behind it nothing is left to ask for.
        trailer.as_ref()?;
        if let Some(batch) = stream.next().await {
            let block = batch.and_then(|batch| {
                let mut ends = Vec::with_capacity(batch.num_rows());
                let mut bytes = if batch.num_rows() == 0 { Vec::new() } else { std::mem::take(&mut header) };
                write(&batch, &mut bytes, &mut ends)?;
                Ok(CopyBlock { bytes: Bytes::from(bytes), message_ends: ends, rows_count: batch.num_rows() as u64 })
            });
            return Some((block, (stream, write, header, trailer)));
        }
        let end = message([std::mem::take(&mut header), trailer.take()?].concat())?;
        Some((Ok(end), (stream, write, header, trailer)))
    });
    blocks.boxed()
}

/// What is no row, unless it is nothing.
fn message(bytes: Vec<u8>) -> Option<CopyBlock> {
    let message_ends = vec![bytes.len()];
    (!bytes.is_empty()).then(|| CopyBlock { bytes: Bytes::from(bytes), message_ends, rows_count: 0 })
}

/// A COPY whose rows come as columns.
pub async fn columns_in(
    session: &mut Session,
    name: &(Option<String>, String),
    names: Vec<String>,
) -> Result<Box<dyn BatchSink>> {
    let target = Target::open(session, name, names, None).await?;
    let column = |column: &ColumnDef| OutputColumn::computed(column.name.clone(), column.ty.clone());
    let columns = target.columns.iter().map(column).collect();
    Ok(Box::new(ColumnSink { target, columns }))
}

/// `is_listed`: the statement names the columns.
async fn copy_in(session: &mut Session, target: Target, is_listed: bool, form: CopyForm) -> Result<Outcome> {
    let context = session.txn.times()?;
    let mut typed = target.columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect::<Vec<_>>();
    let mut object_names = None;
    let parser = Some(match form {
        CopyForm::Delimited(options) => {
            object_names = ObjectNames::prepare(session, &mut typed).await?;
            let workers_max = std::thread::available_parallelism().map_or(1, usize::from);
            Input::Delimited(ParallelParser::new(options, typed, context, &target.table.name, workers_max)?)
        }
        CopyForm::Parquet => {
            let table = target.table.name.clone();
            let wanted = ParquetTarget { table, columns: typed, is_listed, context, convert: arrow_clients::incoming };
            let engine = session.txn.engine();
            Input::Parquet(Upload::new(wanted, engine.spool(), engine.memory("pages of a Parquet file")))
        }
        CopyForm::Binary => Input::Binary(BinaryParser::new(&typed, context, &target.table.name)),
    });
    Ok(Outcome::CopyIn(Box::new(Sink { target, parser, object_names })))
}

/// The defaults of the columns that the COPY does not name, with their places in the table.
async fn defaults(
    session: &mut Session,
    table: &TableDef,
    given: &[ColumnId],
) -> Result<Option<(Vec<usize>, RowExpressions)>> {
    let others =
        table.columns.iter().enumerate().filter(|(_, column)| column.default.is_some() && !given.contains(&column.id));
    let (places, defaults): (Vec<_>, Vec<_>) =
        others.filter_map(|(at, column)| Some((at, column.default.as_ref()?))).unzip();
    match places.is_empty() {
        true => Ok(None),
        false => Ok(Some((places, RowExpressions::of_table(session, table, &defaults).await?))),
    }
}

async fn filter(session: &mut Session, table: &TableDef, condition: &Expr) -> Result<RowExpressions> {
    let table = for_binder(&*session.txn.catalog().await, table);
    let ((condition, inputs), _) =
        write::bound(session, |environment| bind_copy_condition(condition, &table, environment)).await?;
    RowExpressions::new(session, &[condition], &inputs).await
}

/// What turns the client's bytes into columns.
enum Input {
    Delimited(ParallelParser),
    Binary(BinaryParser),
    Parquet(Upload),
}

/// The table that a COPY fills.
struct Target {
    table: Arc<TableDef>,
    /// Those that are given, in the order in which they come.
    columns: Vec<ColumnDef>,
    defaults: Option<(Vec<usize>, RowExpressions)>,
    /// WHERE.
    filter: Option<RowExpressions>,
    context: TimeContext,
    hidden_keys: HiddenKeys,
    scattered: ScatteredRows,
    writer: Writer,
    progress: Progress,
}

impl Target {
    async fn open(
        session: &mut Session,
        name: &(Option<String>, String),
        names: Vec<String>,
        condition: Option<&Expr>,
    ) -> Result<Target> {
        if tokio::time::timeout(MEMORY_WAIT_MAX, Pressure::eased(Pressure::now)).await.is_err() {
            Pressure::now().check("another load")?;
        }
        let table = write::Target::of_copy(session, name).await?.table;
        session.txn.lock_for_rows(&table, Mode::RowExclusive).await?;
        // As it is after the wait.
        let table = write::Target::of_copy(session, name).await?.table;
        session.txn.lock_table(&table, Mode::RowExclusive, true).await?;
        let mut columns = target_columns(&table, names.clone())?;
        if let Some(column) = columns.iter().find(|column| !names.is_empty() && is_computed(column)) {
            return Err(generated_column(column));
        }
        columns.retain(|column| !is_computed(column));
        let target = write::Target::inserting(Arc::clone(&table), &columns);
        target.check_rights(session).await?;
        target.refuse_policies(session, "COPY FROM").await?;
        let given = columns.iter().map(|column| column.id).collect::<Vec<_>>();
        let defaults = defaults(session, &table, &given).await?;
        let filter = match condition {
            Some(condition) => Some(filter(session, &table, condition).await?),
            None => None,
        };
        let mut writer = Writer::new(session, &table);
        let progress = writer.begin_load(session, &target, false).await?;
        let (context, hidden_keys) = (session.txn.times()?, session.txn.block.hidden_keys.clone());
        let scattered = ScatteredRows::new(&table);
        Ok(Target { table, columns, defaults, filter, context, hidden_keys, scattered, writer, progress })
    }

    async fn store(&mut self, batch: &RecordBatch) -> Result<()> {
        let batch = self.completed(batch)?;
        for batch in self.scattered.push(batch) {
            self.write(batch?).await?;
        }
        Ok(())
    }

    async fn write(&mut self, mut batch: RecordBatch) -> Result<()> {
        if let Some((places, defaults)) = &self.defaults {
            let values = defaults.values(None, &batch).await?;
            batch = RowCoercion::new(&self.table, self.context).replaced(&batch, places, &values)?;
        }
        if let Some(filter) = &self.filter {
            let kept = filter_record_batch(&batch, filter.values(None, &batch).await?[0].as_boolean());
            batch = kept.map_err(|error| Error::internal(error.to_string()))?;
        }
        let written = self.writer.write(None, vec![Changes::inserted(batch, self.progress)]).await;
        written.map_err(|error| self.hidden_keys.conceal(error))
    }

    /// Every column of the table, in its order. Those that are not given are NULL.
    fn completed(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let column = |column: &ColumnDef| -> ArrayRef {
            match self.columns.iter().position(|target| target.id == column.id) {
                Some(position) => batch.column(position).clone(),
                None => new_null_array(&column.ty.arrow(), batch.num_rows()),
            }
        };
        let schema = RowCoercion::new(&self.table, self.context).schema();
        let whole = RecordBatch::try_new(schema, self.table.columns.iter().map(column).collect());
        whole.map_err(|error| Error::internal(error.to_string()))
    }

    async fn finish(mut self) -> Result<u64> {
        if let Some(batch) = self.scattered.take() {
            self.write(batch?).await?;
        }
        self.writer.finish().await.map_err(|error| self.hidden_keys.conceal(error))?;
        Ok(self.writer.rows_count)
    }
}

struct ColumnSink {
    target: Target,
    columns: Vec<OutputColumn>,
}

impl BatchSink for ColumnSink {
    fn columns(&self) -> &[OutputColumn] {
        &self.columns
    }

    fn write(&mut self, batch: RecordBatch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let fitted = fitted(&self.target.columns, &batch, self.target.context)?;
            self.target.store(&fitted).await
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move { self.target.finish().await })
    }
}

struct Sink {
    target: Target,
    /// `None` once the end has been read.
    parser: Option<Input>,
    object_names: Option<ObjectNames>,
}

impl Sink {
    async fn store(&mut self, batches: Vec<RecordBatch>) -> Result<()> {
        for mut batch in batches {
            if let Some(names) = &self.object_names {
                batch = names.resolve(&batch).await?;
            }
            self.target.store(&batch).await?;
        }
        Ok(())
    }
}

impl CopySink for Sink {
    fn columns_count(&self) -> usize {
        self.target.columns.len()
    }

    fn format(&self) -> CopyFormat {
        match self.parser {
            Some(Input::Binary(_) | Input::Parquet(_)) => CopyFormat::Binary,
            _ => CopyFormat::Text,
        }
    }

    fn write(&mut self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let batches = match &mut self.parser {
                Some(Input::Delimited(parser)) => parser.push(&bytes).await?,
                Some(Input::Binary(parser)) => parser.push(&bytes)?,
                Some(Input::Parquet(upload)) => return upload.push(&bytes).await,
                None => Vec::new(),
            };
            self.store(batches).await
        })
    }

    fn finish(mut self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            match self.parser.take() {
                Some(Input::Delimited(mut parser)) => loop {
                    let batches = parser.finish().await?;
                    if batches.is_empty() {
                        break;
                    }
                    self.store(batches).await?;
                },
                Some(Input::Binary(parser)) => self.store(parser.finish()?.into_iter().collect()).await?,
                Some(Input::Parquet(mut upload)) => {
                    let mut reader = upload.reader().await?;
                    while let Some(batch) = resources::interrupt::blocking(|| reader.next_batch())? {
                        let batch = fitted(&self.target.columns, &batch, self.target.context)?;
                        self.target.store(&batch).await?;
                        // A cancel must get through even if WHERE keeps no row.
                        tokio::task::yield_now().await;
                    }
                }
                None => {}
            }
            self.target.finish().await
        })
    }
}

fn is_computed(column: &ColumnDef) -> bool {
    matches!(column.source, ColumnSource::Computed(_))
}

fn generated_column(column: &ColumnDef) -> Error {
    let text = format!("column \"{}\" is a generated column", column.name);
    Error::new(SqlState::INVALID_COLUMN_REFERENCE, text).detail("Generated columns cannot be used in COPY.")
}
