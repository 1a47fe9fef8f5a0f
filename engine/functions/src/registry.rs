//! The functions that plans call, by name. What a statement may call is in `tree::signatures`.

use super::{
    arithmetic, array_block, array_edit, array_int4, arrays, as_of, avg, bookend, bytes, cast, cast_array, clock,
    column_type, date_arithmetic, date_makers, date_parts, date_trunc, degrees, distinct_values, encoding, enumeration,
    escapes, excluded, extremes, first_of_group, floats, gapfill, histogram, identity, integers, interval_arithmetic,
    json, json_build, json_edit, json_path, json_rows, limited_time, math, money, nested_keys, network, numeric,
    ordered_set, overlaps, padding, quantified, raise_error, regexp, row_text, sequences, series, string_agg, subquery,
    substring, sum, text, time_bucket, time_with_zone, to_char, to_number, typed_text, unix_microseconds, uuid_v7,
    variadic, variance,
};
use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{AggregateUDF, Expr, ScalarUDF, Volatility, WindowUDF};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use tree::signatures::{self, Kind};

/// DataFusion's functions that answer as PostgreSQL does.
#[rustfmt::skip]
const SCALARS: &[&str] = &[
    // math
    "acos", "acosh", "asin", "asinh", "atan", "atanh", "atan2", "cbrt", "cos", "cosh", "cot", "degrees",
    "pi", "radians", "signum", "sin", "sinh", "tan", "tanh",
    // text
    "ascii", "bit_length", "btrim", "left", "character_length", "levenshtein", "ltrim",
    "md5", "octet_length", "right", "rtrim", "sha224", "sha256", "sha384", "sha512", "split_part", "starts_with", "strpos",
    "translate",
    // conditions
    "coalesce", "greatest", "least", "nullif",
    // arrays
    "array_append", "array_cat", "array_concat", "array_element", "array_has", "array_has_all",
    "array_has_any", "array_max", "array_min",
    "array_prepend", "array_remove_all", "array_replace_all", "array_slice",
    "cardinality", "make_array", "string_to_array", "array_distinct", "array_any_value", "array_sort",
    // lowering and the optimizer call these
    "get_field", "named_struct", "struct",
];

#[rustfmt::skip]
const AGGREGATES: &[&str] = &[
    "array_agg", "bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "corr", "count", "covar_pop", "covar_samp",
    "first_value", "last_value", "nth_value", "percentile_cont", "regr_avgx", "regr_avgy",
    "regr_count", "regr_intercept", "regr_r2", "regr_slope", "regr_sxx", "regr_sxy", "regr_syy",
];

#[rustfmt::skip]
const WINDOWS: &[&str] = &[
    "row_number", "rank", "dense_rank", "percent_rank", "cume_dist", "ntile", "lag", "lead", "first_value", "last_value",
    "nth_value",
];

pub static FUNCTIONS: LazyLock<Registry> = LazyLock::new(Registry::new);

/// All functions of the process.
pub struct Registry {
    scalars: HashMap<String, Arc<ScalarUDF>>,
    aggregates: HashMap<String, Arc<AggregateUDF>>,
    windows: HashMap<String, Arc<WindowUDF>>,
    /// DataFusion's first: where one of its aliases is the name of one of ours, the later registration wins.
    scalars_in_order: Vec<Arc<ScalarUDF>>,
    aggregates_in_order: Vec<Arc<AggregateUDF>>,
}

impl Registry {
    fn new() -> Registry {
        let theirs = SessionStateDefaults::default_scalar_functions();
        let theirs = theirs
            .into_iter()
            .filter(|function| SCALARS.contains(&function.name()))
            .map(array_int4::narrowed)
            .map(floats::scalar);
        let ours = [
            arithmetic::functions(),
            arrays::functions(),
            array_block::functions(),
            array_edit::functions(),
            super::array_position::functions(),
            bytes::functions(),
            cast::functions(),
            cast_array::functions(),
            super::catalog_forms::functions(),
            clock::functions(),
            column_type::functions(),
            super::crypto::functions(),
            super::letter_case::functions(),
            super::like_pattern::functions(),
            date_arithmetic::functions(),
            date_makers::functions(),
            date_parts::functions(),
            date_trunc::functions(),
            degrees::functions(),
            distinct_values::functions(),
            encoding::functions(),
            escapes::functions(),
            enumeration::functions(),
            first_of_group::functions(),
            gapfill::functions(),
            super::greatest::functions(),
            super::hash::functions(),
            crate::hyperfunctions::scalars(),
            as_of::functions(),
            identity::functions(),
            integers::functions(),
            interval_arithmetic::functions(),
            json::functions(),
            json_build::functions(),
            json_edit::functions(),
            json_path::functions(),
            json_rows::functions(),
            padding::functions(),
            limited_time::functions(),
            math::functions(),
            money::functions(),
            nested_keys::functions(),
            network::functions(),
            numeric::functions(),
            to_number::functions(),
            overlaps::functions(),
            quantified::functions(),
            raise_error::functions(),
            super::ranges::functions(),
            regexp::functions(),
            row_text::functions(),
            sequences::functions(),
            series::functions(),
            subquery::functions(),
            super::subscripts::functions(),
            substring::functions(),
            text::functions(),
            time_bucket::functions(),
            time_with_zone::functions(),
            to_char::functions(),
            typed_text::functions(),
            unix_microseconds::functions(),
            uuid_v7::functions(),
            variadic::functions(),
        ];
        let scalars_in_order: Vec<Arc<ScalarUDF>> = theirs.chain(ours.into_iter().flatten()).collect();
        let theirs = SessionStateDefaults::default_aggregate_functions();
        let theirs = theirs.into_iter().filter(|function| AGGREGATES.contains(&function.name()));
        let ours = [
            avg::functions(),
            bookend::functions(),
            extremes::functions(),
            histogram::functions(),
            crate::hyperfunctions::aggregates(),
            ordered_set::functions(),
            variance::functions(),
            string_agg::functions(),
            sum::functions(),
        ];
        let theirs = theirs.map(|function| match function.name() {
            "bool_and" => Arc::new(function.as_ref().clone().with_aliases(["every"])),
            _ => floats::aggregate(function),
        });
        let aggregates_in_order: Vec<Arc<AggregateUDF>> = theirs.chain(ours.into_iter().flatten()).collect();
        let mut windows = HashMap::new();
        for function in SessionStateDefaults::default_window_functions() {
            if WINDOWS.contains(&function.name()) {
                windows.insert(function.name().to_owned(), function);
            }
        }
        let ours = excluded::functions(&aggregates_in_order).chain(super::shift_by_row::functions());
        windows.extend(ours.map(|function| (function.name().to_owned(), function)));
        Registry {
            scalars: by_name(&scalars_in_order, |function| (function.name(), function.aliases())),
            aggregates: by_name(&aggregates_in_order, |function| (function.name(), function.aliases())),
            windows,
            scalars_in_order,
            aggregates_in_order,
        }
    }

    pub fn scalar(&self, name: &str) -> Option<&Arc<ScalarUDF>> {
        self.scalars.get(name)
    }

    pub fn aggregate(&self, name: &str) -> Option<&Arc<AggregateUDF>> {
        self.aggregates.get(name)
    }

    pub fn scalars(&self) -> Vec<Arc<ScalarUDF>> {
        self.scalars_in_order.clone()
    }

    pub fn aggregates(&self) -> Vec<Arc<AggregateUDF>> {
        self.aggregates_in_order.clone()
    }

    pub fn windows(&self) -> Vec<Arc<WindowUDF>> {
        self.windows.values().map(Arc::clone).collect()
    }

    /// By every name they answer to, as a `TaskContext` wants them.
    pub fn scalars_by_name(&self) -> &HashMap<String, Arc<ScalarUDF>> {
        &self.scalars
    }

    pub fn aggregates_by_name(&self) -> &HashMap<String, Arc<AggregateUDF>> {
        &self.aggregates
    }

    pub fn windows_by_name(&self) -> &HashMap<String, Arc<WindowUDF>> {
        &self.windows
    }
}

fn by_name<T>(functions: &[Arc<T>], names: impl Fn(&T) -> (&str, &[String])) -> HashMap<String, Arc<T>> {
    let mut found = HashMap::new();
    for function in functions {
        let (name, aliases) = names(function);
        for name in std::iter::once(name).chain(aliases.iter().map(String::as_str)) {
            found.insert(name.to_owned(), Arc::clone(function));
        }
    }
    found
}

/// A call of one of our own functions.
///
/// # Panics
/// When the name is not registered: names here are constants of this crate.
pub fn call(name: &str, args: Vec<Expr>) -> Expr {
    let function = FUNCTIONS.scalar(name).expect("functions called by the planner are registered");
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(function), args))
}

/// Whether a statement can call a function of this name.
pub fn exists(name: &str) -> bool {
    !signatures::functions(name).is_empty()
}

/// Whether some function of this name is an aggregate.
pub fn is_aggregate(name: &str) -> bool {
    let mut named = signatures::functions(name).iter();
    name == "grouping" || named.any(|signature| matches!(signature.kind, Kind::Aggregate | Kind::OrderedSet))
}

/// Whether a function has the same value each time; `None` for a name that is none of a scalar function.
pub fn volatility(name: &str) -> Option<Volatility> {
    FUNCTIONS.scalars.get(name).map(|function| function.signature().volatility)
}
