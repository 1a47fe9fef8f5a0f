//! Queries named by WITH: their columns, which of them are computed only once, and the rules for recursive ones.

use super::sets::common_types;
use crate::Binder;
use crate::errors::{self, type_name};
use proto::Result;
use std::collections::HashSet;
use syntax::ast::{self, Node, SelectClause, Statement};
use tree::{Column, Cte, CteRef, FromItem, LockWait, Query, Rows, Select, SetOperation, SetOperator};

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
        with: Option<&ast::WithClause>,
        bind: impl FnOnce(&mut Self) -> Result<Query>,
    ) -> Result<Query> {
        let Some(with) = with else { return bind(self) };
        let first = self.ctes.len();
        let (mut ctes, ordered) = (Vec::<Cte>::new(), in_order_of_use(with)?);
        for written in &ordered {
            let name = written.name.value.clone();
            if ctes.iter().any(|before| before.name == name) {
                return Err(errors::duplicate_alias(format!("WITH query name \"{name}\" specified more than once")));
            }
            ctes.push(self.cte(name, written, with.recursive)?);
        }
        let mut query = bind(self)?;
        for ((cte, named), written) in ctes.iter_mut().zip(self.ctes.drain(first..)).zip(ordered) {
            let is_materialized = written.materialized == Some(true);
            // No condition of a reader may narrow the rows that it locks. But the rows that SKIP LOCKED takes are kept from other
            // workers, so a reader's limit must stop it.
            let locks_rows = named.uses_count > 0 && cte.query.locks().iter().any(|lock| lock.wait != LockWait::Skip);
            cte.shared = locks_rows || (named.uses_count > 1 && (is_materialized || !named.is_repeatable));
        }
        query.with.splice(..0, ctes);
        Ok(query)
    }

    /// Makes `name` mean rows with these columns that are computed before the rest of the statement.
    pub(crate) fn name_rows(
        &mut self,
        name: &str,
        written: &ast::CommonTableExpr,
        columns: &[Column],
    ) -> Result<CteRef> {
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

    pub(crate) fn cte(&mut self, name: String, written: &ast::CommonTableExpr, may_recurse: bool) -> Result<Cte> {
        let Statement::Select(body) = &written.query else {
            return Err(errors::not_allowed(
                "WITH clause containing a data-modifying statement must be at the top level",
            )
            .hint("Move the write into the WITH at the start of the statement."));
        };
        let (id, unrepeatable_before) = (CteRef(self.ctes_count), self.unrepeatable_count);
        self.ctes_count += 1;
        let recursive = may_recurse && mentions(Node::SelectStmt(body), &name);
        let mut inner = body.with.iter().flat_map(|with| &with.ctes);
        if recursive
            && inner.clone().all(|cte| cte.name.value != name)
            && inner.any(|cte| others_read(cte).contains(&name))
        {
            return Err(misplaced(&name, "within a subquery"));
        }
        let query = match recursive {
            true => self.with_scope(body.with.as_ref(), |binder| binder.recursive(&name, id, written, body))?,
            false if written.search.is_some() || written.cycle.is_some() => {
                return Err(errors::syntax("WITH query is not recursive"));
            }
            false => self.query(body)?,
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
            columns: written.columns.iter().map(|column| column.value.clone()).collect(),
            materialized: written.materialized,
        };
        Ok(Cte { id, name, query, recursive, shared: false, spelling })
    }

    fn recursive(
        &mut self,
        name: &str,
        id: CteRef,
        written: &ast::CommonTableExpr,
        body: &ast::SelectStmt,
    ) -> Result<Query> {
        let operation = if let SelectClause::SetOperation(operation) = &body.body { Some(&**operation) } else { None };
        let Some(ast::SetOperation { op: ast::SetOperator::Union, by_name: false, all, left, right, .. }) = operation
        else {
            return Err(errors::recursion(format!(
                "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
            )));
        };
        if mentions(Node::SelectClause(left), name) {
            return Err(misplaced(name, "within its non-recursive term"));
        }
        check_clauses(body)?;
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
            if !(first.same_as(&overall) || first.is_integer() && overall.is_integer()) {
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
        self.combined(SetOperation { operator: SetOperator::Union, all: *all, left, right }, &types)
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

    pub(super) fn reads_pending(&self, from: &FromItem) -> bool {
        match from {
            FromItem::Source(source) => self.ctes.iter().any(|it| it.is_pending && source.rows == Rows::Cte(it.id)),
            FromItem::Join(join) => self.reads_pending(&join.left) || self.reads_pending(&join.right),
        }
    }
}

/// Under RECURSIVE, a query may read those that are written after it. They are bound before it.
pub(crate) fn in_order_of_use(with: &ast::WithClause) -> Result<Vec<&ast::CommonTableExpr>> {
    if !with.recursive {
        return Ok(with.ctes.iter().collect());
    }
    let mut unbound: HashSet<String> = with.ctes.iter().map(|cte| cte.name.value.clone()).collect();
    let (mut waiting, mut ordered) =
        (with.ctes.iter().map(|cte| (cte, others_read(cte))).collect::<Vec<_>>(), Vec::new());
    while !waiting.is_empty() {
        let next = waiting.iter().position(|(_, read)| !read.iter().any(|name| unbound.contains(name)));
        let next = next.ok_or_else(|| {
            errors::not_allowed("mutual recursion between WITH items is not implemented")
                .hint("Combine them into one recursive query, with a column that tells their rows apart.")
        })?;
        let (cte, _) = waiting.remove(next);
        unbound.remove(&cte.name.value);
        ordered.push(cte);
    }
    Ok(ordered)
}

/// The unqualified names that it reads, without its own and those that a WITH within it gives.
fn others_read(cte: &ast::CommonTableExpr) -> HashSet<String> {
    let mut read = HashSet::<String>::new();
    Node::Statement(&cte.query).visit(&mut |node| read.extend(relation_name(node).map(str::to_owned)));
    read.retain(|name| *name != cte.name.value && mentions(Node::Statement(&cte.query), name));
    read
}

/// Whether it reads the name in a place where no WITH within it hides that.
pub(crate) fn mentions(part: Node, name: &str) -> bool {
    let with = match part {
        Node::Statement(statement) => statement.with(),
        Node::SelectStmt(query) => query.with.as_ref(),
        _ => None,
    };
    // The queries of a WITH are the first children. Without RECURSIVE, each hides its name only from the children after it.
    let first_hidden = with.and_then(|with| {
        let at = with.ctes.iter().position(|cte| cte.name.value == name)?;
        Some(if with.recursive { 0 } else { at + 1 })
    });
    let (mut is_read, mut at) = (relation_name(part) == Some(name), 0);
    part.for_each_child(&mut |child| {
        // The target of a write is always a table or a view.
        let is_target =
            matches!((part, child), (Node::Statement(statement), Node::RangeVar(_)) if statement.is_write());
        is_read = is_read || (!is_target && first_hidden.is_none_or(|first| at < first) && mentions(child, name));
        at += 1;
    });
    is_read
}

fn relation_name(node: Node<'_>) -> Option<&str> {
    if let Node::RangeVar(relation) = node { relation.name.unqualified() } else { None }
}

fn misplaced(name: &str, place: &str) -> proto::Error {
    errors::recursion(format!("recursive reference to query \"{name}\" must not appear {place}"))
}

fn check_clauses(query: &ast::SelectStmt) -> Result<()> {
    let clause = match () {
        () if !query.order_by.is_empty() => "ORDER BY",
        () if query.offset.is_some() => "OFFSET",
        () if query.limit.is_some() => "LIMIT",
        () if !query.locks.is_empty() => "FOR UPDATE/SHARE",
        () => return Ok(()),
    };
    Err(errors::not_allowed(format!("{clause} in a recursive query is not implemented"))
        .hint("Move the clause to the query that reads the recursive one."))
}

/// The columns under the names in `WITH name (a, b)`.
fn renamed(name: &str, written: &ast::CommonTableExpr, columns: &[Column]) -> Result<Vec<Column>> {
    let (available, named) = (columns.len(), written.columns.len());
    if named > available {
        return Err(errors::bad_reference(format!(
            "WITH query \"{name}\" has {available} columns available but {named} columns specified"
        )));
    }
    let mut columns = columns.to_vec();
    columns.iter_mut().zip(&written.columns).for_each(|(column, alias)| column.name = alias.value.clone());
    Ok(columns)
}
