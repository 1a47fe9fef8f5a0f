//! Which expressions have the same value in every session and at any time: only those are stored. A call that takes or gives a time
//! is taken to follow the session's zone and styles, unless its function declares otherwise or its arguments rule that out.

use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, Volatility};
use functions::types::{Class, class};
use functions::{ScalarKind, ScalarProperty};
use lowering::routine::{FoldResult, RoutineFunction};
use semantics::continuous::bucket_of;
use semantics::plans::has_part;

pub(super) fn is_immutable(expr: &Expr, schema: &DFSchema) -> bool {
    !has_part(expr, |part| {
        let (kind, arguments) = match part {
            // A definition may only call routines that are declared IMMUTABLE. A compiled body is taken at its word.
            Expr::ScalarFunction(call) if RoutineFunction::program_of(&call.func).is_some() => return false,
            Expr::ScalarFunction(call) if FoldResult::fold_of(&call.func).is_some() => return false,
            Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => return true,
            Expr::ScalarFunction(call) => (ScalarKind::of(&call.func), &call.args[..]),
            Expr::Cast(cast) => (ScalarKind::Unknown, std::slice::from_ref(cast.expr.as_ref())),
            _ => return false,
        };
        let classes =
            arguments.iter().chain([part]).filter_map(|expr| expr.get_type(schema).ok()).map(|ty| element_class(&ty));
        let classes = classes.collect::<Vec<_>>();
        let is_time = |class: &Class| matches!(class, Class::Date | Class::Timestamp | Class::Interval);
        let follows_styles =
            classes.contains(&Class::Text) && classes.iter().any(is_time) && !kind.has(ScalarProperty::IgnoresStyles);
        (classes.contains(&Class::Timestamptz) || follows_styles) && !ignores_session(part, kind, arguments, &classes)
    })
}

/// Whether a cast, or a call of a function of this `kind`, gives the same value in every session. `classes` are those of the arguments,
/// followed by that of the result.
fn ignores_session(expr: &Expr, kind: ScalarKind, arguments: &[Expr], classes: &[Class]) -> bool {
    let Expr::ScalarFunction(call) = expr else { return classes.first() == classes.last() };
    match (kind, arguments) {
        (ScalarKind::DateTrunc, [_, _, _]) | (ScalarKind::ToTimestamp, [_]) => true,
        (ScalarKind::Overlaps, _) => !classes.contains(&Class::Interval),
        (ScalarKind::Extract | ScalarKind::DatePart, [Expr::Literal(ScalarValue::Utf8(Some(unit)), _), _]) => {
            unit.eq_ignore_ascii_case("epoch")
        }
        (
            ScalarKind::TimeAdd | ScalarKind::TimeSub,
            [_, Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(by)), _)],
        ) => by.months == 0 && by.days == 0,
        _ => {
            kind.has(ScalarProperty::IgnoresSession)
                || bucket_of(expr, &DataType::Null).is_some()
                || hyperfunctions::is_accessor(call.name())
        }
    }
}

fn element_class(ty: &DataType) -> Class {
    if let DataType::List(element) = ty { element_class(element.data_type()) } else { class(ty) }
}
