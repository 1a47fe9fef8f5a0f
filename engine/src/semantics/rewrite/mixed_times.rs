//! VALUES with dates and timestamps in one column: the richest of their types is the column's, and is told here, as
//! DataFusion's planner would settle on nanoseconds without a zone.

use super::syntax;
use sqlparser::ast::{DataType, Expr, SetExpr, TimezoneInfo, Value, Values};

/// By what they can hold.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Time {
    Date,
    Timestamp,
    Timestamptz,
}

pub fn values(body: &mut SetExpr) {
    let SetExpr::Values(Values { rows, .. }) = body else { return };
    let columns = rows.first().map_or(0, |row| row.content.len());
    for column in 0..columns {
        let cells = rows.iter().filter_map(|row| row.content.get(column));
        let times: Vec<Time> = cells.filter_map(time).collect();
        let Some(richest) = times.iter().max().filter(|richest| times.iter().any(|time| time != *richest)) else {
            continue;
        };
        let zone = if *richest == Time::Timestamptz { TimezoneInfo::WithTimeZone } else { TimezoneInfo::None };
        for cell in rows.iter_mut().filter_map(|row| row.content.get_mut(column)).filter(|cell| !is_null(cell)) {
            *cell = syntax::cast(syntax::take(cell), DataType::Timestamp(None, zone));
        }
    }
}

fn is_null(cell: &Expr) -> bool {
    matches!(cell, Expr::Value(value) if value.value == Value::Null)
}

fn time(cell: &Expr) -> Option<Time> {
    let ty = match cell {
        Expr::Cast { data_type, .. } => data_type,
        Expr::TypedString(typed) => &typed.data_type,
        Expr::Nested(inner) => return time(inner),
        // What `current_timestamp` has become.
        Expr::Function(call) => return call.name.to_string().eq_ignore_ascii_case("now").then_some(Time::Timestamptz),
        _ => return None,
    };
    match ty {
        DataType::Date => Some(Time::Date),
        DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => Some(Time::Timestamptz),
        DataType::Timestamp(..) => Some(Time::Timestamp),
        _ => None,
    }
}
