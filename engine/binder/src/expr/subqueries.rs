//! Queries within expressions.

use super::comparisons::{compared_type, comparison_of};
use super::rows::{constructed, fields_of, is_constructor};
use crate::{Binder, errors};
use proto::{Error, Result};
use syntax::ast::{self, Expr as Written};
use tree::{Column, Comparison, Expr, ExprKind, Query, Subquery, SubqueryKind};
use types::PgType;

fn expression_of(ty: PgType, kind: SubqueryKind, query: Query) -> Expr {
    Expr::new(ty, ExprKind::Subquery(Box::new(Subquery { kind, query })))
}

fn check_width(query: &Query, wanted: usize) -> Result<()> {
    match query.columns.len() {
        width if width > wanted => Err(errors::syntax("subquery has too many columns")),
        width if width < wanted => Err(errors::syntax("subquery has too few columns")),
        _ => Ok(()),
    }
}

impl Binder<'_> {
    fn subquery(&mut self, written: &ast::SelectStmt) -> Result<Query> {
        self.without_recursion("within a subquery", |binder| binder.query(written))
    }

    fn one_column(&mut self, written: &ast::SelectStmt) -> Result<(Query, PgType)> {
        let query = self.subquery(written)?;
        let [only] = &query.columns[..] else { return Err(errors::syntax("subquery must return only one column")) };
        let ty = only.ty.clone();
        Ok((query, ty))
    }

    pub(super) fn scalar_subquery(&mut self, written: &ast::SelectStmt) -> Result<Expr> {
        let (query, ty) = self.one_column(written)?;
        Ok(expression_of(ty, SubqueryKind::Scalar, query))
    }

    pub(super) fn array_subquery(&mut self, written: &ast::SelectStmt) -> Result<Expr> {
        let (query, ty) = self.one_column(written)?;
        Ok(expression_of(super::arrays::array_of(ty)?, SubqueryKind::Array, query))
    }

    pub(super) fn exists(&mut self, written: &ast::SelectStmt) -> Result<Expr> {
        Ok(expression_of(PgType::Bool, SubqueryKind::Exists, self.subquery(written)?))
    }

    /// The right side of `(a, b) = (SELECT …)`, as a row constructor.
    pub(super) fn row_subquery(&mut self, written: &ast::SelectStmt, width: usize) -> Result<Expr> {
        let query = self.subquery(written)?;
        check_width(&query, width)?;
        let query = self.over(query, |_, columns| Ok(vec![constructed(columns.iter().map(Column::read).collect())]))?;
        let row = expression_of(query.columns[0].ty.clone(), SubqueryKind::Scalar, query);
        Ok(constructed(fields_of(row)))
    }

    pub(super) fn quantified_subquery(
        &mut self,
        left: &Written,
        symbol: &str,
        written: &ast::SelectStmt,
        all: bool,
    ) -> Result<Expr> {
        let (left, query) = (self.operand(left)?, self.subquery(written)?);
        let is_one_row = matches!(&query.columns[..], [only] if only.ty.row_fields().is_some());
        let values = if is_constructor(&left) && !is_one_row { fields_of(left) } else { vec![left] };
        check_width(&query, values.len())?;
        let op = match (comparison_of(symbol), all, values.len()) {
            (Some(op @ Comparison::Eq), false, _) | (Some(op @ Comparison::NotEq), true, _) | (Some(op), _, 1) => op,
            _ => {
                return Err(Error::unsupported(format!("{symbol} with ANY or ALL between rows"))
                    .hint("Write the comparison in the WHERE of an EXISTS or NOT EXISTS subquery."));
            }
        };
        for (value, column) in values.iter().zip(&query.columns) {
            self.refuse_user_operator(&value.ty, symbol, &column.ty, "IN, ANY or ALL of a subquery")?;
        }
        let types =
            values.iter().zip(&query.columns).map(|(value, column)| compared_type(&value.ty, symbol, &column.ty));
        let types = types.collect::<Result<Vec<_>>>()?;
        let values =
            values.into_iter().zip(&types).map(|(value, ty)| self.convert(value, ty)).collect::<Result<_>>()?;
        let query = self.with_types(query, &types)?;
        Ok(expression_of(PgType::Bool, SubqueryKind::Quantified { values, op, all }, query))
    }
}
