//! Calls of aggregates. Each becomes one call of a registered aggregate, and an expression over its column that gives the
//! SQL value.

use super::user_aggregates::{self, Over};
use crate::lower::calls::registered::{called, registered, with_types};
use crate::lower::casts::cast::{convert, range_arguments};
use crate::lower::casts::common_type::comparable;
use crate::lower::casts::{objects, rows};
use crate::lower::context::Context;
use crate::lower::expression::scalar::{expression, expressions};
use crate::lower::value::{Value, holds};
use aggregates::{Kind, Property};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, Sort};
use datafusion::logical_expr::{AggregateUDF, Expr, TypeSignature};
use functions::arrays::collected::{JOINED_ROWS, Order, OrderKey, SORTED_BY_KEY};
use functions::keys::collated::KEY_SEPARATOR;
use functions::keys::comparison::{Key, has_equality_key};
use functions::numbers::money;
use functions::raise;
use functions::types::{NUMERIC, described};
use proto::Error;
use semantics::plans::TreeWalk;
use semantics::registry::FUNCTIONS;
use std::borrow::Cow;
use std::sync::Arc;
use tree::{ExprKind, SortKey, signatures};
use types::PgType;

/// Makes the SQL value of a column that DataFusion has computed.
pub(super) type Finish = Box<dyn Fn(Value, &Context) -> Result<Value>>;

pub(super) struct Lowered {
    /// An aggregate or a window function, without an alias.
    pub call: Expr,
    pub finish: Finish,
}

/// A registered aggregate with the arguments that it takes.
pub(super) struct Accumulation {
    pub function: Arc<AggregateUDF>,
    pub args: Vec<Value>,
    pub finish: Finish,
}

pub(super) fn aggregate(call: &tree::Aggregate, ty: &PgType, context: &Context) -> Result<Lowered> {
    let Accumulation { mut function, args, finish } = match call.function.routine() {
        Some(routine) => user_aggregates::accumulation(call, routine, Over::Groups, ty, context)?,
        None => accumulation(call, false, ty, context)?,
    };
    // DataFusion's interpolates in steps of a millionth.
    if Kind::of(&function) == Kind::PercentileCont {
        function = Kind::PercentileContList.function();
    }
    let kind = Kind::of(&function);
    let is_sorted_later = call.distinct && kind == Kind::ArrayAgg && needs_key(&args[0], &call.args[0].ty);
    let order_by = match kind.has(Property::TakesOrder) && !is_sorted_later {
        true => order(call, kind, &args[0], context)?,
        false => Vec::new(),
    };
    let filter = call.filter.as_ref().map(|filter| expression(filter, context)).transpose()?;
    let filter = filter.map(|filter| Box::new(filter.expr));
    let args = args.into_iter().map(|arg| arg.expr).collect();
    let call = AggregateFunction::new_udf(function, args, call.distinct, filter, order_by, null_treatment(call));
    Ok(Lowered { call: Expr::AggregateFunction(call), finish })
}

/// What a call has in common over a group and over a window.
pub(super) fn accumulation(
    call: &tree::Aggregate,
    is_window: bool,
    ty: &PgType,
    context: &Context,
) -> Result<Accumulation> {
    // An ordered-set aggregate takes the ordered value first.
    let ordered =
        call.order_by.iter().filter(|_| call.function.kind == signatures::Kind::OrderedSet).map(|key| &key.expr);
    let name = call.function.implementation;
    let written = Kind::named(name);
    let first = ordered.clone().chain(&call.args).next();
    let collations = first.and_then(|first| first.as_collation_call(tree::COLLATION_KEY)).map(|(_, names)| names);
    // JSON is made of the values themselves, and their keys are only compared.
    let unkeyed = (written.has(Property::Json) && call.args.iter().any(tree::Expr::is_collation_key))
        .then(|| call.args.iter().map(|arg| arg.unkeyed().clone()).collect::<Vec<_>>());
    let given = objects::printed_arguments(&call.function, unkeyed.as_deref().unwrap_or(&call.args[..]));
    let types: Vec<&PgType> = ordered.clone().chain(given.iter()).map(|arg| &arg.ty).collect();
    let mut args = expressions(ordered.chain(given.iter()), context)?;
    let (kind, finish) = match written {
        _ if written.has(Property::Json) => {
            let element = if args.len() == 1 { "json_element" } else { "json_pair" };
            if call.distinct && !is_window {
                // An argument that is cast to be printed is compared as it was before.
                let differs = unkeyed.is_some() || matches!(given, Cow::Owned(_));
                let compared: &[tree::Expr] = if differs { &call.args } else { &[] };
                let fields = compared.iter().chain(given.iter()).zip(1..);
                let row = PgType::Composite(fields.map(|(field, at)| (format!("f{at}"), field.ty.clone())).collect());
                let value = rows::row([expressions(compared, context)?, args].concat(), None, &row)?;
                args = vec![value, distinct_order(call, &row, Some)];
                let conversion = vec![Value::literal(compared.len() as u64), Value::literal(element)];
                let conversion = with_types(element, conversion, types);
                (Kind::DistinctValues, after(JOINED_ROWS, conversion, json_brackets(call, ty)))
            } else {
                args = vec![
                    registered(element, with_types(element, args, types), &PgType::Text, context)?,
                    Value::literal(", "),
                ];
                (Kind::StringAgg, json_brackets(call, ty))
            }
        }
        Kind::Count if args.is_empty() => {
            args.push(Value::literal(1_i64));
            (Kind::Count, result_of(ty))
        }
        Kind::Sum if call.distinct && *ty == PgType::Money => {
            args = vec![Value::call(money::CENTS, args)?];
            (
                Kind::Sum,
                Box::new(|cents, context: &Context| {
                    called(money::OF_CENTS, vec![convert(cents, &DataType::Int64, context)?], context)
                }) as Finish,
            )
        }
        // Over groups, `semantics::equality` finds these extremes.
        Kind::Min | Kind::Max if is_window && let Some(key) = order_key(&args[0], ty)? => {
            args.push(key);
            (if written == Kind::Min { Kind::First } else { Kind::Last }, result_of(ty))
        }
        Kind::First | Kind::Last if !context.stores_as_text(&call.args[1].ty) => {
            if let Some(key) = order_key(&args[1], &call.args[1].ty)? {
                args[1] = key;
            }
            (written, result_of(ty))
        }
        Kind::CounterAgg | Kind::GaugeAgg => {
            args = crate::lower::expression::scalar::with_bounds_apart(&call.args, args, context)?;
            (written, result_of(ty))
        }
        Kind::Mode | Kind::PercentileDisc if needs_key(&args[0], types[0]) => {
            args.push(Value::literal(described(types[0])));
            (written, result_of(ty))
        }
        Kind::ArrayAgg if call.distinct && (needs_key(&args[0], types[0]) || args[0].data_type().is_floating()) => {
            let order = distinct_order(call, types[0], |_| None);
            if has_equality_key(types[0]) {
                args.push(order);
                (Kind::DistinctValues, result_of(ty))
            } else {
                // DataFusion finds the duplicates, but sorts distinct values only by themselves.
                (Kind::ArrayAgg, after(SORTED_BY_KEY, vec![order], result_of(ty)))
            }
        }
        // These are functions of the array of their values.
        _ if name.ends_with("_all") => {
            let constants = ty.ranges().map(range_arguments).transpose()?.unwrap_or_default();
            (Kind::ArrayAgg, after(name, constants, result_of(ty)))
        }
        _ => (written, result_of(ty)),
    };
    let is_of_arrays = written == Kind::ArrayAgg && ty.innermost().1 > 1;
    let finish = if is_of_arrays { rectangular(finish, ty) } else { finish };
    // The registry also has the hyperfunctions.
    let function = if kind == written { registered_aggregate(name)? } else { kind.function() };
    if call.ignore_nulls && !function.supports_null_handling_clause() {
        return Err(raise(
            Error::unsupported(format_args!("{} with IGNORE NULLS", call.function.name))
                .hint("Write FILTER (WHERE value IS NOT NULL) instead."),
        ));
    }
    if matches!(kind, Kind::StringAgg | Kind::NthValue) {
        require_constants(kind.name(), &args[1..])?;
    }
    let finish = match collations.filter(|_| unkeyed.is_none()) {
        Some(names) if kind == Kind::StringAgg => {
            let separator = std::mem::replace(&mut args[1], Value::literal(KEY_SEPARATOR));
            texts_of_keys(finish, names, separator, ty)
        }
        Some(names) => texts_of_keys(finish, names, Value::literal(""), ty),
        None if kind == Kind::StringAgg && *ty == PgType::Text && is_of_outer_row(&args[1]) => {
            let delimiter = std::mem::replace(&mut args[1], Value::literal(KEY_SEPARATOR));
            delimited_later(finish, delimiter)
        }
        None => finish,
    };
    if function.signature().type_signature == TypeSignature::UserDefined {
        let given = args.iter().map(|arg| arg.data_type().clone()).collect::<Vec<_>>();
        let wanted = function.coerce_types(&given)?;
        args = args.into_iter().zip(&wanted).map(|(arg, to)| convert(arg, to, context)).collect::<Result<_>>()?;
    }
    Ok(Accumulation { function, args, finish })
}

/// Brings a column to the Arrow type of `ty`: DataFusion ranks in unsigned integers, and joins texts into large ones.
pub(super) fn result_of(ty: &PgType) -> Finish {
    let ty = ty.clone();
    Box::new(move |column, context| {
        let fits = holds(column.data_type(), &ty) && *column.data_type() != DataType::LargeUtf8;
        let column = if fits { column } else { convert(column, &ty.arrow(), context)? };
        Ok(column.typed(&ty))
    })
}

pub(super) fn null_treatment(call: &tree::Aggregate) -> Option<NullTreatment> {
    (call.ignore_nulls || call.function.name == "any_value").then_some(NullTreatment::IgnoreNulls)
}

pub(super) fn sort_key(key: &SortKey, context: &Context) -> Result<Sort> {
    Ok(expression(&key.expr, context)?.expr.sort(!key.descending, key.nulls_first))
}

/// Refuses arguments that change from row to row, where DataFusion reads them once.
pub(super) fn require_constants(function: &str, args: &[Value]) -> Result<()> {
    let varies = |part: &Expr| Ok(matches!(part, Expr::Column(_) | Expr::ScalarSubquery(_)));
    match args.iter().any(|arg| arg.expr.exists(varies).unwrap_or(true)) {
        true => Err(raise(
            Error::unsupported(format_args!("{function} with an argument that varies from row to row"))
                .hint("Pass constants or parameters for all arguments but the value."),
        )),
        false => Ok(()),
    }
}

fn registered_aggregate(name: &str) -> Result<Arc<AggregateUDF>> {
    let function = FUNCTIONS.aggregate(name).cloned();
    function.ok_or_else(|| raise(Error::internal(format!("the aggregate {name} is not registered"))))
}

/// The order of the rows for an aggregate that depends on it. `value` is its first argument.
fn order(call: &tree::Aggregate, kind: Kind, value: &Value, context: &Context) -> Result<Vec<Sort>> {
    let by_value = |key: &SortKey| value.expr.clone().sort(!key.descending, key.nulls_first);
    // PostgreSQL sorts to find duplicates, and these two show that order. DataFusion sorts distinct values only by themselves.
    if call.distinct && matches!(kind, Kind::ArrayAgg | Kind::StringAgg) {
        let key = call.order_by.iter().find(|key| is_sorted_by(&call.args[0], key));
        return Ok(vec![key.map_or_else(|| value.expr.clone().sort(true, false), by_value)]);
    }
    match call.function.kind {
        // PostgreSQL leaves the sorting to the functions of a user's aggregate.
        _ if call.function.is_own_ordered_set() => Ok(Vec::new()),
        signatures::Kind::OrderedSet => Ok(call.order_by.iter().map(by_value).collect()),
        _ => call.order_by.iter().map(|key| sort_key(key, context)).collect(),
    }
}

/// The key of a value whose text does not sort as the value does.
fn order_key(value: &Value, ty: &PgType) -> Result<Option<Value>> {
    match Key::for_extremes(ty) {
        Some(_) => Ok(comparable(vec![value.clone()], ty, true)?.pop()),
        None => Ok(None),
    }
}

/// Whether a value of the type `ty` is sorted by a key. A numeric that is held as a decimal is not.
fn needs_key(value: &Value, ty: &PgType) -> bool {
    match ty {
        PgType::Numeric(_) => *value.data_type() == NUMERIC,
        _ => Key::for_order(ty).is_some(),
    }
}

fn is_sorted_by(arg: &tree::Expr, key: &SortKey) -> bool {
    key.is_argument(arg) || matches!(&arg.kind, ExprKind::Cast(inner, _) if **inner == key.expr)
}

/// PostgreSQL sorts distinct rows by ORDER BY, and then by the other arguments. `field` finds an argument in a value of `ty`.
pub(super) fn distinct_order(call: &tree::Aggregate, ty: &PgType, field: fn(usize) -> Option<usize>) -> Value {
    let written = call.order_by.iter().filter_map(|key| {
        Some((call.args.iter().position(|arg| is_sorted_by(arg, key))?, key.descending, key.nulls_first))
    });
    let mut keys = Vec::<OrderKey>::new();
    for (at, descending, nulls_first) in written.chain((0..call.args.len()).map(|at| (at, false, false))) {
        if keys.iter().all(|key| key.field != field(at)) {
            keys.push(OrderKey { field: field(at), descending, nulls_first });
        }
    }
    Value::literal(Order { ty: ty.clone(), keys }.argument())
}

/// Calls `function` with the column and `constants`, and finishes its result.
fn after(function: &'static str, constants: Vec<Value>, finish: Finish) -> Finish {
    Box::new(move |column, context| finish(Value::call(function, [vec![column], constants.clone()].concat())?, context))
}

/// For an aggregate that was given the keys of the collations `names`, and so returns keys.
fn texts_of_keys(finish: Finish, names: &str, separator: Value, ty: &PgType) -> Finish {
    let (constants, ty) = (vec![Value::literal(names), Value::literal(described(ty)), separator], ty.clone());
    Box::new(move |column, context| {
        let args = [vec![finish(column, context)?], constants.clone()].concat();
        Ok(Value::call(tree::COLLATION_TEXT, args)?.typed(&ty))
    })
}

fn is_of_outer_row(value: &Value) -> bool {
    value.expr.contains_outer() && !value.expr.is_volatile()
}

/// For a `string_agg` that joins with [`KEY_SEPARATOR`], because DataFusion reads the delimiter while it plans.
fn delimited_later(finish: Finish, delimiter: Value) -> Finish {
    Box::new(move |column, context| {
        let delimiter = registered("coalesce", vec![delimiter.clone(), Value::literal("")], &PgType::Text, context)?;
        let args = vec![finish(column, context)?, Value::literal(KEY_SEPARATOR), delimiter];
        registered("replace", args, &PgType::Text, context)
    })
}

/// Arrow holds lists of any lengths, but only arrays of one shape make an array.
fn rectangular(finish: Finish, ty: &PgType) -> Finish {
    let ty = ty.clone();
    Box::new(move |column, context| Ok(Value::call("accumulated_arrays", vec![finish(column, context)?])?.typed(&ty)))
}

fn json_brackets(call: &tree::Aggregate, ty: &PgType) -> Finish {
    let (before, after) = if call.args.len() == 1 { ("[", "]") } else { ("{ ", " }") };
    let function = if *ty == PgType::Jsonb { "jsonb_enclosed" } else { "json_enclosed" };
    let ty = ty.clone();
    Box::new(move |joined, context| {
        let args = vec![joined, Value::literal(before), Value::literal(after)];
        registered(function, args, &ty, context)
    })
}
