//! Plans binary operators and aggregations.

use super::{
    Effect, Instruction, Matching, Operator, Order, Planner, Side, bare, experimental, label_name, syntax_error,
};
use crate::histogram::Keep;
use crate::labels::NAME;
use crate::leaf::{Aggregation, Fold, Grid, Grouping};
use promql_parser::parser::token::{TokenId, TokenType};
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{AggregateExpr, BinaryExpr, Expr, LabelModifier, VectorMatchCardinality, token};
use proto::Result;

pub(super) const MULTIPLICATION: Operator = Operator { symbol: "*", effect: Effect::Arithmetic(|a, b| a * b) };
/// The parser has no tokens with these numbers.
const KEEP_BELOW: TokenId = TokenId::MAX;
const KEEP_ABOVE: TokenId = TokenId::MAX - 1;

impl Planner<'_> {
    pub(super) fn binary(&mut self, binary: &BinaryExpr, grid: Grid) -> Result<()> {
        let modifier = binary.modifier.clone().unwrap_or_default();
        if modifier.fill_values.lhs.is_some() || modifier.fill_values.rhs.is_some() {
            return Err(experimental("the modifier \"fill\""));
        }
        self.expr(&binary.lhs, grid)?;
        self.expr(&binary.rhs, grid)?;
        let on = modifier.matching.as_ref().map_or(Grouping::Without(Vec::new()), |labels| self.grouping(labels));
        let instruction = match binary.op.id() {
            token::T_LAND => Instruction::And(on),
            token::T_LOR => Instruction::Or(on),
            token::T_LUNLESS => Instruction::Unless(on),
            _ if binary.rhs.value_type() == ValueType::Scalar => {
                Instruction::WithScalar(operator(binary)?, Side::Right)
            }
            _ if binary.lhs.value_type() == ValueType::Scalar => Instruction::WithScalar(operator(binary)?, Side::Left),
            _ => {
                let (many, copied) = match modifier.card {
                    VectorMatchCardinality::ManyToOne(copied) => (Some(Side::Left), copied.labels),
                    VectorMatchCardinality::OneToMany(copied) => (Some(Side::Right), copied.labels),
                    _ => (None, Vec::new()),
                };
                Instruction::Join(operator(binary)?, Matching { on, many, copied })
            }
        };
        self.emit(instruction, grid);
        Ok(())
    }

    pub(super) fn aggregate(&mut self, aggregate: &AggregateExpr, grid: Grid) -> Result<()> {
        let grouping = aggregate.modifier.as_ref().map_or(Grouping::By(Vec::new()), |labels| self.grouping(labels));
        let (name, parameter) = (aggregate.op.to_string(), aggregate.param.as_deref());
        if let Some(fold) = fold_named(&name) {
            self.expr(&aggregate.expr, grid)?;
            self.fold(Aggregation { fold, grouping }, grid);
            return Ok(());
        }
        let instruction = match (name.as_str(), parameter) {
            ("topk", _) => Instruction::First(Order::Descending, grouping),
            ("bottomk", _) => Instruction::First(Order::Ascending, grouping),
            ("quantile", _) => Instruction::Quantile(grouping),
            ("count_values", Some(label)) => Instruction::CountValues(label_name(label)?, grouping),
            _ => return Err(experimental(format!("the experimental aggregation \"{name}\""))),
        };
        if let Some(scalar) = parameter.filter(|parameter| parameter.value_type() == ValueType::Scalar) {
            self.expr(scalar, grid)?;
        }
        self.expr(&aggregate.expr, grid)?;
        self.emit(instruction, grid);
        Ok(())
    }

    /// Aggregates the vector that was planned last. If that is a leaf, the aggregation becomes part of it.
    pub(super) fn fold(&mut self, aggregation: Aggregation, grid: Grid) {
        match self.instructions.last() {
            Some(&(Instruction::Leaf(number), _)) if self.leaves[number].aggregation.is_none() => {
                self.leaves[number].aggregation = Some(aggregation);
            }
            _ => self.emit(Instruction::Fold(aggregation), grid),
        }
    }

    fn grouping(&mut self, modifier: &LabelModifier) -> Grouping {
        let grouping = match modifier {
            LabelModifier::Include(names) => Grouping::By(names.labels.clone()),
            LabelModifier::Exclude(names) => Grouping::Without(names.labels.clone()),
        };
        self.reads_name |= grouping.keeps(NAME);
        grouping
    }
}

pub(super) fn fold_named(name: &str) -> Option<Fold> {
    Some(match name {
        "sum" => Fold::Sum,
        "avg" => Fold::Avg,
        "min" => Fold::Min,
        "max" => Fold::Max,
        "count" => Fold::Count,
        "group" => Fold::Group,
        "stddev" => Fold::Stddev,
        "stdvar" => Fold::Stdvar,
        _ => return None,
    })
}

/// The value of arithmetic over literals, such as `4 * 3600`.
pub(super) fn constant(expr: &Expr) -> Option<f64> {
    match bare(expr) {
        Expr::NumberLiteral(number) => Some(number.val),
        Expr::Binary(binary) => match operator(binary) {
            Ok(Operator { effect: Effect::Arithmetic(compute), .. }) => {
                Some(compute(constant(&binary.lhs)?, constant(&binary.rhs)?))
            }
            _ => None,
        },
        _ => None,
    }
}

/// Turns those `<` and `>` back into `</` and `>/` that the scan has respelled. It meets them in the order of the text.
pub(super) fn restore_trims(expr: &mut Expr, are_trims: &mut std::slice::Iter<'_, bool>) {
    match expr {
        Expr::Binary(binary) => {
            restore_trims(&mut binary.lhs, are_trims);
            if matches!(binary.op.id(), token::T_LSS | token::T_GTR) && are_trims.next() == Some(&true) {
                binary.op = TokenType::new(if binary.op.id() == token::T_LSS { KEEP_BELOW } else { KEEP_ABOVE });
            }
            restore_trims(&mut binary.rhs, are_trims);
        }
        Expr::Aggregate(aggregate) => {
            aggregate.param.iter_mut().for_each(|parameter| restore_trims(parameter, are_trims));
            restore_trims(&mut aggregate.expr, are_trims);
        }
        Expr::Call(call) => call.args.args.iter_mut().for_each(|argument| restore_trims(argument, are_trims)),
        Expr::Unary(negation) => restore_trims(&mut negation.expr, are_trims),
        Expr::Paren(parentheses) => restore_trims(&mut parentheses.expr, are_trims),
        Expr::Subquery(subquery) => restore_trims(&mut subquery.expr, are_trims),
        _ => {}
    }
}

fn operator(binary: &BinaryExpr) -> Result<Operator> {
    let comparison =
        |holds: fn(&f64, &f64) -> bool| if binary.return_bool() { Effect::Test(holds) } else { Effect::Filter(holds) };
    let (symbol, effect) = match binary.op.id() {
        token::T_ADD => ("+", Effect::Arithmetic(|a, b| a + b)),
        token::T_SUB => ("-", Effect::Arithmetic(|a, b| a - b)),
        token::T_MUL => return Ok(MULTIPLICATION),
        token::T_DIV => ("/", Effect::Arithmetic(|a, b| a / b)),
        token::T_MOD => ("%", Effect::Arithmetic(|a, b| a % b)),
        token::T_POW => ("^", Effect::Arithmetic(f64::powf)),
        token::T_ATAN2 => ("atan2", Effect::Arithmetic(f64::atan2)),
        token::T_EQLC => ("==", comparison(|a, b| a == b)),
        token::T_NEQ => ("!=", comparison(|a, b| a != b)),
        token::T_LSS => ("<", comparison(|a, b| a < b)),
        token::T_LTE => ("<=", comparison(|a, b| a <= b)),
        token::T_GTR => (">", comparison(|a, b| a > b)),
        token::T_GTE => (">=", comparison(|a, b| a >= b)),
        KEEP_BELOW | KEEP_ABOVE if binary.return_bool() => {
            return Err(syntax_error("bool modifier can only be used on comparison operators"));
        }
        KEEP_BELOW => ("</", Effect::Trim(Keep::Below)),
        KEEP_ABOVE => (">/", Effect::Trim(Keep::Above)),
        _ => return Err(experimental(format!("the operator \"{}\"", binary.op))),
    };
    Ok(Operator { symbol, effect })
}
