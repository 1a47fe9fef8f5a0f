//! Direct evaluation against the evaluator.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use definitions::Settings;
use functions::scalar_value::parse_scalar;
use lowering::Surroundings;
use lowering::routine::{Computation, Expression, Frame, null};
use proto::Result;
use std::sync::Arc;
use types::PgType;

struct NoCatalog;

impl binder::Catalog for NoCatalog {
    fn relation(&self, _: &tree::RelationName) -> Result<Option<binder::Relation>> {
        Ok(None)
    }

    fn user_type(&self, _: Option<&str>, _: &str) -> Result<Option<PgType>> {
        Ok(None)
    }
}

/// `sql` reads two variables of the type `ty`.
fn bound(sql: &str, ty: &PgType) -> tree::Expr {
    let variable = |name: &str| binder::Variable { qualifier: None, name: name.to_owned(), ty: ty.clone() };
    let variables = binder::Variables { all: vec![variable("a"), variable("b")], ..Default::default() };
    let environment = binder::Environment {
        catalog: &NoCatalog,
        time: types::TimeContext::UTC,
        database: "",
        variables: &variables,
        visibility: binder::Visibility::All,
    };
    let written = syntax::stored_expression(sql).unwrap();
    binder::bind_expression(&written, None, &environment).unwrap().as_expression().unwrap().clone()
}

#[test]
fn direct_evaluation_gives_what_the_evaluator_gives() {
    let with_null = |ty: PgType, values: Vec<ScalarValue>| ([values, vec![null(&ty)]].concat(), ty);
    let floats = [0.0, -0.0, 1.5, -3.0, 1e308, 1e-308, f64::INFINITY, f64::NAN];
    let numeric = |text| parse_scalar(&PgType::Numeric(None), text, &types::TimeContext::UTC).unwrap();
    let numerics = ["0", "0.00", "2.5", "-2.50", "0.1", "100", "1e37", "1e-30", "1e50", "NaN"];
    let cases = [
        with_null(PgType::Numeric(None), numerics.map(numeric).into()),
        with_null(PgType::Int2, [0, 1, -1, 7, i16::MIN, i16::MAX].map(ScalarValue::from).into()),
        with_null(PgType::Int4, [0, 1, -1, 7, i32::MIN, i32::MAX].map(ScalarValue::from).into()),
        with_null(PgType::Int8, [0, 1, -1, 7, i64::MIN, i64::MAX].map(ScalarValue::from).into()),
        with_null(PgType::Float8, floats.map(ScalarValue::from).into()),
    ];
    let common = [
        "a + b",
        "a - b",
        "a * b",
        "a * 0.50 - 1",
        "a::float8 * 0.5 + 1",
        "a < b",
        "a >= b",
        "a = b",
        "a IS DISTINCT FROM b",
        "a > 0 OR NOT b > 0",
        "(a > b) IS NOT TRUE",
        "a IS NULL",
        "coalesce(a, b)",
        "abs(a)",
        "greatest(a, b)",
        "least(a, b)",
        "CASE WHEN a > b THEN a - b END",
    ];
    let around = Surroundings::alone(&Settings::default());
    let shown = |value: ColumnarValue| format!("{value:?}");
    for (values, ty) in cases {
        let own: &[&str] = match ty {
            PgType::Float8 => &["a / b", "b <> 0 AND a / b > 1"],
            PgType::Numeric(_) => &["a::int4"],
            _ => &["a / b", "b <> 0 AND a / b > 1", "a % b", "(a - 1)::int2", "a::int8::text || '-' || b::int8"],
        };
        for sql in common.iter().chain(own) {
            let expression = Arc::new(Expression::new(&bound(sql, &ty), &around).unwrap());
            let (mut computation, mut direct_count) = (Computation::new(Arc::clone(&expression)), 0);
            for (a, b) in values.iter().flat_map(|a| values.iter().map(move |b| (a, b))) {
                let inputs = [a, b].map(|value| ColumnarValue::Scalar(value.clone()));
                let frame = Frame::new(inputs.into(), &[ty.clone(), ty.clone()], 1).unwrap();
                let Some(direct) = expression.direct_value(&frame) else { continue };
                direct_count += 1;
                assert_eq!(Ok(shown(direct)), computation.evaluated(&frame, &around).map(shown), "{sql}: {a:?}, {b:?}");
            }
            assert!(direct_count > 0, "{sql} of {ty} is computed directly");
        }
    }
}
