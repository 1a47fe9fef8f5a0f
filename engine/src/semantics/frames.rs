//! Distances of window frames that are no finite numbers.

use crate::functions::scalar::raise;
use crate::functions::types::{Class, class};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::WindowFunctionParams;
use datafusion::logical_expr::{ExprSchemable, WindowFrameBound};
use proto::{Error, SqlState};

/// # Errors
/// 22013 for NaN. 22007 for an infinite time, which no interval is; 0A000 for an infinite number: PostgreSQL counts two infinite
/// values as near each other, which a difference between them does not say.
pub(super) fn check(window: &WindowFunctionParams, schema: &DFSchema) -> Result<()> {
    for bound in [&window.window_frame.start_bound, &window.window_frame.end_bound] {
        let (WindowFrameBound::Preceding(ScalarValue::Utf8(Some(text)))
        | WindowFrameBound::Following(ScalarValue::Utf8(Some(text)))) = bound
        else {
            continue;
        };
        let Some(distance) = text.trim().parse::<f64>().ok().filter(|distance| !distance.is_finite()) else { continue };
        let key = window.order_by.first().map(|key| key.expr.get_type(schema)).transpose()?;
        return Err(raise(match key.as_ref().map(class) {
            Some(Class::Float | Class::Numeric | Class::Integer) | None if distance.is_nan() => {
                Error::new(SqlState::new("22013"), "invalid preceding or following size in window function")
            }
            Some(Class::Float | Class::Numeric | Class::Integer) | None => {
                Error::unsupported("a window frame with an infinite distance")
            }
            Some(_) => {
                let message = format!("invalid input syntax for type interval: \"{text}\"");
                Error::new(SqlState::INVALID_DATETIME_FORMAT, message)
            }
        }));
    }
    Ok(())
}
