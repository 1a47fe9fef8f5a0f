//! The domains of a query's columns, for `pg_typeof`, the choice of a function, and new tables and views. A typed tree has only base
//! types, so each value is followed back to stored columns, variables, casts and functions. As in PostgreSQL, a choice among values keeps
//! a domain that all have.

use super::column_domain;
use crate::Context;
use crate::definition::binding;
use binder::{DomainTrace, Domains};
use catalog::{CatalogState, Relation};
use definitions::ColumnDomain;
use proto::{ColumnId, Result};
use std::collections::{HashMap, HashSet};
use syntax::ast;
use tree::{
    Body, Column, ColumnRef, CteRef, DomainRef, Expr, ExprKind, FromEntry, Function, Query, RelationName, Rows,
    StoredRelation, SubqueryKind,
};

/// Views over views that have no record of their domains.
const DEPTH_MAX: usize = 4;

/// Empty if the database has no domains.
///
/// # Errors
/// Those of binding the query.
pub async fn of_query(session: &mut dyn Context, query: &ast::SelectStmt) -> Result<Vec<Option<DomainRef>>> {
    let catalog = session.catalog().await;
    if catalog.domains(session.database()).next().is_none() {
        return Ok(Vec::new());
    }
    let query = binding(session, |environment| binder::bind_query(query, &[], environment)).await?.query;
    let path = session.caller().usable_path(&catalog);
    Ok(Trace::new(&catalog, session.database(), &path).domains(&query))
}

/// One for each column of a table or a view.
pub fn of_relation(catalog: &CatalogState, relation: Relation<'_>) -> Vec<(ColumnId, Option<DomainRef>)> {
    Trace::new(catalog, relation.place().0, &[]).relation(relation)
}

/// As [`binder::Catalog::domain_trace`].
pub fn trace<'a>(
    catalog: &'a CatalogState,
    database: &'a str,
    path: &'a [String],
) -> Option<Box<dyn DomainTrace + 'a>> {
    catalog.domains(database).next()?;
    Some(Box::new(Trace::new(catalog, database, path)))
}

/// What decides the domain of a value.
#[derive(Clone)]
enum Origin {
    Known(Option<DomainRef>),
    Column(ColumnRef),
    Choice(Vec<Origin>),
    /// An array of so many dimensions is rebuilt, which keeps only a domain of its elements.
    Elements(usize, Box<Origin>),
}

struct Trace<'a> {
    catalog: &'a CatalogState,
    database: &'a str,
    path: &'a [String],
    depth: usize,
    parameters: Vec<Domains>,
    origins: HashMap<ColumnRef, Origin>,
    ctes: HashMap<CteRef, Vec<Origin>>,
}

impl DomainTrace for Trace<'_> {
    fn note_parameters(&mut self, domains: &[Domains]) {
        self.parameters = domains.to_vec();
    }

    fn note_column(&mut self, column: ColumnRef, domain: DomainRef) {
        self.origins.insert(column, Origin::Known(Some(domain)));
    }

    fn of_relation(&self, name: &RelationName) -> Vec<Option<DomainRef>> {
        self.find(name).into_iter().flat_map(|found| self.relation(found)).map(|(_, domain)| domain).collect()
    }

    fn note_query(&mut self, query: &Query) {
        query.visit_queries(&mut |query| {
            self.ctes.extend(query.with.iter().map(|cte| (cte.id, read(&cte.query.columns))));
            query.sources().into_iter().for_each(|source| self.note_source(source, &[]));
            let computed = self.computed(query);
            self.origins.extend(computed);
        });
    }

    fn note_source(&mut self, source: &FromEntry, columns: &[Column]) {
        if source.columns.first().is_some_and(|first| !self.origins.contains_key(&first.id)) {
            let own = self.source(source).unwrap_or_else(|| read(columns));
            self.origins.extend(source.columns.iter().map(|column| column.id).zip(own));
        }
    }

    /// Arrays are made and taken apart on the way, so the value's type tells the dimensions.
    fn domain(&self, value: &Expr) -> Option<DomainRef> {
        let origin = self.value(value);
        let (mut open, mut seen, mut found) = (vec![&origin], HashSet::new(), HashSet::new());
        let mut rebuilt_dimensions = usize::MAX;
        while let Some(origin) = open.pop() {
            match origin {
                Origin::Known(domain) => _ = found.insert(domain.as_ref()?.oid),
                Origin::Column(id) if seen.insert(*id) => open.push(self.origins.get(id)?),
                Origin::Column(_) => {}
                Origin::Choice(all) => open.extend(all),
                Origin::Elements(dimensions, inner) => {
                    rebuilt_dimensions = rebuilt_dimensions.min(*dimensions);
                    open.push(inner);
                }
            }
        }
        let def = self.catalog.domain(*found.iter().next().filter(|_| found.len() == 1)?)?;
        let domain = DomainRef { oid: def.oid, dimensions: value.ty.innermost().1.checked_sub(def.ty.innermost().1)? };
        (def.ty.innermost().1 < rebuilt_dimensions && domain.over(&def.ty).same_as(&value.ty)).then_some(domain)
    }
}

impl<'a> Trace<'a> {
    fn new(catalog: &'a CatalogState, database: &'a str, path: &'a [String]) -> Trace<'a> {
        Trace {
            catalog,
            database,
            path,
            depth: 0,
            parameters: Vec::new(),
            origins: HashMap::new(),
            ctes: HashMap::new(),
        }
    }

    fn domains(mut self, query: &Query) -> Vec<Option<DomainRef>> {
        self.note_query(query);
        query.columns.iter().map(|column| self.domain(&column.read())).collect()
    }

    fn relation(&self, relation: Relation<'_>) -> Vec<(ColumnId, Option<DomainRef>)> {
        let (columns, query) = match relation {
            Relation::View(view) => (&view.columns, &view.query),
            Relation::Table(table) if let Some(own) = &table.query => (&table.columns, &own.query),
            Relation::Table(table) => {
                return table.columns.iter().map(|it| (it.id, column_domain::of(self.catalog, table, it))).collect();
            }
            Relation::Sequence(_) => return Vec::new(),
        };
        let is_traced = self.depth < DEPTH_MAX && columns.iter().any(|column| column.domain.is_unrecorded());
        let inner = Trace { depth: self.depth + 1, ..Trace::new(self.catalog, self.database, self.path) };
        let traced = query.bound().ok().filter(|_| is_traced).map(|it| inner.domains(&it.query)).unwrap_or_default();
        let domains = columns.iter().enumerate().map(|(at, column)| match column.domain {
            ColumnDomain::Of { domain, .. } => (column.id, Some(domain)),
            ColumnDomain::None => (column.id, None),
            ColumnDomain::Unrecorded => (column.id, traced.get(at).copied().flatten()),
        });
        domains.collect()
    }

    fn source(&self, source: &FromEntry) -> Option<Vec<Origin>> {
        Some(match &source.rows {
            Rows::Relation(name) => {
                self.relation(self.find(name)?).into_iter().map(|(_, it)| Origin::Known(it)).collect()
            }
            Rows::Stored { relation: StoredRelation::Id { id, columns }, .. } => {
                let all = self.relation(self.catalog.relation_by_id(*id)?).into_iter().collect::<HashMap<_, _>>();
                columns.iter().map(|id| Origin::Known(all.get(id).copied().flatten())).collect()
            }
            Rows::Query(query) => read(&query.columns),
            Rows::Functions { calls, .. } => {
                let columns = calls.iter().flat_map(|set| (0..set.columns.len()).map(move |at| (&set.call, at)));
                columns.map(|(call, at)| self.call(&call.function, &call.args, at)).collect()
            }
            Rows::Cte(id) => self.ctes.get(id)?.clone(),
            Rows::Stored { .. } => return None,
        })
    }

    fn find(&self, name: &RelationName) -> Option<Relation<'_>> {
        match name {
            RelationName::Written { schema, name } => {
                catalog::search_path::find(self.catalog, self.database, self.path, schema.as_deref(), name)
            }
            RelationName::Id { id, .. } | RelationName::Target(id) => self.catalog.relation_by_id(*id),
            RelationName::WithCtid(table) | RelationName::Locked(table) | RelationName::AsOf { table, .. } => {
                self.find(table)
            }
            _ => None,
        }
    }

    /// The columns that the query's own clauses compute.
    fn computed(&self, query: &Query) -> Vec<(ColumnRef, Origin)> {
        let each = |origin: &dyn Fn(usize) -> Origin| {
            query.columns.iter().enumerate().map(|(at, it)| (it.id, origin(at))).collect()
        };
        let select = match &query.body {
            Body::Select(select) => select,
            Body::Values(rows) => return each(&|at| self.choice(rows.iter().map(|row| &row[at]))),
            Body::SetOperation(both) => {
                return each(&|at| {
                    Origin::Choice([&both.left, &both.right].map(|side| Origin::Column(side.columns[at].id)).into())
                });
            }
        };
        let values = select.grouping.iter().flat_map(|grouping| &grouping.keys).chain(&select.outputs);
        let mut all = values.map(|it| (it.column.id, self.value(&it.value))).collect::<Vec<_>>();
        let aggregates =
            select.grouping.iter().flat_map(|grouping| &grouping.aggregates).map(|it| (&it.column, &it.value));
        for (column, call) in aggregates.chain(select.windows.iter().map(|it| (&it.column, &it.value.call))) {
            all.push((column.id, self.call(&call.function, &call.args, 0)));
        }
        for set in select.sets.iter().flatten() {
            let columns = set.columns.iter().enumerate();
            all.extend(columns.map(|(at, column)| (column.id, self.call(&set.call.function, &set.call.args, at))));
        }
        all
    }

    fn value(&self, expr: &Expr) -> Origin {
        match &expr.kind {
            ExprKind::Column(id) => Origin::Column(*id),
            ExprKind::Checked(_, domain) => Origin::Known(*domain),
            ExprKind::Parameter(at) => Origin::Known(self.parameters.get(*at).and_then(|own| own.whole)),
            ExprKind::Field(row, at) => match (row.ty.as_user_type(), &row.kind) {
                (Some(own), _) => Origin::Known(own.domain_of(*at)),
                (None, ExprKind::Parameter(own)) => {
                    Origin::Known(self.parameters.get(*own).and_then(|it| it.field(*at)))
                }
                (None, ExprKind::Call(call)) if call.function.routine().is_some() => {
                    self.call(&call.function, &[], *at)
                }
                (None, _) => Origin::Known(None),
            },
            ExprKind::Call(call) => match column_domain::of_cast(self.catalog, self.database, expr) {
                None => self.call(&call.function, &call.args, 0),
                domain => Origin::Known(domain),
            },
            ExprKind::Case(case) if case.otherwise.is_some() => {
                self.choice(case.branches.iter().map(|(_, value)| value).chain(&case.otherwise))
            }
            ExprKind::Array(elements) => self.choice(elements),
            ExprKind::Element { array, .. } => self.value(array),
            ExprKind::Slice { array, .. } => self.elements(std::slice::from_ref(&**array)),
            ExprKind::Subquery(inner) if matches!(inner.kind, SubqueryKind::Scalar | SubqueryKind::Array) => {
                Origin::Choice(read(&inner.query.columns))
            }
            _ => Origin::Known(None),
        }
    }

    /// Of the column of its result at position `at`.
    fn call(&self, function: &Function, args: &[Expr], at: usize) -> Origin {
        match function.name {
            "coalesce" | "greatest" | "least" => self.choice(args),
            "lag" | "lead" => self.choice(args.iter().step_by(2)),
            "first_value" | "last_value" | "nth_value" | "first" | "last" | "array_agg" | "unnest" => {
                self.choice(args.first())
            }
            "||" | "array_append" | "array_prepend" | "array_cat" | "array_remove" | "array_replace" => {
                self.elements(args)
            }
            _ => Origin::Known(function.routine().and_then(|routine| self.result(routine.oid, at))),
        }
    }

    fn result(&self, routine: u32, at: usize) -> Option<DomainRef> {
        let def = self.catalog.function(routine)?;
        match def.row_of {
            Some(id) => self.relation(self.catalog.relation_by_id(id)?).get(at)?.1,
            None => def.column_domain(at),
        }
    }

    /// Of an array that is made of these arrays and elements.
    fn elements(&self, parts: &[Expr]) -> Origin {
        let dimensions = parts.iter().map(|part| part.ty.innermost().1).max().unwrap_or(0);
        Origin::Elements(dimensions, Box::new(self.choice(parts)))
    }

    fn choice<'e>(&self, values: impl IntoIterator<Item = &'e Expr>) -> Origin {
        Origin::Choice(values.into_iter().map(|value| self.value(value)).collect())
    }
}

fn read(columns: &[Column]) -> Vec<Origin> {
    columns.iter().map(|column| Origin::Column(column.id)).collect()
}
