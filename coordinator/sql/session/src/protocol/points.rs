//! Columns that come without a statement, and the tables of points that agents write to.

use crate::query;
use crate::session::Session;
use crate::statements::copy;
use arrow::array::{ArrayRef, StringArray};
use binder::BoundQuery;
use catalog::{CatalogChange, Relation, SettingScope};
use cluster::locks::Mode;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use futures::future::BoxFuture;
use proto::{Error, Result, SqlState, TableId};
use registry::failover::{guarded_batches, unless_ended};
use service::{BatchSink, KnownPoints, OutputColumn, PointTables, Points, RowStream, SeriesQuery};
use std::sync::Arc;
use tree::{ArrayTest, Body, Builder, Coercion, Comparison, Distinct, Expr, ExprKind, FromItem, RelationName};
use types::PgType;

/// The setting of a database that names its tenant.
const TENANT: &str = "http.tenant";

impl PointTables for Session {
    fn column_names<'a>(&'a mut self, schema: &'a str, table: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            self.begin_call().await?;
            let catalog = self.txn.catalog().await;
            let found = self.txn.find(&catalog, &(Some(schema.to_owned()), table.to_owned()));
            Ok(match found.filter(|found| !catalog.belongs_to_stranger(self.txn.current_user(), *found)) {
                Some(Relation::Table(table)) => table.columns.iter().map(|column| column.name.clone()).collect(),
                _ => Vec::new(),
            })
        })
    }

    fn writable_columns<'a>(
        &'a mut self,
        schema: &'a str,
        tables: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Result<Vec<OutputColumn>>>>> {
        Box::pin(async move {
            let Some(first) = tables.first() else { return Ok(Vec::new()) };
            self.begin_call().await?;
            self.txn.note_activity(&label(first, tables.len()));
            let cluster = Arc::clone(&self.txn.cluster);
            unless_ended(&cluster, copy::points::writable_columns(self, schema, tables)).await
        })
    }

    fn check_owner<'a>(&'a mut self, schema: &'a str, table: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.begin_call().await?;
            let catalog = self.txn.catalog().await;
            let found = self.txn.find(&catalog, &(Some(schema.to_owned()), table.to_owned()));
            found.map_or(Ok(()), |found| catalog.check_trusted_target(self.txn.current_user(), found))
        })
    }

    fn is_trusted_schema<'a>(&'a mut self, schema: &'a str) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            self.begin_call().await?;
            let catalog = self.txn.catalog().await;
            Ok(catalog.trusts_schema(self.txn.current_user(), &self.txn.database, schema))
        })
    }

    fn admit_tenant<'a>(&'a mut self, tenant: &'a str, writes: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.begin_call().await?;
            if self.has_tenant(tenant)? || !writes {
                return Ok(());
            }
            // Two tenants may send their first writes at the same time.
            let database = TableId(self.txn.cluster.catalog().database(&self.txn.database)?.oid);
            ddl::Context::lock(self, &[(database, Mode::ShareUpdateExclusive)]).await?;
            self.txn.cluster.sync().await?;
            if self.has_tenant(tenant)? {
                return Ok(());
            }
            let scope = SettingScope::Database(self.txn.database.clone());
            let (name, value) = (TENANT.to_owned(), Some(tenant.to_owned()));
            self.txn.change(CatalogChange::SetSetting { scope, name, value }).await
        })
    }

    fn begin_adding_columns(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.begin_call().await?;
            self.txn.block.ddl_mode_max = Some(Mode::ShareUpdateExclusive);
            Ok(())
        })
    }

    fn write_points<'a>(
        &'a mut self,
        schema: &'a str,
        tables: &'a [Points],
        known: KnownPoints,
    ) -> BoxFuture<'a, Result<Vec<usize>>> {
        Box::pin(async move {
            let Some(first) = tables.first() else { return Ok(Vec::new()) };
            self.begin_call().await?;
            let text = Arc::<str>::from(label(&first.table, tables.len()));
            self.txn.note_activity(&text);
            let (execution, cluster) = (self.client.start_execution(&self.txn, &text), Arc::clone(&self.txn.cluster));
            let counts = unless_ended(&cluster, copy::points::write(self, schema, tables, known)).await?;
            let written =
                tables.iter().zip(&counts).filter_map(|(points, count)| Some((label(&points.table, 1), (*count)?)));
            execution.finish_as(&written.collect::<Vec<_>>());
            Ok((0..counts.len()).filter(|at| counts[*at].is_none()).collect())
        })
    }

    fn new_series_per_hour(&mut self) -> Option<u32> {
        self.txn.variables.raw(settings::NEW_SERIES_PER_HOUR).parse().ok()
    }

    fn stored_series(&mut self, wanted: SeriesQuery) -> BoxFuture<'_, Result<RowStream>> {
        Box::pin(async move {
            self.begin_call().await?;
            let name = (Some(wanted.schema.clone()), wanted.table.clone());
            let table = write::Target::of_copy(self, &name).await?.table;
            let (bound, params) = series_query(&table, wanted)?;
            query::rows_of_bindable(self, Arc::new(bound), &params).await
        })
    }
}

impl Session {
    /// Whether the database belongs to this tenant already.
    ///
    /// # Errors
    /// `42501` if it belongs to another.
    fn has_tenant(&self, tenant: &str) -> Result<bool> {
        let (catalog, name) = (self.txn.cluster.catalog(), &self.txn.database);
        match catalog.database(name)?.settings.get(TENANT) {
            Some(own) if own != tenant => {
                let text = format!("database \"{name}\" belongs to another tenant than \"{tenant}\"");
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text).hint("Give each tenant a database of its own."))
            }
            own => Ok(own.is_some()),
        }
    }

    pub(super) async fn begin_call(&mut self) -> Result<()> {
        self.txn.block.check_usable()?;
        self.txn.catch_up(&self.client, &mut self.writes).await?;
        self.txn.refresh().await?;
        self.enter();
        Ok(())
    }

    pub async fn open_columns(
        &mut self,
        schema: Option<&str>,
        table: &str,
        columns: Vec<String>,
    ) -> Result<Box<dyn BatchSink>> {
        self.begin_call().await?;
        let name = (schema.map(str::to_owned), table.to_owned());
        let text = Arc::<str>::from(format!("Flight SQL write to {}", pgcatalog::quote_ident(table)));
        self.txn.note_activity(&text);
        let execution = self.client.start_execution(&self.txn, &text);
        let cluster = Arc::clone(&self.txn.cluster);
        let sink = unless_ended(&cluster, copy::columns_in(self, &name, columns)).await?;
        Ok(execution.follow_batches(guarded_batches(&cluster, sink)))
    }
}

/// `SELECT DISTINCT series FROM table WHERE time >= $1 AND series = ANY ($2)`, and its parameters.
fn series_query(table: &TableDef, wanted: SeriesQuery) -> Result<(BoundQuery, Vec<ScalarValue>)> {
    let mut builder = Builder::default();
    let row = table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
    let read = |name: &str, ty: PgType| match row.iter().find(|column| column.name == name) {
        Some(column) if column.ty.same_as(&ty) => Ok(column.read()),
        Some(column) => Ok(Expr::new(ty, ExprKind::Cast(Box::new(column.read()), Coercion::Explicit))),
        None => Err(Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))),
    };
    let (series, time) = (read(wanted.series_column, PgType::Text)?, read(wanted.time_column, PgType::Timestamptz)?);
    let mut parameters = vec![PgType::Timestamptz, PgType::Array(Box::new(PgType::Text))];
    let parameter = |at: usize| Box::new(Expr::new(parameters[at].clone(), ExprKind::Parameter(at)));
    let since = ScalarValue::from(wanted.since_us).cast_to(&PgType::Timestamptz.arrow());
    let mut values = vec![since.map_err(::functions::error::to_error)?];
    let mut conditions = vec![ExprKind::Compare { left: Box::new(time), op: Comparison::GtEq, right: parameter(0) }];
    if let Some(among) = wanted.among {
        let (value, op) = (Box::new(series.clone()), ArrayTest::Compare(Comparison::Eq));
        conditions.push(ExprKind::Quantified { value, op, all: false, array: parameter(1) });
        values.push(SingleRowListArrayBuilder::new(Arc::new(StringArray::from(among)) as ArrayRef).build_list_scalar());
    }
    let from = FromItem::relation(&table.name, RelationName::unchecked(table.id), row);
    let filter = Expr::all(conditions.into_iter().map(Expr::condition).collect());
    let mut query = builder.select(vec![series], Some(from), Some(filter));
    if let Body::Select(select) = &mut query.body {
        select.distinct = Distinct::All;
    }
    parameters.truncate(values.len());
    Ok((BoundQuery { parameters, ..BoundQuery::of(query) }, values))
}

/// What monitoring shows for a write to `tables_count` tables.
fn label(first: &str, tables_count: usize) -> String {
    let text = ["HTTP write to ", &pgcatalog::quote_ident(first)].concat();
    if tables_count > 1 { format!("{text} and {} more", tables_count - 1) } else { text }
}
