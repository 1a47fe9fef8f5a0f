//! Expressions. This file has the dispatch and the simple forms. `literals`, `operators`, `comparisons`, `arrays`, `rows`
//! and `subqueries` have theirs; `calls` has functions, with `aggregates`, `windows` and the `special` forms of SQL.

mod aggregates;
mod arrays;
mod calls;
mod comparisons;
mod literals;
mod operators;
mod ranges;
mod rows;
mod special;
mod subqueries;
mod windows;

use crate::Binder;
use crate::names::{bare, folded, parts};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, BinaryOperator, Expr as Written};
use tree::{Case, Comparison, Expr, ExprKind, SortKey, Test};
use types::PgType;

pub(crate) use calls::{BoundCall, Called, FUNCTION_SCHEMAS, Given, described, signature_arguments, written_arguments};
pub(crate) use comparisons::compared_type;
pub(crate) use literals::whole_number;
pub(crate) use rows::{constructed, fields_of, is_expanded};
pub(crate) use special::{is_special, type_called};

impl Binder<'_> {
    /// The type of the result is `unknown` for an untyped literal, NULL, or a parameter that has no type yet.
    pub(crate) fn expression(&mut self, written: &Written) -> Result<Expr> {
        self.dispatch(bare(written)).map_err(|error| self.located(error, written))
    }

    /// An expression whose type is its own business: if it has none, it is text.
    pub(crate) fn value(&mut self, written: &Written) -> Result<Expr> {
        let value = self.expression(written)?;
        self.typed(value)
    }

    /// `clause` names it in an error.
    pub(crate) fn condition(&mut self, clause: &str, written: &Written) -> Result<Expr> {
        let value = self.expression(written)?;
        self.argument_of(clause, value, &PgType::Bool).map_err(|error| self.located(error, written))
    }

    pub(crate) fn expressions<'e>(&mut self, written: impl IntoIterator<Item = &'e Written>) -> Result<Vec<Expr>> {
        written.into_iter().map(|written| self.expression(written)).collect()
    }

    pub(crate) fn sort_keys(&mut self, written: &[ast::OrderByExpr]) -> Result<Vec<SortKey>> {
        written.iter().map(|key| sort_key(self.value(&key.expr)?, key)).collect()
    }

    fn dispatch(&mut self, written: &Written) -> Result<Expr> {
        match written {
            Written::Identifier(name) => self.identifier(name),
            Written::CompoundIdentifier(names) => self.name(names.iter().map(folded).collect()),
            Written::QualifiedWildcard(name, _) => self.row_of(name),
            Written::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            Written::Value(value) => self.literal(value),
            Written::TypedString(typed) => self.typed_literal(typed),
            Written::Interval(interval) => self.interval(interval),
            Written::Cast { kind: ast::CastKind::Cast | ast::CastKind::DoubleColon, expr, data_type, format: None } => {
                self.written_cast(expr, data_type)
            }
            Written::Collate { expr, collation } => check_collation(collation).and_then(|()| self.expression(expr)),
            Written::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => self.chain(op, written),
            Written::BinaryOp { left, op, right } => self.binary(left, op, right),
            Written::UnaryOp { op, expr } => self.unary(op, expr, written),
            Written::IsNull(value) => self.null_test(value, false),
            Written::IsNotNull(value) => self.null_test(value, true),
            Written::IsTrue(value) => self.truth_test("IS TRUE", value, Test::True, false),
            Written::IsNotTrue(value) => self.truth_test("IS NOT TRUE", value, Test::True, true),
            Written::IsFalse(value) => self.truth_test("IS FALSE", value, Test::False, false),
            Written::IsNotFalse(value) => self.truth_test("IS NOT FALSE", value, Test::False, true),
            Written::IsUnknown(value) => self.truth_test("IS UNKNOWN", value, Test::Null, false),
            Written::IsNotUnknown(value) => self.truth_test("IS NOT UNKNOWN", value, Test::Null, true),
            Written::IsDistinctFrom(left, right) => self.comparison(left, Comparison::Distinct, right),
            Written::IsNotDistinctFrom(left, right) => self.comparison(left, Comparison::NotDistinct, right),
            Written::Between { expr, negated, low, high } => self.between(expr, low, high, *negated),
            Written::InList { expr, list, negated } => self.in_list(expr, list, *negated),
            Written::InSubquery { expr, subquery, negated } => self.in_subquery(expr, subquery, *negated),
            Written::AnyOp { left, compare_op, right, .. } => self.quantified(left, compare_op, right, false),
            Written::AllOp { left, compare_op, right } => self.quantified(left, compare_op, right, true),
            Written::Like { negated, any, expr, pattern, escape_char } => {
                let op = if *negated { BinaryOperator::PGNotLikeMatch } else { BinaryOperator::PGLikeMatch };
                self.like(expr, &op, pattern, escape_char.as_deref(), *any)
            }
            Written::ILike { negated, any, expr, pattern, escape_char } => {
                let op = if *negated { BinaryOperator::PGNotILikeMatch } else { BinaryOperator::PGILikeMatch };
                self.like(expr, &op, pattern, escape_char.as_deref(), *any)
            }
            Written::SimilarTo { negated, expr, pattern, escape_char } => {
                self.similar(expr, pattern, escape_char.as_deref(), *negated)
            }
            Written::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Written::Array(array) => self.array(array, None),
            Written::Tuple(_) => self.operand(written).and_then(|row| self.typed_row(row)),
            Written::Function(function) => self.function(function, written),
            Written::Subquery(query) => self.scalar_subquery(query),
            Written::Exists { subquery, negated } => self.exists(subquery, *negated),
            other => self.special_syntax(other),
        }
    }

    fn identifier(&mut self, ident: &ast::Ident) -> Result<Expr> {
        let name = folded(ident);
        match name.as_str() {
            // PostgreSQL reserves these words, and the parser takes them for columns.
            "current_schema" | "current_role" if ident.quote_style.is_none() => self.call_by_name(&name, Vec::new()),
            _ => self.name(vec![name]),
        }
    }

    fn written_cast(&mut self, value: &Written, ty: &ast::DataType) -> Result<Expr> {
        let domain = self.domain(ty)?;
        let ty = domain.as_ref().map_or_else(|| self.data_type(ty), |domain| Ok(domain.base_type()))?;
        let value = match (bare(value), &ty) {
            (Written::Array(array), PgType::Array(_)) => self.array(array, Some(ty.innermost().0))?,
            (value, _) => self.expression(value)?,
        };
        // The literal of an array of a domain is read by the domain's input function, which cuts no text.
        let is_input = domain.is_some()
            && value.ty == PgType::Unknown
            && matches!(ty.innermost(), (PgType::Varchar(Some(_)) | PgType::Bpchar(Some(_)), 1..));
        let value = if is_input { self.assign_through_text(value, &ty)? } else { self.cast(value, &ty)? };
        self.constrained(value, domain.as_ref())
    }

    /// `a AND b AND c` as one expression, without recursion.
    fn chain(&mut self, op: &BinaryOperator, written: &Written) -> Result<Expr> {
        let is_and = *op == BinaryOperator::And;
        let (mut pending, mut operands) = (vec![written], Vec::new());
        while let Some(next) = pending.pop() {
            match bare(next) {
                Written::BinaryOp { left, op: own, right } if own == op => pending.extend([&**right, &**left]),
                operand => operands.push(self.condition(if is_and { "AND" } else { "OR" }, operand)?),
            }
        }
        Ok(if is_and { Expr::all(operands) } else { Expr::any(operands) })
    }

    fn truth_test(&mut self, name: &str, value: &Written, test: Test, negated: bool) -> Result<Expr> {
        Ok(self.condition(name, value)?.is(test, negated))
    }

    fn case(
        &mut self,
        operand: Option<&Written>,
        whens: &[ast::CaseWhen],
        otherwise: Option<&Written>,
    ) -> Result<Expr> {
        let operand = operand.map(|operand| self.value(operand)).transpose()?;
        let (mut tests, mut results) = (Vec::new(), Vec::new());
        for when in whens {
            tests.push(match operand {
                Some(_) => self.expression(&when.condition)?,
                None => self.condition("CASE/WHEN", &when.condition)?,
            });
            results.push(self.expression(&when.result)?);
        }
        let (operand, tests) = match operand {
            Some(operand) => self.case_operand(operand, tests)?,
            None => (None, tests),
        };
        // PostgreSQL looks at the type of ELSE first.
        results.insert(0, otherwise.map_or(Ok(Expr::null(PgType::Unknown)), |it| self.expression(it))?);
        let (mut results, ty) = self.unify("CASE", results)?;
        self.check_conditional("CASE", tests.iter().chain(&results))?;
        let otherwise = Some(results.remove(0)).filter(|_| otherwise.is_some());
        let branches = tests.into_iter().zip(results).collect();
        Ok(Expr::new(ty, ExprKind::Case(Box::new(Case { operand, branches, otherwise }))))
    }

    /// The operand and the values of a simple CASE in one type; or conditions, if they are not all compared in the same.
    fn case_operand(&mut self, operand: Expr, values: Vec<Expr>) -> Result<(Option<Expr>, Vec<Expr>)> {
        let mut values = self.texts_as_numbers([operand].into_iter().chain(values).collect())?;
        let operand = values.remove(0);
        let types = values.iter().map(|value| comparisons::compared_type(&operand.ty, "=", &value.ty));
        let types = types.collect::<Result<Vec<_>>>()?;
        // Each condition would compute a volatile operand again.
        let widest = tree::signatures::common_type(&types.iter().collect::<Vec<_>>()).ok();
        let widest = widest.filter(|_| operand.volatility() == tree::Volatility::Volatile);
        match types.first().filter(|first| types.iter().all(|ty| ty.same_as(first))).or(widest.as_ref()) {
            Some(ty) => {
                let values = values.into_iter().map(|value| self.convert(value, ty)).collect::<Result<_>>()?;
                Ok((Some(self.convert(operand, ty)?), values))
            }
            None => {
                let tests = values.into_iter().map(|value| self.compare(operand.clone(), Comparison::Eq, value));
                Ok((None, tests.collect::<Result<_>>()?))
            }
        }
    }
}

/// `expr` with the direction of a written key.
pub(crate) fn sort_key(expr: Expr, written: &ast::OrderByExpr) -> Result<SortKey> {
    let descending = match &written.options.sort {
        None | Some(ast::OrderBySort::Asc) => false,
        Some(ast::OrderBySort::Desc) => true,
        Some(ast::OrderBySort::Using(operator)) => match parts(operator).pop().unwrap_or_default().as_str() {
            "<" => false,
            ">" => true,
            other => {
                return Err(crate::errors::wrong_object(format!("operator {other} is not a valid ordering operator")));
            }
        },
    };
    Ok(SortKey { expr, descending, nulls_first: written.options.nulls_first.unwrap_or(descending) })
}

/// Text is always sorted by its bytes.
fn check_collation(collation: &ast::ObjectName) -> Result<()> {
    let name = collation.0.last().and_then(|part| part.as_ident()).map_or("", |name| &name.value);
    match name.to_ascii_lowercase().as_str() {
        "c" | "posix" | "ucs_basic" | "default" | "c.utf-8" | "c.utf8" => Ok(()),
        _ => {
            let message = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
            Err(Error::new(SqlState::UNDEFINED_OBJECT, message)
                .hint("Text is sorted by its bytes, as with COLLATE \"C\"."))
        }
    }
}
