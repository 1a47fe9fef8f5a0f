//! What a name means where it stands: the relations of a FROM, the columns they show, and the queries around.

use crate::semantics::output_name;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Ident, ObjectName};
use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

/// A column as the statement names it, and as the planner knows it: these differ where two have one name.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Column {
    pub name: String,
    pub actual: String,
}

impl Column {
    pub fn of(actual: impl Into<String>) -> Column {
        let actual = actual.into();
        Column { name: output_name(&actual).to_owned(), actual }
    }
}

/// `None`: nobody here knows them, and the planner has to find out.
pub(super) type Columns = Option<Vec<Column>>;

/// A relation in a FROM.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub schema: Option<String>,
    pub name: String,
    /// Its name for the planner.
    pub actual: String,
    pub columns: Columns,
    /// A function's values: its name by itself is their column, and not a row.
    pub is_value: bool,
    /// The names that a row of a table keeps whatever its columns are called.
    pub row_names: Option<Vec<String>>,
    /// Places of the columns of its primary key.
    pub key: Vec<usize>,
    /// Somebody counts its rows.
    pub rows_counted: Rc<Cell<bool>>,
}

/// A column that a FROM shows, in the order of `*`, and how it is read.
#[derive(Debug, Clone)]
pub(super) struct Shown {
    pub name: String,
    pub expr: Expr,
}

#[derive(Debug, Clone, Default)]
pub(super) struct FromClause {
    pub sources: Vec<Source>,
    pub shown: Vec<Shown>,
    /// It has relations whose columns nobody here knows.
    pub opaque: bool,
}

impl FromClause {
    pub fn of(source: Source) -> FromClause {
        let read = |column: &Column| Shown { name: column.name.clone(), expr: read(&source, column) };
        let shown = source.columns.iter().flatten().map(read).collect();
        FromClause { shown, opaque: source.columns.is_none(), sources: vec![source] }
    }

    /// `self, other`.
    pub fn beside(&mut self, other: FromClause) {
        self.sources.extend(other.sources);
        self.shown.extend(other.shown);
        self.opaque |= other.opaque;
    }

    /// # Errors
    /// `AMBIGUOUS_COLUMN` when two columns have the name.
    pub fn column(&self, name: &str) -> Result<Option<&Expr>> {
        let mut found = self.shown.iter().filter(|shown| shown.name == name);
        match (found.next(), found.next()) {
            (Some(_), Some(_)) => Err(ambiguous(name)),
            (found, _) => Ok(found.map(|shown| &shown.expr)),
        }
    }

    pub fn source(&self, schema: Option<&str>, name: &str) -> Option<&Source> {
        let is_schema = |source: &Source| schema.is_none_or(|schema| source.schema.as_deref() == Some(schema));
        self.sources.iter().find(|source| source.name == name && is_schema(source))
    }

    /// Whether `*` means each column of each source by its own name.
    pub fn is_plain(&self) -> bool {
        let mut names = self.shown.iter().map(|shown| shown.name.as_str()).collect::<Vec<_>>();
        names.sort_unstable();
        names.windows(2).all(|pair| pair[0] != pair[1])
            && self.sources.iter().flat_map(|source| source.columns.iter().flatten()).count() == self.shown.len()
            && self.shown.iter().all(|shown| matches!(shown.expr, Expr::CompoundIdentifier(_)))
    }
}

pub(super) fn ambiguous(name: &str) -> Error {
    Error::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"))
}

pub(super) fn quoted(name: impl Into<String>) -> Ident {
    Ident::with_quote('"', name)
}

pub(super) fn read(source: &Source, column: &Column) -> Expr {
    Expr::CompoundIdentifier(vec![quoted(&source.actual), quoted(&column.actual)])
}

/// As PostgreSQL reads it: lower case unless quoted.
pub(super) fn folded(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_ascii_lowercase(),
    }
}

/// Schema and name.
pub(super) fn relation_name(name: &ObjectName) -> Option<(Option<String>, String)> {
    let mut parts = name.0.iter().rev().map(|part| part.as_ident().map(folded));
    let (name, schema) = (parts.next()??, parts.next());
    Some((schema.flatten(), name))
}

/// A query named by WITH.
#[derive(Debug, Clone)]
pub(super) struct Named {
    /// Its name for the planner.
    pub actual: String,
    pub columns: Columns,
    /// How often the statement reads it.
    pub uses: Rc<Cell<usize>>,
    /// It gives the same rows each time.
    pub repeatable: bool,
}

/// What a query can see beside its own FROM.
#[derive(Clone, Default)]
pub(super) struct Around<'a> {
    pub with: Rc<HashMap<String, Named>>,
    pub outer: Option<&'a Scope<'a>>,
}

impl Around<'_> {
    /// For what stands over a FROM.
    pub fn over<'b>(&self, scope: &'b Scope<'b>) -> Around<'b> {
        Around { with: Rc::clone(&self.with), outer: Some(scope) }
    }
}

/// The FROM that an expression stands over, and the queries around it.
pub(super) struct Scope<'a> {
    pub from: &'a FromClause,
    pub around: Option<&'a Scope<'a>>,
}

impl Scope<'_> {
    fn chain(&self) -> impl Iterator<Item = &FromClause> {
        std::iter::successors(Some(self), |scope| scope.around).map(|scope| scope.from)
    }

    /// What an unqualified name means; `None` when the planner has to find out.
    ///
    /// # Errors
    /// `AMBIGUOUS_COLUMN`
    pub fn column(&self, name: &str) -> Result<Option<Expr>> {
        for from in self.chain() {
            if let Some(expr) = from.column(name)? {
                return Ok(Some(expr.clone()));
            }
            if from.opaque {
                return Ok(None);
            }
        }
        Ok(None)
    }

    /// The nearest relation of the name.
    pub fn source(&self, schema: Option<&str>, name: &str) -> Option<&Source> {
        self.chain().find_map(|from| from.source(schema, name))
    }

    /// Whether an outer query has another relation of the name: its columns could not be named from within.
    pub fn hides(&self, inner: &Source) -> bool {
        let other = |source: &Source| source.actual == inner.actual && source.columns != inner.columns;
        self.chain().any(|from| from.sources.iter().any(other))
    }
}
