//! `DELETE` of a continuous aggregate. Its condition becomes a query of the stored rows' keys, and `continuous::erase` does the rest.

use crate::query;
use crate::routines::statement::InRoutine;
use crate::session::Session;
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use binder::Variables;
use catalog::{CatalogState, Privilege, Relation as Found, Securable, ViewDef};
use continuous::erase::Erasure;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use planner::{Layout, Maintenance, Relation};
use proto::{Error, Result, SqlState};
use resources::Spool;
use service::Outcome;
use std::sync::Arc;
use syntax::ast::{
    Alias, DeleteStmt, DistinctClause, Expr, ExprKind, Ident, QualifiedName, RangeVar, ResTarget, SelectClause,
    SelectStmt, SimpleSelect, TableRef,
};
use tree::RelationName;
use types::PgType;
use write::{LocalRelations, QueryPlan};

/// The name of the stored rows, and those of the columns before their keys. No statement can spell them.
const STORED: &str = "\0stored";
const HEAD: [&str; 5] = ["\0stored_chunk", "\0stored_part", "\0stored_row", "\0stored_start", "\0is_shown"];

/// A `DELETE` whose target is a continuous aggregate.
pub struct AggregateDelete<'a> {
    statement: &'a DeleteStmt,
    view: Arc<ViewDef>,
    schema: SchemaRef,
    variables: Arc<Variables>,
    declared: Vec<Option<PgType>>,
}

/// The aggregate that the statement names, by its own name or by that of its table of partials.
pub async fn target(session: &mut Session, statement: &DeleteStmt) -> Option<Arc<ViewDef>> {
    let (catalog, (schema, name)) = (session.txn.catalog().await, statement.relation.name.schema_and_name());
    if catalog.aggregates().is_empty() {
        return None;
    }
    let (database, path) = (&session.txn.database, session.txn.caller().usable_path(&catalog));
    let found = catalog::search_path::find(&catalog, database, &path, schema.as_deref(), &name);
    let by_partials = || catalog.relation_by_id(catalog.aggregate_named(database, schema.as_deref()?, &name)?.view);
    match found.or_else(by_partials)? {
        Found::View(view) if catalog.aggregates().contains_key(&view.id) => Some(Arc::clone(view)),
        _ => None,
    }
}

/// # Errors
/// `42P01` if the name no longer means an aggregate. Those of its condition, of locks and of nodes.
pub async fn run(
    session: &mut Session,
    statement: &DeleteStmt,
    variables: &Arc<Variables>,
    types: &[PgType],
    params: &[ScalarValue],
) -> Result<Outcome> {
    session.txn.check_writable("DELETE")?;
    let view =
        target(session, statement).await.ok_or_else(|| ddl::no_relation(&statement.relation.name.schema_and_name()))?;
    let declared = if variables.is_empty() { types.iter().cloned().map(Some).collect() } else { Vec::new() };
    AggregateDelete::new(session, statement, view, Arc::clone(variables), declared).await?.run(session, params).await
}

impl<'a> AggregateDelete<'a> {
    /// # Errors
    /// `42501` without the privilege, and `0A000` for `RETURNING`.
    pub async fn new(
        session: &mut Session,
        statement: &'a DeleteStmt,
        view: Arc<ViewDef>,
        variables: Arc<Variables>,
        declared: Vec<Option<PgType>>,
    ) -> Result<AggregateDelete<'a>> {
        let catalog = session.txn.catalog().await;
        check_privileges(&catalog, session.txn.current_user(), &view, statement.condition.is_some())?;
        if !statement.returning.is_empty() {
            return Err(Error::unsupported("RETURNING in a DELETE of a continuous aggregate")
                .hint("Select the rows before you delete them."));
        }
        let (aggregate, context) = (catalog.aggregate(view.id)?, query::context(session, &Vec::new()).await?.0);
        let start = &catalog.partials_of(aggregate).columns[Layout::START].ty;
        let head = HEAD.iter().zip([&PgType::Int8, &PgType::Int8, &PgType::Int8, start, &PgType::Bool]);
        let keys = Maintenance::key_positions(aggregate, &context)?.into_iter().map(|at| &view.columns[at]);
        let fields = head.map(|(name, ty)| ty.field(name, true)).chain(keys.map(|key| key.ty.field(&key.name, true)));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Ok(AggregateDelete { statement, view, schema, variables, declared })
    }

    /// The types of its parameters.
    ///
    /// # Errors
    /// Those of binding its condition.
    pub async fn params(&self, session: &mut Session) -> Result<Vec<PgType>> {
        let own = self.relations(session.txn.spool());
        Ok(self.prepare(session, self.select(&HEAD[..4], None), &own).await?.params())
    }

    async fn run(&self, session: &mut Session, params: &[ScalarValue]) -> Result<Outcome> {
        let mut erasure = Erasure::begin(session, self.view.id).await?;
        let (mut candidates, mut spool) = (erasure.candidates(session).await?, session.txn.spool());
        while let Some(batch) = candidates.try_next().await? {
            let named = RecordBatch::try_new(Arc::clone(&self.schema), batch.columns().to_vec());
            spool.push(&named.map_err(|error| Error::internal(error.to_string()))?)?;
        }
        let own = self.relations(spool);
        // One row of the view can have several partials, so the tag counts distinct keys.
        let keys = self.schema.fields().iter().skip(HEAD.len()).map(|key| key.name().as_str()).collect::<Vec<_>>();
        let counted = if keys.is_empty() { &HEAD[..4] } else { &keys[..] };
        let groups = self.prepare(session, self.select(counted, Some(HEAD[4])), &own).await?;
        let groups = query::rows_with(session, &groups, params, &own).await?.1;
        let rows_count = groups.try_fold(0, async |count, batch| Ok(count + batch.num_rows())).await?;

        let matching = self.prepare(session, self.select(&HEAD[..4], None), &own).await?;
        let matching = query::rows_with(session, &matching, params, &own).await?.1;
        let mut matching = session.txn.spool().filled(matching).await?.batches().into_stream();
        while let Some(batch) = matching.try_next().await? {
            erasure.remove(session, &batch).await?;
        }
        erasure.finish(session).await?;
        Ok(Outcome::Done { tag: format!("DELETE {rows_count}") })
    }

    fn relations(&self, rows: Spool) -> LocalRelations {
        let rows = Relation::Spooled { schema: Arc::clone(&self.schema), rows: Arc::new(rows) };
        vec![(RelationName::written(None, STORED), rows)]
    }

    /// Selects these columns of the stored rows that match. With `only`, it gives the distinct values of the rows in which that is true.
    fn select(&self, columns: &[&str], only: Option<&str>) -> SelectStmt {
        let DeleteStmt { with, relation, using, condition, location, .. } = self.statement.clone();
        let alias = relation.alias.unwrap_or_else(|| Alias { name: relation.name.last().clone(), columns: Vec::new() });
        let column =
            |name: &str| Expr::new(ExprKind::ColumnRef(QualifiedName::of(&[&alias.name.value, name])), location);
        let simple = |targets: Vec<Expr>, from, condition, distinct| SimpleSelect {
            distinct,
            targets: targets.into_iter().map(|value| ResTarget { value, name: None::<Ident> }).collect(),
            into: None,
            from,
            condition,
            group_by: None,
            having: None,
            windows: Vec::new(),
            qualify: None,
            location,
        };
        let query = |select| SelectStmt::new(SelectClause::Select(Box::new(select)), location);
        let stored = RangeVar { alias: Some(alias.clone()), ..RangeVar::named(QualifiedName::of(&[STORED])) };
        let from = [vec![TableRef::RangeVar(Box::new(stored))], using].concat();
        let mut select = simple(columns.iter().copied().chain(only).map(column).collect(), from, condition, None);
        if let Some(only) = only {
            let matching =
                TableRef::RangeSubselect { lateral: false, query: Box::new(query(select)), alias: Some(alias.clone()) };
            let targets = columns.iter().copied().map(column).collect();
            select = simple(targets, vec![matching], Some(column(only)), Some(DistinctClause::Rows));
        }
        SelectStmt { with, ..query(select) }
    }

    async fn prepare(&self, session: &mut Session, query: SelectStmt, own: &LocalRelations) -> Result<QueryPlan> {
        let query = InRoutine { query, variables: Arc::clone(&self.variables), declared: self.declared.clone() };
        query::prepare_bindable(session, Arc::new(query), own).await.map_err(|error| match error.code {
            SqlState::UNDEFINED_COLUMN => {
                error.hint("The condition of a DELETE can read only the bucket and the grouping columns of a continuous aggregate.")
            }
            _ => error,
        })
    }
}

fn check_privileges(catalog: &CatalogState, role: &str, view: &ViewDef, has_condition: bool) -> Result<()> {
    let may = |privilege| catalog.may(role, view.id, privilege);
    match catalog.may_reach(role, view.id) && may(Privilege::Delete) && (!has_condition || may(Privilege::Select)) {
        true => Ok(()),
        false => Err(catalog.denied(Securable::Relation(view.id))),
    }
}
