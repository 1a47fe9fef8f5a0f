//! Expressions. This file has the dispatch and the simple forms. `literals`, `operators`, `comparisons`, `arrays`, `rows`
//! and `subqueries` have theirs; `calls` has functions, with `aggregates`, `windows` and the `special` forms of SQL.
//! `zero_based` has the subscripts of `TG_ARGV`.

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
mod text_search;
mod windows;
mod zero_based;

use crate::Binder;
use proto::{Error, Result};
use syntax::ast::{self, BoolOp, CastForm, Expr as Written, ExprKind as Form, SubLinkKind, Truth};
use tree::{Case, Comparison, Expr, ExprKind, SortKey, Test};
use types::PgType;

pub(crate) use calls::{BoundCall, Called, FUNCTION_SCHEMAS, Given, described, populates, signature_arguments};
pub(crate) use comparisons::{compared_type, comparison_of};
pub(crate) use literals::{signed_number, whole_number};
pub(crate) use rows::{constructed, fields_of, is_expanded};
pub(crate) use special::{is_special, type_called};

impl Binder<'_> {
    /// The type of the result is `unknown` for an untyped literal, NULL, or a parameter that has no type yet.
    pub(crate) fn expression(&mut self, written: &Written) -> Result<Expr> {
        proto::budget::allowance::checkpoint();
        let value = self.dispatch(written).map_err(|error| self.located(error, written))?;
        self.collations.note_type(&value.ty);
        Ok(value)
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

    pub(crate) fn sort_keys(&mut self, written: &[ast::SortBy]) -> Result<Vec<SortKey>> {
        written.iter().map(|key| sort_key(self.value(&key.expr)?, key)).collect()
    }

    fn dispatch(&mut self, written: &Written) -> Result<Expr> {
        match &written.kind {
            Form::Const(constant) => self.literal(constant),
            Form::ParamRef(number) => self.parameter(*number as usize),
            Form::ColumnRef(name) => self.column_ref(name),
            Form::Star(Some(relation)) => self.row_of(relation),
            Form::Indirection { arg, path } => self.indirection(arg, path),
            Form::Op { schema: Some(schema), left, op, right } => self.operator_of(schema, op, &[left, right]),
            Form::PrefixOp { schema: Some(schema), op, arg } => self.operator_of(schema, op, &[arg]),
            Form::Op { left, op, right, .. } => self.binary(left, op, right),
            Form::PrefixOp { op, arg, .. } => self.unary(op, arg, written),
            Form::OpQuantified { test, array } => self.against_array(test, array),
            Form::BoolExpr { op, .. } => self.chain(*op, written),
            Form::Not(arg) => Ok(self.condition("NOT", arg)?.negated()),
            Form::NullTest { arg, negated } => self.null_test(arg, *negated),
            Form::BooleanTest { arg, test, negated } => self.truth_test(arg, *test, *negated),
            Form::Distinct { left, right, negated: false } => self.comparison(left, Comparison::Distinct, right),
            Form::Distinct { left, right, negated: true } => self.comparison(left, Comparison::NotDistinct, right),
            Form::Between { arg, low, high, symmetric, negated } => {
                self.between(arg, [low, high], *symmetric, *negated)
            }
            Form::In { arg, list, negated } => self.in_list(arg, list, *negated),
            Form::Like { arg, kind, pattern, escape, negated } => {
                self.like(arg, *kind, pattern, escape.as_deref(), *negated)
            }
            Form::Overlaps { left, right } => self.overlaps(left, right),
            Form::TypeCast { arg, type_name, form: CastForm::Try } => self.try_cast(arg, type_name),
            Form::TypeCast { arg, type_name, .. } => self.written_cast(arg, type_name),
            Form::CollateClause { arg, collation } => {
                self.expression(arg).and_then(|value| self.collated(value, collation))
            }
            Form::CaseExpr { arg, whens, otherwise } => self.case(arg.as_deref(), whens, otherwise.as_deref()),
            Form::ArrayExpr(elements) => self.array(elements, None),
            Form::RowExpr { .. } => self.operand(written).and_then(|row| self.typed_row(row)),
            Form::FuncCall(call) => self.function(call),
            Form::SqlValueFunction(name) => self.call_by_name(name, Vec::new()),
            Form::SubLink { kind: SubLinkKind::Scalar, query } => self.scalar_subquery(query),
            Form::SubLink { kind: SubLinkKind::Exists, query } => self.exists(query),
            Form::SubLink { kind: SubLinkKind::Array, query } => self.array_subquery(query),
            Form::SubLink { kind: SubLinkKind::Quantified(test), query } => self.quantified_subquery(test, query),
            // As an extension, it names a column where no value is assigned.
            Form::SetToDefault => self.name(vec!["default".to_owned()]),
            Form::Star(None) | Form::CurrentOfExpr(_) => Err(Error::internal(format!("{written} is no value"))),
        }
    }

    fn written_cast(&mut self, value: &Written, ty: &ast::TypeName) -> Result<Expr> {
        let domain = self.domain(ty)?;
        let ty = domain.as_ref().map_or_else(|| self.data_type(ty), |domain| Ok(domain.base_type()))?;
        let value = match (&value.kind, &ty) {
            (Form::ArrayExpr(array), PgType::Array(_)) => self.array(array, Some(ty.innermost().0))?,
            _ => self.expression_for(value, &ty)?,
        };
        // A stored call of a polymorphic function is printed with this cast, and must not gain one with each dump.
        if let (ExprKind::Checked(_, Some(own)), Some(domain)) = (&value.kind, &domain)
            && *own == domain.reference()
        {
            return Ok(value);
        }
        // The literal of an array of a domain is read by the domain's input function, which cuts no text.
        let is_input = domain.is_some()
            && value.ty == PgType::Unknown
            && matches!(ty.innermost(), (PgType::Varchar(Some(_)) | PgType::Bpchar(Some(_)), 1..));
        let value = if is_input { self.assign_through_text(value, &ty)? } else { self.cast(value, &ty)? };
        match domain {
            None => Ok(self.without_domain(value, tree::Coercion::Explicit)),
            Some(domain) if self.has_domain(&value, Some(domain.reference())) => Ok(value),
            Some(domain) => self.constrained(value, Some(&domain)),
        }
    }

    /// `a AND (b AND c)` is one expression.
    fn chain(&mut self, op: BoolOp, written: &Written) -> Result<Expr> {
        let is_and = op == BoolOp::And;
        let (mut pending, mut operands) = (vec![written], Vec::new());
        while let Some(next) = pending.pop() {
            match &next.kind {
                Form::BoolExpr { op: own, args } if *own == op => pending.extend(args.iter().rev()),
                _ => operands.push(self.condition(if is_and { "AND" } else { "OR" }, next)?),
            }
        }
        Ok(if is_and { Expr::all(operands) } else { Expr::any(operands) })
    }

    fn truth_test(&mut self, value: &Written, truth: Truth, negated: bool) -> Result<Expr> {
        let test = match truth {
            Truth::True => Test::True,
            Truth::False => Test::False,
            Truth::Unknown => Test::Null,
        };
        Ok(self.condition(&format!("IS {}{truth}", if negated { "NOT " } else { "" }), value)?.is(test, negated))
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
        if values.iter().any(|value| self.has_user_operator(&operand.ty, "=", &value.ty).unwrap_or(true)) {
            let equal = values.into_iter().map(|value| self.compare(operand.clone(), Comparison::Eq, value));
            return Ok((None, equal.collect::<Result<_>>()?));
        }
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
pub(crate) fn sort_key(expr: Expr, written: &ast::SortBy) -> Result<SortKey> {
    let descending = match &written.direction {
        None | Some(ast::SortByDir::Asc) => false,
        Some(ast::SortByDir::Desc) => true,
        Some(ast::SortByDir::Using(operator)) => match operator.as_str() {
            "<" => false,
            ">" => true,
            other => {
                return Err(crate::errors::wrong_object(format!("operator {other} is not a valid ordering operator")));
            }
        },
    };
    Ok(SortKey { expr, descending, nulls_first: written.nulls_first.unwrap_or(descending) })
}
