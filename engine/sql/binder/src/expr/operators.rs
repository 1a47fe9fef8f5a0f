//! Operators other than comparisons, and the forms of SQL that stand for them.

use super::calls::Given;
use super::comparisons::comparison_of;
use super::literals::signed_number;
use crate::errors::no_operator;
use crate::unsupported::vector_arithmetic;
use crate::{Binder, errors};
use proto::Result;
use syntax::ast::{self, Expr as Written, ExprKind as Form, LikeKind};
use tree::signatures::resolve_operator;
use tree::{Expr, ExprKind};
use types::{Extension, PgType};

/// `<=>` is parsed as a comparison, but pgvector's binds more tightly: `x > a <=> b` is `x > (a <=> b)`, and likewise before BETWEEN.
fn distance_first(left: &Written, right: &Written) -> Option<Written> {
    let distance = |a: &Written, b: &Written| {
        Written::new(
            Form::Op { schema: None, left: Box::new(a.clone()), op: "<=>".to_owned(), right: Box::new(b.clone()) },
            b.location,
        )
    };
    let mut whole = match (&left.kind, &right.kind) {
        (Form::Op { op, .. }, _) if !left.is_parenthesized && comparison_of(op).is_some() => left.clone(),
        (_, Form::Between { .. } | Form::In { .. }) if !right.is_parenthesized => right.clone(),
        _ => return None,
    };
    match &mut whole.kind {
        Form::Op { right: inner, .. } => **inner = distance(inner, right),
        Form::Between { arg, .. } | Form::In { arg, .. } => **arg = distance(left, arg),
        _ => {}
    }
    Some(whole)
}

impl Binder<'_> {
    pub(super) fn binary(&mut self, left: &Written, symbol: &str, right: &Written) -> Result<Expr> {
        if symbol == "<=>"
            && let Some(regrouped) = distance_first(left, right)
            && self.environment.catalog.has_extension(None, Extension::Vector)
        {
            return self.expression(&regrouped);
        }
        if let Some(op) = comparison_of(symbol) {
            return self.comparison(left, op, right);
        }
        if symbol == "<=>" {
            let operands = vec![self.operand(left)?, self.operand(right)?];
            return self.operator(symbol, operands);
        }
        let left = self.expression(left)?;
        match (symbol, &left.ty, &right.kind) {
            ("->", PgType::State(_) | PgType::Bytea, Form::FuncCall(accessor)) => self.accessor(left, accessor),
            _ => {
                let right = self.expression(right)?;
                self.operator(symbol, vec![left, right])
            }
        }
    }

    pub(super) fn unary(&mut self, symbol: &str, operand: &Written, whole: &Written) -> Result<Expr> {
        if let Some(digits) = signed_number(whole) {
            return self.number(&digits);
        }
        let operand = self.expression(operand)?;
        self.operator(symbol, vec![operand])
    }

    /// `OPERATOR(schema.symbol)`. The built-in operators are in every schema, because extensions may be installed anywhere.
    pub(super) fn operator_of(&mut self, schema: &ast::Ident, symbol: &str, written: &[&Written]) -> Result<Expr> {
        let operands = written.iter().map(|operand| match comparison_of(symbol) {
            Some(_) => self.operand(operand),
            None => self.expression(operand),
        });
        let operands = operands.collect::<Result<_>>()?;
        self.operator_in(Some(&schema.folded()), symbol, operands)
    }

    pub(crate) fn operator(&mut self, symbol: &str, operands: Vec<Expr>) -> Result<Expr> {
        self.operator_in(None, symbol, operands)
    }

    pub(super) fn operator_in(&mut self, schema: Option<&str>, symbol: &str, operands: Vec<Expr>) -> Result<Expr> {
        match self.user_operator(schema, symbol, &operands.iter().map(|operand| &operand.ty).collect::<Vec<_>>())? {
            Some(chosen) => self.apply_user_operator(chosen, symbol, operands),
            None => self.builtin_operator(symbol, operands),
        }
    }

    pub(crate) fn builtin_operator(&mut self, symbol: &str, mut operands: Vec<Expr>) -> Result<Expr> {
        let has = |ty: PgType| operands.iter().any(|operand| operand.ty.same_as(&ty));
        // As an extension, it is MySQL's comparison. Between cubes or vectors it is a distance.
        if symbol == "<=>"
            && operands.len() == 2
            && !has(PgType::Cube)
            && !has(PgType::Earth)
            && !has(PgType::Vector(None))
        {
            let (left, right) = self.text_as_number(operands.remove(0), operands.remove(0))?;
            return self.compare(left, tree::Comparison::NotDistinct, right);
        }
        // Points have no order, and their `<>` allows for a small error.
        if let (Some(op), 2) = (comparison_of(symbol), operands.len())
            && (symbol == "=" || !has(PgType::Point))
        {
            return self.builtin_compare(operands.remove(0), op, operands.remove(0));
        }
        let types = operands.iter().map(|operand| &operand.ty).collect::<Vec<_>>();
        let resolved = resolve_operator(symbol, &types).map_err(|why| {
            vector_arithmetic(symbol, types.iter().copied()).unwrap_or_else(|| no_operator(symbol, &types, why))
        })?;
        let bound = self.apply(resolved, operands, false)?;
        Ok(Expr::new(bound.ty, ExprKind::Call(bound.call)))
    }

    pub(super) fn like(
        &mut self,
        value: &Written,
        kind: LikeKind,
        pattern: &Written,
        escape: Option<&Written>,
        negated: bool,
    ) -> Result<Expr> {
        let (value, mut pattern) = (self.expression(value)?, self.expression(pattern)?);
        if kind == LikeKind::Similar {
            let arguments = [pattern].into_iter().chain(self.expressions(escape)?).collect();
            pattern = self.call_by_name("similar_to_escape", arguments)?;
        } else if let Some(escape) = escape {
            if value.ty == PgType::Bytea {
                pattern = self.convert(pattern, &PgType::Bytea)?;
            }
            let escape = self.expression(escape)?;
            pattern = self.call_by_name("like_escape", vec![pattern, escape])?;
        }
        self.operator(kind.operator(negated), vec![value, pattern])
    }

    pub(super) fn overlaps(&mut self, left: &Written, right: &Written) -> Result<Expr> {
        let mut ends = Vec::new();
        for (side, period) in [("left", left), ("right", right)] {
            match self.operand(period)?.kind {
                ExprKind::Row { fields, .. } if fields.len() == 2 => ends.extend(fields),
                _ => {
                    return Err(errors::syntax(format!(
                        "wrong number of parameters on {side} side of OVERLAPS expression"
                    )));
                }
            }
        }
        self.call_by_name("overlaps", ends)
    }

    /// `state -> accessor(x)` is `accessor(state, x)`, or `accessor(x, state)` for those that take the state last.
    fn accessor(&mut self, state: Expr, accessor: &ast::FuncCall) -> Result<Expr> {
        let name = self.function_name(&accessor.name)?;
        let mut arguments = self.arguments(&accessor.args)?;
        arguments.insert(0, Given::unnamed(state));
        if arguments.len() > 1 && !super::calls::is_callable(&name, &arguments) {
            arguments.swap(0, 1);
        }
        let called = self.call(&name, arguments)?;
        self.value_of_call(called)
    }
}
