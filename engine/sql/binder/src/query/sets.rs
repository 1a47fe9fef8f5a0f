//! UNION, INTERSECT and EXCEPT, and the conversion of a query's columns that they need.

use crate::coerce::common_of;
use crate::scope::{Level, Role};
use crate::{Binder, errors};
use proto::Result;
use syntax::ast::{self, SelectClause};
use tree::{Body, Column, Distinct, Query, SetOperation, SetOperator};
use types::PgType;

impl Binder<'_> {
    pub(super) fn set_operation(&mut self, written: &ast::SetOperation) -> Result<Query> {
        let ast::SetOperation { op, all, by_name, .. } = *written;
        let operator = match op {
            ast::SetOperator::Union => SetOperator::Union,
            ast::SetOperator::Intersect => SetOperator::Intersect,
            ast::SetOperator::Except => SetOperator::Except,
        };
        let name = op.to_string();
        let mut side = |written: &SelectClause, may_recurse: bool| match may_recurse {
            true => self.body(written),
            false => self.without_recursion(&format!("within {name}"), |binder| binder.body(written)),
        };
        let left = side(&written.left, operator == SetOperator::Union || !all)?;
        let right =
            side(&written.right, operator == SetOperator::Union || (operator == SetOperator::Intersect && !all))?;
        let (left, right) = if by_name { self.aligned_by_name(left, right)? } else { (left, right) };
        let types = common_types(&name, &left, &right)?;
        self.combined(SetOperation { operator, all, left, right }, &types)
    }

    pub(super) fn combined(&mut self, operation: SetOperation, types: &[PgType]) -> Result<Query> {
        let (left, right) = (self.with_types(operation.left, types)?, self.with_types(operation.right, types)?);
        let columns = self.in_level(Level::default(), |binder| {
            let column = |(own, ty): (&Column, &PgType)| binder.new_column(&own.name, ty.clone(), Role::Output);
            Ok(left.columns.iter().zip(types).map(column).collect())
        })?;
        Ok(Query::new(Body::SetOperation(Box::new(SetOperation { left, right, ..operation })), columns))
    }

    /// The query with its columns converted. That is done in its own select list, unless it compares them.
    pub(crate) fn with_types(&mut self, mut query: Query, types: &[PgType]) -> Result<Query> {
        if let Body::Select(select) = &mut query.body {
            let is_compared = select.distinct != Distinct::No || !query.order_by.is_empty();
            for ((output, column), ty) in select.outputs.iter_mut().zip(&mut query.columns).zip(types) {
                if column.ty != *ty && (column.ty == PgType::Unknown || !is_compared) {
                    output.value = self.convert(output.value.clone(), ty)?;
                    output.column.ty = output.value.ty.clone();
                    column.ty = output.value.ty.clone();
                }
            }
        }
        if query.columns.iter().zip(types).all(|(column, ty)| column.ty.same_as(ty)) {
            return Ok(query);
        }
        self.over(query, |binder, columns| {
            columns.iter().zip(types).map(|(own, ty)| binder.convert(own.read(), ty)).collect()
        })
    }
}

/// `name` is that of the operator.
pub(super) fn common_types(name: &str, left: &Query, right: &Query) -> Result<Vec<PgType>> {
    if left.columns.len() != right.columns.len() {
        return Err(errors::syntax(format!("each {name} query must have the same number of columns")));
    }
    left.columns.iter().zip(&right.columns).map(|(left, right)| common_of(name, &[&left.ty, &right.ty])).collect()
}
