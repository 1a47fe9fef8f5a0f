//! Plans binary operators and aggregations.

use super::{Instruction, Matching, Operator, Order, Planner, Side, bare, experimental, label_name};
use crate::labels::NAME;
use crate::leaf::{Aggregation, Fold, Grid, Grouping};
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{AggregateExpr, BinaryExpr, Expr, LabelModifier, VectorMatchCardinality, token};
use proto::Result;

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
            Ok(Operator::Arithmetic(compute)) => Some(compute(constant(&binary.lhs)?, constant(&binary.rhs)?)),
            _ => None,
        },
        _ => None,
    }
}

fn operator(binary: &BinaryExpr) -> Result<Operator> {
    let comparison = |holds: fn(&f64, &f64) -> bool| {
        if binary.return_bool() { Operator::Test(holds) } else { Operator::Filter(holds) }
    };
    Ok(match binary.op.id() {
        token::T_ADD => Operator::Arithmetic(|a, b| a + b),
        token::T_SUB => Operator::Arithmetic(|a, b| a - b),
        token::T_MUL => Operator::Arithmetic(|a, b| a * b),
        token::T_DIV => Operator::Arithmetic(|a, b| a / b),
        token::T_MOD => Operator::Arithmetic(|a, b| a % b),
        token::T_POW => Operator::Arithmetic(f64::powf),
        token::T_ATAN2 => Operator::Arithmetic(f64::atan2),
        token::T_EQLC => comparison(|a, b| a == b),
        token::T_NEQ => comparison(|a, b| a != b),
        token::T_LSS => comparison(|a, b| a < b),
        token::T_LTE => comparison(|a, b| a <= b),
        token::T_GTR => comparison(|a, b| a > b),
        token::T_GTE => comparison(|a, b| a >= b),
        _ => return Err(experimental(format!("the operator \"{}\"", binary.op))),
    })
}
