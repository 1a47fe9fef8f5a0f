//! The query of ON CONFLICT: the incoming rows, joined with the table on one of its keys.

use crate::constraints::equal;
use crate::expressions::NUMBER;
use binder::BoundWrite;
use definitions::{ColumnDef, KeyDef, TableDef};
use lowering::Evaluator;
use proto::Result;
use tree::{Builder, Case, Column, Expr, ExprKind, FromItem, JoinKind, RelationName};
use types::PgType;

/// The incoming rows and the stored ones, with the columns that computed keys store.
pub(super) struct Sides<'a> {
    bound: &'a BoundWrite,
    keyed: &'a TableDef,
    builder: Builder,
    incoming: Vec<Column>,
    inputs: &'a [Column],
    pub number: Column,
    stored: Vec<Column>,
}

impl<'a> Sides<'a> {
    /// `excluded` are the first columns of the incoming rows, if expressions read them.
    pub fn new(bound: &'a BoundWrite, keyed: &'a TableDef, excluded: &[Column], inputs: &'a [Column]) -> Sides<'a> {
        let mut builder = Builder::after(&[&bound.write.target.address, inputs].concat());
        let mut completed = |known: &[Column]| {
            let further =
                keyed.columns[known.len()..].iter().map(|own: &ColumnDef| builder.column(&own.name, own.ty.clone()));
            known.iter().cloned().chain(further).collect()
        };
        let (incoming, stored) = (completed(excluded), completed(&bound.write.target.columns));
        Sides { bound, keyed, number: builder.column(NUMBER, PgType::Int8), builder, incoming, inputs, stored }
    }

    /// `SELECT values FROM incoming JOIN stored ON <the keys are equal>`.
    pub fn join(&mut self, key: &KeyDef, values: Vec<Expr>) -> Result<binder::BoundQuery> {
        let target = &self.bound.write.target;
        let places = key.compared_columns().filter_map(|id| self.keyed.position(id));
        let equalities = places.map(|at| equal(self.incoming[at].read(), self.stored[at].read()));
        let condition = Some(Expr::all(equalities.collect::<Result<_>>()?));
        let drawn = self.bound.write.drawn().iter().map(|number| &number.column);
        let incoming = self.incoming.iter().chain(drawn).chain(self.inputs).chain([&self.number]).cloned().collect();
        let left = FromItem::relation("excluded", RelationName::INCOMING, incoming);
        let right = FromItem::relation(
            &target.alias,
            RelationName::Target(target.table),
            [&self.stored[..], &target.address].concat(),
        );
        let from = FromItem::join(JoinKind::Inner, left, right, condition);
        Ok(self.bound.query(self.builder.select(values, Some(from), None)))
    }
}

/// A value of SET must not fail for a row that WHERE leaves out.
pub(super) fn only_if(condition: Option<&Expr>, value: &Expr) -> Expr {
    let Some(condition) = condition.filter(|_| !value.children().is_empty() || !Evaluator::serves(value)) else {
        return value.clone();
    };
    let case = Case { operand: None, branches: vec![(condition.clone(), value.clone())], otherwise: None };
    Expr::new(value.ty.clone(), ExprKind::Case(Box::new(case)))
}
