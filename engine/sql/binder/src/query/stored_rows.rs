//! Whole rows that a new table or a materialized view stores. In a tree, a row has fields but no name, and a column needs the named
//! type. So each row of the result is followed back to the relation that it comes from, and is cast to that relation's type.

use crate::{Binder, BoundQuery, Environment};
use proto::Result;
use std::collections::{HashMap, HashSet};
use syntax::ast;
use tree::{Body, Column, ColumnRef, Computed, Expr, ExprKind, Function, Query, Rows, StoredRelation};
use types::PgType;

/// As [`crate::bind_query`], for a query whose rows are stored. A row that has no named type stays as it is.
///
/// # Errors
/// As [`crate::bind_query`].
pub fn bind_to_store(written: &ast::SelectStmt, environment: &Environment) -> Result<BoundQuery> {
    let mut binder = Binder::new(environment, &[]);
    let mut query = binder.query(written)?;
    if query.columns.iter().any(|column| column.ty.has_fields()) {
        let origins = binder.row_origins(&query);
        let stored = |column: &Column| binder.named_type(column, &origins).unwrap_or_else(|| column.ty.clone());
        let types = query.columns.iter().map(stored).collect::<Vec<_>>();
        query = binder.with_types(query, &types)?;
        binder.note_query(&query);
    }
    binder.finish(query, 0)
}

/// Where rows come from.
#[derive(Clone, Copy)]
enum RowOrigin {
    Column(ColumnRef),
    /// The oid of their type, if they have one.
    Type(Option<u32>),
}

type RowOrigins = HashMap<ColumnRef, Vec<RowOrigin>>;

impl Binder<'_> {
    /// `None` unless the column has rows, or arrays of them, that are all of one type.
    fn named_type(&self, column: &Column, origins: &RowOrigins) -> Option<PgType> {
        let (PgType::Composite(fields), dimensions) = column.ty.innermost() else { return None };
        let (mut open, mut seen, mut oids) = (vec![RowOrigin::Column(column.id)], HashSet::new(), HashSet::new());
        while let Some(origin) = open.pop() {
            match origin {
                RowOrigin::Column(id) if seen.insert(id) => open.extend_from_slice(origins.get(&id)?),
                RowOrigin::Column(_) => {}
                RowOrigin::Type(oid) => _ = oids.insert(oid?),
            }
        }
        let oid = *oids.iter().next().filter(|_| oids.len() == 1)?;
        let own = self.environment.catalog.type_by_oid(oid).filter(|own| own.check_fields().is_ok())?;
        let fits = own.attributes().len() == fields.len()
            && own.attributes().iter().zip(fields).all(|(a, b)| a.0 == b.0 && a.1.same_as(&b.1));
        fits.then(|| (0..dimensions).fold(PgType::from(own), |ty, _| PgType::Array(Box::new(ty))))
    }

    /// Has no entry for a column that a view gives.
    fn row_origins(&self, query: &Query) -> RowOrigins {
        let (mut origins, mut ctes) = (RowOrigins::new(), HashMap::new());
        query.visit_queries(&mut |query| ctes.extend(query.with.iter().map(|it| (it.id, it.query.columns.clone()))));
        query.visit_queries(&mut |query| {
            let mut note = |column: &Column, own: Vec<RowOrigin>| origins.entry(column.id).or_default().extend(own);
            for source in query.sources() {
                let below: Vec<&Column> = match &source.rows {
                    Rows::Query(inner) => inner.columns.iter().collect(),
                    Rows::Cte(id) => ctes.get(id).into_iter().flatten().collect(),
                    Rows::Functions { calls, .. } => calls.iter().flat_map(|set| &set.columns).collect(),
                    Rows::Relation(_) | Rows::Stored { .. } => Vec::new(),
                };
                for (column, below) in source.columns.iter().zip(below) {
                    note(column, vec![RowOrigin::Column(below.id)]);
                }
            }
            for set in query.set_calls() {
                for column in &set.columns {
                    note(column, self.origins_of_call(&set.call.function, &set.call.args));
                }
            }
            match &query.body {
                Body::Values(rows) => {
                    for (column, cell) in rows.iter().flat_map(|row| query.columns.iter().zip(row)) {
                        note(column, self.origins_of(cell));
                    }
                }
                Body::SetOperation(both) => {
                    for (column, own) in
                        query.columns.iter().cycle().zip(both.left.columns.iter().chain(&both.right.columns))
                    {
                        note(column, vec![RowOrigin::Column(own.id)]);
                    }
                }
                Body::Select(select) => {
                    for Computed { column, value } in
                        select.grouping.iter().flat_map(|it| &it.keys).chain(&select.outputs)
                    {
                        note(column, self.origins_of(value));
                    }
                    for Computed { column, value } in select.grouping.iter().flat_map(|it| &it.aggregates) {
                        note(column, self.origins_of_call(&value.function, &value.args));
                    }
                    for Computed { column, value } in &select.windows {
                        note(column, self.origins_of_call(&value.call.function, &value.call.args));
                    }
                }
            }
        });
        origins
    }

    fn origins_of(&self, value: &Expr) -> Vec<RowOrigin> {
        match &value.kind {
            _ if let PgType::Row(own) = value.ty.innermost().0 => vec![RowOrigin::Type(Some(own.oid))],
            _ if !value.ty.has_fields() => Vec::new(),
            ExprKind::Column(id) => vec![RowOrigin::Column(*id)],
            ExprKind::Row { fields, presence } => {
                let first = fields.first().filter(|_| presence.is_some()).and_then(Expr::as_column);
                vec![RowOrigin::Type(first.and_then(|id| self.row_type_of(id)))]
            }
            ExprKind::Call(call) => self.origins_of_call(&call.function, &call.args),
            ExprKind::Subquery(own) => own.query.columns.iter().map(|it| RowOrigin::Column(it.id)).collect(),
            _ => value.children().into_iter().flat_map(|child| self.origins_of(child)).collect(),
        }
    }

    /// A function that is not declared to return the rows of a relation is polymorphic.
    fn origins_of_call(&self, function: &Function, args: &[Expr]) -> Vec<RowOrigin> {
        match function.routine().and_then(|routine| self.environment.catalog.returned_relation(routine.oid)) {
            Some(relation) => vec![RowOrigin::Type(Some(relation.0))],
            None => args.iter().flat_map(|arg| self.origins_of(arg)).collect(),
        }
    }

    /// That of the relation whose column it is. The type of a temporary one would not last as long as the stored rows.
    fn row_type_of(&self, column: ColumnRef) -> Option<u32> {
        let (catalog, (name, _)) = (self.environment.catalog, self.facts(column).origin.as_ref()?.stored.as_ref()?);
        let StoredRelation::Id { id, .. } = catalog.stored_relation(name)? else { return None };
        let schema = catalog.relation(name).ok()??.schema;
        schema.is_none_or(|schema| !schema.starts_with("pg_temp")).then_some(id.0)
    }
}
