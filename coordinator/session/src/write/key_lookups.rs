//! The queries of foreign keys: which rows of a table have some keys. A session prepares each of them once.
//!
//! One key, which is the usual case, is a condition with parameters: it reaches the scans, and its plan is cached. Several keys
//! are joined with the table.

use super::assign::fitted;
use super::expressions::{incoming, internal, row_of, schema_of};
use super::target::Target;
use crate::Session;
use crate::query::{self, QueryPlan};
use crate::relations::LocalRelations;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use binder::BoundQuery;
use datafusion::scalar::ScalarValue;
use definitions::{ColumnDef, TableDef};
use functions::error::to_error;
use futures::TryStreamExt;
use planner::target::ADDRESS;
use proto::{ColumnId, Error, Result};
use std::sync::Arc;
use tree::signatures::common_type;
use tree::{
    Builder, Coercion, Column, Comparison, Expr, ExprKind, FromItem, JoinKind, RelationName, Subquery, SubqueryKind,
};
use types::PgType;

/// How many prepared queries a session keeps.
const KEPT_MAX: usize = 32;

/// Different keys without NULLs. For ON UPDATE CASCADE, the columns of each one's new key follow.
#[derive(Clone)]
pub(super) struct KeyRows {
    /// The columns that they were taken from.
    pub columns: Vec<ColumnDef>,
    pub rows: RecordBatch,
}

/// The most recent first.
#[derive(Default)]
pub(super) struct Lookups(Vec<(Lookup, Arc<QueryPlan>)>);

/// All that a query is built from.
#[derive(PartialEq)]
struct Lookup {
    table: Arc<TableDef>,
    columns: Vec<ColumnId>,
    key_types: Vec<PgType>,
    is_single: bool,
    wanted: Wanted,
}

#[derive(Clone, Copy, PartialEq)]
enum Wanted {
    PresentKeys,
    MissingKeys,
    /// The address of each row that has one of the keys, then its columns, and then its new key if there is one.
    Rows,
}

impl KeyRows {
    /// `rows` have the values of these columns of the table.
    pub fn of(session: &Session, table: &TableDef, columns: &[ColumnId], rows: &RecordBatch) -> Result<KeyRows> {
        let columns = columns.iter().filter_map(|id| table.column_by_id(*id)).cloned().collect::<Vec<_>>();
        Ok(KeyRows { rows: fitted(&columns, rows, session.times()?)?, columns })
    }

    /// Those that the table has in these columns; `None` for none.
    pub async fn present_in(
        &self,
        session: &mut Session,
        table: &Arc<TableDef>,
        columns: &[ColumnId],
    ) -> Result<Option<KeyRows>> {
        self.chosen(session, self.lookup(table, columns, Wanted::PresentKeys)).await
    }

    /// Those that it does not have.
    pub async fn missing_in(
        &self,
        session: &mut Session,
        table: &Arc<TableDef>,
        columns: &[ColumnId],
    ) -> Result<Option<KeyRows>> {
        if self.rows.num_rows() == 1 {
            return Ok(self.present_in(session, table, columns).await?.is_none().then(|| self.clone()));
        }
        self.chosen(session, self.lookup(table, columns, Wanted::MissingKeys)).await
    }

    /// The rows that have them, each after its address and before its new key.
    pub async fn rows_in(
        &self,
        session: &mut Session,
        table: &Arc<TableDef>,
        columns: &[ColumnId],
    ) -> Result<Vec<RecordBatch>> {
        self.run(session, self.lookup(table, columns, Wanted::Rows)).await
    }

    fn lookup(&self, table: &Arc<TableDef>, columns: &[ColumnId], wanted: Wanted) -> Lookup {
        let key_types = self.columns.iter().map(|column| column.ty.clone()).collect();
        Lookup {
            table: Arc::clone(table),
            columns: columns.to_vec(),
            key_types,
            is_single: self.rows.num_rows() == 1,
            wanted,
        }
    }

    async fn chosen(&self, session: &mut Session, lookup: Lookup) -> Result<Option<KeyRows>> {
        let is_single = lookup.is_single;
        let batches = self.run(session, lookup).await?;
        let Some(first) = batches.first() else { return Ok(None) };
        if is_single {
            return Ok(Some(self.clone()));
        }
        let rows =
            fitted(&self.columns, &concat_batches(&first.schema(), &batches).map_err(internal)?, session.times()?)?;
        Ok(Some(KeyRows { columns: self.columns.clone(), rows }))
    }

    /// No batch is empty.
    async fn run(&self, session: &mut Session, lookup: Lookup) -> Result<Vec<RecordBatch>> {
        let (mut own, mut params) = (LocalRelations::default(), Vec::new());
        if lookup.wanted == Wanted::Rows {
            let target = Target::of_system(Arc::clone(&lookup.table), "r");
            own.push(target.relation(&*session.catalog().await, Vec::new()));
        }
        let schema = schema_of(&lookup.keys(&mut Builder::default()));
        let without_keys = [own.clone(), incoming(RecordBatch::new_empty(schema.clone()))].concat();
        if lookup.is_single {
            let values = self.rows.columns().iter().map(|column| ScalarValue::try_from_array(column, 0));
            params = values.collect::<datafusion::common::Result<_>>().map_err(to_error)?;
        } else {
            own.extend(incoming(RecordBatch::try_new(schema, self.rows.columns().to_vec()).map_err(internal)?));
        }
        let plan = prepared(session, lookup, &without_keys).await?;
        let mut batches: Vec<RecordBatch> =
            query::rows_with(session, &plan, &params, &own).await?.1.try_collect().await?;
        batches.retain(|batch| batch.num_rows() > 0);
        Ok(batches)
    }
}

async fn prepared(session: &mut Session, lookup: Lookup, own: &LocalRelations) -> Result<Arc<QueryPlan>> {
    let known =
        session.pending_keys.lock().lookups.0.iter().find(|(own, _)| *own == lookup).map(|(_, plan)| plan.clone());
    if let Some(plan) = known {
        return Ok(plan);
    }
    let plan = Arc::new(Box::pin(query::prepare_bindable(session, Arc::new(lookup.query()?), own)).await?);
    let Lookups(kept) = &mut session.pending_keys.lock().lookups;
    kept.truncate(KEPT_MAX - 1);
    kept.insert(0, (lookup, Arc::clone(&plan)));
    Ok(plan)
}

impl Lookup {
    fn keys(&self, builder: &mut Builder) -> Vec<Column> {
        self.key_types.iter().enumerate().map(|(at, ty)| builder.column(format!("c{at}"), ty.clone())).collect()
    }

    fn query(&self) -> Result<BoundQuery> {
        let mut builder = Builder::default();
        let (row, keys) = (row_of(&self.table, &mut builder), self.keys(&mut builder));
        let address = ADDRESS.map(|(name, _)| builder.column(name, PgType::Int8));
        let column = |id: &ColumnId| {
            let place = self.table.columns.iter().position(|column| column.id == *id);
            place.map(|place| row[place].read()).ok_or_else(|| Error::internal("a key has its columns"))
        };
        let columns = self.columns.iter().map(column).collect::<Result<Vec<_>>>()?;
        let value = |(at, key): (usize, &Column)| match self.is_single {
            true => Expr::new(key.ty.clone(), ExprKind::Parameter(at)),
            false => key.read(),
        };
        let mut old = keys.iter().enumerate().map(value).collect::<Vec<_>>();
        let new = old.split_off(columns.len()).into_iter().zip(&columns);
        let new = new.map(|(value, column)| converted(value, &column.ty, Coercion::Assignment));
        let equalities = columns.iter().cloned().zip(old).map(|(column, value)| equal(column, value));
        let condition = Some(Expr::all(equalities.collect::<Result<_>>()?));
        let (table, values) = match self.wanted {
            Wanted::Rows => (
                FromItem::relation("r", RelationName::Target(self.table.id), [&row[..], &address].concat()),
                address.iter().chain(&row).map(Column::read).chain(new).collect(),
            ),
            _ => (FromItem::relation("r", RelationName::unchecked(self.table.id), row), vec![Expr::boolean(true)]),
        };
        if self.is_single {
            let mut query = builder.select(values, Some(table), condition);
            query.limit = (self.wanted != Wanted::Rows).then(|| Expr::integer(PgType::Int8, 1));
            return Ok(BoundQuery { parameters: self.key_types.clone(), ..BoundQuery::of(query) });
        }
        let (shown, keys) =
            (keys.iter().map(Column::read).collect(), FromItem::relation("n", RelationName::INCOMING, keys));
        if self.wanted == Wanted::Rows {
            let join = FromItem::join(JoinKind::Inner, keys, table, condition);
            return Ok(BoundQuery::of(builder.select(values, Some(join), None)));
        }
        let query = builder.select(values, Some(table), condition);
        let exists = Expr::condition(ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Exists, query })));
        let filter = if self.wanted == Wanted::MissingKeys { exists.negated() } else { exists };
        Ok(BoundQuery::of(builder.select(shown, Some(keys), Some(filter))))
    }
}

/// `left = right`, in their common type.
pub(super) fn equal(left: Expr, right: Expr) -> Result<Expr> {
    let ty = common_type(&[&left.ty, &right.ty])
        .map_err(|(a, b)| Error::internal(format!("a key compares {a} with {b}")))?;
    let [left, right] = [left, right].map(|value| Box::new(converted(value, &ty, Coercion::Implicit)));
    Ok(Expr::condition(ExprKind::Compare { left, op: Comparison::Eq, right }))
}

fn converted(value: Expr, ty: &PgType, coercion: Coercion) -> Expr {
    match value.ty.same_as(ty) {
        true => value,
        false => Expr::new(ty.without_modifiers(), ExprKind::Cast(Box::new(value), coercion)),
    }
}
