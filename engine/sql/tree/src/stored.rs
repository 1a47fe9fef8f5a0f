//! The expression of a definition, as the catalog keeps it: a default, a generated column, a check, an index item or condition,
//! the condition of a trigger or a policy.
//!
//! It is bound once, when it is defined, and names every object by its id. It reads the columns of its own table as parameters:
//! `Parameter(i)` is the `i`-th of [`Stored::columns`]. So its sub-queries' columns cannot be taken for the table's.

use crate::row_types::follow_rows;
use crate::{Dependencies, Expr, ExprKind, Volatility, json};
use proto::{ColumnId, Error, Result, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use types::{PgType, UserType};

/// Cloning and comparing are cheap.
#[derive(Clone)]
pub struct Stored(Arc<Shared>);

/// A column of the definition's own table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredColumn {
    pub id: ColumnId,
    /// It is of a trigger's OLD row.
    pub old: bool,
}

struct Shared {
    json: serde_json::Value,
    form: Form,
    dependencies: Dependencies,
}

enum Form {
    Bound(Tree),
    /// SQL text, as formats before 17 have it. It is bound when a leader starts, and stays text only if that fails.
    Unbound(String),
    /// Why this build cannot read the tree. The rest of the catalog is still of use.
    Unreadable(String),
}

#[derive(Serialize, Deserialize)]
struct Tree {
    expr: Expr,
    columns: Vec<StoredColumn>,
}

json::roots!(Tree);

impl StoredColumn {
    /// What the checks of a domain call `VALUE`.
    pub const VALUE: StoredColumn = StoredColumn::of(ColumnId(1));

    pub const fn of(id: ColumnId) -> StoredColumn {
        StoredColumn { id, old: false }
    }
}

impl Stored {
    /// `Parameter(i)` in `expr` is `columns[i]`. Those that it does not read are left out.
    ///
    /// # Errors
    /// When the tree cannot be encoded.
    pub fn new(mut expr: Expr, columns: &[StoredColumn]) -> Result<Stored> {
        let mut read = Vec::new();
        change_parts(&mut expr, |part| {
            if let ExprKind::Parameter(at) = &mut part.kind {
                let column = columns[*at];
                read.extend((!read.contains(&column)).then_some(column));
                *at = read.iter().position(|other| *other == column).expect("it was added");
            }
            true
        });
        let tree = Tree { expr, columns: read };
        Ok(Stored::with(json::encode(&tree)?, Form::Bound(tree)))
    }

    /// An expression of an index that is only a name, which uses something that does not exist here.
    pub fn text(text: String) -> Stored {
        Stored::with(text.as_str().into(), Form::Unbound(text))
    }

    fn from_json(json: serde_json::Value) -> Stored {
        let form = match json::as_text(&json) {
            Some(text) => Form::Unbound(text),
            None => json::decode(&json).map_or_else(Form::Unreadable, Form::Bound),
        };
        Stored::with(json, form)
    }

    fn with(json: serde_json::Value, form: Form) -> Stored {
        let mut dependencies = Dependencies::default();
        if let Form::Bound(tree) = &form {
            tree.expr.visit(&mut |node| dependencies.note(node));
        }
        Stored(Arc::new(Shared { json, form, dependencies }))
    }

    /// # Errors
    /// `55000` for a definition of an earlier release that could not be bound.
    pub fn expr(&self) -> Result<&Expr> {
        let message = match &self.0.form {
            Form::Bound(tree) => return Ok(&tree.expr),
            Form::Unbound(text) => {
                format!("the stored expression {} could not be upgraded", UserType::shown(text).replace('\0', ""))
            }
            Form::Unreadable(why) => format!("a stored expression cannot be read: {why}"),
        };
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("Drop the default, constraint, index, trigger or policy, and define it again."))
    }

    /// Its SQL text, while it is not bound.
    pub fn unbound(&self) -> Option<&str> {
        if let Form::Unbound(text) = &self.0.form { Some(text) } else { None }
    }

    /// The columns that it reads, by the numbers of its parameters.
    pub fn columns(&self) -> &[StoredColumn] {
        if let Form::Bound(tree) = &self.0.form { &tree.columns } else { &[] }
    }

    /// Whether its value depends on the column of its own table.
    pub fn reads(&self, column: ColumnId) -> bool {
        self.columns().iter().any(|read| read.id == column)
    }

    /// Whether it reads the column otherwise than as a part of the whole row.
    pub fn names(&self, column: ColumnId) -> bool {
        let Form::Bound(Tree { expr, columns }) = &self.0.form else { return false };
        let mut count = 0_isize;
        let is_it = |part: &Expr| matches!(part.kind, ExprKind::Parameter(at) if columns[at].id == column);
        expr.visit(&mut |part| {
            count += isize::from(is_it(part)) - isize::from(whole_row(part).is_some_and(|row| row.iter().any(is_it)));
        });
        count > 0
    }

    pub fn dependencies(&self) -> &Dependencies {
        &self.0.dependencies
    }

    pub fn is_immutable(&self) -> bool {
        self.expr().is_ok_and(|expr| expr.volatility() == Volatility::Immutable)
    }

    pub fn has_subquery(&self) -> bool {
        let mut found = false;
        self.expr().iter().for_each(|expr| expr.visit(&mut |part| found |= matches!(part.kind, ExprKind::Subquery(_))));
        found
    }

    /// A copy in which `column` gives the value of each column, in the column's type. Only policies have sub-queries, and these
    /// need the binder, which gives their columns new ids.
    ///
    /// # Errors
    /// As [`Stored::expr`] and [`follow_rows`].
    pub fn over(&self, column: &dyn Fn(StoredColumn) -> Expr) -> Result<Expr> {
        let mut expr = self.expr()?.clone();
        if self.reads_whole_row() {
            follow_rows(&mut expr, &|_, _| None)?;
        }
        change_parts(&mut expr, |part| {
            let ExprKind::Parameter(at) = part.kind else { return true };
            *part = column(self.columns()[at]);
            false
        });
        Ok(expr)
    }

    /// The same expression over the columns of another table.
    ///
    /// # Errors
    /// As [`Stored::expr`].
    pub fn moved(&self, column: impl Fn(ColumnId) -> ColumnId) -> Result<Stored> {
        let columns = self.columns().iter().map(|read| StoredColumn { id: column(read.id), old: read.old });
        Stored::new(self.expr()?.clone(), &columns.collect::<Vec<_>>())
    }

    pub fn reads_whole_row(&self) -> bool {
        let mut found = false;
        self.expr().iter().for_each(|expr| expr.visit(&mut |part| found |= whole_row(part).is_some()));
        found
    }

    /// With the table's columns, given by id, name and type, wherever it reads the whole row. `None` if it reads none.
    ///
    /// # Errors
    /// As [`Stored::new`].
    pub fn with_row(&self, row: &[(ColumnId, &str, &PgType)]) -> Result<Option<Stored>> {
        if !self.reads_whole_row() {
            return Ok(None);
        }
        let (mut expr, mut columns) = (self.expr()?.clone(), self.columns().to_vec());
        change_parts(&mut expr, |part| {
            let Some(ExprKind::Parameter(first)) = whole_row(part).map(|fields| &fields[0].kind) else { return true };
            let old = columns[*first].old;
            let fields = row.iter().map(|(id, _, ty)| {
                columns.push(StoredColumn { id: *id, old });
                Expr::new((*ty).clone(), ExprKind::Parameter(columns.len() - 1))
            });
            let kind = ExprKind::Row { fields: fields.collect(), presence: Some(Box::new(Expr::boolean(true))) };
            let ty = PgType::Composite(row.iter().map(|(_, name, ty)| ((*name).to_owned(), (*ty).clone())).collect());
            *part = Expr::new(ty, kind);
            false
        });
        Stored::new(expr, &columns).map(Some)
    }

    /// With the name and the labels that an enum has now.
    ///
    /// # Errors
    /// As [`Stored::expr`] and [`RenamedLabel::apply`].
    pub fn with_type(&self, own: &UserType, renamed: Option<RenamedLabel>) -> Result<Stored> {
        let mut expr = self.expr()?.clone();
        renamed.map_or(Ok(()), |renamed| renamed.apply(&mut expr))?;
        change_parts(&mut expr, |part| {
            replace_type(&mut part.ty, own);
            true
        });
        Stored::new(expr, self.columns())
    }
}

/// A label of an enum that gets another name.
#[derive(Debug, Clone, Copy)]
pub struct RenamedLabel<'a> {
    pub oid: u32,
    pub from: &'a str,
    pub to: &'a str,
}

impl RenamedLabel<'_> {
    /// Renames it in all constants, including those of sub-queries.
    ///
    /// # Errors
    /// `0A000` for a constant array or row that may contain it.
    pub fn apply(&self, expr: &mut Expr) -> Result<()> {
        expr.rewrite(&mut |part| {
            let ExprKind::Constant(crate::Constant::Text(text)) = &mut part.kind else { return Ok(true) };
            let mut named = Dependencies::default();
            named.note_type(&part.ty);
            match &part.ty {
                _ if !named.types.contains(&self.oid) => {}
                PgType::Enum(_) if text == self.from => self.to.clone_into(text),
                PgType::Enum(_) => {}
                _ if text.contains(self.from) || self.from.contains(['"', '\\']) => {
                    return Err(Error::unsupported(
                        "renaming a label that is part of an array or row literal in a definition",
                    )
                    .hint("Write the literal with ARRAY[…] or ROW(…)."));
                }
                _ => {}
            }
            Ok(true)
        })
    }
}

/// Gives every occurrence of the type within `ty` its present name and labels.
pub fn replace_type(ty: &mut PgType, own: &UserType) {
    match ty {
        PgType::Enum(known) | PgType::UserRange(known) | PgType::Row(known) if known.oid == own.oid => {
            UserType::clone_from(known, own)
        }
        PgType::UserRange(known) => {
            if let Some(other) = own.counterpart().filter(|other| other.oid == known.oid) {
                **known = other;
            }
        }
        PgType::Array(element) => replace_type(element, own),
        PgType::Row(outer) => outer.fields.iter_mut().flatten().for_each(|(_, ty)| replace_type(ty, own)),
        PgType::Composite(fields) => fields.iter_mut().for_each(|(_, ty)| replace_type(ty, own)),
        _ => {}
    }
}

/// The fields, if `expr` is the whole row of the definition's table. A row constructor has no presence.
pub(crate) fn whole_row(expr: &Expr) -> Option<&[Expr]> {
    let ExprKind::Row { fields, presence: Some(_) } = &expr.kind else { return None };
    let is_column = |field: &Expr| matches!(field.kind, ExprKind::Parameter(_));
    (!fields.is_empty() && fields.iter().all(is_column)).then_some(fields)
}

fn change_parts(expr: &mut Expr, mut step: impl FnMut(&mut Expr) -> bool) {
    let Ok(()) = expr.rewrite::<Infallible>(&mut |part| Ok(step(part)));
}

impl PartialEq for Stored {
    fn eq(&self, other: &Stored) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.json == other.0.json
    }
}

impl Eq for Stored {}

impl fmt::Debug for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.json)
    }
}

impl Serialize for Stored {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.json.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Stored {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Stored, D::Error> {
        serde_json::Value::deserialize(deserializer).map(Stored::from_json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Stored {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_deep_tree_is_read_back() {
        let column = Expr::condition(ExprKind::Parameter(1));
        let deep = (0..400).fold(column, |inner, _| inner.negated());
        let stored = Stored::new(deep, &[StoredColumn::of(ColumnId(3)), StoredColumn::of(ColumnId(7))]).unwrap();
        let back = read(&serde_json::to_string(&stored).unwrap());
        assert!(back.expr().is_ok());
        assert_eq!(back.columns(), [StoredColumn::of(ColumnId(7))]);
    }

    #[test]
    fn what_is_not_bound_is_kept_and_fails_when_used() {
        for json in [r#""a > 1""#, r#"{"expr":"of a later release"}"#] {
            assert_eq!(read(json).expr().unwrap_err().code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
            assert_eq!(serde_json::to_string(&read(json)).unwrap(), json);
        }
        assert_eq!(read(r#""a > 1""#).unbound(), Some("a > 1"));
    }
}
