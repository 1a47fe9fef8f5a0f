//! WHERE CURRENT OF. An address is good for one statement only, so the row of a cursor is found by its values: those of the primary
//! key, or else all. The address only chooses among rows that are equal in all columns.

use super::target::Target;
use crate::{Binder, BoundQuery, errors};
use proto::Result;
use syntax::ast;
use tree::{Body, Builder, Coercion, Column, Comparison, Computed, CursorName, Expr, ExprKind, SortKey};
use types::PgType;

impl Binder<'_> {
    pub(super) fn cursor_name(&self, written: &ast::Ident, target: &Target) -> Result<CursorName> {
        if !target.bound.names_table() {
            return Err(errors::not_allowed("WHERE CURRENT OF on a view is not implemented")
                .hint("Use the view's table in the cursor and in this statement."));
        }
        let name = [written.value.clone()];
        Ok(match self.environment.variables.find(&name) {
            Some((Expr { ty: PgType::Refcursor, kind: ExprKind::Parameter(at), .. }, _)) => CursorName::Parameter(at),
            _ => CursorName::Written(written.value.clone()),
        })
    }
}

impl BoundQuery {
    /// Narrows a SELECT to one row. It gets a boolean parameter that tells whether the row exists, and then one for the value of each
    /// of the `columns`. `is_key`: they are the primary key. Each comes with whether it can be NULL.
    pub fn select_one_row(&mut self, columns: &[(&Column, bool)], is_key: bool) {
        let mut parameter = |ty: PgType| {
            self.parameters.push(ty.clone());
            Expr::new(ty, ExprKind::Parameter(self.parameters.len() - 1))
        };
        let mut conditions = vec![parameter(PgType::Bool)];
        for (column, nullable) in columns {
            let sides = [column.read(), parameter(column.ty.without_modifiers())];
            let [left, right] = if is_key || has_exact_equality(&column.ty) { sides } else { sides.map(as_text) };
            let op = if *nullable { Comparison::NotDistinct } else { Comparison::Eq };
            conditions.push(Expr::condition(ExprKind::Compare { left: Box::new(left), op, right: Box::new(right) }));
        }
        let Body::Select(select) = &mut self.query.body else { unreachable!("the rows of a write are a SELECT") };
        conditions.extend(select.filter.take());
        select.filter = Some(Expr::all(conditions));
        self.query.limit = Some(Expr::integer(PgType::Int8, 1));
    }

    /// Sorts a SELECT whose outputs begin with an address. The row with the part and number in two further parameters comes first.
    /// The newest writes follow, since they have that row's successor. So a duplicate that the cursor has yet to fetch is left alone.
    pub fn prefer_address(&mut self) {
        let Body::Select(select) = &mut self.query.body else { unreachable!("the rows of a write are a SELECT") };
        let matches = [1, 2].map(|at: usize| {
            self.parameters.push(PgType::Int8);
            let left = Box::new(select.outputs[at].value.clone());
            let right = Box::new(Expr::new(PgType::Int8, ExprKind::Parameter(self.parameters.len() - 1)));
            Expr::condition(ExprKind::Compare { left, op: Comparison::Eq, right })
        });
        let column = Builder::after(&self.query.columns).column("is_current", PgType::Bool);
        let key = |column: &Column, descending| SortKey { expr: column.read(), descending, nulls_first: false };
        self.query.order_by = vec![key(&column, true), key(&self.query.columns[1], false)];
        select.outputs.push(Computed { column, value: Expr::all(Vec::from(matches)) });
    }

    /// Adds outputs to a query that locks rows. Its last column is the newest of the statement.
    pub fn add_outputs(&mut self, values: Vec<Expr>) {
        let mut builder = Builder::after(&self.query.columns);
        let Body::Select(select) = &mut self.query.body else { unreachable!("only a SELECT locks rows") };
        for value in values {
            let column = builder.column("key", value.ty.clone());
            select.outputs.insert(self.query.columns.len(), Computed { column: column.clone(), value });
            self.query.columns.push(column);
            self.origins.push(None);
        }
    }
}

/// Whether equal values are the same. 1.0 equals 1.00, and `json` has no equality at all.
fn has_exact_equality(ty: &PgType) -> bool {
    use PgType::{Bool, Bytea, Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz, Uuid, Varchar};
    matches!(
        ty.unlimited(),
        Bool | Bytea | Date | Int2 | Int4 | Int8 | Text | Timestamp | Timestamptz | Uuid | Varchar(_)
    )
}

fn as_text(value: Expr) -> Expr {
    Expr::new(PgType::Text, ExprKind::Cast(Box::new(value), Coercion::Explicit))
}
