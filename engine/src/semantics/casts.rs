//! The last step of analysis: every cast, written or implied, whose Arrow meaning is not PostgreSQL's becomes ours.
//! Text literals are read here, in the session's zone, so that a plan carries typed constants only.

use super::comparison::own_text;
use super::{Zone, literal, recursion, to_error};
use crate::PgType;
use crate::functions::bucket_ranges::{implied_range, plain_call};
use crate::functions::cast::{cast_call, convert_scalar};
use crate::functions::scalar::{raise, session_now, session_zone, type_name};
use crate::functions::types::{Class, NUMERIC, class};
use crate::functions::{call, json_edit};
use arrow::datatypes::{DataType, Field};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{merge_schema, split_conjunction_owned};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Union, lit};
use datafusion::optimizer::AnalyzerRule;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::TimeContext;

const CANNOT_COERCE: SqlState = SqlState::new("42846");

#[derive(Debug)]
pub struct PgCasts;

impl AnalyzerRule for PgCasts {
    fn name(&self) -> &str {
        "pg_casts"
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        let session = Session { zone: session_zone(config)?, now_us: session_now(config), shown: true };
        let mut changed = false;
        Ok(plan.transform_up_with_subqueries(|plan| node(plan, session, &mut changed))?.data)
    }
}

#[derive(Clone, Copy)]
struct Session {
    zone: Zone,
    now_us: i64,
    /// Whether anybody sees the types of what is rewritten; conditions are better left as scans know them.
    shown: bool,
}

/// `changed`: something below has told another type since.
fn node(plan: LogicalPlan, session: Session, changed: &mut bool) -> Result<Transformed<LogicalPlan>> {
    let mut schema = merge_schema(&plan.inputs());
    if let LogicalPlan::TableScan(scan) = &plan {
        schema.merge(&DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?);
    }
    let shown = !matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::TableScan(_) | LogicalPlan::Join(_));
    let session = Session { shown, ..session };
    let names = NamePreserver::new(&plan);
    let rewritten = plan.map_expressions(|expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|expr| rewrite(expr, &schema, session))?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })?;
    *changed |= rewritten.transformed;
    let plan = if *changed { with_schema_anew(rewritten.data)? } else { rewritten.data };
    if let LogicalPlan::RecursiveQuery(query) = plan {
        *changed = true;
        return Ok(Transformed::yes(recursion::alike(query)?));
    }
    Ok(Transformed::yes(pruning(plan)))
}

/// What a plan's columns are, after those below it have changed.
pub fn with_schema_anew(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Union(union) => Ok(LogicalPlan::Union(Union::try_new(union.inputs)?)),
        other => other.recompute_schema(),
    }
}

/// `time_bucket(w, t) = x` also says something about `t` alone, which chunks and row groups are pruned by.
fn pruning(plan: LogicalPlan) -> LogicalPlan {
    let LogicalPlan::Filter(mut filter) = plan else { return plan };
    for conjunct in split_conjunction_owned(filter.predicate.clone()) {
        let Expr::BinaryExpr(comparison) = &conjunct else { continue };
        let implied = match (comparison.left.as_ref(), comparison.right.as_ref()) {
            (bucket, Expr::Literal(bound, _)) => {
                plain_call(bucket).and_then(|(width, time)| implied_range(width, time, comparison.op, bound))
            }
            (Expr::Literal(bound, _), bucket) => comparison
                .op
                .swap()
                .and_then(|op| plain_call(bucket).and_then(|(width, time)| implied_range(width, time, op, bound))),
            _ => None,
        };
        if let Some(implied) = implied {
            filter.predicate = filter.predicate.and(implied);
        }
    }
    LogicalPlan::Filter(filter)
}

fn rewrite(expr: Expr, schema: &DFSchema, session: Session) -> Result<Transformed<Expr>> {
    let (inner, field) = match expr {
        Expr::Cast(Cast { expr, field }) => (expr, field),
        // A multiplication leaves NaN its sign, which decides where it is sorted.
        Expr::Negative(inner) if class(&inner.get_type(schema)?) == Class::Float => {
            let one = ScalarValue::Float64(Some(-1.0)).cast_to(&inner.get_type(schema)?)?;
            return Ok(Transformed::yes(call("float_mul", vec![*inner, lit(one)])));
        }
        Expr::Negative(inner) if inner.get_type(schema)? == NUMERIC => {
            return Ok(Transformed::yes(call("numeric_neg", vec![*inner])));
        }
        Expr::Negative(inner) if class(&inner.get_type(schema)?) == Class::Integer => {
            return Ok(Transformed::yes(call("int_neg", vec![*inner])));
        }
        Expr::Negative(inner) if class(&inner.get_type(schema)?) == Class::Interval => {
            return Ok(Transformed::yes(call("interval_neg", vec![*inner])));
        }
        other => return Ok(Transformed::no(other)),
    };
    let keep = |inner: Box<Expr>| Ok(Transformed::no(Expr::Cast(Cast { expr: inner, field: field.clone() })));
    let (from, to) = (inner.get_type(schema)?, field.data_type());
    let Some(declared) = PgType::from_field(&field) else { return keep(inner) };
    if never_cast(class(&from), class(to)) {
        let (from, to) = (type_name(&from), type_name(to));
        return Err(raise(Error::new(CANNOT_COERCE, format!("cannot cast type {from} to {to}"))));
    }
    // Such a cast is about the byte's code, not about digits.
    let byte = |field: &Field| PgType::from_field(field) == Some(PgType::Char);
    if (declared == PgType::Char && class(&from) == Class::Integer)
        || (class(&from) == Class::Text && class(to) == Class::Integer && byte(&inner.to_field(schema)?.1))
    {
        return Err(raise(Error::unsupported("a cast between integer and \"char\"")));
    }
    // First the type, then its limits; a text that is read as the type gets both at once.
    if let Some(plain) = declared.without_limits()
        && !matches!(inner.as_ref(), Expr::Literal(ScalarValue::Utf8(Some(_)), _))
    {
        let plain = Expr::Cast(Cast { expr: inner, field: Arc::new(plain.field("", true)) });
        let typed = rewrite(plain, schema, session)?.data;
        return Ok(Transformed::yes(call("limited_time", vec![typed, lit(declared.to_string())])));
    }
    let given = PgType::from_field(&inner.to_field(schema)?.1).filter(PgType::has_own_text);
    let is_string = |ty: &PgType| class(&ty.arrow()) == Class::Text && !ty.has_own_text();
    let has_cast = match (&given, &declared, class(&from)) {
        (Some(PgType::Money), PgType::Numeric(_), _) => {
            let digits = Box::new(call(crate::functions::money::DIGITS, vec![*inner]));
            return Ok(Transformed::yes(rewrite(Expr::Cast(Cast { expr: digits, field }), schema, session)?.data));
        }
        (Some(PgType::Jsonb), _, _)
            if matches!(class(to), Class::Bool | Class::Integer | Class::Numeric | Class::Float) =>
        {
            let mut value = call(json_edit::SCALAR, vec![*inner, lit(type_name(to))]);
            // A fraction is rounded.
            if class(to) == Class::Integer {
                value = call("cast_numeric", vec![value]);
            }
            return Ok(Transformed::yes(
                rewrite(Expr::Cast(Cast { expr: Box::new(value), field }), schema, session)?.data,
            ));
        }
        (None, PgType::Timetz, Class::Time | Class::Timestamptz) => {
            return Ok(Transformed::yes(call("timetz_of", vec![*inner])));
        }
        (Some(PgType::Timetz), PgType::Time, _) | (None, PgType::Money, Class::Integer | Class::Numeric) => true,
        (Some(given @ (PgType::Money | PgType::Timetz)), declared, _) => given == declared || is_string(declared),
        (_, PgType::Money | PgType::Timetz, from) => matches!(from, Class::Text | Class::Unknown),
        _ => true,
    };
    if !has_cast {
        let from = given.map_or_else(|| type_name(&from), |given| given.to_string());
        return Err(raise(Error::new(CANNOT_COERCE, format!("cannot cast type {from} to {declared}"))));
    }
    // An address becomes text with the length of its network, and a network loses the host.
    if class(to) == Class::Text && matches!(own_text(&inner, schema), Some(PgType::Inet | PgType::Cidr)) {
        match declared {
            PgType::Inet => {}
            PgType::Cidr => return Ok(Transformed::yes(call("network", vec![*inner]))),
            PgType::Text => return Ok(Transformed::yes(call("inet_text", vec![*inner]))),
            _ => return Ok(Transformed::yes(typed_text(call("inet_text", vec![*inner]), &declared))),
        }
    }
    let is_text = matches!(inner.as_ref(), Expr::Literal(ScalarValue::Utf8(_), _));
    if let PgType::Array(element) = &declared
        && !is_text
        && by_element(&from, to)
    {
        return Ok(Transformed::yes(call("cast_array", vec![*inner, lit(element.spelled())])));
    }
    if let Expr::Literal(value, _) = inner.as_ref()
        && !value.is_null()
    {
        return match constant(value, &declared, to, session)? {
            Some(literal) => Ok(Transformed::yes(literal)),
            None => keep(inner),
        };
    }
    let shaped = class(to) == Class::Text && declared != PgType::Text;
    if !ours(&from, to, session.zone) {
        // What was a `uuid` is told as text only when something says so.
        let named = session.shown && declared == PgType::Text && own_text(&inner, schema).is_some();
        return match (shaped || named) && class(&from) == Class::Text {
            true => Ok(Transformed::yes(typed_text(*inner, &declared))),
            false => keep(inner),
        };
    }
    let Some(ours) = cast_call((*inner).clone(), to) else { return keep(inner) };
    Ok(Transformed::yes(if shaped { typed_text(ours, &declared) } else { ours }))
}

/// Whether Arrow would cast the elements of an array differently, or take the inner arrays of one for elements.
fn by_element(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (from, DataType::List(_)) if class(from) == Class::Text => true,
        (DataType::List(from), DataType::List(to)) => match (from.data_type(), to.data_type()) {
            (DataType::List(_), DataType::List(_)) => by_element(from.data_type(), to.data_type()),
            (DataType::List(_), _) | (_, DataType::List(_)) => true,
            (from, to) if class(from) == class(to) => from != to && (*from == NUMERIC || *to == NUMERIC),
            (from, to) => from != to && !from.is_null(),
        },
        _ => false,
    }
}

fn typed_text(text: Expr, ty: &PgType) -> Expr {
    call("typed_text", vec![text, lit(ty.spelled())])
}

/// A cast of a constant, done; `None` where Arrow's own cast will do.
fn constant(value: &ScalarValue, declared: &PgType, to: &DataType, session: Session) -> Result<Option<Expr>> {
    let Session { zone, now_us, .. } = session;
    let text = match value {
        ScalarValue::Utf8(Some(text)) => Some(text.clone()),
        value if class(to) == Class::Text => match convert_scalar(value, &DataType::Utf8, zone, now_us)? {
            ScalarValue::Utf8(text) => text,
            _ => None,
        },
        _ => None,
    };
    if let Some(text) = text {
        if *to == NUMERIC {
            let value = convert_scalar(&ScalarValue::Utf8(Some(text)), to, zone, now_us)?;
            return Ok(Some(Expr::Literal(value, None)));
        }
        let value = literal::parse(&text, declared, zone, now_us).map_err(raise)?;
        let field = declared.field("", true);
        let metadata = (!field.metadata().is_empty()).then(|| FieldMetadata::from(field.metadata().clone()));
        return Ok(Some(Expr::Literal(value, metadata)));
    }
    if !ours(&value.data_type(), to, zone) {
        return Ok(None);
    }
    Ok(Some(Expr::Literal(convert_scalar(value, to, zone, now_us)?, None)))
}

/// A value as a cast in a query would bring it to `to`, without a query.
///
/// # Errors
/// 42846 where PostgreSQL has no such cast; 22003 and its kin for a value that does not fit.
pub fn assigned(value: &ScalarValue, to: &PgType, context: &TimeContext) -> std::result::Result<ScalarValue, Error> {
    let (from, wanted, zone) = (value.data_type(), to.arrow(), Zone::of(context.zone).with_styles(context.styles));
    if from == wanted {
        return Ok(value.clone());
    }
    if never_cast(class(&from), class(&wanted)) {
        return Err(Error::new(
            CANNOT_COERCE,
            format!("cannot cast type {} to {}", type_name(&from), type_name(&wanted)),
        ));
    }
    let converted = match ours(&from, &wanted, zone) {
        true => convert_scalar(value, &wanted, zone, context.now_us),
        false => Ok(value.clone()),
    };
    converted.and_then(|value| value.cast_to(&wanted)).map_err(to_error)
}

/// Arrow would take a time for its count of microseconds, and a number for the truth of not being zero.
fn never_cast(from: Class, to: Class) -> bool {
    let number = |class| matches!(class, Class::Integer | Class::Numeric | Class::Float);
    let time =
        |class| matches!(class, Class::Date | Class::Time | Class::Timestamp | Class::Timestamptz | Class::Interval);
    let fraction = |class| matches!(class, Class::Numeric | Class::Float);
    (from == Class::Bytes && (number(to) || time(to) || to == Class::Bool))
        || (to == Class::Bytes && (number(from) || time(from) || from == Class::Bool))
        || (time(from) && (number(to) || to == Class::Bool))
        || (time(to) && (number(from) || from == Class::Bool))
        || (fraction(from) && to == Class::Bool)
        || (fraction(to) && from == Class::Bool)
}

/// Does PostgreSQL's cast differ from Arrow's?
fn ours(from: &DataType, to: &DataType, zone: Zone) -> bool {
    if from == to {
        return false;
    }
    match (class(from), class(to)) {
        (Class::Unknown, _) | (Class::Text, Class::Text) => false,
        (Class::Text, _) | (_, Class::Text) => true,
        (Class::Float | Class::Numeric, Class::Integer) | (Class::Float, Class::Numeric) => true,
        // Arrow divides by a power of ten, and is off by the last bit then.
        (Class::Numeric, Class::Float) => true,
        (Class::Integer, Class::Numeric) => *to == NUMERIC,
        (Class::Numeric, Class::Numeric) => *to == NUMERIC || !matches!(from, DataType::Decimal128(..)),
        // Arrow stumbles over the infinities.
        (Class::Timestamptz | Class::Timestamp, Class::Date | Class::Time) => true,
        (Class::Float, Class::Float) => *from == DataType::Float64 && *to == DataType::Float32,
        (Class::Date, Class::Timestamp | Class::Timestamptz) => true,
        (Class::Time, Class::Interval) | (Class::Interval, Class::Time) => true,
        (Class::Timestamptz, Class::Timestamp) | (Class::Timestamp, Class::Timestamptz) => !zone.is_utc(),
        _ => false,
    }
}
