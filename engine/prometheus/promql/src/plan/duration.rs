//! Arithmetic in durations, as in `rate(up[5m * 2])` and `up offset max_of(step(), 1m)`. The parser lacks it, so `scan` puts the
//! result in its place. All values are seconds.

use super::syntax_error;
use crate::leaf::TIME_MS_MAX;
use crate::query::When;
use crate::text::parse_duration_ms;
use crate::window::seconds;
use promql_parser::util::parse_str_radix;
use proto::Result;

/// The tokens with which an operand begins, unless it is a literal or has a sign.
pub(super) const OPENERS: [&str; 5] = ["(", "step", "range", "min_of", "max_of"];
const POWER_PRECEDENCE: u8 = 3;

/// Its recursion is bounded by the limits that `scan` has checked.
pub(super) struct Arithmetic<'a> {
    /// The tokens that are not read yet.
    pub rest: &'a [&'a str],
    pub when: When,
}

impl<'a> Arithmetic<'a> {
    /// Reads a range or the step of a subquery.
    pub fn length_ms(&mut self) -> Result<i64> {
        let length_ms = whole_ms(self.expression(0)?)?;
        if length_ms > 0 { Ok(length_ms) } else { Err(syntax_error("duration must be greater than 0")) }
    }

    /// Reads an offset. Operators after it belong to the query.
    pub fn offset_ms(&mut self) -> Result<i64> {
        let is_enclosed = self.rest.first() == Some(&"(");
        let is_negative = !self.eat("+") && self.eat("-");
        let offset = self.operand()?;
        // Prometheus' grammar allows both readings of `up offset (1m) * 2`.
        if is_enclosed && self.precedence().is_some() {
            return Err(syntax_error(
                "an operator after an offset in parentheses is ambiguous: enclose the selector with its offset",
            ));
        }
        whole_ms(if is_negative { -offset } else { offset })
    }

    fn expression(&mut self, precedence_min: u8) -> Result<f64> {
        let mut left = self.operand()?;
        while let Some(precedence) = self.precedence().filter(|precedence| *precedence >= precedence_min) {
            let operator = self.next()?;
            // Only powers associate to the right.
            let right = self.expression((precedence + 1).min(POWER_PRECEDENCE))?;
            left = match operator {
                "/" | "%" if right == 0.0 => return Err(syntax_error("division by zero in a duration")),
                "+" => left + right,
                "-" => left - right,
                "*" => left * right,
                "/" => left / right,
                "%" => left % right,
                _ => left.powf(right),
            };
        }
        Ok(left)
    }

    fn operand(&mut self) -> Result<f64> {
        let token = self.next()?;
        match token.to_ascii_lowercase().as_str() {
            "+" => self.expression(POWER_PRECEDENCE),
            "-" => Ok(-self.expression(POWER_PRECEDENCE)?),
            "(" => self.expression_before(")"),
            function @ ("step" | "range") => {
                self.require("(")?;
                self.require(")")?;
                let When::Range(grid) = self.when else { return Ok(0.0) };
                Ok(seconds(if function == "step" { grid.step_ms } else { grid.end_ms() - grid.start_ms }))
            }
            function @ ("min_of" | "max_of") => {
                self.require("(")?;
                let (left, right) = (self.expression_before(",")?, self.expression_before(")")?);
                let is_left = left.is_nan() || if function == "min_of" { left < right } else { left > right };
                Ok(if is_left { left } else { right })
            }
            _ => {
                let value =
                    parse_duration_ms(token).map(seconds).or_else(|| parse_str_radix(&token.replace('_', "")).ok());
                value.ok_or_else(|| syntax_error(format!("bad number or duration syntax: {token:?}")))
            }
        }
    }

    fn expression_before(&mut self, end: &str) -> Result<f64> {
        let value = self.expression(0)?;
        self.require(end).map(|()| value)
    }

    /// The precedence of the next token, if that is an operator.
    fn precedence(&self) -> Option<u8> {
        match *self.rest.first()? {
            "+" | "-" => Some(1),
            "*" | "/" | "%" => Some(2),
            "^" => Some(POWER_PRECEDENCE),
            _ => None,
        }
    }

    fn next(&mut self) -> Result<&'a str> {
        self.rest.split_off_first().copied().ok_or_else(|| syntax_error("unexpected end of input in a duration"))
    }

    fn eat(&mut self, token: &str) -> bool {
        self.rest.first() == Some(&token) && self.next().is_ok()
    }

    fn require(&mut self, token: &str) -> Result<()> {
        if self.eat(token) { Ok(()) } else { Err(syntax_error(format!("expected \"{token}\" in a duration"))) }
    }
}

/// Prometheus truncates a computed duration.
fn whole_ms(duration: f64) -> Result<i64> {
    match duration.abs() <= seconds(TIME_MS_MAX) {
        true => Ok((duration * 1000.0) as i64),
        false => Err(syntax_error("duration is out of range")),
    }
}
