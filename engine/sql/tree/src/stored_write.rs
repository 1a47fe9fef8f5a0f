//! An INSERT, UPDATE, DELETE or MERGE in a stored body. A [`Write`](crate::Write) cannot be stored, because it contains the defaults,
//! the keys and the views of its target, and these must be those of the time when the statement runs.
//!
//! All relations and expressions of the statement stand in one query, so that whatever handles stored queries handles it too. That
//! query is never run. [`WriteParts`] takes it apart, and a [`StoredWrite`] says what each of its values is for.

use crate::{Body, Computed, Expr, FromEntry, FromItem, JoinKind, Query, Rows, Select, StoredRelation};
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredWrite {
    pub is_only: bool,
    pub action: StoredAction,
}

/// Each `usize` in it is a position in [`WriteParts::values`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum StoredAction {
    /// [`WriteParts::others`] is a query with a column for each of the inserted ones.
    Insert(InsertedColumns, Option<StoredConflict>),
    Update(StoredSet),
    Delete,
    /// [`WriteParts::others`] is its source, and [`WriteParts::filter`] joins that with the target.
    Merge(Vec<StoredClause>),
}

/// The columns that get new values. `None` is DEFAULT.
pub type StoredSet = Vec<(ColumnId, Option<usize>)>;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InsertedColumns {
    pub ids: Vec<ColumnId>,
    pub overriding: Option<Overriding>,
}

/// `OVERRIDING SYSTEM VALUE` or `OVERRIDING USER VALUE`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Overriding {
    System,
    User,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredConflict {
    pub arbiters: Arbiters<usize>,
    /// Empty for DO NOTHING.
    pub set: StoredSet,
    pub condition: Option<usize>,
}

/// How ON CONFLICT names the keys that it means.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Arbiters<T> {
    All,
    Constraint(String),
    Index { items: Vec<T>, condition: Option<T> },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredClause {
    pub is_matched: bool,
    pub condition: Option<usize>,
    pub action: ClauseAction,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ClauseAction {
    Nothing,
    Insert(InsertedColumns, Vec<usize>),
    Update(StoredSet),
    Delete,
}

/// The parts of the query of a stored write.
pub struct WriteParts<'a> {
    /// The table or view that the statement names.
    pub table: TableId,
    pub target: &'a FromEntry,
    /// The same relation once more, for the row that ON CONFLICT calls `excluded`.
    pub excluded: &'a FromEntry,
    /// The relations of FROM or USING.
    pub others: Option<&'a FromItem>,
    pub filter: Option<&'a Expr>,
    pub returning: &'a [Computed<Expr>],
    pub values: &'a [Computed<Expr>],
}

impl<'a> WriteParts<'a> {
    /// The query with these parts. Its columns are those of RETURNING.
    pub fn assemble(
        [target, excluded]: [FromItem; 2],
        others: Option<FromItem>,
        filter: Option<Expr>,
        returning: Vec<Computed<Expr>>,
        values: Vec<Computed<Expr>>,
    ) -> Query {
        let mut from = FromItem::join(JoinKind::Inner, target, excluded, None);
        if let Some(others) = others {
            from = FromItem::join(JoinKind::Inner, from, others, None);
        }
        let columns = returning.iter().map(|output| output.column.clone()).collect();
        let outputs = returning.into_iter().chain(values).collect();
        Query::new(Body::Select(Box::new(Select { from: Some(from), filter, outputs, ..Select::default() })), columns)
    }

    /// `None` unless [`WriteParts::assemble`] has made the query, and it has been stored since.
    pub fn of(query: &'a Query) -> Option<WriteParts<'a>> {
        let Body::Select(select) = &query.body else { return None };
        let Some(FromItem::Join(join)) = &select.from else { return None };
        let (own, others) = match &join.left {
            FromItem::Join(own) => (own, Some(&join.right)),
            FromItem::Source(_) => (join, None),
        };
        let (FromItem::Source(target), FromItem::Source(excluded)) = (&own.left, &own.right) else { return None };
        let Rows::Stored { relation: StoredRelation::Id { id, .. }, .. } = &target.rows else { return None };
        let (returning, values) = select.outputs.split_at_checked(query.columns.len())?;
        Some(WriteParts { table: *id, target, excluded, others, filter: select.filter.as_ref(), returning, values })
    }
}

impl StoredAction {
    pub fn command(&self) -> &'static str {
        match self {
            StoredAction::Insert(..) => "INSERT",
            StoredAction::Update(_) => "UPDATE",
            StoredAction::Delete => "DELETE",
            StoredAction::Merge(_) => "MERGE",
        }
    }

    /// The columns that it gives values to.
    pub fn written_columns(&self) -> Vec<ColumnId> {
        let of_set = |set: &StoredSet| set.iter().map(|(id, _)| *id).collect::<Vec<_>>();
        let of_clause = |clause: &StoredClause| match &clause.action {
            ClauseAction::Insert(columns, _) => columns.ids.clone(),
            ClauseAction::Update(set) => of_set(set),
            ClauseAction::Nothing | ClauseAction::Delete => Vec::new(),
        };
        match self {
            StoredAction::Insert(columns, conflict) => {
                columns.ids.iter().copied().chain(conflict.iter().flat_map(|own| of_set(&own.set))).collect()
            }
            StoredAction::Update(set) => of_set(set),
            StoredAction::Delete => Vec::new(),
            StoredAction::Merge(clauses) => clauses.iter().flat_map(of_clause).collect(),
        }
    }
}

impl<T> Arbiters<T> {
    pub fn map<U>(self, mut change: impl FnMut(T) -> U) -> Arbiters<U> {
        match self {
            Arbiters::All => Arbiters::All,
            Arbiters::Constraint(name) => Arbiters::Constraint(name),
            Arbiters::Index { items, condition } => {
                let items = items.into_iter().map(&mut change).collect();
                Arbiters::Index { items, condition: condition.map(change) }
            }
        }
    }
}
