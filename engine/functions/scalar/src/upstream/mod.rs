//! DataFusion's scalar functions, as far as we use them. `floats` and `narrowed` give some of them PostgreSQL's types,
//! and `bounded` limits their memory and time.

mod bounded;
pub mod floats;
mod long_operands;
mod narrowed;

use datafusion::execution::SessionStateDefaults;
use datafusion::functions::math::random;
use datafusion::functions::string::uuid;
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;

/// DataFusion's functions that answer as PostgreSQL does.
#[rustfmt::skip]
pub(crate) const SCALARS: &[&str] = &[
    // math
    "acos", "asin", "atan", "atanh", "atan2", "cbrt", "cos", "cosh", "cot", "degrees",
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
    "cardinality", "make_array", "string_to_array", "array_distinct", "array_any_value", "array_sort", "array_reverse",
    // lowering and the optimizer call these
    "get_field", "named_struct", "struct",
];

pub(crate) fn functions() -> impl Iterator<Item = Arc<ScalarUDF>> {
    let all = SessionStateDefaults::default_scalar_functions().into_iter();
    let listed = all
        .filter(|function| SCALARS.contains(&function.name()))
        .map(bounded::bounded)
        .map(narrowed::narrowed)
        .map(floats::scalar);
    listed.chain([random(), Arc::new(uuid().as_ref().clone().with_aliases(["gen_random_uuid", "uuid_generate_v4"]))])
}
