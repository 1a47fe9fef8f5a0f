//! The domains of a query's columns, for `pg_typeof`, the choice of a function, and new tables and views. A typed tree has only base
//! types, so each value is followed back to stored columns, variables, casts and functions. As in PostgreSQL, a choice among values keeps
//! a domain that all have.
//!
//! Such a value is not checked again, but only if each of its origins is certain to have been checked.

use super::column_domain;
use crate::Context;
use crate::definition::binding;
use binder::{DomainTrace, Domains, PassedColumns};
use catalog::{CatalogState, Relation};
use definitions::{ColumnDef, ColumnDomain};
use proto::{ColumnId, Result, TableId};
use std::collections::{HashMap, HashSet};
use syntax::ast;
use tree::{
    Action, Body, Column, ColumnRef, CteRef, DomainRef, Expr, ExprKind, FromEntry, Function, MergeAction, Query,
    RelationName, Rows, StoredRelation, SubqueryKind, Write,
};

/// Views over views whose queries are followed.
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
    /// It is declared so, and may not have been checked.
    Known(Option<DomainRef>),
    Checked(Option<DomainRef>),
    /// A column of a table or a view.
    Stored(TableId, ColumnId, Option<DomainRef>),
    /// A field of a row.
    Field(Option<DomainRef>, Box<Origin>),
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
                Origin::Known(domain)
                | Origin::Checked(domain)
                | Origin::Stored(_, _, domain)
                | Origin::Field(domain, _) => _ = found.insert(domain.as_ref()?.oid),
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

    fn has_passed(&self, value: &Expr, domain: Option<DomainRef>) -> bool {
        if domain.is_some() && self.domain(value).map(DomainRef::type_oid) != domain.map(DomainRef::type_oid) {
            return false;
        }
        let origin = self.value(value);
        let (mut open, mut seen) = (vec![&origin], HashSet::new());
        while let Some(origin) = open.pop() {
            match origin {
                Origin::Stored(relation, column, _) if self.is_checked(*relation, *column) => {}
                Origin::Known(_) | Origin::Stored(..) => return false,
                Origin::Column(id) if seen.insert(*id) => match self.origins.get(id) {
                    Some(inner) => open.push(inner),
                    None => return false,
                },
                Origin::Column(_) | Origin::Checked(_) => {}
                Origin::Choice(all) => open.extend(all),
                Origin::Elements(_, inner) | Origin::Field(_, inner) => open.push(inner),
            }
        }
        true
    }

    fn passed_columns(&mut self, write: &Write) -> PassedColumns {
        let catalog = self.catalog;
        let table = catalog.table_by_id(write.target.table);
        let Some(table) = table.filter(|table| table.columns.iter().any(ColumnDef::has_domain_checks)) else {
            return PassedColumns::default();
        };
        let (mut rows, mut lists) = (Vec::<Vec<Expr>>::new(), Vec::new());
        match &write.action {
            Action::Insert(insert) => {
                self.note_query(&insert.rows);
                rows.push(insert.rows.columns.iter().map(Column::read).collect());
                lists.extend(insert.conflict.iter().flat_map(|it| &it.update).map(|update| &update.set));
            }
            Action::Change(change) => lists.extend(&change.set),
            Action::Merge(merge) => {
                for clause in &merge.clauses {
                    match &clause.action {
                        MergeAction::Insert(row) => rows.push(row.clone()),
                        MergeAction::Update(set) => lists.push(set),
                        MergeAction::Nothing | MergeAction::Delete => {}
                    }
                }
            }
        }
        let mut passed = PassedColumns::default();
        for (at, column) in table.columns.iter().enumerate().filter(|(_, column)| column.has_domain_checks()) {
            let has_passed = |value: &Expr| self.has_passed(value, column.domain.get());
            if rows.iter().all(|row| row.get(at).is_some_and(has_passed)) {
                passed.inserted.push(column.id);
            }
            if lists.iter().copied().flatten().all(|(id, value)| *id != column.id || has_passed(value)) {
                passed.updated.push(column.id);
            }
        }
        passed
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

    /// Whether the column's values have passed its domains. What an earlier release has defined has only copies of some constraints,
    /// so a view's query is followed to its tables.
    fn is_checked(&self, relation: TableId, column: ColumnId) -> bool {
        let (columns, query) = match self.catalog.relation_by_id(relation) {
            Some(Relation::View(view)) => (&view.columns, &view.query),
            Some(Relation::Table(table)) if let Some(own) = &table.query => (&table.columns, &own.query),
            Some(Relation::Table(table)) => {
                return table.column_by_id(column).is_some_and(|own| !own.domain.is_unrecorded());
            }
            Some(Relation::Sequence(_)) | None => return false,
        };
        let at = columns.iter().position(|own| own.id == column).filter(|_| self.depth < DEPTH_MAX);
        let (Some(at), Ok(bound)) = (at, query.bound()) else { return false };
        let mut inner = Trace { depth: self.depth + 1, ..Trace::new(self.catalog, self.database, self.path) };
        inner.note_query(&bound.query);
        bound.query.columns.get(at).is_some_and(|own| inner.has_passed(&own.read(), columns[at].domain.get()))
    }

    fn source(&self, source: &FromEntry) -> Option<Vec<Origin>> {
        Some(match &source.rows {
            Rows::Relation(name) => {
                let found = self.find(name)?;
                self.relation(found).into_iter().map(|(id, it)| Origin::Stored(found.id(), id, it)).collect()
            }
            Rows::Stored { relation: StoredRelation::Id { id, columns }, .. } => {
                let all = self.relation(self.catalog.relation_by_id(*id)?).into_iter().collect::<HashMap<_, _>>();
                columns.iter().map(|own| Origin::Stored(*id, *own, all.get(own).copied().flatten())).collect()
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
            ExprKind::Checked(_, domain) => Origin::Checked(*domain),
            ExprKind::Parameter(at) => match self.parameters.get(*at).and_then(|own| own.whole) {
                None => Origin::Known(None),
                domain => Origin::Checked(domain),
            },
            ExprKind::Field(row, at) => match (row.ty.as_user_type(), &row.kind) {
                (Some(own), _) => Origin::Field(own.domain_of(*at), Box::new(self.value(row))),
                (None, ExprKind::Parameter(own)) => match self.parameters.get(*own) {
                    Some(it) if it.have_fields_passed && it.field(*at).is_some() => Origin::Checked(it.field(*at)),
                    other => Origin::Known(other.and_then(|it| it.field(*at))),
                },
                (None, ExprKind::Call(call)) if call.function.routine().is_some() => {
                    self.call(&call.function, &[], *at)
                }
                (None, _) => Origin::Known(None),
            },
            // A cast of today is no call.
            ExprKind::Call(call) if self.depth == 0 => self.call(&call.function, &call.args, 0),
            ExprKind::Call(call) => match column_domain::of_cast(self.catalog, self.database, expr) {
                None => self.call(&call.function, &call.args, 0),
                domain => Origin::Known(domain),
            },
            ExprKind::Case(case) if case.otherwise.is_some() => {
                self.choice(case.branches.iter().map(|(_, value)| value).chain(&case.otherwise))
            }
            ExprKind::Array(elements) => self.choice(elements),
            ExprKind::Element { array, .. } => {
                let dimensions = array.ty.innermost().1.min(expr.ty.innermost().1 + 1);
                Origin::Elements(dimensions, Box::new(self.value(array)))
            }
            ExprKind::Slice { array, .. } => self.elements(std::slice::from_ref(&**array)),
            ExprKind::Subquery(inner) if matches!(inner.kind, SubqueryKind::Scalar | SubqueryKind::Array) => {
                Origin::Choice(read(&inner.query.columns))
            }
            _ => Origin::Known(None),
        }
    }

    /// Of the column of its result at position `at`.
    fn call(&self, function: &Function, args: &[Expr], at: usize) -> Origin {
        if let Some(routine) = function.routine() {
            return Origin::Known(self.result(routine.oid, at));
        }
        match function.name {
            "coalesce" | "greatest" | "least" => self.choice(args),
            "lag" | "lead" => self.choice(args.iter().step_by(2)),
            "first_value" | "last_value" | "nth_value" | "first" | "last" | "array_agg" => self.choice(args.first()),
            "unnest" => Origin::Elements(1, Box::new(self.choice(args.get(at)))),
            "||" | "array_append" | "array_prepend" | "array_cat" | "array_remove" | "array_replace" => {
                self.elements(args)
            }
            _ => Origin::Known(None),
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
        let all = values.into_iter().map(|value| self.value(value)).collect::<Vec<_>>();
        if all.is_empty() { Origin::Known(None) } else { Origin::Choice(all) }
    }
}

fn read(columns: &[Column]) -> Vec<Origin> {
    columns.iter().map(|column| Origin::Column(column.id)).collect()
}
