//! Comparisons of values and of rows, BETWEEN, IN, and ANY and ALL of arrays.

use super::rows::{fields_of, is_constructor};
use crate::Binder;
use crate::coerce::{constant, with_dimensions};
use crate::errors::{self, no_operator, type_name};
use proto::Result;
use proto::budget::allowance;
use syntax::ast::{Expr as Written, ExprKind as Form, Quantified, SubLinkKind};
use tree::signatures::{common_type, resolve_operator};
use tree::{ArrayTest, Case, Comparison, Constant, Expr, ExprKind, Subquery, SubqueryKind, Test, Volatility};
use types::{PgType, split_array};

/// A comparison of rows copies fields of up to this many parts, so that a scan can use its conditions.
const COPIED_PARTS_MAX: usize = 256;
/// This is PostgreSQL's limit. Each field makes the expression deeper.
const ORDERED_FIELDS_MAX: usize = 1664;

pub(crate) fn comparison_of(symbol: &str) -> Option<Comparison> {
    use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    [Eq, NotEq, Lt, LtEq, Gt, GtEq].into_iter().find(|op| op.symbol() == symbol)
}

/// The type in which values of these types are compared. `symbol` names the operator in an error.
pub(crate) fn compared_type(left: &PgType, symbol: &str, right: &PgType) -> Result<PgType> {
    if let (named @ PgType::Row(_), other) | (other, named @ PgType::Row(_)) = (left, right)
        && (*other == PgType::Unknown || other.same_as(named))
    {
        return Ok(named.clone());
    }
    if let (Some(own), Some(other)) = (left.row_fields(), right.row_fields()) {
        if own.len() != other.len() {
            return Err(errors::mismatch("cannot compare record types with different numbers of columns"));
        }
        let field = |((name, a), (_, b)): (&(String, PgType), &(String, PgType))| {
            Ok((name.clone(), compared_type(a, symbol, b)?))
        };
        return own.iter().zip(other).map(field).collect::<Result<_>>().map(PgType::Composite);
    }
    // As an extension, a literal beside an object may be a name. PostgreSQL reads it as an oid.
    if let (PgType::Unknown, object) | (object, PgType::Unknown) = (left, right)
        && object.is_object()
    {
        return Ok(object.clone());
    }
    let missing = |why| no_operator(symbol, &[left, right], why);
    let resolved = resolve_operator("=", &[left, right]).map_err(missing)?;
    let types = resolved.arguments.iter().map(|(_, ty)| ty).collect::<Vec<_>>();
    common_type(&types).map_err(|_| missing(tree::signatures::Unresolved::NoMatch))
}

/// Whether it is a constant date that no timestamp can hold. The day of a timestamp decides a comparison with it.
fn is_beyond_timestamps(value: &Expr) -> bool {
    const TIMESTAMP_YEAR_MAX: u32 = 294_247;
    let (PgType::Date, Some(Constant::Text(text))) = (&value.ty, value.as_constant()) else { return false };
    text.split_once('-').is_some_and(|(year, _)| year.parse::<u32>().is_ok_and(|year| year > TIMESTAMP_YEAR_MAX))
}

impl Binder<'_> {
    pub(super) fn comparison(&mut self, left: &Written, op: Comparison, right: &Written) -> Result<Expr> {
        let left = self.operand(left)?;
        let right = match (&left.kind, &right.kind) {
            (ExprKind::Row { fields, .. }, Form::SubLink { kind: SubLinkKind::Scalar, query })
                if is_constructor(&left) =>
            {
                self.row_subquery(query, fields.len())?
            }
            _ => self.operand(right)?,
        };
        let (left, right) = match op {
            Comparison::Distinct | Comparison::NotDistinct if self.has_user_operator(&left.ty, "=", &right.ty)? => {
                (left, right)
            }
            Comparison::Distinct | Comparison::NotDistinct => self.text_as_number(left, right)?,
            _ => return self.operator(op.symbol(), vec![left, right]),
        };
        self.compare(left, op, right)
    }

    pub(crate) fn compare(&mut self, left: Expr, op: Comparison, right: Expr) -> Result<Expr> {
        let Some(chosen) = self.user_operator(None, op.symbol(), &[&left.ty, &right.ty])? else {
            return self.builtin_compare(left, op, right);
        };
        let result = self.apply_user_operator(chosen, op.symbol(), vec![left.clone(), right.clone()])?;
        let result = self.argument_of("a comparison", result, &PgType::Bool)?;
        if !matches!(op, Comparison::Distinct | Comparison::NotDistinct) {
            return Ok(result);
        }
        let nulls = vec![self.typed(left)?.is(Test::Null, false), self.typed(right)?.is(Test::Null, false)];
        let branches = vec![(Expr::any(nulls.clone()), Expr::all(nulls))];
        let same = Expr::condition(ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: Some(result) })));
        Ok(if op == Comparison::Distinct { same.negated() } else { same })
    }

    pub(super) fn builtin_compare(&mut self, left: Expr, op: Comparison, right: Expr) -> Result<Expr> {
        if is_constructor(&left) && is_constructor(&right) {
            return self.compare_fields(fields_of(left), op, fields_of(right));
        }
        self.compare_values(left, op, right)
    }

    /// A row constructor within another one is compared as a single value, in which two NULLs are equal.
    fn compare_field(&mut self, left: Expr, op: Comparison, right: Expr) -> Result<Expr> {
        match is_constructor(&left) && is_constructor(&right) {
            true => self.compare_values(left, op, right),
            false => self.compare(left, op, right),
        }
    }

    fn compare_values(&mut self, left: Expr, op: Comparison, right: Expr) -> Result<Expr> {
        let ty = compared_type(&left.ty, op.symbol(), &right.ty)?;
        let (left, right, ty) = match is_beyond_timestamps(&left) || is_beyond_timestamps(&right) {
            true => (self.cast(left, &PgType::Date)?, self.cast(right, &PgType::Date)?, PgType::Date),
            false => (left, right, ty),
        };
        let (left, right) = (Box::new(self.convert(left, &ty)?), Box::new(self.convert(right, &ty)?));
        Ok(Expr::condition(ExprKind::Compare { left, op, right }))
    }

    /// `(a, b) = (c, d)` compares each pair, and `(a, b) < (c, d)` the first pair that differs.
    fn compare_fields(&mut self, left: Vec<Expr>, op: Comparison, right: Vec<Expr>) -> Result<Expr> {
        if left.len() != right.len() {
            return Err(errors::syntax("unequal number of entries in row expressions"));
        }
        if left.is_empty() {
            return Err(
                errors::not_allowed("cannot compare rows of zero length").hint("Give each row at least one field.")
            );
        }
        let pairs = left.into_iter().zip(right);
        let strict = match op {
            Comparison::Lt | Comparison::LtEq => Comparison::Lt,
            Comparison::Gt | Comparison::GtEq => Comparison::Gt,
            _ => {
                let each = pairs.map(|(a, b)| self.compare_field(a, op, b)).collect::<Result<Vec<_>>>()?;
                let must_all_hold = matches!(op, Comparison::Eq | Comparison::NotDistinct);
                return Ok(if must_all_hold { Expr::all(each) } else { Expr::any(each) });
            }
        };
        if pairs.len() > ORDERED_FIELDS_MAX {
            let message = format!("ROW expressions can have at most {ORDERED_FIELDS_MAX} entries");
            return Err(proto::Error::new(proto::SqlState::TOO_MANY_COLUMNS, message));
        }
        let mut rest = None;
        for (a, b) in pairs.rev() {
            rest = Some(match rest {
                None => self.compare_field(a, op, b)?,
                Some(rest) if self.needs_three_way(&a, strict, &b)? => self.three_way(a, strict, b, rest)?,
                Some(rest) if a.volatility().max(b.volatility()) == Volatility::Volatile => {
                    self.compare_once(a, strict, b, rest)?
                }
                Some(rest) => {
                    let decides = self.compare_field(a.clone(), strict, b.clone())?;
                    Expr::any(vec![decides, Expr::all(vec![self.compare_field(a, Comparison::Eq, b)?, rest])])
                }
            });
        }
        Ok(rest.expect("there is a pair"))
    }

    /// Whether the fields are too large to be copied, and built-in operators compare them.
    fn needs_three_way(&self, a: &Expr, strict: Comparison, b: &Expr) -> Result<bool> {
        let mut parts_count = 0;
        for field in [a, b] {
            field.visit(&mut |_| parts_count += 1);
        }
        Ok(parts_count > COPIED_PARTS_MAX
            && ![a, b].iter().any(|field| field.ty.has_fields() || is_beyond_timestamps(field))
            && !self.has_user_operator(&a.ty, strict.symbol(), &b.ty)?
            && !self.has_user_operator(&a.ty, "=", &b.ty)?)
    }

    /// As `compare_once`, with a single mention of each field.
    fn three_way(&mut self, a: Expr, strict: Comparison, b: Expr, rest: Expr) -> Result<Expr> {
        let ty = compared_type(&a.ty, strict.symbol(), &b.ty)?;
        let fields = vec![self.convert(a, &ty)?, self.convert(b, &ty)?];
        let order = self.builtin_call("three_way_compare", fields)?;
        let results = [Expr::boolean(strict == Comparison::Lt), rest, Expr::boolean(strict == Comparison::Gt)];
        let branches = (-1..).map(|sign| Expr::integer(PgType::Int4, sign)).zip(results).collect();
        let operand = Some(Expr::new(order.ty, ExprKind::Call(order.call)));
        Ok(Expr::condition(ExprKind::Case(Box::new(Case { operand, branches, otherwise: None }))))
    }

    /// `a < b OR (a = b AND rest)`, or the same with `>`, where `rest` chooses a single comparison.
    fn compare_once(&mut self, a: Expr, strict: Comparison, b: Expr, rest: Expr) -> Result<Expr> {
        let or_equal = if strict == Comparison::Lt { Comparison::LtEq } else { Comparison::GtEq };
        let branches = vec![
            (Expr::boolean(true), self.compare_field(a.clone(), or_equal, b.clone())?),
            (Expr::boolean(false), self.compare_field(a.clone(), strict, b.clone())?),
        ];
        let (a, b) = match a.volatility() {
            Volatility::Volatile => (self.nullif(a, b.clone())?, b),
            _ => (a.clone(), self.nullif(b, a)?),
        };
        let otherwise = Some(self.compare_field(a, strict, b)?);
        Ok(Expr::condition(ExprKind::Case(Box::new(Case { operand: Some(rest), branches, otherwise }))))
    }

    pub(super) fn between(
        &mut self,
        value: &Written,
        [low, high]: [&Written; 2],
        symmetric: bool,
        negated: bool,
    ) -> Result<Expr> {
        let value = self.operand(value)?;
        let (low, high) = (self.operand(low)?, self.operand(high)?);
        let mut operands = vec![value, low, high];
        if !self.meets_user_operator(&operands[0], Comparison::GtEq, &operands[1..]) {
            operands = self.texts_as_numbers(operands)?;
        }
        let (value, mut orders) = (operands.remove(0), vec![(operands.remove(0), operands.remove(0))]);
        if symmetric {
            orders.push((orders[0].1.clone(), orders[0].0.clone()));
        }
        let mut within = Vec::new();
        for (low, high) in orders {
            let above = self.compare(value.clone(), Comparison::GtEq, low)?;
            within.push(Expr::all(vec![above, self.compare(value.clone(), Comparison::LtEq, high)?]));
        }
        Ok(if negated { Expr::any(within).negated() } else { Expr::any(within) })
    }

    /// As in PostgreSQL, several items that read no column are first brought to one type with the value.
    pub(super) fn in_list(&mut self, value: &Written, list: &[Written], negated: bool) -> Result<Expr> {
        let op = if negated { Comparison::NotEq } else { Comparison::Eq };
        let value = self.operand(value)?;
        let items = list.iter().map(|item| self.operand(item)).collect::<Result<Vec<_>>>()?;
        if self.meets_user_operator(&value, op, &items) {
            let tests = items.into_iter().map(|item| self.compare(value.clone(), op, item));
            return tests.collect::<Result<_>>().map(if negated { Expr::all } else { Expr::any });
        }
        let mut items = self.texts_as_numbers([value].into_iter().chain(items).collect())?;
        let value = items.remove(0);
        let is_fixed = |item: &Expr| item.as_constant().is_some() || self.roles_read([item], self.depth()).is_empty();
        let (mut fixed, mut others): (Vec<_>, Vec<_>) = items.into_iter().partition(is_fixed);
        let common = common_type(&[&value].into_iter().chain(&fixed).map(|it| &it.ty).collect::<Vec<_>>());
        let mut tests = Vec::new();
        match common {
            Ok(ty) if fixed.len() > 1 && !matches!(ty, PgType::Composite(_) | PgType::Row(_) | PgType::Array(_)) => {
                let items = fixed.into_iter().map(|item| self.convert(item, &ty)).collect::<Result<_>>()?;
                tests.push(self.among(value.clone(), items, &ty, negated)?);
            }
            _ => {
                fixed.append(&mut others);
                others = fixed;
            }
        }
        for item in others {
            tests.push(self.compare(value.clone(), op, item)?);
        }
        Ok(if negated { Expr::all(tests) } else { Expr::any(tests) })
    }

    /// Whether a user's operator compares the value with one of the typed items. Our own conversions must not come before it.
    fn meets_user_operator(&self, value: &Expr, op: Comparison, items: &[Expr]) -> bool {
        let types = items.chunk_by(|a, b| a.ty == b.ty).map(|run| &run[0].ty);
        types
            .filter(|ty| **ty != PgType::Unknown)
            .any(|ty| self.has_user_operator(&value.ty, op.symbol(), ty).unwrap_or(true))
    }

    /// `value IN (items)`, where the items are of `item_type`.
    fn among(&mut self, value: Expr, items: Vec<Expr>, item_type: &PgType, negated: bool) -> Result<Expr> {
        let symbol = if negated { "<>" } else { "=" };
        if self.has_user_operator(&value.ty, symbol, item_type)? {
            return self.against_each(value, symbol, items, item_type, negated);
        }
        let ty = compared_type(&value.ty, symbol, item_type)?;
        let items = items.into_iter().map(|item| self.convert(item, &ty)).collect::<Result<_>>()?;
        Ok(Expr::condition(ExprKind::InList { value: Box::new(self.convert(value, &ty)?), items, negated }))
    }

    /// The schema that is written with the operator, if it has a user's operator with that symbol.
    pub(super) fn schema_of_operator(&self, test: &Quantified) -> Result<Option<String>> {
        let Some(schema) = test.schema.as_ref().map(|schema| schema.folded()) else { return Ok(None) };
        let is_own = !self.environment.operators(Some(schema.as_str()), &test.op)?.is_empty();
        Ok(is_own.then_some(schema))
    }

    pub(super) fn against_array(&mut self, test: &Quantified, array: &Written) -> Result<Expr> {
        let schema = self.schema_of_operator(test)?;
        match &array.kind {
            // As an extension, untyped elements take the type of the value.
            Form::ArrayExpr(items)
                if schema.is_none() && items.iter().all(|item| self.is_untyped(item)) && !items.is_empty() =>
            {
                let (value, items) = (self.expression(&test.left)?, self.expressions(items)?);
                // PostgreSQL takes them for texts, which it can compare with a `citext`.
                if value.ty == PgType::Citext {
                    let texts = items.into_iter().map(|item| self.typed(item)).collect::<Result<_>>()?;
                    return self.against_each(value, &test.op, texts, &PgType::Text, test.all);
                }
                self.against_each(value, &test.op, items, &PgType::Unknown, test.all)
            }
            _ => {
                let (array, value) = (self.expression(array)?, self.expression(&test.left)?);
                self.against_elements(value, schema.as_deref(), &test.op, array, test.all)
            }
        }
    }

    pub(crate) fn against_elements(
        &mut self,
        value: Expr,
        schema: Option<&str>,
        symbol: &str,
        array: Expr,
        all: bool,
    ) -> Result<Expr> {
        let array = self.vector_as_array(array)?;
        let element = match &array.ty {
            PgType::Array(_) | PgType::Unknown => array.ty.innermost().0,
            _ => return Err(errors::wrong_object("op ANY/ALL (array) requires array on right side")),
        };
        if let Some(chosen) = self.user_operator(schema, symbol, &[&value.ty, element])? {
            return match elements_of(&array)?.filter(|_| schema.is_none()) {
                Some(items) => self.against_each(value, symbol, items, element, all),
                None => self.apply_to_elements(chosen, symbol, [value, array], all),
            };
        }
        let (test, value_type, element) = element_test(&value.ty, symbol, element)?;
        if let PgType::Array(_) = element {
            let message = format!("could not find array type for data type {}", type_name(&element));
            return Err(proto::Error::new(proto::SqlState::UNDEFINED_OBJECT, message));
        }
        // `= ANY (ARRAY(SELECT …))` is IN. As a join it costs the sum of both sides, and not their product.
        if let (ArrayTest::Compare(op @ Comparison::Eq), false, ExprKind::Subquery(rows)) = (&test, all, &array.kind)
            && matches!(rows.kind, SubqueryKind::Array)
            && array.ty.innermost().1 == 1
            && !element.unpacked().has_fields()
        {
            let kind = SubqueryKind::Quantified { values: vec![self.convert(value, &value_type)?], op: *op, all };
            let query = self.with_types(rows.query.clone(), &[element])?;
            return Ok(Expr::condition(ExprKind::Subquery(Box::new(Subquery { kind, query }))));
        }
        let array_type = with_dimensions(&PgType::Array(Box::new(element)), array.ty.innermost().1);
        let array = if array.ty == PgType::Unknown { self.convert(array, &array_type)? } else { array };
        if let Some(items) = elements_of(&array)? {
            return self.against_each(value, symbol, items, array.ty.innermost().0, all);
        }
        let array_type = with_dimensions(&array_type, array.ty.innermost().1);
        let (value, array) = (Box::new(self.convert(value, &value_type)?), Box::new(self.convert(array, &array_type)?));
        Ok(Expr::condition(ExprKind::Quantified { value, op: test, all, array }))
    }

    fn is_untyped(&mut self, written: &Written) -> bool {
        matches!(written.kind, Form::Const(_) | Form::ParamRef(_))
            && self.expression(written).is_ok_and(|value| value.ty == PgType::Unknown)
    }

    /// ANY or ALL over elements that are known one by one, so that a scan can use them.
    fn against_each(&mut self, value: Expr, symbol: &str, items: Vec<Expr>, ty: &PgType, all: bool) -> Result<Expr> {
        // Each test would compute the value again.
        if value.volatility() == Volatility::Volatile {
            if let Some(chosen) = self.user_operator(None, symbol, &[&value.ty, ty])? {
                let items =
                    items.into_iter().map(|item| self.convert(item, chosen.right_type())).collect::<Result<_>>()?;
                let array = Expr::new(PgType::Array(Box::new(chosen.right_type().clone())), ExprKind::Array(items));
                return self.apply_to_elements(chosen, symbol, [value, array], all);
            }
            let (op, value_type, element) = element_test(&value.ty, symbol, ty)?;
            let items = items.into_iter().map(|item| self.convert(item, &element)).collect::<Result<_>>()?;
            let array = Box::new(Expr::new(PgType::Array(Box::new(element)), ExprKind::Array(items)));
            let value = Box::new(self.convert(value, &value_type)?);
            return Ok(Expr::condition(ExprKind::Quantified { value, op, all, array }));
        }
        if self.has_user_operator(&value.ty, symbol, ty)? {
            let tests = items.into_iter().map(|item| {
                let test = self.operator(symbol, vec![value.clone(), item])?;
                self.argument_of("ANY or ALL", test, &PgType::Bool)
            });
            return tests.collect::<Result<_>>().map(if all { Expr::all } else { Expr::any });
        }
        if items.is_empty() {
            self.convert(value, ty)?;
            return Ok(Expr::boolean(all));
        }
        let tests = match (comparison_of(symbol), all) {
            (Some(Comparison::Eq), false) | (Some(Comparison::NotEq), true) => {
                return self.among(value, items, ty, all);
            }
            (Some(op), _) => items.into_iter().map(|item| self.compare(value.clone(), op, item)).collect::<Result<_>>(),
            (None, _) => {
                element_test(&value.ty, symbol, ty)?;
                items.into_iter().map(|item| self.operator(symbol, vec![value.clone(), item])).collect()
            }
        };
        Ok(if all { Expr::all(tests?) } else { Expr::any(tests?) })
    }
}

/// The test, and the types that it takes the value and an element in.
fn element_test(value: &PgType, symbol: &str, element: &PgType) -> Result<(ArrayTest, PgType, PgType)> {
    if let Some(op) = comparison_of(symbol) {
        let ty = compared_type(value, op.symbol(), element)?.without_modifiers();
        return Ok((ArrayTest::Compare(op), ty.clone(), ty));
    }
    let resolved =
        resolve_operator(symbol, &[value, element]).map_err(|why| no_operator(symbol, &[value, element], why))?;
    match (&resolved.result, &resolved.arguments[..]) {
        (PgType::Bool, [(_, value), (_, element)]) => {
            Ok((ArrayTest::Operator(resolved.function), value.clone(), element.without_modifiers()))
        }
        _ => Err(errors::wrong_object("op ANY/ALL (array) requires operator to yield boolean")),
    }
}

/// The elements of a constant or constructed array of one dimension.
fn elements_of(array: &Expr) -> Result<Option<Vec<Expr>>> {
    let (element, 1) = array.ty.innermost() else { return Ok(None) };
    Ok(match &array.kind {
        ExprKind::Array(elements) => Some(elements.clone()),
        ExprKind::Constant(Constant::Text(text)) => {
            let item = |text: Option<String>| match text {
                Some(text) => constant(element.clone(), text),
                None => Expr::null(element.clone()),
            };
            let texts = split_array(text, element)?;
            allowance::require(texts.len() * Expr::BYTES);
            Some(texts.into_iter().map(item).collect())
        }
        _ => None,
    })
}
