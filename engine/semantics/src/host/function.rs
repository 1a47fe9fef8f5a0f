//! A call of the host as a function of DataFusion's, and how that finds the host of its statement.

use super::{Answer, Callee, Host, HostCall};
use crate::plans::TreeWalk;
use arrow::array::{Array, ArrayRef, BooleanArray, ListArray, StructArray, UInt32Array, new_empty_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{filter, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::{
    self, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use functions::rows::reshaped;
use functions::{ScalarKind, raise};
use proto::Error;
use std::any::Any;
use std::sync::{Arc, Weak};
use tree::signatures::{Kind, Place, lock_wait_of};
use tree::{Builtin, LockWait, Volatility};
use types::PgType;

/// What is called, and how.
#[derive(Debug, Clone, PartialEq)]
pub struct Target {
    pub callee: Callee,
    /// For EXPLAIN and for errors.
    pub name: String,
    pub volatility: Volatility,
    pub strict: bool,
    /// It may return any number of rows.
    pub returns_rows: bool,
    /// The types of the arguments.
    pub types: Vec<PgType>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct HostFunction {
    target: Target,
    /// What the host answers with. Several columns are the fields of a row.
    columns: Vec<PgType>,
    /// Of one value.
    value: FieldRef,
    /// Of the list in which each call gives its values, if it does.
    list: Option<FieldRef>,
    /// It is computed in the place of the call, and calls the host itself.
    body: Option<ScalarUDF>,
    /// As [`HostCall::is_speculative`].
    is_speculative: bool,
    signature: Signature,
}

impl Target {
    pub fn builtin(function: Builtin, types: Vec<PgType>) -> Target {
        Target {
            callee: Callee::Builtin(function),
            name: function.name.to_owned(),
            volatility: function.volatility,
            strict: function.strict,
            returns_rows: function.kind == Kind::Rows,
            types,
        }
    }
}

impl HostFunction {
    /// Each call gives a value of the type `ty`, or with `is_list` a list of such.
    pub fn new(target: Target, columns: Vec<PgType>, ty: &PgType, is_list: bool) -> HostFunction {
        let value = Arc::new(ty.field(&target.name, true));
        let list = is_list.then(|| Arc::new(PgType::Array(Box::new(ty.clone())).field(&target.name, true)));
        // The optimizer computes all that is not volatile, and it must not wait for the session.
        let volatility = match (target.callee.place(), target.volatility) {
            (Place::Session, _) | (_, Volatility::Volatile) => logical_expr::Volatility::Volatile,
            _ => logical_expr::Volatility::Stable,
        };
        let signature = Signature::user_defined(volatility);
        HostFunction { target, columns, value, list, body: None, is_speculative: false, signature }
    }

    /// Lets a function that calls the host from within be planned as a call of the host.
    pub fn computed_by(self, body: ScalarUDF) -> HostFunction {
        HostFunction { body: Some(body), ..self }
    }

    pub fn of(function: &ScalarUDF) -> Option<&HostFunction> {
        function.inner().downcast_ref()
    }

    pub fn called_by(expr: &Expr) -> Option<&HostFunction> {
        if let Expr::ScalarFunction(call) = expr { HostFunction::of(&call.func) } else { None }
    }

    pub fn result(&self) -> &FieldRef {
        self.list.as_ref().unwrap_or(&self.value)
    }

    pub fn needs_session(&self) -> bool {
        self.target.callee.place() == Place::Session
    }

    /// Whether it may be called for a row before the operators above have taken the earlier ones.
    pub fn takes_batches(&self) -> bool {
        self.is_speculative || matches!(self.lock_wait(), Some(LockWait::Wait | LockWait::Fail))
    }

    /// `None` unless it locks a row.
    pub fn lock_wait(&self) -> Option<LockWait> {
        if let Callee::Builtin(function) = self.target.callee { lock_wait_of(function) } else { None }
    }

    pub fn has_effects(&self) -> bool {
        self.target.volatility == Volatility::Volatile
    }

    /// It is `Unknown` for a user's routine, whatever its name.
    pub fn kind(&self) -> ScalarKind {
        match self.target.callee {
            Callee::Builtin(function) => ScalarKind::named(function.implementation),
            Callee::Routine(_) | Callee::Commit => ScalarKind::Unknown,
        }
    }

    pub fn is_set_config(&self) -> bool {
        self.kind() == ScalarKind::SetConfig
    }

    /// The same function, which is computed when its turn comes and never in advance.
    pub fn unfolded(&self) -> HostFunction {
        HostFunction { signature: Signature::user_defined(logical_expr::Volatility::Volatile), ..self.clone() }
    }

    /// Whether it is a routine that is not volatile.
    pub fn is_stable_routine(&self) -> bool {
        matches!(self.target.callee, Callee::Routine(_)) && self.body.is_none() && !self.has_effects()
    }

    /// The same function for rows that perhaps nobody needs. `None` unless it is a stable routine.
    pub fn speculative(&self) -> Option<HostFunction> {
        self.is_stable_routine().then(|| HostFunction { is_speculative: true, ..self.clone() })
    }

    pub fn is_speculative(&self) -> bool {
        self.is_speculative
    }

    fn results(&self, arguments: Vec<ArrayRef>, rows_count: usize, config: &ConfigOptions) -> Result<ArrayRef> {
        let nulls = arguments.iter().filter(|_| self.target.strict).map(|argument| argument.logical_nulls());
        let skipped = nulls.fold(None, |all, nulls| NullBuffer::union(all.as_ref(), nulls.as_ref()));
        let (mut values, mut counts) = match skipped.filter(|skipped| skipped.null_count() > 0) {
            None => self.answer(arguments, rows_count, config)?,
            Some(skipped) => {
                let called = BooleanArray::new(skipped.into_inner(), None);
                let arguments = arguments.iter().map(|argument| filter(argument, &called));
                let (values, counts) =
                    self.answer(arguments.collect::<Result<_, _>>()?, called.true_count(), config)?;
                let mut counts = counts.into_iter();
                let count = |is_called: bool| if is_called { counts.next().unwrap_or(0) } else { 0 };
                (values, called.values().iter().map(count).collect())
            }
        };
        if !self.target.returns_rows && values.len() < rows_count {
            let mut positions = 0..;
            let positions = counts.iter().map(|count| if *count == 0 { None } else { positions.next() });
            values = take(&values, &positions.collect::<UInt32Array>(), None)?;
            counts.fill(1);
        }
        let Some(DataType::List(item)) = self.list.as_ref().map(|list| list.data_type()) else { return Ok(values) };
        let values = reshaped(&values, item.data_type())?;
        Ok(Arc::new(ListArray::try_new(Arc::clone(item), OffsetBuffer::from_lengths(counts), values, None)?))
    }

    /// The values of all calls, and how many belong to each.
    fn answer(
        &self,
        arguments: Vec<ArrayRef>,
        rows_count: usize,
        config: &ConfigOptions,
    ) -> Result<(ArrayRef, Vec<usize>)> {
        let wanted = self.value.data_type();
        if rows_count == 0 {
            return Ok((new_empty_array(wanted), Vec::new()));
        }
        let host = config.extensions.get::<HostAccess>().and_then(|access| access.0.upgrade());
        let host = host.ok_or_else(|| raise(Error::unsupported(format_args!("calling {} here", self.target.name)).hint("Call the function in the select list of a statement of its own, and pass the result on. Use INSERT instead of COPY.")))?;
        let typed = |(values, ty): (&ArrayRef, &PgType)| Ok((reshaped(values, &ty.arrow())?, ty.clone()));
        let arguments = arguments.iter().zip(&self.target.types).map(typed).collect::<Result<_>>()?;
        let (columns, is_speculative) = (self.columns.clone(), self.is_speculative);
        let call = HostCall { callee: self.target.callee, arguments, rows_count, columns, is_speculative };
        let Answer { columns, counts } = host.call(call).map_err(raise)?;
        let values: ArrayRef = match (&columns[..], wanted) {
            ([only], _) => reshaped(only, wanted)?,
            (_, DataType::Struct(fields)) => {
                let columns = columns.iter().zip(fields).map(|(column, field)| reshaped(column, field.data_type()));
                Arc::new(StructArray::try_new(fields.clone(), columns.collect::<Result<_>>()?, None)?)
            }
            _ => return Err(raise(Error::internal(format!("{} returned other columns", self.target.name)))),
        };
        Ok((values, counts))
    }
}

impl Eq for HostFunction {}

functions::hashed_by!(HostFunction, |it| &it.target.name);

impl ScalarUDFImpl for HostFunction {
    fn name(&self) -> &str {
        &self.target.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(functions::scalar::names::of_call(self.name(), args))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result().data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::clone(self.result()))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(body) = &self.body {
            return body.invoke_with_args(call);
        }
        let is_constant = call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_)));
        let is_once = is_constant && !self.has_effects() && call.number_rows > 0;
        let rows_count = if is_once { 1 } else { call.number_rows };
        let arguments = call.args.iter().map(|argument| argument.to_array(rows_count)).collect::<Result<_>>()?;
        let results = self.results(arguments, rows_count, &call.config_options)?;
        Ok(match is_once {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?),
            false => ColumnarValue::Array(results),
        })
    }
}

/// Whether some part of the expression is a call that `is_one` accepts.
pub fn calls(expr: &Expr, is_one: fn(&HostFunction) -> bool) -> bool {
    expr.exists(|part| Ok(HostFunction::called_by(part).is_some_and(is_one))).expect("looking does not fail")
}

/// Whether the expression calls the host.
pub fn is_called(expr: &Expr) -> bool {
    calls(expr, |_| true)
}

/// Whether evaluating the expression may block until the session has answered.
pub fn calls_session(expr: &Expr) -> bool {
    calls(expr, HostFunction::needs_session)
}

/// Lets the functions that are evaluated under `config` call `host`, for as long as the caller keeps that.
pub fn attach(config: &mut ConfigOptions, host: Arc<dyn Host>) {
    config.extensions.insert(HostAccess(Arc::downgrade(&host)));
}

/// The reference is weak because a cached plan keeps the configuration that it was made under.
#[derive(Debug, Clone)]
struct HostAccess(Weak<dyn Host>);

impl ConfigExtension for HostAccess {
    const PREFIX: &'static str = "seriatim_host";
}

/// It has no settings, and is not sent to nodes.
impl ExtensionOptions for HostAccess {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(self.clone())
    }

    fn set(&mut self, key: &str, _value: &str) -> Result<()> {
        Err(DataFusionError::Configuration(format!("there is no setting {key}")))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}
