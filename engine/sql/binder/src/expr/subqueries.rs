//! Queries within expressions.

use super::comparisons::{compared_type, comparison_of};
use super::rows::{constructed, fields_of, is_constructor};
use crate::scope::Role;
use crate::{Binder, errors};
use proto::{Error, Result};
use syntax::ast;
use tree::{Column, Comparison, Expr, ExprKind, Query, Subquery, SubqueryKind, Volatility};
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

    pub(super) fn quantified_subquery(&mut self, test: &ast::Quantified, written: &ast::SelectStmt) -> Result<Expr> {
        let (symbol, all, schema) = (test.op.as_str(), test.all, self.schema_of_operator(test)?);
        let schema = schema.as_deref();
        let (left, query) = (self.operand(&test.left)?, self.subquery(written)?);
        let is_one_row = matches!(&query.columns[..], [only] if only.ty.row_fields().is_some());
        let mut values = if is_constructor(&left) && !is_one_row { fields_of(left) } else { vec![left] };
        check_width(&query, values.len())?;
        let (own_symbol, mut is_own) = (if test.is_not_in { "=" } else { symbol }, false);
        for (value, column) in values.iter().zip(&query.columns) {
            is_own |= self.user_operator(schema, own_symbol, &[&value.ty, &column.ty])?.is_some();
        }
        let op = match (comparison_of(symbol), all, values.len()) {
            (_, _, 1) if is_own => {
                let found = self.against_rows(values.remove(0), schema, own_symbol, query, all && !test.is_not_in)?;
                return Ok(if test.is_not_in { found.negated() } else { found });
            }
            (Some(op), _, 1) => op,
            (None, _, 1) => return self.against_collected(values.remove(0), schema, symbol, query, all),
            (Some(op @ Comparison::Eq), false, _) | (Some(op @ Comparison::NotEq), true, _) if !is_own => op,
            _ => {
                let operator = if is_own { "a user-defined operator" } else { symbol };
                return Err(Error::unsupported(format!("{operator} with ANY or ALL between rows"))
                    .hint("Write the comparison in the WHERE of an EXISTS or NOT EXISTS subquery."));
            }
        };
        let types =
            values.iter().zip(&query.columns).map(|(value, column)| compared_type(&value.ty, symbol, &column.ty));
        let types = types.collect::<Result<Vec<_>>>()?;
        let values =
            values.into_iter().zip(&types).map(|(value, ty)| self.convert(value, ty)).collect::<Result<_>>()?;
        let query = self.with_types(query, &types)?;
        Ok(expression_of(PgType::Bool, SubqueryKind::Quantified { values, op, all }, query))
    }

    /// For a user's operator, it becomes `true = ANY (SELECT value op column …)`, or the same with ALL.
    fn against_rows(
        &mut self,
        value: Expr,
        schema: Option<&str>,
        symbol: &str,
        query: Query,
        all: bool,
    ) -> Result<Expr> {
        // Such a value would mean something else within the subquery.
        if value.volatility() == Volatility::Volatile
            || self.columns_read([&value]).into_iter().any(|column| self.facts(column).role != Role::Input)
        {
            if query.columns[0].ty.innermost().1 > 0 {
                let what = "a user-defined operator between a volatile or aggregated value and a subquery of arrays";
                return Err(Error::unsupported(what).hint("Compute the value in a subquery in FROM."));
            }
            return self.against_collected(value, schema, symbol, query, all);
        }
        let query = self.over(query, |binder, columns| {
            Ok(vec![binder.operator_in(schema, symbol, vec![value, columns[0].read()])?])
        })?;
        if query.columns[0].ty != PgType::Bool {
            let given = errors::type_name(&query.columns[0].ty);
            return Err(errors::mismatch(format!("row comparison operator must yield type boolean, not type {given}")));
        }
        let kind = SubqueryKind::Quantified { values: vec![Expr::boolean(true)], op: Comparison::Eq, all };
        Ok(expression_of(PgType::Bool, kind, query))
    }

    /// Tests the value against the array of the query's rows.
    fn against_collected(
        &mut self,
        value: Expr,
        schema: Option<&str>,
        symbol: &str,
        query: Query,
        all: bool,
    ) -> Result<Expr> {
        let ty = super::arrays::array_of(query.columns[0].ty.clone())?;
        self.against_elements(value, schema, symbol, expression_of(ty, SubqueryKind::Array, query), all)
    }
}
