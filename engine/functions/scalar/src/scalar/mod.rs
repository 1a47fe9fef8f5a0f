//! One shape for all our scalar functions: a name, the Arrow types that it takes and returns,
//! and a kernel over arrays. Functions keep no state, so that a data node finds them by name; what depends on the
//! session is read from the configuration that travels with the plan.
//!
//! A kernel cannot see the fields of its arguments, because rules and the wire may drop their metadata. One that needs SQL types
//! gets the binder's, in a constant argument.

pub mod copies;
pub mod kind;
pub mod names;
pub(crate) mod order;
pub mod output;
pub mod slices;

use crate::options::{SqlOptions, allowance_of};
use crate::raise;
use crate::types::is_plain_text;
use arrow::array::{ArrayRef, ArrowPrimitiveType, AsArray};
use arrow::compute::try_binary;
use arrow::datatypes::{DataType, FieldRef};
use arrow::error::ArrowError;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use kind::ScalarKind;
use order::Order;
use proto::budget::allowance;
use proto::footprint::array_bytes;
use proto::{Error, SqlState, in_place};
use std::sync::Arc;
use types::{PgType, Styles, TimeZone, Zone};

/// The argument types a call is coerced to, and its result type.
#[derive(Debug, Clone)]
pub struct Overload {
    pub args: Vec<DataType>,
    pub result: DataType,
}

impl Overload {
    pub fn new(args: impl Into<Vec<DataType>>, result: DataType) -> Overload {
        Overload { args: args.into(), result }
    }

    /// # Errors
    /// 42883 if no overload of the function `name` was `found` for these types.
    pub fn required(found: Option<Overload>, name: &str, types: &[DataType]) -> Result<Overload> {
        found.ok_or_else(|| raise(no_function(name, types)))
    }
}

/// The arguments stay as they are, and the result has the type of the first.
pub(crate) fn like_first(types: &[DataType]) -> Option<Overload> {
    Some(Overload::new(types, types.first()?.clone()))
}

/// `(value, the name of a type)`. The result has the type of the value, unless [`Function::field`] says otherwise.
pub(crate) fn value_and_type(types: &[DataType]) -> Option<Overload> {
    let [value, _] = types else { return None };
    Some(Overload::new([value.clone(), DataType::Utf8], value.clone()))
}

/// A call being evaluated.
pub struct Call<'a> {
    pub args: &'a [ColumnarValue],
    pub rows: usize,
    /// The SQL type of each argument, if the function is [`Function::typed`].
    pub types: &'a [PgType],
    pub result: &'a DataType,
    pub config: &'a ConfigOptions,
}

impl Call<'_> {
    /// Argument `index` as an array of `rows` values.
    ///
    /// # Errors
    /// 53200 when a long constant has no room in all rows.
    pub fn array(&self, index: usize) -> Result<ArrayRef> {
        if let Some(value) = self.scalar(index) {
            if let Some(spread) = output::spread(value, self.rows, self.config)? {
                return Ok(spread);
            }
            let bytes = slices::value_bytes(value).saturating_mul(self.rows.saturating_sub(1));
            if bytes > slices::SLICE_BYTES_MAX {
                // A kernel may make keys and a result of the same size.
                allowance::count(bytes.saturating_mul(3));
            }
        }
        self.args[index].to_array(self.rows)
    }

    /// All arguments, each as by [`Call::array`].
    pub fn arrays(&self) -> Result<Vec<ArrayRef>> {
        (0..self.args.len()).map(|index| self.array(index)).collect()
    }

    /// Argument `index` when it is one value for all rows.
    pub fn scalar(&self, index: usize) -> Option<&ScalarValue> {
        match self.args.get(index) {
            Some(ColumnarValue::Scalar(value)) => Some(value),
            _ => None,
        }
    }

    /// Combines the two arguments row by row.
    ///
    /// # Errors
    /// `error` if `combine` has no result for a row.
    pub(crate) fn checked_pairs<A: ArrowPrimitiveType, B: ArrowPrimitiveType, R: ArrowPrimitiveType>(
        &self,
        combine: impl Fn(A::Native, B::Native) -> Option<R::Native>,
        error: impl FnOnce() -> Error,
    ) -> Result<ArrayRef> {
        let (left, right) = (self.array(0)?, self.array(1)?);
        let combine = |left, right| combine(left, right).ok_or(ArrowError::DivideByZero);
        let results = try_binary::<_, _, _, R>(left.as_primitive::<A>(), right.as_primitive::<B>(), combine);
        Ok(Arc::new(results.map_err(|_| raise(error()))?.with_data_type(self.result.clone())))
    }

    /// Whether its arguments of varying length are too much for work in place.
    fn is_large(&self) -> bool {
        const BYTES_MAX: usize = 16 << 10;
        self.bytes() > BYTES_MAX
    }

    /// The size of its arguments of varying length.
    fn bytes(&self) -> usize {
        let bytes = self.args.iter().filter(|arg| !arg.data_type().is_primitive()).map(|arg| match arg {
            ColumnarValue::Array(array) => array_bytes(array.as_ref()),
            ColumnarValue::Scalar(value) => value.size().saturating_sub(size_of_val(value)) * self.rows,
        });
        bytes.sum()
    }

    /// The session's zone.
    pub fn zone(&self) -> Result<Zone> {
        session_zone(self.config)
    }
}

/// The session's zone and styles, from the configuration that travels with a plan.
pub fn session_zone(config: &ConfigOptions) -> Result<Zone> {
    let Some(options) = config.extensions.get::<SqlOptions>() else { return Ok(Zone::UTC) };
    let zone = TimeZone::of_session(&options.time_zone).map_err(raise)?;
    Ok(Zone::of(zone).with_styles(Styles::from_code(options.styles as u32)))
}

/// The transaction's `now()`.
pub fn session_now(config: &ConfigOptions) -> i64 {
    config.extensions.get::<SqlOptions>().map_or(0, |options| options.now_us.cast_signed())
}

type Resolve = fn(&[DataType]) -> Option<Overload>;
type Evaluate = fn(&Call) -> Result<ArrayRef>;

type FieldOf = fn(&ReturnFieldArgs) -> Result<Option<FieldRef>>;
type Simplify = fn(&[Expr], &SimplifyContext) -> Result<Option<Expr>>;

#[derive(Debug, Clone)]
enum Overloads {
    One(Overload),
    Several(Resolve),
}

#[derive(Debug, Clone)]
pub struct Function {
    name: &'static str,
    /// Resolved once, because rules ask for it at each call that they visit.
    kind: ScalarKind,
    aliases: Vec<String>,
    /// Shown between the operands in EXPLAIN.
    operator: Option<&'static str>,
    signature: Signature,
    overloads: Overloads,
    optional_count: usize,
    evaluate: Evaluate,
    returns: Option<PgType>,
    field: Option<FieldOf>,
    simplify: Option<Simplify>,
    order: Option<Order>,
    chained: bool,
    typed: bool,
}

impl Function {
    /// A function with one list of arguments. The binder has checked their types, so they are only converted to `args`.
    pub fn fixed(name: &'static str, args: impl Into<Vec<DataType>>, result: DataType, evaluate: Evaluate) -> Function {
        Function::of(name, Overloads::One(Overload::new(args, result)), evaluate)
    }

    /// A function whose overload `resolve` picks by the types of the arguments.
    pub fn new(name: &'static str, resolve: Resolve, evaluate: Evaluate) -> Function {
        Function::of(name, Overloads::Several(resolve), evaluate)
    }

    fn of(name: &'static str, overloads: Overloads, evaluate: Evaluate) -> Function {
        Function {
            name,
            kind: ScalarKind::named(name),
            aliases: Vec::new(),
            operator: None,
            signature: Signature::user_defined(Volatility::Immutable),
            overloads,
            optional_count: 0,
            evaluate,
            returns: None,
            field: None,
            simplify: None,
            order: None,
            chained: false,
            typed: false,
        }
    }

    /// The last `count` arguments of a [`Function::fixed`] may be left out.
    pub fn optional(mut self, count: usize) -> Function {
        self.optional_count = count;
        self
    }

    /// The Postgres type of the result, where its Arrow type does not tell it.
    pub fn returns(mut self, ty: PgType) -> Function {
        self.returns = Some(ty);
        self
    }

    pub fn alias(mut self, alias: &str) -> Function {
        self.aliases.push(alias.to_owned());
        self
    }

    pub fn operator(mut self, symbol: &'static str) -> Function {
        self.operator = Some(symbol);
        self
    }

    pub fn volatile(mut self) -> Function {
        self.signature = Signature::user_defined(Volatility::Volatile);
        self
    }

    /// Constant within a statement, but not for ever.
    pub fn stable(mut self) -> Function {
        self.signature = Signature::user_defined(Volatility::Stable);
        self
    }

    /// A result field that depends on the values or the fields of the arguments.
    pub fn field(mut self, field: fn(&ReturnFieldArgs) -> Result<Option<FieldRef>>) -> Function {
        self.field = Some(field);
        self
    }

    pub fn simplify(mut self, simplify: fn(&[Expr], &SimplifyContext) -> Result<Option<Expr>>) -> Function {
        self.simplify = Some(simplify);
        self
    }

    pub fn order(mut self, order: Order) -> Function {
        self.order = Some(order);
        self
    }

    /// `f(a, b, c)` is `f(f(a, b), c)`, for arguments of the result's type. DataFusion asks for the type and the name of each
    /// call anew at each level above it, so that hundreds of nested ones would take minutes.
    pub fn chained(mut self) -> Function {
        self.chained = true;
        self
    }

    /// The kernel reads [`Call::types`]. Calls end with a [`types_argument`], which neither `resolve` nor the kernel sees.
    pub fn typed(mut self) -> Function {
        self.typed = true;
        self
    }

    pub(crate) fn kind(&self) -> ScalarKind {
        self.kind
    }

    fn overload(&self, types: &[DataType]) -> Option<Overload> {
        match &self.overloads {
            Overloads::One(Overload { args, result }) => {
                let (given, left_out) = args.split_at_checked(types.len())?;
                (left_out.len() <= self.optional_count).then(|| Overload::new(given, result.clone()))
            }
            Overloads::Several(resolve) => resolve(types),
        }
    }

    fn resolved(&self, types: &[DataType]) -> Result<Overload> {
        let found = match types {
            [own @ .., _] if self.typed => self.overload(own).map(|mut overload| {
                overload.args.push(DataType::Utf8);
                overload
            }),
            [first, second, rest @ ..] if self.chained && !rest.is_empty() => {
                let pair = self.overload(&[first.clone(), second.clone()]);
                pair.filter(|pair| pair.args.iter().chain(rest).all(|ty| *ty == pair.result))
                    .map(|pair| Overload::new(vec![pair.result.clone(); types.len()], pair.result))
            }
            types => self.overload(types),
        };
        Overload::required(found, self.operator.unwrap_or(self.name), types)
    }

    /// Evaluates a call within its allowance. A kernel that counts nothing can still multiply the size of a value only once, so
    /// nested calls cannot make it grow without bound.
    fn counted(&self, call: &Call) -> Result<ArrayRef> {
        const UNCOUNTED_BYTES_MAX: usize = 1 << 20;
        let allowed = allowance_of(call.config);
        let array = match allowed.run(|| self.evaluated(call)) {
            Ok(array) => array?,
            // Slices come second, because some kernels prepare a constant once for all rows instead of copying it.
            Err(refusal)
                if refusal.code != SqlState::QUERY_CANCELED
                    && self.signature.volatility != Volatility::Volatile
                    && call.rows > slices::slice_rows(call.args) =>
            {
                slices::in_slices(call.args, call.rows, call.config, |args, rows| {
                    self.evaluated(&Call { args: &args, rows, ..*call })
                })?
            }
            Err(refusal) => return Err(raise(refusal)),
        };
        if array.get_buffer_memory_size() > UNCOUNTED_BYTES_MAX {
            (allowed.check)().map_err(raise)?;
            // The caller copies the result at least once.
            let growth_bytes = 2 * array_bytes(array.as_ref()).saturating_sub(call.bytes());
            allowed.run(|| allowance::require(growth_bytes)).map_err(raise)?;
        }
        // A call that is folded leaves its result in the plan.
        if allowance::is_active() {
            allowance::replace(call.bytes(), array_bytes(array.as_ref()));
        }
        Ok(array)
    }

    fn evaluated(&self, call: &Call) -> Result<ArrayRef> {
        let [first, second, rest @ ..] = call.args else { return (self.evaluate)(call) };
        if !self.chained || rest.is_empty() {
            return (self.evaluate)(call);
        }
        let mut result = first.clone();
        for next in std::iter::once(second).chain(rest) {
            let constant = matches!((&result, next), (ColumnarValue::Scalar(_), ColumnarValue::Scalar(_)));
            let rows = if constant { 1 } else { call.rows };
            let array = (self.evaluate)(&Call { args: &[result, next.clone()], rows, ..*call })?;
            result = match constant {
                true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
                false => ColumnarValue::Array(array),
            };
        }
        result.into_array(call.rows)
    }

    /// A call that equals one of the registered function of this name.
    pub(crate) fn call(self, args: Vec<Expr>) -> Expr {
        ScalarUDF::from(self).call(args)
    }

    pub fn udf(self) -> Arc<ScalarUDF> {
        Arc::new(ScalarUDF::new_from_impl(self))
    }
}

crate::identified_by!(Function, |it| &it.name);

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(names::of_call(self.name, args))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        Ok(self.resolved(arg_types)?.result)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        // DataFusion asks this all the time, also within steps that cannot be interrupted otherwise.
        allowance::checkpoint();
        if let Some(ty) = &self.returns {
            return Ok(Arc::new(ty.field(self.name, true)));
        }
        if let Some(field) = self.field
            && let Some(field) = field(&args)?
        {
            return Ok(field);
        }
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        Ok(Arc::new(arrow::datatypes::Field::new(self.name, self.return_type(&types)?, true)))
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(self.resolved(arg_types)?.args)
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // Calls that take the place of casts are made after coercion, and some of DataFusion's functions give views of texts.
        if args.args.iter().any(|arg| arg.data_type() == DataType::Utf8View)
            && let Ok(overload) = self.resolved(&args.args.iter().map(ColumnarValue::data_type).collect::<Vec<_>>())
        {
            for (arg, ty) in args.args.iter_mut().zip(&overload.args).filter(|(_, ty)| **ty == DataType::Utf8) {
                *arg = arg.cast_to(ty, None)?;
            }
        }
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)))
            && self.signature.volatility != Volatility::Volatile;
        let rows = if constant { 1 } else { args.number_rows };
        let types = if self.typed { types_in(args.args.pop())? } else { Vec::new() };
        let result = args.return_field.data_type();
        let call = Call { args: &args.args, rows, types: &types, result, config: &args.config_options };
        let array = in_place::blocking_if(in_place::is_active() && call.is_large(), || self.counted(&call))?;
        // The operators of floats see to this in the pass that looks for overflows.
        let array = if self.operator.is_some() { array } else { crate::columns::unsigned_nans(array) };
        assert!(array.len() == rows, "{}: one result per row", self.name);
        match constant {
            true => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?)),
            false => Ok(ColumnarValue::Array(array)),
        }
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let simplified = self.simplify.map_or(Ok(None), |simplify| simplify(&args, context))?;
        Ok(simplified.map_or(ExprSimplifyResult::Original(args), ExprSimplifyResult::Simplified))
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        Ok(self.order.map_or(SortProperties::Unordered, |order| order.of_result(inputs)))
    }
}

/// The last argument of a call of `function`, if that is [`Function::typed`]. `types` are those of the other arguments.
pub fn types_argument<'a>(function: &ScalarUDF, types: impl IntoIterator<Item = &'a PgType>) -> Option<ScalarValue> {
    function.inner().downcast_ref::<Function>().filter(|function| function.typed)?;
    // Calls that mean the same must be equal expressions.
    let types = types.into_iter().map(|ty| if is_plain_text(ty) { &PgType::Text } else { ty });
    Some(serde_json::to_string(&types.collect::<Vec<_>>()).expect("types are plain data").into())
}

fn types_in(argument: Option<ColumnarValue>) -> Result<Vec<PgType>> {
    let types = match argument {
        Some(ColumnarValue::Scalar(ScalarValue::Utf8(Some(text)))) => serde_json::from_str(&text).ok(),
        _ => None,
    };
    types.ok_or_else(|| raise(Error::internal("a call lacks the types of its arguments")))
}

/// `function f(integer, text) does not exist`, or the operator's form of it.
pub fn no_function(name: &str, types: &[DataType]) -> Error {
    let names: Vec<String> = types.iter().map(type_name).collect();

    if name.chars().any(|c| c.is_ascii_alphabetic()) {
        Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", names.join(", ")))
            .hint("No function matches the given name and argument types. You might need to add explicit type casts.")
    } else {
        let text = match &names[..] {
            [left, right] => format!("operator does not exist: {left} {name} {right}"),
            names => format!("operator does not exist: {name} {}", names.join(", ")),
        };
        Error::new(SqlState::UNDEFINED_FUNCTION, text)
            .hint("No operator matches the given name and argument types. You might need to add explicit type casts.")
    }
}

/// A type as PostgreSQL names it in messages, without modifiers.
pub fn type_name(ty: &DataType) -> String {
    match PgType::from_arrow(ty) {
        _ if ty.is_null() => "unknown".to_owned(),
        Some(PgType::Numeric(_)) => "numeric".to_owned(),
        Some(PgType::Array(element)) if matches!(*element, PgType::Numeric(_)) => "numeric[]".to_owned(),
        Some(ty) => ty.to_string(),
        None => ty.to_string(),
    }
}

/// `expr` cast to `ty` unless it is of that type already.
pub fn cast_to(expr: Expr, from: &DataType, ty: &DataType) -> Expr {
    match from == ty {
        true => expr,
        false => cast(expr, ty.clone()),
    }
}
