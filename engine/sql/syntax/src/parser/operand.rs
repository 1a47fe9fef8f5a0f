//! Operands: constants, columns, constructors, CASE and casts, with the subscripts and fields after them.

use super::names::LONG_TYPE_NAMES;
use super::{Parser, former};
use crate::ast::{
    CaseWhen, CastForm, Const, Expr, ExprKind, INTERVAL_FIELDS, Indices, QualifiedName, Selector, SubLinkKind, TypeName,
};
use crate::lexer::{Kind, PREFIX_OPERATORS};
use proto::{Error, Result, SqlState};

#[rustfmt::skip]
pub(super) const VALUE_FUNCTIONS: &[&str] = &[
    "CURRENT_CATALOG", "CURRENT_DATE", "CURRENT_ROLE", "CURRENT_SCHEMA", "CURRENT_TIME", "CURRENT_TIMESTAMP",
    "CURRENT_USER", "LOCALTIME", "LOCALTIMESTAMP", "SESSION_USER",
];

/// As an extension, these types can stand before any constant or a parameter, as in `date $1`, and can have `[]` there.
#[rustfmt::skip]
const COMMON_TYPES: &[&str] = &[
    "BIGINT", "BOOL", "BOOLEAN", "BPCHAR", "BYTEA", "CHAR", "CHARACTER", "DATE", "DEC", "DECIMAL", "DOUBLE", "FLOAT",
    "FLOAT4", "FLOAT8", "INT", "INT2", "INT4", "INT8", "INTEGER", "JSON", "JSONB", "NUMERIC", "NVARCHAR", "REAL",
    "REGCLASS", "SMALLINT", "STRING", "TEXT", "TIME", "TIMESTAMP", "TIMESTAMPTZ", "TIMETZ", "UUID", "VARCHAR",
];

/// As an extension, these can follow an interval as its fields do: `interval '2' weeks`.
#[rustfmt::skip]
const INTERVAL_UNITS: &[&str] = &[
    "MILLENNIUM", "MILLENIUM", "CENTURY", "DECADE", "YEARS", "QUARTER", "MONTHS", "WEEK", "WEEKS", "DAYS", "HOURS",
    "MINUTES", "SECONDS", "MILLISECOND", "MILLISECONDS", "MICROSECOND", "MICROSECONDS", "NANOSECOND", "NANOSECONDS",
];

impl Parser<'_> {
    pub(super) fn operand(&mut self) -> Result<Expr> {
        let location = self.location();
        let arg = if self.sees("(") { self.in_parentheses()? } else { Expr::new(self.primary()?, location) };
        let mut path = Vec::new();
        if self.sees_at(2, "[") {
            self.skip_bytewise_collation();
        }
        while self.sees_any(&["[", "."]) {
            self.grow()?;
            path.push(match self.eat(".") {
                true if self.eat("*") => Selector::Star,
                true => former::field(self.ident()?),
                false => Selector::Indices(self.indices()?),
            });
        }
        Ok(if path.is_empty() { arg } else { Expr::new(ExprKind::Indirection { arg: Box::new(arg), path }, location) })
    }

    pub(super) fn may_begin_operand(&self, skipped: usize) -> bool {
        let token = self.peek_at(skipped);
        match token.kind {
            Kind::Operator => token.is_any(PREFIX_OPERATORS),
            Kind::Punctuation | Kind::End => token.is_any(&["(", "[", "{"]),
            _ => true,
        }
    }

    pub(super) fn indices(&mut self) -> Result<Indices> {
        let bound = |parser: &mut Self, end| (!parser.sees(end)).then(|| parser.expr()).transpose();
        self.require("[")?;
        let indices = match (bound(self, ":")?, self.eat(":")) {
            (Some(index), false) => Indices::Index(index),
            (lower, _) => Indices::Slice(lower, bound(self, "]")?),
        };
        self.require("]").map(|()| indices)
    }

    fn in_parentheses(&mut self) -> Result<Expr> {
        let location = self.location();
        if self.sees_subquery() {
            return Ok(Expr::new(ExprKind::SubLink { kind: SubLinkKind::Scalar, query: self.subquery()? }, location));
        }
        Ok(match <[Expr; 1]>::try_from(self.enclosed(Self::expr)?) {
            Ok([only]) => Expr { is_parenthesized: true, ..only },
            Err(fields) => Expr::new(ExprKind::RowExpr { fields, has_keyword: false }, location),
        })
    }

    /// Reads a constant or a parameter if one comes next.
    #[inline]
    pub(super) fn constant(&mut self) -> Result<Option<ExprKind>> {
        let kind = self.peek().kind;
        Ok(Some(ExprKind::Const(match kind {
            Kind::Number => Const::Number(self.advance().value()?),
            Kind::String => Const::String(self.string()?),
            Kind::NationalString => Const::National(self.advance().value()?),
            Kind::BitString => Const::BitString(self.advance().value()?),
            Kind::Parameter => return self.parameter().map(Some),
            Kind::Word if self.eat("NULL") => Const::Null,
            Kind::Word if self.eat("TRUE") => Const::Boolean(true),
            Kind::Word if self.eat("FALSE") => Const::Boolean(false),
            _ => return Ok(None),
        })))
    }

    fn parameter(&mut self) -> Result<ExprKind> {
        let name = self.advance().text;
        let missing = |_| Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {name}"));
        name[1..].parse().map(ExprKind::ParamRef).map_err(missing)
    }

    fn primary(&mut self) -> Result<ExprKind> {
        if self.peek().kind == Kind::String && self.sees_at(1, ". *") {
            self.column_ref()
        } else if let Some(constant) = self.constant()? {
            Ok(constant)
        } else if self.eat_any(&["ARRAY [", "["]) {
            self.exprs_until("]").map(ExprKind::ArrayExpr)
        } else if self.eat("{") {
            self.odbc_escape()
        } else if self.sees_case() {
            self.case()
        } else if self.sees_interval() {
            self.expect("INTERVAL", Self::interval)
        } else if self.sees_typed_literal() {
            self.type_name().and_then(|type_name| self.literal_of(type_name))
        } else if self.sees_at(self.name_length(), "(") {
            self.call_or_constructor()
        } else {
            self.column_ref()
        }
    }

    fn column_ref(&mut self) -> Result<ExprKind> {
        if !self.sees_at(1, ".") {
            if self.eat("DEFAULT") {
                return Ok(ExprKind::SetToDefault);
            }
            if self.peek().is_any(VALUE_FUNCTIONS) || self.sees("USER") {
                return self.advance().value().map(ExprKind::SqlValueFunction);
            }
        }
        let name = self.qualified_name()?;
        Ok(if self.eat(". *") { ExprKind::Star(Some(name)) } else { ExprKind::ColumnRef(name) })
    }

    fn call_or_constructor(&mut self) -> Result<ExprKind> {
        if self.eat_any(&["ROW (", "\"row\" ("]) {
            return Ok(ExprKind::RowExpr { fields: self.exprs_until(")")?, has_keyword: true });
        }
        let casts = [("CAST (", CastForm::Cast), ("TRY_CAST (", CastForm::Try), ("SAFE_CAST (", CastForm::Try)];
        if self.sees_cast()
            && let Some(form) = self.choose(casts)
        {
            let (arg, type_name) = (Box::new(self.expr()?), Box::new(self.expect("AS", Self::type_name)?));
            return self.require(")").map(|()| ExprKind::TypeCast { arg, type_name, form });
        }
        let Some(kind) = self.choose([("EXISTS (", SubLinkKind::Exists), ("ARRAY (", SubLinkKind::Array)]) else {
            return self.function();
        };
        let query = self.select_stmt()?;
        self.require(")").map(|()| ExprKind::SubLink { kind, query })
    }

    /// Without AS, it is a user's function of that name.
    fn sees_cast(&self) -> bool {
        self.peek().is_any(&["CAST", "TRY_CAST", "SAFE_CAST"]) && self.argument_tokens().any(|token| token.is("AS"))
    }

    /// A list that may be empty, and the bracket that closes it.
    fn exprs_until(&mut self, end: &str) -> Result<Vec<Expr>> {
        let exprs = if self.sees(end) { Vec::new() } else { self.list(Self::expr)? };
        self.require(end).map(|()| exprs)
    }

    /// As an extension, `case` names a column where it cannot begin a CASE.
    fn sees_case(&self) -> bool {
        #[rustfmt::skip]
        const AFTER_COLUMN: &[&str] = &[
            "FROM", "AS", "IS", "IN", "LIKE", "ILIKE", "BETWEEN", "AND", "OR", "ASC", "DESC", "WHERE", "GROUP BY",
            "HAVING", "ORDER BY", "LIMIT", "UNION", "JOIN", "RETURNING", "THEN", "ELSE",
        ];
        self.sees("CASE")
            && self.may_begin_operand(1)
            && (self.sees_at(2, "WHEN") || !AFTER_COLUMN.iter().any(|phrase| self.sees_at(1, phrase)))
            && (self.peek_at(1).kind != Kind::Operator && !self.sees_at(1, "[") || self.item_has_when())
    }

    /// Whether WHEN comes before the current item of a list ends.
    fn item_has_when(&self) -> bool {
        let mut item = self.tokens[self.next..].iter().scan(0, |depth, token| {
            *depth += i32::from(matches!(token.text, "(" | "[")) - i32::from(matches!(token.text, ")" | "]"));
            (*depth > 0 || *depth == 0 && !matches!(token.text, "," | ";")).then_some(token)
        });
        item.any(|token| token.is("WHEN"))
    }

    fn case(&mut self) -> Result<ExprKind> {
        self.require("CASE")?;
        let arg = if self.sees("WHEN") { None } else { Some(Box::new(self.expr()?)) };
        let mut whens = Vec::new();
        while whens.is_empty() || self.sees("WHEN") {
            let (condition, result) = (self.expect("WHEN", Self::expr)?, self.expect("THEN", Self::expr)?);
            whens.push(CaseWhen { condition, result });
        }
        let otherwise = self.expr_after("ELSE")?.map(Box::new);
        self.require("END").map(|()| ExprKind::CaseExpr { arg, whens, otherwise })
    }

    /// `inet '10.0.0.1'`, `public.mood 'sad'` or `timestamp(3) with time zone '…'`.
    fn sees_typed_literal(&self) -> bool {
        let mut at = self.name_length();
        let is_common = || self.peek().is_any(COMMON_TYPES) && !self.sees_at(1, ".");
        at += usize::from(LONG_TYPE_NAMES.iter().any(|(phrase, _)| self.sees(phrase)));
        if self.sees_at(at, "(") {
            let is_modifier = |at: &usize| {
                self.peek_at(*at).kind == Kind::Number
                    || self.sees_at(*at, ",")
                    || self.sees_at(*at, "-") && is_common()
            };
            let count = (at + 1..).take_while(is_modifier).count();
            if count == 0 || !self.sees_at(at + 1 + count, ")") {
                return false;
            }
            at += count + 2;
        }
        match self.peek_at(at) {
            next if next.kind == Kind::String => true,
            next if matches!(next.kind, Kind::Number | Kind::Parameter | Kind::NationalString) => is_common(),
            next if next.is_any(&["NULL", "TRUE", "FALSE"]) || self.sees_at(at, "[ ]") => is_common(),
            next if next.is("ARRAY") => is_common() && self.peek_at(at + 1).kind == Kind::String,
            next if next.is("[") => {
                is_common() && self.sees_at(at + 2, "]") && self.peek_at(at + 3).kind == Kind::String
            }
            _ => self.sees_at(at, "WITH TIME ZONE") || self.sees_at(at, "WITHOUT TIME ZONE"),
        }
    }

    fn literal_of(&mut self, mut type_name: TypeName) -> Result<ExprKind> {
        // Unlike a cast, `char 'abc'` and `bit '101'` do not imply a length of 1.
        match (type_name.keyword(), &type_name.modifiers[..], type_name.dimensions) {
            (Some("char" | "character"), [], 0) => "bpchar".clone_into(&mut type_name.name.0[0].value),
            (Some("bit"), [], 0) => type_name.name.0[0].is_quoted = true,
            _ => {}
        }
        let location = self.location();
        let Some(constant) = self.constant()? else { return self.stop() };
        Ok(literal(Expr::new(constant, location), type_name))
    }

    /// `interval(3) '…'` is an ordinary typed literal, and `interval` alone is a column.
    fn sees_interval(&self) -> bool {
        let is_constant = || matches!(self.peek_at(1).kind, Kind::String | Kind::Number | Kind::Parameter);
        self.sees("INTERVAL") && (is_constant() || self.sees_at(1, "(") && !self.sees_typed_literal())
    }

    /// What follows the word INTERVAL.
    pub(super) fn interval(&mut self) -> Result<ExprKind> {
        let mut value = self.operand()?;
        let ExprKind::Const(Const::String(text)) = &mut value.kind else {
            return Err(Error::unsupported("an INTERVAL that is not a quoted literal")
                .hint("Multiply instead, as in n * INTERVAL '1 day'."));
        };
        let mut type_name = TypeName::named(QualifiedName::of(&["interval"]));
        if self.peek().is_any(INTERVAL_UNITS) {
            let unit = self.advance().value()?;
            if text.trim().parse::<f64>().is_ok() {
                *text = format!("{} {unit}", text.trim());
            }
        } else if let Some(fields) = self.choose(INTERVAL_FIELDS) {
            type_name.interval_fields = Some(fields);
            if self.tokens[self.next - 1].is("SECOND") {
                type_name.modifiers = self.type_modifiers()?;
            }
        }
        Ok(literal(value, type_name))
    }

    /// As an extension, the escapes of ODBC that a driver has not replaced: `{d '2024-01-01'}` and `{fn now()}`.
    fn odbc_escape(&mut self) -> Result<ExprKind> {
        let inner = match self.choose([("D", "date"), ("T", "time"), ("TS", "timestamp")]) {
            Some(name) => self.literal_of(TypeName::named(QualifiedName::of(&[name])))?,
            None => self.expect("FN", Self::call_or_constructor)?,
        };
        self.require("}").map(|()| inner)
    }
}

fn literal(value: Expr, type_name: TypeName) -> ExprKind {
    ExprKind::TypeCast { arg: Box::new(value), type_name: Box::new(type_name), form: CastForm::Literal }
}
