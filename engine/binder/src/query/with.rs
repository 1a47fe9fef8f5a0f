//! Queries named by WITH: their columns, which of them are computed only once, and the rules for recursive ones.

use super::sets::{common_types, is_all};
use crate::Binder;
use crate::errors::{self, type_name};
use crate::names::{folded, parts};
use proto::Result;
use sqlparser::ast::{self, CteAsMaterialized, LimitClause, SetExpr};
use std::collections::HashSet;
use std::ops::ControlFlow;
use syntax::Traversal;
use tree::{Column, Cte, CteRef, FromItem, LockWait, Query, Rows, Select, SetOperation, SetOperator};
use types::PgType;

/// A query of a WITH, as those who read it see it.
pub(crate) struct NamedQuery {
    name: String,
    pub id: CteRef,
    pub columns: Vec<Column>,
    uses_count: usize,
    /// It gives the same rows each time.
    is_repeatable: bool,
    /// Its recursive term is being bound.
    is_pending: bool,
    /// How many of its last columns `*` leaves out: within itself, those of SEARCH and CYCLE.
    hidden_count: usize,
}

impl Binder<'_> {
    /// Binds a query with the names of its WITH in scope.
    pub(crate) fn with_scope(
        &mut self,
        with: Option<&ast::With>,
        bind: impl FnOnce(&mut Self) -> Result<Query>,
    ) -> Result<Query> {
        let Some(with) = with else { return bind(self) };
        let first = self.ctes.len();
        let (mut ctes, ordered) = (Vec::<Cte>::new(), in_order_of_use(with)?);
        for written in &ordered {
            let name = folded(&written.alias.name);
            if ctes.iter().any(|before| before.name == name) {
                return Err(errors::duplicate_alias(format!("WITH query name \"{name}\" specified more than once")));
            }
            ctes.push(self.cte(name, written, with.recursive)?);
        }
        let mut query = bind(self)?;
        for ((cte, named), written) in ctes.iter_mut().zip(self.ctes.drain(first..)).zip(ordered) {
            let is_materialized = written.materialized == Some(CteAsMaterialized::Materialized);
            // No condition of a reader may narrow the rows that it locks. But the rows that SKIP LOCKED takes are kept from other
            // workers, so a reader's limit must stop it.
            let locks_rows = named.uses_count > 0 && cte.query.locks().iter().any(|lock| lock.wait != LockWait::Skip);
            cte.shared = locks_rows || (named.uses_count > 1 && (is_materialized || !named.is_repeatable));
        }
        query.with.splice(..0, ctes);
        Ok(query)
    }

    /// Makes `name` mean rows with these columns that are computed before the rest of the statement.
    pub(crate) fn name_rows(&mut self, name: &str, written: &ast::Cte, columns: &[Column]) -> Result<CteRef> {
        let (id, columns) = (CteRef(self.ctes_count), renamed(name, written, columns)?);
        self.ctes_count += 1;
        self.ctes.push(NamedQuery {
            name: name.to_owned(),
            id,
            columns,
            uses_count: 0,
            is_repeatable: true,
            is_pending: false,
            hidden_count: 0,
        });
        Ok(id)
    }

    pub(crate) fn cte(&mut self, name: String, written: &ast::Cte, may_recurse: bool) -> Result<Cte> {
        let (id, unrepeatable_before) = (CteRef(self.ctes_count), self.unrepeatable_count);
        self.ctes_count += 1;
        let recursive = may_recurse && mentions(&*written.query, &name);
        let mut inner = written.query.with.iter().flat_map(|with| &with.cte_tables);
        if recursive
            && inner.clone().all(|cte| folded(&cte.alias.name) != name)
            && inner.any(|cte| others_read(cte).contains(&name))
        {
            return Err(misplaced(&name, "within a subquery"));
        }
        let query = match recursive {
            true => self.with_scope(written.query.with.as_ref(), |binder| binder.recursive(&name, id, written))?,
            false if Traversal::of(written).is_some() => return Err(errors::syntax("WITH query is not recursive")),
            false => self.query(&written.query)?,
        };
        let columns = renamed(&name, written, &query.columns)?;
        let is_repeatable = self.unrepeatable_count == unrepeatable_before;
        self.ctes.push(NamedQuery {
            name: name.clone(),
            id,
            columns,
            uses_count: 0,
            is_repeatable,
            is_pending: false,
            hidden_count: 0,
        });
        let spelling = tree::CteSpelling {
            columns: written.alias.columns.iter().map(|column| folded(&column.name)).collect(),
            materialized: written.materialized.as_ref().map(|word| *word == CteAsMaterialized::Materialized),
        };
        Ok(Cte { id, name, query, recursive, shared: false, spelling })
    }

    fn recursive(&mut self, name: &str, id: CteRef, written: &ast::Cte) -> Result<Query> {
        let SetExpr::SetOperation { op: ast::SetOperator::Union, set_quantifier, left, right } = &*written.query.body
        else {
            return Err(errors::recursion(format!(
                "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
            )));
        };
        if mentions(&**left, name) {
            return Err(misplaced(name, "within its non-recursive term"));
        }
        check_clauses(&written.query)?;
        let left = self.body(left).and_then(|left| self.closed(left))?;
        let (width, own) = (left.columns.len(), renamed(name, written, &left.columns)?);
        let added = self.added_columns(written, &own)?;
        let left = self.with_added(left, width, &added)?;
        let mut columns = renamed(name, written, &left.columns)?;
        columns.iter_mut().for_each(|column| column.ty = column.ty.without_modifiers());
        let types = columns.iter().map(|column| column.ty.clone()).collect::<Vec<_>>();
        self.ctes.push(NamedQuery {
            name: name.to_owned(),
            id,
            columns,
            uses_count: 0,
            is_repeatable: true,
            is_pending: true,
            hidden_count: added.count(),
        });
        let mut right = self.body(right)?;
        if self.ctes.pop().is_some_and(|itself| itself.uses_count > 1) {
            return Err(misplaced(name, "more than once"));
        }
        self.pass_added(&mut right, id, &added)?;
        for ((first, overall), number) in types.iter().zip(common_types("UNION", &left, &right)?).zip(1..) {
            // As an extension, wider integers are converted: they fit, or are an error.
            let is_integer = |ty: &PgType| matches!(ty, PgType::Int2 | PgType::Int4 | PgType::Int8);
            if !(first.same_as(&overall) || is_integer(first) && is_integer(&overall)) {
                let (first, overall) = (type_name(first), type_name(&overall));
                let error = errors::mismatch(format!(
                    "recursive query \"{name}\" column {number} has type {first} in non-recursive term but type {overall} overall"
                ));
                return Err(error.hint("Cast the output of the non-recursive term to the correct type."));
            }
        }
        if added.count() > 0 {
            right = self.with_types(right, &types).and_then(|right| self.with_added(right, width, &added))?;
        }
        self.combined(SetOperation { operator: SetOperator::Union, all: is_all(*set_quantifier)?, left, right }, &types)
    }

    pub(super) fn hidden_count(&self, rows: &Rows) -> usize {
        self.ctes.iter().find(|named| *rows == Rows::Cte(named.id)).map_or(0, |named| named.hidden_count)
    }

    /// Counts as one use.
    pub(super) fn read_cte(&mut self, name: &str) -> Option<&NamedQuery> {
        let named = self.ctes.iter_mut().rev().find(|named| named.name == name)?;
        named.uses_count += 1;
        self.unrepeatable_count += usize::from(!named.is_repeatable);
        Some(named)
    }

    /// How often each recursive query that is being bound has read itself so far.
    pub(super) fn self_references(&self) -> Vec<usize> {
        self.ctes.iter().filter(|named| named.is_pending).map(|named| named.uses_count).collect()
    }

    /// # Errors
    /// `42P19` when a recursive query has read itself between the two [`self_references`](Binder::self_references).
    pub(super) fn check_no_recursion(&self, before: &[usize], after: &[usize], place: &str) -> Result<()> {
        let mut pending = self.ctes.iter().filter(|named| named.is_pending).zip(before.iter().zip(after));
        pending
            .find(|(_, (before, after))| before != after)
            .map_or(Ok(()), |(named, _)| Err(misplaced(&named.name, place)))
    }

    /// Binds a part in which no recursive query may read itself.
    pub(crate) fn without_recursion<T>(&mut self, place: &str, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let before = self.self_references();
        let bound = bind(self)?;
        self.check_no_recursion(&before, &self.self_references(), place).map(|()| bound)
    }

    pub(super) fn check_recursive_aggregates(&self, select: &Select) -> Result<()> {
        let has_aggregates = select.grouping.as_ref().is_some_and(|grouping| !grouping.aggregates.is_empty());
        match has_aggregates && select.from.as_ref().is_some_and(|from| self.reads_pending(from)) {
            true => Err(errors::recursion("aggregate functions are not allowed in a recursive query's recursive term")),
            false => Ok(()),
        }
    }

    fn reads_pending(&self, from: &FromItem) -> bool {
        match from {
            FromItem::Source(source) => self.ctes.iter().any(|it| it.is_pending && source.rows == Rows::Cte(it.id)),
            FromItem::Join(join) => self.reads_pending(&join.left) || self.reads_pending(&join.right),
        }
    }
}

/// Under RECURSIVE, a query may read those that are written after it. They are bound before it.
fn in_order_of_use(with: &ast::With) -> Result<Vec<&ast::Cte>> {
    if !with.recursive {
        return Ok(with.cte_tables.iter().collect());
    }
    let mut unbound: HashSet<String> = with.cte_tables.iter().map(|cte| folded(&cte.alias.name)).collect();
    let (mut waiting, mut ordered) =
        (with.cte_tables.iter().map(|cte| (cte, others_read(cte))).collect::<Vec<_>>(), Vec::new());
    while !waiting.is_empty() {
        let next = waiting.iter().position(|(_, read)| !read.iter().any(|name| unbound.contains(name)));
        let next = next.ok_or_else(|| {
            errors::not_allowed("mutual recursion between WITH items is not implemented")
                .hint("Combine them into one recursive query, with a column that tells their rows apart.")
        })?;
        let (cte, _) = waiting.remove(next);
        unbound.remove(&folded(&cte.alias.name));
        ordered.push(cte);
    }
    Ok(ordered)
}

/// The unqualified names that it reads, without its own and those of its own WITH.
fn others_read(cte: &ast::Cte) -> HashSet<String> {
    let mut read = HashSet::new();
    let _ = syntax::walk::visit_relations(&*cte.query, |relation: &ast::ObjectName| {
        read.extend(<[String; 1]>::try_from(parts(relation)).into_iter().flatten());
        ControlFlow::<()>::Continue(())
    });
    for own in cte.query.with.iter().flat_map(|with| &with.cte_tables).chain([cte]) {
        read.remove(&folded(&own.alias.name));
    }
    read
}

pub(crate) fn mentions(part: &impl syntax::walk::Tree, name: &str) -> bool {
    let found = |relation: &ast::ObjectName| match parts(relation) == [name] {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    syntax::walk::visit_relations(part, found).is_break()
}

fn misplaced(name: &str, place: &str) -> proto::Error {
    errors::recursion(format!("recursive reference to query \"{name}\" must not appear {place}"))
}

fn check_clauses(query: &ast::Query) -> Result<()> {
    let clause = match &query.limit_clause {
        _ if query.order_by.is_some() => "ORDER BY",
        Some(LimitClause::LimitOffset { offset: Some(_), .. } | LimitClause::OffsetCommaLimit { .. }) => "OFFSET",
        Some(_) => "LIMIT",
        None if query.fetch.is_some() => "LIMIT",
        None if !query.locks.is_empty() => "FOR UPDATE/SHARE",
        None => return Ok(()),
    };
    Err(errors::not_allowed(format!("{clause} in a recursive query is not implemented"))
        .hint("Move the clause to the query that reads the recursive one."))
}

/// The columns under the names in `WITH name (a, b)`.
fn renamed(name: &str, written: &ast::Cte, columns: &[Column]) -> Result<Vec<Column>> {
    let (available, named) = (columns.len(), written.alias.columns.len());
    if named > available {
        return Err(errors::bad_reference(format!(
            "WITH query \"{name}\" has {available} columns available but {named} columns specified"
        )));
    }
    let mut columns = columns.to_vec();
    columns.iter_mut().zip(&written.alias.columns).for_each(|(column, alias)| column.name = folded(&alias.name));
    Ok(columns)
}
