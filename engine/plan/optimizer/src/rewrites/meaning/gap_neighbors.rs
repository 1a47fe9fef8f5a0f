//! `interpolate` with `prev` or `next`. These are computed above the gap filling, where they can read the keys of a series. So the
//! node only yields the rows around each gap, and an expression draws the line.

use super::fill_gaps::Wanted;
use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::{Expr, ExprSchemable, ident, lit, when};
use functions::rows::ROW_FIELD;
use functions::time::interpolation::ON_LINE;
use functions::{call, raise};
use proto::{Error, SqlState};
use semantics::gapfill::filling::{Fill, How};
use semantics::gapfill::node::GapFill;
use semantics::gapfill::range::is_null;

/// What takes the place of the call. `given` are `prev` and `next`, over `schema`.
pub(super) fn interpolated(
    value: &Expr,
    given: &[Expr],
    fill: &GapFill,
    schema: &DFSchema,
    wanted: &mut Vec<Wanted>,
) -> Result<Expr> {
    let bucket = Expr::Column(Column::from(fill.input.schema().qualified_field(fill.time)));
    let types = [bucket.get_type(fill.input.schema())?, value.get_type(schema)?];
    let mut arguments = vec![bucket.clone()];
    let sides = [("previous", How::Carry { over_null: false, marked: true }), ("next", How::Ahead)];
    for ((side, how), sample) in sides.into_iter().zip(given) {
        let is_given = !is_null(sample);
        if is_given {
            check_sample(&sample.get_type(schema)?, &types)?;
        }
        let name_of = |part: &Expr| format!("{part} of the {side} row");
        let has_no_row = Fill { column: 0, how }.mark(&name_of(value)).expect("both sides are marked");
        for (position, part) in (0_i64..).zip([&bucket, value]) {
            wanted.push(Wanted { name: name_of(part), value: part.clone(), how });
            let (own, field) = (ident(name_of(part)), call(ROW_FIELD, vec![sample.clone(), lit(position)]));
            arguments.push(if is_given { when(ident(&has_no_row), field).otherwise(own)? } else { own });
        }
    }
    Ok(call(ON_LINE, arguments))
}

fn check_sample(sample: &DataType, [time, value]: &[DataType; 2]) -> Result<()> {
    let fields = if let DataType::Struct(fields) = sample { &fields[..] } else { &[] };
    let message = match fields {
        [first, _] if first.data_type() != time => {
            "first argument of interpolate returned record must match used timestamp datatype"
        }
        [_, second] if second.data_type() != value => {
            "second argument of interpolate returned record must match used interpolate datatype"
        }
        [_, _] => return Ok(()),
        _ => "interpolate RECORD arguments must have 2 elements",
    };
    Err(raise(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)))
}
