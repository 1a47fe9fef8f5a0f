//! The names of calls in a plan. DataFusion tells expressions apart by their text, and makes that of each level of nested calls whenever
//! it asks for a type. Each of those would hold a copy of a long constant at the bottom.

use datafusion::logical_expr::Expr;
use std::fmt::Write;
use xxhash_rust::xxh3::xxh3_128;

const KEPT_BYTES_MAX: usize = 1024;

/// DataFusion's usual name for a call, but shortened if it is long.
pub fn of_call(function: &str, args: &[Expr]) -> String {
    let mut name = format!("{function}(");
    for (at, arg) in args.iter().enumerate() {
        write!(name, "{}{}", if at > 0 { "," } else { "" }, arg.schema_name()).expect("a string takes any text");
    }
    shortened(name + ")")
}

/// A hash takes the place of the end of a long name.
pub(crate) fn shortened(name: String) -> String {
    if name.len() <= KEPT_BYTES_MAX {
        return name;
    }
    let (kept, rest) = name.split_at(name.floor_char_boundary(KEPT_BYTES_MAX));
    format!("{kept}…{:032x}", xxh3_128(rest.as_bytes()))
}
