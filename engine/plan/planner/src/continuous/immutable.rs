//! Which expressions have the same value in every session and at any time: only those are stored. Functions do not say whether they
//! follow the session's zone and styles, so their types decide.

use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, Volatility};
use functions::arrays::quantified::{ALL, ANY};
use functions::keys::nested_keys::{ELEMENT_KEYS, NESTED_KEY};
use functions::types::{Class, class};
use lowering::routine::{FoldResult, RoutineFunction};
use semantics::continuous::bucket_of;
use semantics::plans::has_part;

/// They take or give a `timestamptz`, and do not ask the session.
const OF_ANY_ZONE: &[&str] = &[
    "coalesce",
    "date_bin",
    "greatest",
    "isfinite",
    "least",
    "make_array",
    "make_row",
    "nullif",
    "num_nonnulls",
    "num_nulls",
    "time_diff",
    "timezone",
    "to_uuidv7_boundary",
    "uuid_time",
    "uuid_timestamp",
    "uuid_timestamp_micros",
    "width_bucket",
];
/// Their texts are names of units or patterns, and no times in the session's style.
const OF_ANY_STYLE: &[&str] = &["date_part", "date_trunc", "extract", "limited_time", "to_char", "to_date"];

pub(super) fn is_immutable(expr: &Expr, schema: &DFSchema) -> bool {
    !has_part(expr, |part| {
        let (name, arguments) = match part {
            // A definition may only call routines that are declared IMMUTABLE. A compiled body is taken at its word.
            Expr::ScalarFunction(call) if RoutineFunction::program_of(&call.func).is_some() => return false,
            Expr::ScalarFunction(call) if FoldResult::fold_of(&call.func).is_some() => return false,
            Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => return true,
            Expr::ScalarFunction(call) => (call.name(), &call.args[..]),
            Expr::Cast(cast) => ("", std::slice::from_ref(cast.expr.as_ref())),
            _ => return false,
        };
        let classes =
            arguments.iter().chain([part]).filter_map(|expr| expr.get_type(schema).ok()).map(|ty| element_class(&ty));
        let classes = classes.collect::<Vec<_>>();
        let is_time = |class: &Class| matches!(class, Class::Date | Class::Timestamp | Class::Interval);
        let follows_styles =
            classes.contains(&Class::Text) && classes.iter().any(is_time) && !OF_ANY_STYLE.contains(&name);
        (classes.contains(&Class::Timestamptz) || follows_styles) && !ignores_session(part, name, arguments, &classes)
    })
}

fn ignores_session(call: &Expr, name: &str, arguments: &[Expr], classes: &[Class]) -> bool {
    match (name, arguments) {
        ("", _) => classes.first() == classes.last(),
        _ if functions::ranges::is_of_ranges(name) || is_of_arrays(name) => true,
        ("date_trunc", [_, _, _]) | ("to_timestamp", [_]) => true,
        ("overlaps", _) => !classes.contains(&Class::Interval),
        ("extract" | "date_part", [Expr::Literal(ScalarValue::Utf8(Some(unit)), _), _]) => {
            unit.eq_ignore_ascii_case("epoch")
        }
        ("time_add" | "time_sub", [_, Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(by)), _)]) => {
            by.months == 0 && by.days == 0
        }
        _ => {
            OF_ANY_ZONE.contains(&name)
                || bucket_of(call, &DataType::Null).is_some()
                || hyperfunctions::is_accessor(name)
        }
    }
}

/// Whether the function only moves, counts or compares the elements of arrays, and prints none.
fn is_of_arrays(name: &str) -> bool {
    (name.starts_with("array_") && !name.starts_with("array_to_"))
        || ["cardinality", "even_array", "inner_array", "trim_array", ANY, ALL, NESTED_KEY, ELEMENT_KEYS]
            .contains(&name)
}

fn element_class(ty: &DataType) -> Class {
    if let DataType::List(element) = ty { element_class(element.data_type()) } else { class(ty) }
}
