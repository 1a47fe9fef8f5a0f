//! The queries of foreign keys: which rows of a table have some keys. A session prepares each of them once.
//!
//! One key, which is the usual case, is a condition with parameters: it reaches the scans, and its plan is cached. Several keys
//! are joined with the table.

use crate::assign::{fitted, internal};
use crate::context::{LocalRelations, QueryPlan, Session, View};
use crate::expressions::{incoming, row_of, schema_of, spooled};
use crate::target::Target;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use binder::{BoundQuery, as_key};
use datafusion::scalar::ScalarValue;
use definitions::{ColumnDef, TableDef};
use functions::error::to_error;
use futures::TryStreamExt;
use planner::target::ADDRESS;
use proto::{ColumnId, Error, Result, Shortcut};
use resources::Spool;
use service::RowStream;
use std::sync::Arc;
use tree::signatures::common_type;
use tree::{
    Builder, Coercion, Column, Comparison, Expr, ExprKind, FromItem, JoinKind, RelationName, Subquery, SubqueryKind,
};
use types::{PgType, TimeContext};

/// How many prepared queries a session keeps.
const KEPT_MAX: usize = 48;

/// Keys without NULLs, at least one. For ON UPDATE CASCADE, the columns of each one's new key follow.
#[derive(Clone)]
pub(super) struct KeyRows {
    /// The columns that they were taken from.
    pub columns: Vec<ColumnDef>,
    /// The types of the columns that the foreign key refers to.
    referenced: Vec<PgType>,
    schema: SchemaRef,
    pub rows: Spool,
}

/// The columns of a table in which keys are looked for.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub table: &'a Arc<TableDef>,
    pub columns: &'a [ColumnId],
    visibility: Visibility,
}

/// Which rows a lookup sees.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    /// Only this counts as a read of a SERIALIZABLE transaction.
    Statement,
    /// The transaction's snapshot, and all that it has written.
    Transaction,
    /// All that is committed, also beyond the transaction's snapshot.
    Newest,
}

impl<'a> Place<'a> {
    pub fn new(table: &'a Arc<TableDef>, columns: &'a [ColumnId]) -> Place<'a> {
        Place { table, columns, visibility: Visibility::Statement }
    }

    pub fn newest(table: &'a Arc<TableDef>, columns: &'a [ColumnId]) -> Place<'a> {
        Place { table, columns, visibility: Visibility::Newest }
    }

    pub fn with(self, visibility: Visibility) -> Place<'a> {
        Place { visibility, ..self }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Wanted {
    PresentKeys,
    MissingKeys,
    /// The address of each row that has one of the keys, then its columns, and then its new key if there is one.
    Rows,
}

impl KeyRows {
    /// `rows` begin with the values of these columns of the table.
    pub async fn of(
        session: &mut Session,
        table: &TableDef,
        columns: &[ColumnId],
        rows: &Spool,
        referenced: Vec<PgType>,
    ) -> Result<KeyRows> {
        let columns = columns.iter().filter_map(|id| table.column_by_id(*id)).cloned().collect::<Vec<_>>();
        let types = columns.iter().map(|column| column.ty.clone()).collect::<Vec<_>>();
        let schema = schema_of(&key_columns(&types, &mut Builder::default()));
        let (empty, context) = (KeyRows { columns, referenced, schema, rows: rows.new_empty() }, session.times()?);
        let rows = rows.mapped(|rows| empty.fitted(&rows, context)).await?;
        Ok(KeyRows { rows, ..empty })
    }

    fn fitted(&self, rows: &RecordBatch, context: TimeContext) -> Result<RecordBatch> {
        let columns = fitted(&self.columns, rows, context)?.columns().to_vec();
        RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(internal)
    }

    /// Some keys, beginning with the first.
    pub async fn first(&self) -> Result<RecordBatch> {
        self.rows.batches().next().await?.ok_or_else(|| Error::internal("there are no keys to look for"))
    }

    /// Those that the table has in these columns; `None` for none.
    pub async fn present_in(&self, session: &mut Session, place: Place<'_>) -> Result<Option<KeyRows>> {
        self.chosen(session, place, Wanted::PresentKeys).await
    }

    /// Those that it does not have.
    pub async fn missing_in(&self, session: &mut Session, place: Place<'_>) -> Result<Option<KeyRows>> {
        if self.rows.rows_count() == 1 {
            return Ok(self.present_in(session, place).await?.is_none().then(|| self.clone()));
        }
        self.chosen(session, place, Wanted::MissingKeys).await
    }

    /// The rows that have them, each after its address and before its new key. A row repeats if its key does.
    pub async fn rows_in(&self, session: &mut Session, place: Place<'_>) -> Result<RowStream> {
        self.run(session, place, Wanted::Rows).await
    }

    async fn chosen(&self, session: &mut Session, place: Place<'_>, wanted: Wanted) -> Result<Option<KeyRows>> {
        let (is_single, context) = (self.rows.rows_count() == 1, session.times()?);
        let (mut found, mut rows) = (self.run(session, place, wanted).await?, self.rows.new_empty());
        while let Some(batch) = found.try_next().await? {
            if !is_single {
                rows.push(&self.fitted(&batch, context)?)?;
            } else if batch.num_rows() > 0 {
                rows = self.rows.clone();
            }
        }
        Ok((!rows.is_empty()).then(|| KeyRows { rows, ..self.clone() }))
    }

    async fn run(&self, session: &mut Session, place: Place<'_>, wanted: Wanted) -> Result<RowStream> {
        let (mut own, mut params) = (LocalRelations::default(), Vec::new());
        let mut view = View::OwnWrites;
        if wanted == Wanted::Rows || place.visibility != Visibility::Statement {
            let (mut catalog, transaction) = (session.catalog().await, session.transaction());
            match place.visibility {
                Visibility::Statement => {}
                Visibility::Transaction => view = View::At(Arc::clone(transaction.lock().await.snapshot())),
                Visibility::Newest => {
                    let (snapshot, newest) = transaction.lock().await.newest().await?;
                    (view, catalog) = (View::At(snapshot), newest);
                }
            }
            own.push(Target::of_system(Arc::clone(place.table), "r").relation(&catalog, Vec::new()));
        }
        let schema = Arc::clone(&self.schema);
        let without_keys = [own.clone(), incoming(RecordBatch::new_empty(schema.clone()))].concat();
        if self.rows.rows_count() == 1 {
            let key = self.first().await?;
            let values = key.columns().iter().map(|column| ScalarValue::try_from_array(column, 0));
            params = values.collect::<datafusion::common::Result<_>>().map_err(to_error)?;
        } else {
            own.extend(spooled(schema, &self.rows));
        }
        let plan = prepared(session, place.table, self.query(place, wanted)?, &without_keys).await?;
        session.query(&plan, &params, &own, view).await
    }

    fn query(&self, Place { table, columns, visibility }: Place<'_>, wanted: Wanted) -> Result<BoundQuery> {
        let is_single = self.rows.rows_count() == 1;
        let key_types = self.columns.iter().map(|column| column.ty.clone()).collect::<Vec<_>>();
        let mut builder = Builder::default();
        let (row, keys) = (row_of(table, &mut builder), key_columns(&key_types, &mut builder));
        let address = ADDRESS.map(|(name, _)| builder.column(name, PgType::Int8));
        let column = |id: &ColumnId| {
            let place = table.position(*id);
            place.map(|place| row[place].read()).ok_or_else(|| Error::internal("a key has its columns"))
        };
        let columns = columns.iter().map(column).collect::<Result<Vec<_>>>()?;
        let value = |(at, key): (usize, &Column)| match is_single {
            true => Expr::new(key.ty.clone(), ExprKind::Parameter(at)),
            false => key.read(),
        };
        let mut old = keys.iter().enumerate().map(value).collect::<Vec<_>>();
        let new = old.split_off(columns.len()).into_iter().zip(&columns);
        let new = new.map(|(value, column)| converted(value, &column.ty, Coercion::Assignment));
        let equalities = columns.iter().cloned().zip(old).zip(&self.referenced);
        let equalities = equalities.map(|((column, value), ty)| equal(as_key(column, ty), as_key(value, ty)));
        let condition = Some(Expr::all(equalities.collect::<Result<_>>()?));
        let values = match wanted {
            Wanted::Rows => address.iter().chain(&row).map(Column::read).chain(new).collect(),
            _ => vec![Expr::boolean(true)],
        };
        let table = match wanted == Wanted::Rows || visibility != Visibility::Statement {
            true => FromItem::relation("r", RelationName::Target(table.id), [&row[..], &address].concat()),
            false => FromItem::relation("r", RelationName::unchecked(table.id), row),
        };
        if is_single {
            let mut query = builder.select(values, Some(table), condition);
            query.limit = (wanted != Wanted::Rows).then(|| Expr::integer(PgType::Int8, 1));
            return Ok(BoundQuery { parameters: key_types, ..BoundQuery::of(query) });
        }
        let (shown, keys) =
            (keys.iter().map(Column::read).collect(), FromItem::relation("n", RelationName::INCOMING, keys));
        if wanted == Wanted::Rows {
            let join = FromItem::join(JoinKind::Inner, keys, table, condition);
            return Ok(BoundQuery::of(builder.select(values, Some(join), None)));
        }
        let query = builder.select(values, Some(table), condition);
        let exists = Expr::condition(ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Exists, query })));
        let filter = if wanted == Wanted::MissingKeys { exists.negated() } else { exists };
        Ok(BoundQuery::of(builder.select(shown, Some(keys), Some(filter))))
    }
}

/// The plan of a constraint's query over one table.
pub(super) async fn prepared(
    session: &mut Session,
    table: &Arc<TableDef>,
    bound: BoundQuery,
    own: &LocalRelations,
) -> Result<Arc<QueryPlan>> {
    let (shortcuts, kept) = (session.shortcuts(), &session.state().queries);
    let find = || kept.iter().find(|(of, query, _)| of == table && *query == bound.query);
    if let Some((.., plan)) = shortcuts.attempt(Shortcut::WriteCaches, find) {
        return Ok(Arc::clone(plan));
    }
    let (query, plan) = (bound.query.clone(), Arc::new(session.prepare(Arc::new(bound), own).await?));
    session.state().queries.truncate(KEPT_MAX - 1);
    session.state().queries.insert(0, (Arc::clone(table), query, Arc::clone(&plan)));
    Ok(plan)
}

fn key_columns(types: &[PgType], builder: &mut Builder) -> Vec<Column> {
    types.iter().enumerate().map(|(at, ty)| builder.column(format!("c{at}"), ty.clone())).collect()
}

/// `left = right`, in their common type.
pub(crate) fn equal(left: Expr, right: Expr) -> Result<Expr> {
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
