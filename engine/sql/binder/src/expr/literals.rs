//! Literals and parameters.

use crate::Binder;
use proto::{Error, Result, SqlState};
use syntax::ast::{Const, Expr as Written, ExprKind as Form};
use tree::{Expr, ExprKind};
use types::PgType;

/// The protocol counts parameters in 16 bits.
const PARAMETERS_MAX: usize = u16::MAX as usize;

impl Binder<'_> {
    pub(super) fn literal(&mut self, written: &Const) -> Result<Expr> {
        match written {
            Const::Null => Ok(Expr::null(PgType::Unknown)),
            Const::Boolean(value) => Ok(Expr::boolean(*value)),
            Const::Number(digits) => self.number(digits),
            Const::String(text) => Ok(Expr::constant(PgType::Unknown, text)),
            Const::National(text) => self.read(text, &PgType::Bpchar(None)),
            // A constant may go on after a line break, in further quotes.
            Const::BitString(text) => {
                let digits: String = text.split('\'').skip(1).step_by(2).collect();
                self.read(&[&text[..1], &digits].concat(), &PgType::Bit(None))
            }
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

    pub(super) fn parameter(&mut self, number: usize) -> Result<Expr> {
        let last = self.environment.variables.numbered_count.unwrap_or(PARAMETERS_MAX);
        if !(1..=last).contains(&number) {
            return Err(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${number}")));
        }
        if self.parameters.len() < number {
            self.parameters.resize(number, None);
        }
        self.mentioned_parameters.insert(number - 1);
        let ty = self.parameters[number - 1].clone().unwrap_or(PgType::Unknown);
        let (value, variables) = (Expr::new(ty, ExprKind::Parameter(number - 1)), self.environment.variables);
        // A variable was checked when it was assigned, but nothing has checked what a client sends.
        let domain = variables.domains.get(number - 1).and_then(|domains| domains.whole);
        Ok(if number <= variables.all.len() { value } else { value.checked(domain) })
    }
}

/// The digits of a number with its signs, which PostgreSQL takes for one literal.
pub(crate) fn signed_number(written: &Written) -> Option<String> {
    match &written.kind {
        Form::Const(Const::Number(digits)) => Some(digits.clone()),
        Form::PrefixOp { schema: None, op, arg } if op == "-" => {
            let digits = signed_number(arg)?;
            Some(digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned))
        }
        _ => None,
    }
}

/// The value of an integer literal.
pub(crate) fn whole_number(written: &Written) -> Option<i64> {
    signed_number(written)?.parse().ok()
}
