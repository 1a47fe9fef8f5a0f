//! What a filter requires of the parts of indexes. The store has the plain comparisons of columns already, as ordinary predicates.

use super::Indexes;
use super::matching::{Inputs, are_alike};
use super::recipe::{Form, Recipe};
use super::terms::contained_member;
use crate::conditions::{Expr, listed, operands, prefixed};
use crate::fragment::comparisons::{compared, scalar, subquery_value, united};
use arrow::array::{ArrayRef, BooleanArray};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, IsNotNullExpr, IsNullExpr, Literal, NotExpr};
use proto::{ColumnId, ColumnPredicate, IndexCondition, KeyPart, PredicateKind};
use std::sync::Arc;

impl Indexes {
    /// What `condition` adds to the `known` predicates of a scan.
    pub fn predicate(
        &self,
        condition: &Expr,
        inputs: Inputs<'_>,
        known: &[ColumnPredicate],
    ) -> Option<ColumnPredicate> {
        (!self.keys.is_empty()).then_some(())?;
        let found = Search { indexes: self, inputs, known, orders_equalities: false }.conjunction(condition);
        let kind = (!found.is_empty()).then(|| PredicateKind::Indexed(Arc::new(IndexCondition::All(found))))?;
        Some(ColumnPredicate { column: ColumnId::ROW, kind })
    }
}

/// What a term says about one value.
enum Test {
    /// It is `<`, `<=`, `>` or `>=` the only constant.
    Beyond(Operator, ArrayRef),
    OneOf(ArrayRef),
    /// It is a text in this range.
    Prefixed(PredicateKind),
    Null,
    NotNull,
}

#[derive(Clone, Copy)]
struct Search<'a> {
    indexes: &'a Indexes,
    inputs: Inputs<'a>,
    /// Their columns need no further lists or ranges.
    known: &'a [ColumnPredicate],
    /// An equality is also looked up in the keys that only order, such as those of collations.
    orders_equalities: bool,
}

/// Each method returns conditions that all hold if its expression is true.
impl Search<'_> {
    fn conjunction(self, condition: &Expr) -> Vec<IndexCondition> {
        let terms = operands(condition, Operator::And).into_iter();
        let each = terms.flat_map(|term| match &operands(term, Operator::Or)[..] {
            [only] => self.term(only),
            alternatives => self.disjunction(alternatives),
        });
        each.collect()
    }

    fn disjunction(self, alternatives: &[&Expr]) -> Vec<IndexCondition> {
        // `(a, b) > (1, 2)` has become `a > 1 OR a = 1 AND b > 2`. An index reads that in order as `a >= 1`.
        let is_page = matches!(test_of(alternatives[0]), Some((_, Test::Beyond(..))));
        let inner = Search { known: &[], orders_equalities: is_page, ..self };
        let branches = alternatives.iter().map(|term| Some(inner.conjunction(term)).filter(|all| !all.is_empty()));
        let Some(branches) = branches.collect::<Option<Vec<_>>>() else { return Vec::new() };

        let common = branches[0].iter().filter_map(|condition| match condition {
            IndexCondition::Is(part @ (KeyPart::Column(_) | KeyPart::Value(_)), _) => {
                let kinds = branches.iter().map(|branch| kinds_of(part, branch)).collect::<Vec<_>>();
                Some((part.clone(), united(&kinds)?))
            }
            _ => None,
        });
        let common = common.collect::<Vec<_>>();
        let is_single = branches.iter().all(|branch| branch.len() == 1);
        let says_all = common.iter().any(|(_, kind)| is_page || (is_single && kind.keys().is_some()));
        // The scan has these as `PredicateKind::AnyOf`.
        let is_list =
            |it: &IndexCondition| matches!(it, IndexCondition::Is(KeyPart::Column(_), PredicateKind::OneOf(_)));
        let is_known = !self.known.is_empty() && branches.iter().flatten().all(is_list);

        let common = common.into_iter().filter(|(part, _)| !matches!(part, KeyPart::Column(id) if self.knows(*id)));
        let mut found = common.map(|(part, kind)| IndexCondition::Is(part, kind)).collect::<Vec<_>>();
        if !says_all && !is_known {
            found.push(IndexCondition::Any(branches.into_iter().map(IndexCondition::All).collect()));
        }
        found
    }

    fn term(self, term: &Expr) -> Vec<IndexCondition> {
        let (test, mut found) = (test_of(term), Vec::new());
        found.extend(test.as_ref().and_then(|(value, test)| self.of_column(value, test)));
        for recipe in &self.indexes.recipes {
            found.extend(match &recipe.form {
                Form::Terms(terms) => terms.required(term, recipe, self.inputs),
                Form::Sorted(_) => (test.as_ref().and_then(|(value, test)| self.of_recipe(recipe, value, test)))
                    .or_else(|| contained_member(term, recipe, self.inputs)),
            });
        }
        found
    }

    fn of_column(self, value: &Expr, test: &Test) -> Option<IndexCondition> {
        let (id, field) = self.inputs.column(self.inputs.bare(value))?;
        let is_fit = test.constants().is_none_or(|constants| are_alike(field.data_type(), constants.data_type()));
        let is_new = matches!(test, Test::Null) || !self.knows(id);
        (is_fit && is_new && self.indexes.has_column(id)).then_some(())?;
        test.condition(&KeyPart::Column(id), |constants| Some(Arc::clone(constants)))
    }

    fn of_recipe(self, recipe: &Recipe, value: &Expr, test: &Test) -> Option<IndexCondition> {
        let is_key = |ty: &DataType| recipe.is_key(value, ty, self.inputs);
        // Another part is the better one for an item that has a collation, or that is stored as it is compared.
        let is_item = || {
            let is_stored = self.inputs.column(value).is_some_and(|(id, _)| self.indexes.has_column(id));
            (self.orders_equalities || !(is_stored || recipe.is_collated())) && recipe.is_value(value, self.inputs)
        };
        match test {
            Test::Beyond(_, keys) | Test::OneOf(keys) if is_key(keys.data_type()) => {
                test.condition(&recipe.part, |keys| recipe.kept(keys))
            }
            Test::Prefixed(_) if !recipe.is_collated() && is_key(&DataType::Utf8) => {
                test.condition(&recipe.part, |_| None)
            }
            // Only a type without a key for equality is compared bare.
            Test::OneOf(_) if is_item() => {
                test.condition(&recipe.part, |constants| recipe.kept(&recipe.keys_of(constants)?))
            }
            Test::Null if is_item() => test.condition(&recipe.part, |_| None),
            Test::NotNull if recipe.is_value(value, self.inputs) => test.condition(&recipe.part, |_| None),
            _ => None,
        }
    }

    fn knows(self, column: ColumnId) -> bool {
        let is_searched = |kind: &PredicateKind| matches!(kind, PredicateKind::Range { .. } | PredicateKind::OneOf(_));
        self.known.iter().any(|known| known.column == column && is_searched(&known.kind))
    }
}

impl Test {
    fn constants(&self) -> Option<&ArrayRef> {
        if let Test::Beyond(_, constants) | Test::OneOf(constants) = self { Some(constants) } else { None }
    }

    /// `kept` gives the constants as the index has them.
    fn condition(&self, part: &KeyPart, kept: impl Fn(&ArrayRef) -> Option<ArrayRef>) -> Option<IndexCondition> {
        let kind = match self {
            Test::Beyond(operator, constant) => {
                let end = ScalarValue::try_from_array(&kept(constant)?, 0).ok()?;
                compared(*operator, scalar(&end, &end.data_type())?)?
            }
            Test::OneOf(constants) => PredicateKind::covering(&kept(constants)?, usize::MAX)?,
            Test::Prefixed(range) => range.clone(),
            Test::NotNull => PredicateKind::Range { min: None, max: None },
            Test::Null => return Some(IndexCondition::IsNull(part.clone())),
        };
        Some(IndexCondition::Is(part.clone(), kind))
    }
}

/// The value that a term is about, and what it says of it. Any other term is a value that must be true.
fn test_of(term: &Expr) -> Option<(&Expr, Test)> {
    use Operator::{Eq, Gt, GtEq, IsNotDistinctFrom, Lt, LtEq};
    let truth = |value: bool| Test::OneOf(Arc::new(BooleanArray::from(vec![value])));
    if let Some(both) = term.downcast_ref::<BinaryExpr>() {
        let (value, operator, constant) = match known_value(both.left()) {
            Some(constant) => (both.right(), both.op().swap()?, constant),
            None => (both.left(), *both.op(), known_value(both.right())?),
        };
        return match operator {
            IsNotDistinctFrom if constant.is_null() => Some((value, Test::Null)),
            Eq | IsNotDistinctFrom => Some((value, Test::OneOf(constant.to_array().ok()?))),
            Lt | LtEq | Gt | GtEq => Some((value, Test::Beyond(operator, constant.to_array().ok()?))),
            _ => None,
        };
    }
    Some(if let Some(test) = term.downcast_ref::<IsNullExpr>() {
        (test.arg(), Test::Null)
    } else if let Some(test) = term.downcast_ref::<IsNotNullExpr>() {
        (test.arg(), Test::NotNull)
    } else if let Some(negation) = term.downcast_ref::<NotExpr>() {
        (negation.arg(), truth(false))
    } else if let Some((value, constants)) = listed(term) {
        (value, Test::OneOf(constants))
    } else if let Some((value, range)) = prefixed(term) {
        (value, Test::Prefixed(range))
    } else {
        (term, truth(true))
    })
}

/// That of a constant, or of a subquery that has run.
pub(super) fn known_value(expr: &Expr) -> Option<ScalarValue> {
    expr.downcast_ref::<Literal>().map(|constant| constant.value().clone()).or_else(|| subquery_value(expr))
}

fn kinds_of<'a>(part: &KeyPart, conditions: &'a [IndexCondition]) -> Vec<&'a PredicateKind> {
    let own = conditions.iter().filter_map(|condition| match condition {
        IndexCondition::Is(own, kind) if own == part => Some(kind),
        _ => None,
    });
    own.collect()
}
