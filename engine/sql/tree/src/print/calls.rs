//! Calls of functions, operators, aggregates and window functions.

use super::expr::{as_written, of_mixed_widths};
use super::{Precedence, Printer, Text, quote_ident};
use crate::signatures::{Argument, CallForm, Kind, resolve_function};
use crate::{
    Aggregate, Builtin, Call, Constant, Exclusion, Expr, ExprKind, Frame, FrameBound, FrameUnits, Function, Routine,
    RoutineForm, SortKey, WindowCall,
};
use types::PgType;

impl Printer<'_> {
    pub(super) fn call(&mut self, call: &Call) -> Text {
        let function = match &call.function {
            Function::Builtin(function) => *function,
            Function::Routine(routine) if let Some(RoutineForm::Operator { oid, symbol }) = &routine.form => {
                let symbol = self.names.operator(*oid).unwrap_or_else(|| symbol.clone());
                return self.operator(&symbol, &call.args);
            }
            Function::Routine(routine) => {
                let name = self.routine_name(routine);
                return Text::value(format!("{name}({})", self.arguments(&call.args, call.variadic)));
            }
        };
        if function.kind == Kind::Operator {
            return self.operator(&self.symbol(function.extension, function.name), &call.args);
        }
        match (function.name, &call.args[..]) {
            (crate::COLLATION_KEY | crate::COLLATION_TEXT, [value, _]) => self.text(value),
            (crate::COLLATE, [value, Expr { kind: ExprKind::Constant(Constant::Text(name)), .. }]) => {
                Text::value(self.collated(value, name))
            }
            ("current_user" | "current_role" | "session_user" | "user" | "current_schema", []) => {
                Text::value(function.name.to_ascii_uppercase())
            }
            ("coalesce" | "greatest" | "least" | "nullif", args) if !call.variadic => {
                Text::value(format!("{}({})", function.name.to_ascii_uppercase(), self.list(args)))
            }
            ("extract", [Expr { kind: ExprKind::Constant(Constant::Text(unit)), .. }, time])
                if !unit.is_empty() && unit.bytes().all(|byte| byte.is_ascii_lowercase()) =>
            {
                Text::value(format!("EXTRACT({unit} FROM {})", self.whole(time)))
            }
            ("is_json", [value, kind, unique])
                if let (Some(Constant::Text(kind)), Some(Constant::Bool(is_unique))) =
                    (kind.as_constant(), unique.as_constant())
                    && let Some(at) = ["value", "object", "array", "scalar"].iter().position(|own| own == kind) =>
            {
                let (kind, keys) =
                    (["", " OBJECT", " ARRAY", " SCALAR"][at], if *is_unique { " WITH UNIQUE KEYS" } else { "" });
                Text::value(format!("({} IS JSON{kind}{keys})", self.whole(value)))
            }
            ("json_object_without_nulls", args) if !call.variadic && args.len() % 2 == 0 => {
                let pairs = args.chunks(2).map(|pair| format!("{} : {}", self.whole(&pair[0]), self.whole(&pair[1])));
                Text::value(format!("JSON_OBJECT({} ABSENT ON NULL)", pairs.collect::<Vec<_>>().join(", ")))
            }
            ("range_of", [args @ .., Expr { ty, .. }]) => {
                let name = self.ty(ty);
                Text::value(format!("{name}({})", self.list(args)))
            }
            ("multirange_of", [args @ .., Expr { ty, .. }]) => {
                let (name, is_variadic) = (self.ty(ty), args.iter().any(|arg| matches!(arg.ty, PgType::Array(_))));
                Text::value(format!("{name}({})", self.arguments(args, is_variadic)))
            }
            ("point_element", [point, at]) => {
                Text::value(format!("{}[{}]", self.operand(point, Precedence::Name), self.whole(at)))
            }
            ("timezone", [zone, time]) => {
                let (time, zone) = (self.operand(time, Precedence::Value), self.operand(zone, Precedence::Value));
                Text::new(Precedence::Lowest, format!("{time} AT TIME ZONE {zone}"))
            }
            (name, args) => {
                let args = if call.variadic { args } else { without_defaults(function, args, CallForm::default()) };
                let name = self
                    .names
                    .builtin(name)
                    .unwrap_or_else(|| self.of_extension(function.extension, &quote_ident(name)));
                Text::value(format!("{name}({})", self.arguments(args, call.variadic)))
            }
        }
    }

    pub(super) fn collated(&mut self, value: &Expr, collation: &str) -> String {
        format!("({} COLLATE {})", self.operand(value, Precedence::Value), quote_ident(collation))
    }

    fn routine_name(&self, routine: &Routine) -> String {
        self.names.object(&PgType::Regproc, routine.oid).unwrap_or_else(|| quote_ident(&routine.name))
    }

    fn arguments(&mut self, args: &[Expr], is_variadic: bool) -> String {
        let mut args = args.iter().map(|arg| self.whole(arg)).collect::<Vec<_>>();
        if let Some(last) = args.last_mut().filter(|_| is_variadic) {
            last.insert_str(0, "VARIADIC ");
        }
        args.join(", ")
    }

    /// Other operators than those of arithmetic always have parentheses.
    fn operator(&mut self, symbol: &str, operands: &[Expr]) -> Text {
        use Precedence::{Lowest, Product, Sum, Value};
        let [left, right] = operands else {
            let mut operand = self.operand(&operands[0], Value);
            // A sign before a bare number would be a part of it.
            if matches!(symbol, "+" | "-") && operand.parse::<f64>().is_ok() && operands[0].as_constant().is_some() {
                operand += &format!("::{}", self.ty(&operands[0].ty));
            }
            return Text::new(Lowest, format!("{symbol} {operand}"));
        };
        let (precedence, least) = match symbol {
            "+" | "-" => (Sum, (Sum, Product)),
            "*" | "/" | "%" => (Product, (Product, Value)),
            _ => (Lowest, (Value, Value)),
        };
        let (left, right) = if precedence == Lowest { (left, right) } else { of_mixed_widths(left, right) };
        Text::new(precedence, format!("{} {symbol} {}", self.operand(left, least.0), self.operand(right, least.1)))
    }

    pub(super) fn aggregate(&mut self, call: &Aggregate, is_windowed: bool) -> String {
        let Aggregate { function, args, distinct, order_by, filter, ignore_nulls } = call;
        let (name, form) = match function.routine() {
            Some(own) => (self.routine_name(own), own.form.as_ref()),
            None => (self.of_extension(function.extension, &quote_ident(function.name)), None),
        };
        let mut sql = format!("{name}(");
        let keys = self.sort_keys(order_by);
        if function.kind == Kind::OrderedSet {
            sql += &format!("{}) WITHIN GROUP (ORDER BY {keys}", self.list(args));
        } else {
            let over = CallForm { over: is_windowed, ..CallForm::default() };
            let args = function.builtin().map_or(&args[..], |function| without_defaults(function, args, over));
            sql += &match args {
                [] if function.kind == Kind::Aggregate => "*".to_owned(),
                _ if matches!(form, Some(RoutineForm::Aggregate { is_variadic: true, .. })) => {
                    format!("{}{}", if *distinct { "DISTINCT " } else { "" }, self.arguments(args, true))
                }
                // The keys of ORDER BY must be among the arguments as these are written.
                _ if *distinct => format!("DISTINCT {}", self.list(args.iter().map(|arg| as_written(arg.unkeyed())))),
                _ => self.list(args),
            };
            sql.extend((!keys.is_empty()).then(|| format!(" ORDER BY {keys}")));
        }
        sql.push(')');
        sql.extend(filter.iter().map(|filter| format!(" FILTER (WHERE {})", self.whole(filter))));
        sql.extend(ignore_nulls.then_some(" IGNORE NULLS"));
        sql
    }

    pub(super) fn window(&mut self, WindowCall { call, partition_by, order_by, frame }: &WindowCall) -> String {
        let mut clauses = Vec::new();
        clauses.extend((!partition_by.is_empty()).then(|| format!("PARTITION BY {}", self.list(partition_by))));
        clauses.extend((!order_by.is_empty()).then(|| format!("ORDER BY {}", self.sort_keys(order_by))));
        clauses.extend(frame.iter().map(|frame| self.frame(frame)));
        format!("{} OVER ({})", self.aggregate(call, true), clauses.join(" "))
    }

    fn frame(&mut self, Frame { units, start, end, exclusion }: &Frame) -> String {
        let units = match units {
            FrameUnits::Rows => "ROWS",
            FrameUnits::Range => "RANGE",
            FrameUnits::Groups => "GROUPS",
        };
        let exclusion = match exclusion {
            None => "",
            Some(Exclusion::CurrentRow) => " EXCLUDE CURRENT ROW",
            Some(Exclusion::Group) => " EXCLUDE GROUP",
            Some(Exclusion::Ties) => " EXCLUDE TIES",
        };
        let mut bound = |bound: &FrameBound, side: &str| match bound {
            FrameBound::Unbounded => format!("UNBOUNDED {side}"),
            FrameBound::CurrentRow => "CURRENT ROW".to_owned(),
            FrameBound::Preceding(offset) => format!("{} PRECEDING", self.count(offset)),
            FrameBound::Following(offset) => format!("{} FOLLOWING", self.count(offset)),
        };
        format!("{units} BETWEEN {} AND {}{exclusion}", bound(start, "PRECEDING"), bound(end, "FOLLOWING"))
    }

    /// A number of rows, or the distance between two. Its clause converts it again.
    pub(super) fn count(&mut self, count: &Expr) -> String {
        match as_written(count) {
            Expr { kind: ExprKind::Constant(Constant::Integer(count @ 0..)), .. } => count.to_string(),
            count if count.ty == PgType::Interval => self.operand(count, Precedence::Value),
            count => self.operand(count, Precedence::Name),
        }
    }

    fn sort_keys(&mut self, keys: &[SortKey]) -> String {
        keys.iter().map(|key| self.whole(&key.expr) + direction(key)).collect::<Vec<_>>().join(", ")
    }
}

pub(super) fn direction(key: &SortKey) -> &'static str {
    match (key.descending, key.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}

/// The keyword that the binder turns into this cast of `now()`.
pub(super) fn clock_keyword(value: &Expr, ty: &PgType) -> Option<&'static str> {
    let keyword = match ty {
        PgType::Date => "CURRENT_DATE",
        PgType::Time => "LOCALTIME",
        PgType::Timetz => "CURRENT_TIME",
        PgType::Timestamp => "LOCALTIMESTAMP",
        _ => return None,
    };
    matches!(&value.kind, ExprKind::Call(call) if call.function.name == "now").then_some(keyword)
}

/// Leaves out the last arguments that are their parameters' defaults, as far as the others still choose the same function.
fn without_defaults<'a>(function: Builtin, args: &'a [Expr], form: CallForm) -> &'a [Expr] {
    let is_default = |at: &usize| {
        let default = function.parameters().get(*at).and_then(|parameter| parameter.default);
        match (default, args[*at].as_constant()) {
            (Some(None), Some(Constant::Null)) => true,
            (Some(Some(text)), Some(Constant::Text(own))) => text == own,
            (Some(Some(text)), Some(Constant::Integer(own))) => text.parse() == Ok(*own),
            (Some(Some(text)), Some(Constant::Bool(own))) => text.parse() == Ok(*own),
            _ => false,
        }
    };
    let is_enough = |count: &usize| {
        let given = args[..*count].iter().map(|arg| Argument { name: None, ty: &arg.ty }).collect::<Vec<_>>();
        resolve_function(function.name, &given, form).is_ok_and(|resolved| resolved.function == function)
    };
    let least = args.len() - (0..args.len()).rev().take_while(is_default).count();
    &args[..(least..args.len()).find(is_enough).unwrap_or(args.len())]
}
