//! UPDATE, DELETE and MERGE, and the views that they can write through.

use crate::{Body, Column, Distinct, Expr, FromItem, Rows, Select, StoredQuery, StoredRelation};
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};

/// The columns that get new values. Each value has the type of its column.
pub type Assignments = Vec<(ColumnId, Expr)>;

/// An UPDATE or a DELETE.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// Introduces the columns and the address of the target, and the relations of FROM or USING.
    pub from: FromItem,
    pub filter: Option<Expr>,
    /// There are other relations, so a row of the target may come several times.
    pub is_joined: bool,
    /// `None` for DELETE.
    pub set: Option<Assignments>,
    /// WHERE CURRENT OF: only the row on which this cursor stands is meant.
    pub cursor: Option<CursorName>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum CursorName {
    Written(String),
    /// A variable of PL/pgSQL has it.
    Parameter(usize),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Merge {
    /// The source, joined with the target.
    pub from: FromItem,
    /// The first one whose condition holds applies to a row.
    pub clauses: Vec<MergeClause>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct MergeClause {
    /// Includes whether the row is matched.
    pub condition: Expr,
    pub action: MergeAction,
}

#[derive(Debug, Clone, PartialEq)]
pub enum MergeAction {
    Nothing,
    /// A value for each column of the table.
    Insert(Vec<Expr>),
    Update(Assignments),
    Delete,
}

/// `WITH CHECK OPTION`: a row that is written through a view must pass its condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckOption {
    Local,
    /// Also the conditions of the views below it.
    Cascaded,
}

/// A view each of whose rows is one row of another relation.
#[derive(Debug, Clone, Copy)]
pub struct SimpleView<'a> {
    pub base: TableId,
    pub select: &'a Select,
    /// The columns that it reads of `base`, and their ids there.
    read: &'a [Column],
    stored: &'a [ColumnId],
}

impl SimpleView<'_> {
    /// The column of the base relation that the expression is, if it is nothing more.
    pub fn base_column(&self, expr: &Expr) -> Option<ColumnId> {
        let id = expr.as_column()?;
        self.read.iter().position(|column| column.id == id).map(|at| self.stored[at])
    }
}

impl StoredQuery {
    /// # Errors
    /// The kind of view that it is instead, in PostgreSQL's words.
    pub fn as_simple(&self) -> Result<SimpleView<'_>, &'static str> {
        const SEVERAL: &str = "Views that do not select from a single table or view";
        let query = &self.query;
        let select = match &query.body {
            Body::Select(select) => select,
            Body::SetOperation(_) => return Err("Views containing UNION, INTERSECT, or EXCEPT"),
            Body::Values(_) => return Err(SEVERAL),
        };
        let has_keys = select.grouping.as_ref().is_some_and(|groups| !groups.keys.is_empty() || groups.sets.is_some());
        let obstacles = [
            (select.distinct != Distinct::No, "Views containing DISTINCT"),
            (has_keys, "Views containing GROUP BY"),
            (select.having.is_some(), "Views containing HAVING"),
            (!query.with.is_empty(), "Views containing WITH"),
            (query.limit.is_some() || query.offset.is_some(), "Views containing LIMIT or OFFSET"),
            (select.grouping.is_some(), "Views that return aggregate functions"),
            (!select.windows.is_empty() || select.qualify.is_some(), "Views that return window functions"),
            (!select.sets.is_empty(), "Views that return set-returning functions"),
        ];
        if let Some((_, kind)) = obstacles.into_iter().find(|(applies, _)| *applies) {
            return Err(kind);
        }
        let Some(FromItem::Source(source)) = &select.from else { return Err(SEVERAL) };
        match &source.rows {
            Rows::Stored { relation: StoredRelation::Id { id, columns }, .. } => {
                Ok(SimpleView { base: *id, select, read: &source.columns, stored: columns })
            }
            _ => Err(SEVERAL),
        }
    }
}
