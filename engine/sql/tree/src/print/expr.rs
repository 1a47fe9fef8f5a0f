//! Expressions.

use super::{Precedence, Printer, Text, quote_ident};
use crate::{
    ArrayTest, Case, Coercion, Comparison, Constant, Expr, ExprKind, RoutineForm, Subquery, SubqueryKind, Test,
};
use types::PgType;

impl Printer<'_> {
    /// The conversion to the type of a column is not shown, since defining the expression again repeats it.
    pub(super) fn outermost(&mut self, mut expr: &Expr) -> String {
        while let ExprKind::Cast(value, Coercion::Implicit | Coercion::Assignment) = &expr.kind {
            expr = value;
        }
        self.whole(expr)
    }

    /// An expression between keywords or commas.
    pub(super) fn whole(&mut self, expr: &Expr) -> String {
        self.operand(expr, Precedence::Or)
    }

    pub(super) fn list<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) -> String {
        exprs.into_iter().map(|expr| self.whole(expr)).collect::<Vec<_>>().join(", ")
    }

    /// In parentheses, unless it binds at least as tightly as `least`.
    pub(super) fn operand(&mut self, expr: &Expr, least: Precedence) -> String {
        let Text { sql, precedence } = self.text(expr);
        let is_bare = precedence >= least && (self.pretty || precedence >= Precedence::Value);
        if is_bare { sql } else { format!("({sql})") }
    }

    pub(super) fn text(&mut self, expr: &Expr) -> Text {
        use Precedence::{Name, Value};
        match &expr.kind {
            ExprKind::Column(id) => self.columns.get(id).cloned().unwrap_or_else(|| Text::name("?column?".to_owned())),
            ExprKind::Parameter(at) => Text::name(match self.parameters.get(*at) {
                Some(written) => written[usize::from(self.depth > 0)].clone(),
                None => format!("${}", at + 1),
            }),
            ExprKind::Constant(constant) => Text::value(self.constant(constant, &expr.ty)),
            ExprKind::Call(call) => match call.function.routine().map(|own| (own, &own.form)) {
                Some((_, Some(RoutineForm::Elements(_)))) => self.cast(&call.args[0], &expr.ty),
                Some((own, Some(RoutineForm::Quantified { all }))) => {
                    let symbol = self.names.operator(own.oid).unwrap_or_else(|| own.name.clone());
                    self.quantified(&call.args[0], &symbol, *all, &call.args[1])
                }
                _ => self.call(call),
            },
            ExprKind::Cast(value, _) => self.cast(value, &expr.ty),
            ExprKind::And(_) => self.chain(expr, " AND ", Precedence::And),
            ExprKind::Or(_) => self.chain(expr, " OR ", Precedence::Or),
            ExprKind::Not(value) => {
                Text::new(Precedence::Not, format!("NOT {}", self.operand(value, Precedence::Test)))
            }
            // `IS NULL` would ask whether all fields of the row are NULL.
            ExprKind::Is { value, test: Test::Null, negated } if value.ty.row_fields().is_some() => {
                let not = if *negated { "" } else { "NOT " };
                Text::new(Precedence::Test, format!("{} IS {not}DISTINCT FROM NULL", self.operand(value, Value)))
            }
            ExprKind::Is { value, test, negated } => {
                let test = match test {
                    Test::Null | Test::NullFields => "NULL",
                    Test::True => "TRUE",
                    Test::False => "FALSE",
                };
                let not = if *negated { "NOT " } else { "" };
                Text::new(Precedence::Test, format!("{} IS {not}{test}", self.operand(value, Value)))
            }
            ExprKind::Compare { left, op, right } => self.comparison(left, *op, right),
            ExprKind::InList { value, items, negated } => {
                let (op, test) = if *negated { (Comparison::NotEq, "ALL") } else { (Comparison::Eq, "ANY") };
                let (symbol, value) = (self.comparing(&value.ty, op), self.operand(value, Precedence::Sum));
                Text::new(Precedence::Test, format!("{value} {symbol} {test} (ARRAY[{}])", self.list(items)))
            }
            ExprKind::Quantified { value, op, all, array } => {
                let symbol = match op {
                    ArrayTest::Compare(op) => self.comparing(&value.ty, *op),
                    ArrayTest::Operator(operator) => self.symbol(operator.extension, operator.name),
                };
                self.quantified(value, &symbol, *all, array)
            }
            ExprKind::Case(case) => Text::value(self.case(case)),
            ExprKind::Array(elements) if elements.is_empty() => Text::value(format!("ARRAY[]::{}", self.ty(&expr.ty))),
            ExprKind::Array(elements) => Text::value(format!("ARRAY[{}]", self.list(elements))),
            ExprKind::Element { array, subscripts } => {
                let subscripts = subscripts.iter().map(|at| self.whole(at)).collect::<Vec<_>>().join("][");
                Text::value(format!("{}[{subscripts}]", self.operand(array, Name)))
            }
            ExprKind::Slice { array, bounds } => {
                let mut bound =
                    |bound: &Option<Expr>| bound.as_ref().map_or(String::new(), |at| self.operand(at, Value));
                let bounds = bounds.iter().map(|(lower, upper)| format!("[{}:{}]", bound(lower), bound(upper)));
                let bounds = bounds.collect::<String>();
                Text::value(format!("{}{bounds}", self.operand(array, Name)))
            }
            ExprKind::Row { fields, presence } => {
                let fields = fields.iter().map(|field| self.whole(field)).collect::<Vec<_>>();
                let whole = self.rows.get(&fields).filter(|_| presence.is_some()).cloned();
                Text::value(whole.unwrap_or_else(|| format!("ROW({})", fields.join(", "))))
            }
            ExprKind::Field(row, at) => self.field(row, *at),
            ExprKind::Subquery(subquery) => self.subquery(subquery),
            ExprKind::Checked(value, None) => self.text(value),
            ExprKind::Checked(value, Some(domain)) => {
                let name = self.names.object(&PgType::Regtype, domain.type_oid()).unwrap_or_else(|| self.ty(&expr.ty));
                let value =
                    if self.pretty { self.operand(value, Value) } else { format!("({})", self.text(value).sql) };
                Text::value(format!("{value}::{name}"))
            }
        }
    }

    /// Chains within a chain of the same operator are written as one.
    fn chain(&mut self, expr: &Expr, word: &str, precedence: Precedence) -> Text {
        let (mut pending, mut operands) = (vec![expr], Vec::new());
        while let Some(next) = pending.pop() {
            match std::mem::discriminant(&next.kind) == std::mem::discriminant(&expr.kind) {
                true => pending.extend(next.children().into_iter().rev()),
                false => operands.push(self.operand(next, Precedence::And)),
            }
        }
        Text::new(precedence, operands.join(word))
    }

    fn cast(&mut self, value: &Expr, ty: &PgType) -> Text {
        // SQL has no names for these types, nor for an enum with more labels.
        if ty.has_fields() || matches!(ty, PgType::State(_)) || (ty.same_as(&value.ty) && matches!(ty, PgType::Enum(_)))
        {
            return self.text(value);
        }
        if value.ty == *ty && value.as_constant().is_some() {
            return self.text(value);
        }
        if let Some(keyword) = super::calls::clock_keyword(value, ty) {
            return Text::value(keyword.to_owned());
        }
        // The limits of a type about time would change how the literal is read.
        let is_limit = value.ty == ty.without_modifiers() && ty.unlimited() == ty;
        let value = match &value.kind {
            // The type may have gained fields.
            ExprKind::Row { fields, presence: None } if let PgType::Row(own) = ty => {
                let gained = own
                    .attributes()
                    .iter()
                    .skip(fields.len())
                    .map(|(_, ty)| Expr::null(ty.clone()))
                    .collect::<Vec<_>>();
                format!("ROW({})", self.list(fields.iter().chain(&gained)))
            }
            ExprKind::Constant(Constant::Text(text)) if is_limit => super::words::quote_literal(text),
            _ if self.pretty => self.operand(value, Precedence::Value),
            _ => format!("({})", self.text(value).sql),
        };
        Text::value(format!("{value}::{}", self.ty(ty)))
    }

    fn comparison(&mut self, left: &Expr, op: Comparison, right: &Expr) -> Text {
        let (symbol, least) = match op {
            Comparison::Distinct => ("IS DISTINCT FROM".to_owned(), Precedence::Value),
            Comparison::NotDistinct => ("IS NOT DISTINCT FROM".to_owned(), Precedence::Value),
            other => (self.comparing(&left.ty, other), Precedence::Sum),
        };
        let (left, right) = of_mixed_widths(left, right);
        let (is_anonymous_row, is_query) = (left.ty.has_fields(), matches!(right.kind, ExprKind::Subquery(_)));
        let (left, right) = (self.operand(left, least), self.operand(right, least));
        // A row constructor is compared with another one, or with a sub-query, field by field. Within a second constructor it is
        // one value, in which two NULLs are equal.
        if is_anonymous_row && left.starts_with("ROW(") && (is_query || right.starts_with("ROW(")) {
            return Text::new(Precedence::Test, format!("ROW({left}) {symbol} ROW({right})"));
        }
        Text::new(Precedence::Test, format!("{left} {symbol} {right}"))
    }

    fn quantified(&mut self, value: &Expr, symbol: &str, all: bool, array: &Expr) -> Text {
        let mut elements = self.whole(array);
        // Without a cast, the rows of the sub-query would be taken for the elements.
        if matches!(&array.kind, ExprKind::Subquery(subquery) if subquery.kind == SubqueryKind::Scalar) {
            let ty = self.ty(&array.ty);
            elements = if self.pretty { format!("({elements})::{ty}") } else { format!("{elements}::{ty}") };
        }
        let (value, quantifier) = (self.operand(value, Precedence::Value), if all { "ALL" } else { "ANY" });
        Text::new(Precedence::Test, format!("{value} {symbol} {quantifier} ({elements})"))
    }

    fn case(&mut self, case: &Case) -> String {
        let mut words = vec!["CASE".to_owned()];
        words.extend(case.operand.iter().map(|operand| self.whole(operand)));
        for (when, then) in &case.branches {
            words.push(format!("WHEN {} THEN {}", self.whole(when), self.whole(then)));
        }
        words.extend(case.otherwise.iter().map(|otherwise| format!("ELSE {}", self.whole(otherwise))));
        words.join(" ") + " END"
    }

    fn field(&mut self, row: &Expr, at: usize) -> Text {
        if let ExprKind::Checked(row, None) = &row.kind {
            return self.field(row, at);
        }
        if let Some(columns) = row.as_column().and_then(|row| self.fields.get(&row)) {
            return Text::name(columns[at].clone());
        }
        let name = row.ty.row_fields().map_or("?column?", |fields| fields[at].0.as_str());
        Text::value(format!("({}).{}", self.text(row).sql, quote_ident(name)))
    }

    fn subquery(&mut self, Subquery { kind, query }: &Subquery) -> Text {
        let rows = format!("( {})", self.query(query));
        let (values, op, all) = match kind {
            SubqueryKind::Scalar => return Text::value(rows),
            SubqueryKind::Exists => return Text::new(Precedence::Lowest, format!("EXISTS {rows}")),
            SubqueryKind::Array => return Text::value(format!("ARRAY{rows}")),
            SubqueryKind::Quantified { values, op, all } => (values, *op, *all),
        };
        let symbol = self.comparing(if let [only] = &values[..] { &only.ty } else { &PgType::Record }, op);
        let values = match &values[..] {
            [only] => self.operand(only, Precedence::Sum),
            several => format!("({})", self.list(several)),
        };
        let test = match (symbol.as_str(), all) {
            ("=", false) => "IN".to_owned(),
            ("<>", true) => "NOT IN".to_owned(),
            _ => format!("{symbol} {}", if all { "ALL" } else { "ANY" }),
        };
        Text::new(Precedence::Lowest, format!("{values} {test} {rows}"))
    }
}

/// Without an implicit cast around it.
pub(super) fn as_written(expr: &Expr) -> &Expr {
    if let ExprKind::Cast(value, Coercion::Implicit) = &expr.kind { value } else { expr }
}

/// PostgreSQL has operators between integers of different widths, and shows no cast there. The binder adds it again.
pub(super) fn of_mixed_widths<'e>(left: &'e Expr, right: &'e Expr) -> (&'e Expr, &'e Expr) {
    let is_integer = |expr: &Expr| expr.ty.is_integer();
    let written = (as_written(left), as_written(right));
    let is_one_kept = written.0.ty == left.ty || written.1.ty == right.ty;
    match is_one_kept && [left, right, written.0, written.1].into_iter().all(is_integer) {
        true => written,
        false => (left, right),
    }
}
