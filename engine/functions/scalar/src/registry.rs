//! The scalar functions of this crate, by name. What a statement may call is in `tree::signatures`.

use crate::scalar::Function;
use crate::{
    arrays, bytea, casts, internal, json, keys, lsn, network, numbers, raise, ranges, rows, sequences, text, time,
    upstream,
};
use arrow::array::ArrayRef;
use arrow::datatypes::Field;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use proto::Error;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use tree::signatures;

pub static SCALARS: LazyLock<Index<ScalarUDF>> = LazyLock::new(|| {
    let ours = [
        arrays::functions(),
        bytea::functions(),
        casts::functions(),
        internal::functions(),
        json::functions(),
        keys::functions(),
        lsn::functions(),
        network::functions(),
        numbers::functions(),
        ranges::functions(),
        rows::functions(),
        sequences::functions(),
        text::functions(),
        time::functions(),
    ];
    // DataFusion's come first, because some of their aliases are names of ours.
    let all = upstream::functions().chain(ours.into_iter().flatten().map(Function::udf));
    Index::new(all, |function| (function.name(), function.aliases()))
});

/// Functions of one kind. Of two that answer to the same name, the later one wins.
pub struct Index<T> {
    pub in_order: Vec<Arc<T>>,
    pub by_name: HashMap<String, Arc<T>>,
}

impl<T> Index<T> {
    /// `names` gives the name and the aliases of a function.
    pub fn new(functions: impl Iterator<Item = Arc<T>>, names: fn(&T) -> (&str, &[String])) -> Index<T> {
        let (in_order, mut by_name) = (Vec::from_iter(functions), HashMap::new());
        for function in &in_order {
            let (name, aliases) = names(function);
            for name in std::iter::once(name).chain(aliases.iter().map(String::as_str)) {
                by_name.insert(name.to_owned(), Arc::clone(function));
            }
        }
        Index { in_order, by_name }
    }

    pub fn get(&self, name: &str) -> Option<&Arc<T>> {
        self.by_name.get(name)
    }
}

/// A call of one of [`SCALARS`].
///
/// # Panics
/// When the name is not registered: names here are constants of this crate.
pub fn call(name: &str, args: Vec<Expr>) -> Expr {
    let function = SCALARS.get(name).expect("functions called by the planner are registered");
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(function), args))
}

/// Calls a registered function from within a kernel.
pub fn invoked(
    name: &str,
    args: Vec<ColumnarValue>,
    number_rows: usize,
    config_options: Arc<ConfigOptions>,
) -> Result<ArrayRef> {
    let function = SCALARS.get(name).ok_or_else(|| raise(Error::internal(format!("{name} is not registered"))))?;
    let arg_fields = args.iter().map(|arg| Arc::new(Field::new(name, arg.data_type(), true))).collect::<Vec<_>>();
    let scalar_arguments =
        args.iter().map(|arg| if let ColumnarValue::Scalar(value) = arg { Some(value) } else { None });
    let scalar_arguments = &scalar_arguments.collect::<Vec<_>>();
    let return_field =
        function.return_field_from_args(ReturnFieldArgs { arg_fields: &arg_fields, scalar_arguments })?;
    let args = ScalarFunctionArgs { args, arg_fields, number_rows, return_field, config_options };
    function.invoke_with_args(args)?.into_array(number_rows)
}

/// Whether a statement can call a function of this name.
pub fn exists(name: &str) -> bool {
    !signatures::functions(name).is_empty()
}
