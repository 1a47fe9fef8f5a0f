//! Which constants of a statement parameters can stand for: those for which a parameter means the same. In a condition that
//! is beside a column, when the type the planner gives the parameter reads the constant's text as PostgreSQL would; in SET
//! and VALUES the parameter has the type of the column it goes to.
//!
//! A constant in another place of a query may help the planner, so it is exchanged only once it is known to keep changing.

use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use functions::scalar_value::parse_scalar;
use syntax::Constant;
use syntax::ast::{
    Const, DistinctClause, Expr, ExprKind, GroupingSet, InsertStmt, Node, SelectClause, SetClause, Statement,
};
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
    /// It is cast to this type of time.
    Time(PgType),
    /// It is the new value of a column.
    Assigned,
    /// The new value of a column is computed with it and another column. That has this name, if it can only be of the target.
    Computed(Option<String>),
}

/// The constants that `$1` and so on are to stand for. `moves` tells whether the one at a place keeps changing.
pub fn exchange(statement: &Statement, constants: &[Constant], moves: impl Fn(usize) -> bool) -> Vec<Exchanged> {
    let mut exchange = Exchange { constants, exchanged: Vec::new() };
    match statement {
        _ if matches!(statement, Statement::Select(_)) || statement.with().is_some() => exchange.queries(statement),
        Statement::Update(update) => {
            for clause in &update.set {
                if let SetClause::Single(column, value) = clause
                    && column.subscripts.is_empty()
                {
                    exchange.assigned(value, !update.from.is_empty());
                }
            }
            update.condition.iter().for_each(|condition| exchange.condition(condition));
        }
        Statement::Delete(delete) => delete.condition.iter().for_each(|condition| exchange.condition(condition)),
        Statement::Insert(insert) => exchange.rows(insert),
        _ => {}
    }
    let mut found = std::mem::take(&mut exchange.exchanged);
    if matches!(statement, Statement::Select(_))
        && (0..constants.len()).any(&moves)
        && !keys_have_any(statement, constants)
    {
        exchange.everywhere(Node::Statement(statement));
    }
    for other in exchange.exchanged {
        if moves(other.place) && found.iter().all(|known| known.place != other.place) {
            proto::mark!("statement cache: a constant keeps changing");
            found.push(other);
        }
    }
    found
}

/// Whether a key of groups or of an order has a constant to exchange. The key would no longer equal its copy in the select list.
fn keys_have_any(statement: &Statement, constants: &[Constant]) -> bool {
    let mut keys = Exchange { constants, exchanged: Vec::new() };
    Node::Statement(statement).visit(&mut |node| match node {
        Node::GroupingSet(_) => keys.everywhere(node),
        Node::SelectStmt(query) => query.order_by.iter().for_each(|key| keys.everywhere(Node::Expr(&key.expr))),
        Node::SelectClause(SelectClause::Select(select)) => {
            if let Some(DistinctClause::On(exprs)) = &select.distinct {
                exprs.iter().for_each(|key| keys.everywhere(Node::Expr(key)));
            }
            // A set may name its keys by their places in the select list.
            if select.group_by.is_some() && node.find_map(|part| is_set(part).then_some(())).is_some() {
                select.targets.iter().for_each(|target| keys.everywhere(Node::Expr(&target.value)));
            }
        }
        _ => {}
    });
    !keys.exchanged.is_empty()
}

fn is_set(node: Node<'_>) -> bool {
    matches!(node, Node::GroupingSet(set) if !matches!(set, GroupingSet::Simple(_)))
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
        if let Purpose::Time(cast) = &self.purpose {
            return !constant.number && cast == ty;
        }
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

impl Exchange<'_> {
    fn queries(&mut self, statement: &Statement) {
        Node::Statement(statement).visit(&mut |node| {
            if let Node::SelectClause(SelectClause::Select(select)) = node {
                select.condition.iter().for_each(|condition| self.condition(condition));
            }
        });
    }

    /// Comparisons with columns, as in `ON` and `FILTER`, and times with a type, as in `timestamptz '…' - interval '1 day'`.
    fn everywhere(&mut self, root: Node<'_>) {
        root.visit(&mut |node| {
            let Node::Expr(expr) = node else { return };
            match &expr.kind {
                ExprKind::BoolExpr { .. } => {}
                ExprKind::TypeCast { arg, type_name, .. } if type_name.modifiers.is_empty() => {
                    let ty = match type_name.keyword() {
                        Some("date") => PgType::Date,
                        Some("timestamp") => PgType::Timestamp,
                        Some("timestamptz") => PgType::Timestamptz,
                        _ => return,
                    };
                    self.constant(arg, Purpose::Time(ty));
                }
                _ => self.condition(expr),
            }
        });
    }

    fn rows(&mut self, insert: &InsertStmt) {
        if let Some(SelectClause::Values(rows)) = insert.source.as_ref().map(|query| &query.body)
            && rows.len() <= ROWS_MAX
        {
            rows.iter().flatten().for_each(|cell| self.constant(cell, Purpose::Assigned));
        }
    }

    fn assigned(&mut self, value: &Expr, is_joined: bool) {
        match &value.kind {
            ExprKind::Op { left, op, right, .. } if matches!(op.as_str(), "+" | "-" | "*") && is_column(left) => {
                self.constant(right, Purpose::Computed(column_name(left).filter(|_| !is_joined).cloned()));
            }
            _ => self.constant(value, Purpose::Assigned),
        }
    }

    fn condition(&mut self, expr: &Expr) {
        match &expr.kind {
            ExprKind::BoolExpr { args, .. } => args.iter().for_each(|arg| self.condition(arg)),
            ExprKind::Op { left, op, right, .. } if matches!(op.as_str(), "=" | "<>" | "<" | "<=" | ">" | ">=") => {
                if is_column(left) {
                    self.constant(right, Purpose::Compared);
                } else if is_column(right) {
                    self.constant(left, Purpose::Compared);
                }
            }
            ExprKind::Between { arg, low, high, .. } if is_column(arg) => {
                self.constant(low, Purpose::Compared);
                self.constant(high, Purpose::Compared);
            }
            ExprKind::In { arg, list, .. } if is_column(arg) => {
                list.iter().for_each(|value| self.constant(value, Purpose::Compared))
            }
            _ => {}
        }
    }

    fn constant(&mut self, expr: &Expr, purpose: Purpose) {
        let (text, negative) = match &expr.kind {
            ExprKind::Const(Const::String(text)) => (text.as_str(), false),
            ExprKind::Const(Const::Number(digits)) => (digits.trim_start_matches('-'), digits.starts_with('-')),
            _ => return,
        };
        // The location of a negative number is that of its sign.
        let place = self.constants.partition_point(|constant| Some(constant.at) < expr.location.offset());
        if self.constants.get(place).is_some_and(|constant| constant.text == text) {
            self.exchanged.push(Exchanged { place, negative, purpose });
        }
    }
}

fn is_column(expr: &Expr) -> bool {
    column_name(expr).is_some()
}

fn column_name(expr: &Expr) -> Option<&String> {
    if let ExprKind::ColumnRef(name) = &expr.kind { Some(&name.last().value) } else { None }
}
