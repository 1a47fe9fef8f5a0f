//! Literals and parameters.

use crate::names::bare;
use crate::{Binder, builtin_type, errors, interval_type};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, Expr as Written, UnaryOperator, Value, ValueWithSpan};
use tree::{Expr, ExprKind};
use types::PgType;

/// The protocol counts parameters in 16 bits.
const PARAMETERS_MAX: usize = u16::MAX as usize;

impl Binder<'_> {
    pub(super) fn literal(&mut self, written: &ValueWithSpan) -> Result<Expr> {
        match &written.value {
            Value::Null => Ok(Expr::null(PgType::Unknown)),
            Value::Boolean(value) => Ok(Expr::boolean(*value)),
            Value::Number(digits, _) => self.number(digits),
            Value::SingleQuotedString(text) => Ok(Expr::constant(PgType::Unknown, text)),
            Value::NationalStringLiteral(text) => self.read(text, &PgType::Bpchar(None)),
            Value::Placeholder(name) => self.parameter(name),
            // `0x1F` is one character shorter than the bit string `X'1F'`.
            Value::HexStringLiteral(digits)
                if written.span.end.column.saturating_sub(written.span.start.column) == digits.len() as u64 + 2 =>
            {
                Err(errors::syntax(format!("trailing junk after numeric literal at or near \"0x{digits}\"")))
            }
            Value::HexStringLiteral(_) | Value::SingleQuotedByteStringLiteral(_) => {
                Err(Error::unsupported("a bit string").hint("Use an integer or bytea."))
            }
            other => Err(errors::syntax(format!("syntax error at or near \"{other}\""))),
        }
    }

    /// The first of `integer`, `bigint` and `numeric` that holds it.
    pub(super) fn number(&mut self, digits: &str) -> Result<Expr> {
        let digits = digits.replace('_', "");
        match digits.parse::<i64>() {
            Ok(value) if i32::try_from(value).is_ok() => Ok(Expr::integer(PgType::Int4, value)),
            Ok(value) => Ok(Expr::integer(PgType::Int8, value)),
            Err(_) => self.read(&digits, &PgType::Numeric(None)),
        }
    }

    fn parameter(&mut self, name: &str) -> Result<Expr> {
        let number = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        let last = self.environment.variables.numbered_count.unwrap_or(PARAMETERS_MAX);
        let Some(number) = number.filter(|number| (1..=last).contains(number)) else {
            return Err(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {name}")));
        };
        if self.parameters.len() < number {
            self.parameters.resize(number, None);
        }
        self.mentioned_parameters.insert(number - 1);
        let ty = self.parameters[number - 1].clone().unwrap_or(PgType::Unknown);
        Ok(Expr::new(ty, ExprKind::Parameter(number - 1)))
    }

    /// `date '2024-01-01'`. Unlike a cast, `char 'abc'` has no length.
    pub(super) fn typed_literal(&mut self, written: &ast::TypedString) -> Result<Expr> {
        let ty = match &written.data_type {
            ast::DataType::Char(None) | ast::DataType::Character(None) => PgType::Bpchar(None),
            other => self.data_type(other)?,
        };
        let value = self.literal(&written.value)?;
        self.cast(value, &ty)
    }

    /// As an extension, any unit may follow a number: `interval '2' week`.
    pub(super) fn interval(&mut self, written: &ast::Interval) -> Result<Expr> {
        let mut value = self.expression(&written.value)?;
        let (PgType::Unknown, ExprKind::Constant(tree::Constant::Text(text))) = (&value.ty, &mut value.kind) else {
            return Err(Error::unsupported("an INTERVAL that is not a quoted literal")
                .hint("Multiply instead, as in n * INTERVAL '1 day'."));
        };
        if let Some(ty) = interval_type(written)? {
            return self.cast(value, &builtin_type(&ty)?);
        }
        if let Some(unit) = written.leading_field.as_ref().filter(|_| text.trim().parse::<f64>().is_ok()) {
            *text = format!("{} {}", text.trim(), unit.to_string().to_ascii_lowercase());
        }
        self.cast(value, &PgType::Interval)
    }
}

/// The digits of a number with its signs, which PostgreSQL takes for one literal.
pub(super) fn signed_number(written: &Written) -> Option<String> {
    match bare(written) {
        Written::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => Some(digits.clone()),
        Written::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let digits = signed_number(expr)?;
            Some(digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned))
        }
        _ => None,
    }
}

/// The value of an integer literal.
pub(crate) fn whole_number(written: &Written) -> Option<i64> {
    signed_number(written)?.parse().ok()
}
