//! INSERT, UPDATE, DELETE and MERGE. An empty `returning` means that there is no such clause.

use super::{
    Expr, Indices, Location, QualifiedName, RangeVar, ResTarget, SelectStmt, Statement, TableRef, WithClause, keywords,
};

impl Statement {
    /// Whether it is an INSERT, UPDATE, DELETE or MERGE.
    pub fn is_write(&self) -> bool {
        matches!(self, Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_))
    }

    /// The WITH before a query or a write.
    pub fn with(&self) -> Option<&WithClause> {
        match self {
            Statement::Select(query) => query.with.as_ref(),
            Statement::Insert(insert) => insert.with.as_ref(),
            Statement::Update(update) => update.with.as_ref(),
            Statement::Delete(delete) => delete.with.as_ref(),
            Statement::Merge(merge) => merge.with.as_ref(),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct InsertStmt {
    pub with: Option<WithClause>,
    pub relation: RangeVar,
    pub columns: Vec<SetTarget>,
    pub overriding: Option<OverridingKind>,
    /// `None` for DEFAULT VALUES.
    pub source: Option<Box<SelectStmt>>,
    pub on_conflict: Option<OnConflictClause>,
    pub returning: Vec<ResTarget>,
    pub location: Location,
}

keywords!(OverridingKind { System = "OVERRIDING SYSTEM VALUE", User = "OVERRIDING USER VALUE" });

/// A column, or a part of one, that gets a value.
#[derive(Debug, Clone, PartialEq)]
pub struct SetTarget {
    pub name: QualifiedName,
    pub subscripts: Vec<Indices>,
    /// Those after the subscripts. Those before them are parts of `name`.
    pub fields: Vec<super::Ident>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SetClause {
    Single(SetTarget, Expr),
    /// `(a, b) = …`
    Multiple(Vec<QualifiedName>, Expr),
}

#[derive(Debug, Clone, PartialEq)]
pub struct OnConflictClause {
    pub infer: Option<InferClause>,
    /// Empty for DO NOTHING.
    pub set: Vec<SetClause>,
    pub condition: Option<Expr>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub enum InferClause {
    Constraint(QualifiedName),
    Index { items: Vec<Expr>, condition: Option<Expr> },
}

#[derive(Debug, Clone, PartialEq)]
pub struct UpdateStmt {
    pub with: Option<WithClause>,
    pub relation: RangeVar,
    pub set: Vec<SetClause>,
    pub from: Vec<TableRef>,
    pub condition: Option<Expr>,
    pub returning: Vec<ResTarget>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct DeleteStmt {
    pub with: Option<WithClause>,
    pub relation: RangeVar,
    pub using: Vec<TableRef>,
    pub condition: Option<Expr>,
    pub returning: Vec<ResTarget>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct MergeStmt {
    pub with: Option<WithClause>,
    pub relation: RangeVar,
    pub source: TableRef,
    pub condition: Expr,
    pub clauses: Vec<MergeWhenClause>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct MergeWhenClause {
    pub matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub enum MergeAction {
    Nothing,
    Delete,
    Update(Vec<SetClause>),
    /// `values` is empty for DEFAULT VALUES.
    Insert {
        columns: Vec<SetTarget>,
        overriding: Option<OverridingKind>,
        values: Vec<Expr>,
    },
}
