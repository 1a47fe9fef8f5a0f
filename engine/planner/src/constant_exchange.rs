//! Which constants of a statement parameters can stand for: those for which a parameter means the same. In a condition that
//! is beside a column, when the type the planner gives the parameter reads the constant's text as PostgreSQL would; in SET
//! and VALUES the parameter has the type of the column it goes to.

use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use functions::scalar_value::parse_scalar;
use std::ops::ControlFlow;
use syntax::ast::{
    BinaryOperator, Expr, Ident, Insert, Select, SetExpr, Statement, UnaryOperator, Value, ValueWithSpan, Visitor,
};
use syntax::parse::{Constant, fold};
use syntax::walk;
use types::{PgType, TimeContext};

/// More rows of VALUES rarely come in the same number again.
const ROWS_MAX: usize = 4;

/// A constant that a parameter stands for.
#[derive(Debug)]
pub struct Exchanged {
    /// Among the constants of the text.
    pub place: usize,
    /// A minus stands before it.
    pub negative: bool,
    purpose: Purpose,
}

/// What a constant is there for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Purpose {
    /// A column is compared with it.
    Compared,
    /// It is the new value of a column.
    Assigned,
    /// The new value of a column is computed with it and another column. That has this name, if it can only be of the target.
    Computed(Option<String>),
}

/// The constants that `$1` and so on are to stand for.
pub fn exchange(statement: &Statement, constants: &[Constant]) -> Vec<Exchanged> {
    let mut exchange = Exchange { constants, exchanged: Vec::new() };
    match statement {
        Statement::Update(update) => {
            update
                .assignments
                .iter()
                .for_each(|assignment| exchange.assigned(&assignment.value, update.from.is_some()));
            update.selection.iter().for_each(|condition| exchange.condition(condition));
        }
        Statement::Delete(delete) => delete.selection.iter().for_each(|condition| exchange.condition(condition)),
        Statement::Insert(insert) => exchange.rows(insert),
        Statement::Query(_) => {
            let _: ControlFlow<()> = walk::visit(statement, &mut exchange);
        }
        _ => {}
    }
    exchange.exchanged
}

impl Exchanged {
    /// What the parameter is in a statement with these constants; `None` when that is none of its type's: parsing the
    /// statement will tell.
    pub fn value(&self, constants: &[Constant], ty: &PgType, context: &TimeContext) -> Option<ScalarValue> {
        let text = &constants.get(self.place)?.text;
        match self.negative {
            true => parse_scalar(ty, &format!("-{text}"), context).ok().map(without_negative_zero),
            false => parse_scalar(ty, text, context).ok(),
        }
    }

    /// Whether a parameter of the type is what the constant would be in the same place. Beside `real` a number is compared
    /// as `double precision`; types with a length would cut the text or refuse it. `target` is the table that the statement
    /// names and writes to.
    pub fn reads_alike(&self, constants: &[Constant], ty: &PgType, target: Option<&TableDef>) -> bool {
        let constant = &constants[self.place];
        if let Purpose::Computed(name) = &self.purpose {
            // A `smallint` or a `real` would be computed with in its own type, the number is of another.
            let is_whole = constant.text.bytes().all(|b| b.is_ascii_digit());
            return match ty {
                PgType::Int4 | PgType::Int8 => constant.number && is_whole,
                PgType::Numeric(None) => constant.number,
                // Beside another type, such as `money`, a whole number may choose another operator.
                PgType::Float8 => {
                    let column = target.zip(name.as_ref()).and_then(|(table, name)| table.column(name));
                    constant.number && column.is_some_and(|column| column.ty == PgType::Float8)
                }
                _ => false,
            };
        }
        match (constant.number, ty) {
            (true, PgType::Int2 | PgType::Int4 | PgType::Int8) => constant.text.bytes().all(|b| b.is_ascii_digit()),
            (true, PgType::Float8) => true,
            (_, PgType::Numeric(_) | PgType::Float4) => self.purpose == Purpose::Assigned,
            (true, _) => false,
            (
                false,
                PgType::Text
                | PgType::Varchar(None)
                | PgType::Name
                | PgType::Char
                | PgType::Oid
                | PgType::Bool
                | PgType::Int2
                | PgType::Int4
                | PgType::Int8
                | PgType::Float8
                | PgType::Date
                | PgType::Timestamp
                | PgType::Timestamptz
                | PgType::Uuid,
            ) => true,
            (false, _) => false,
        }
    }
}

/// A literal is a numeric before it is a float, and that has none.
fn without_negative_zero(value: ScalarValue) -> ScalarValue {
    match value {
        ScalarValue::Float64(Some(value)) => ScalarValue::Float64(Some(value + 0.0)),
        ScalarValue::Float32(Some(value)) => ScalarValue::Float32(Some(value + 0.0)),
        other => other,
    }
}

struct Exchange<'a> {
    constants: &'a [Constant],
    /// By parameter.
    exchanged: Vec<Exchanged>,
}

impl Visitor for Exchange<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        if let Some(condition) = &select.selection {
            self.condition(condition);
        }
        ControlFlow::Continue(())
    }
}

impl Exchange<'_> {
    fn rows(&mut self, insert: &Insert) {
        if let Some(SetExpr::Values(values)) = insert.source.as_ref().map(|query| &*query.body)
            && values.rows.len() <= ROWS_MAX
        {
            let cells = values.rows.iter().flat_map(|row| &row.content);
            cells.for_each(|cell| self.constant(cell, Purpose::Assigned));
        }
    }

    fn assigned(&mut self, value: &Expr, is_joined: bool) {
        use BinaryOperator::{Minus, Multiply, Plus};
        match value {
            Expr::BinaryOp { left, op: Plus | Minus | Multiply, right } if is_column(left) => {
                self.constant(right, Purpose::Computed(column_name(left).filter(|_| !is_joined).map(fold)));
            }
            value => self.constant(value, Purpose::Assigned),
        }
    }

    fn condition(&mut self, expr: &Expr) {
        use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        match expr {
            Expr::Nested(inner) => self.condition(inner),
            Expr::BinaryOp { left, op: And | Or, right } => {
                self.condition(left);
                self.condition(right);
            }
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
                if is_column(left) {
                    self.constant(right, Purpose::Compared);
                } else if is_column(right) {
                    self.constant(left, Purpose::Compared);
                }
            }
            Expr::Between { expr, low, high, .. } if is_column(expr) => {
                self.constant(low, Purpose::Compared);
                self.constant(high, Purpose::Compared);
            }
            Expr::InList { expr, list, .. } if is_column(expr) => {
                list.iter().for_each(|value| self.constant(value, Purpose::Compared))
            }
            _ => {}
        }
    }

    fn constant(&mut self, expr: &Expr, purpose: Purpose) {
        let (value, negative) = match expr {
            Expr::Value(value) => (value, false),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match &**expr {
                Expr::Value(value @ ValueWithSpan { value: Value::Number(..), .. }) => (value, true),
                _ => return,
            },
            _ => return,
        };
        let (Value::SingleQuotedString(text) | Value::Number(text, _)) = &value.value else { return };
        // The parser may have joined several tokens into this one, or have copied it.
        let is_it = |constant: &Constant| constant.at == value.span.start && constant.text == *text;
        if let Some(place) = self.constants.iter().position(is_it)
            && self.exchanged.iter().all(|other| other.place != place)
        {
            self.exchanged.push(Exchanged { place, negative, purpose });
        }
    }
}

fn is_column(expr: &Expr) -> bool {
    column_name(expr).is_some()
}

fn column_name(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    }
}
