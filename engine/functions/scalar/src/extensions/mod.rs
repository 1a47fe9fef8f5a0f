//! The functions and operators of `pg_trgm`, `citext`, `cube`, `earthdistance`, `postgis` and `vector`, those of `point`, and those of
//! text search. `postgres18` has additions of later releases of PostgreSQL.
//!
//! Each has a module, and `rows` makes a kernel of a function of single values. The types themselves are in `types`, the keys by
//! which they are compared in `crate::keys`, and the trigram index in `segment`.
//!
//! Invariants
//! - Floats are combined in the order that gives PostgreSQL's last digit.

mod citext;
mod cube;
mod earth;
mod point;
pub mod postgis;
mod postgres18;
mod rows;
mod text_search;
mod trigrams;
mod unaccent;
mod vector;

use crate::scalar::Function;
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;

pub fn scalars() -> impl Iterator<Item = Arc<ScalarUDF>> {
    let all = [
        citext::functions(),
        cube::functions(),
        earth::functions(),
        point::functions(),
        trigrams::functions(),
        text_search::functions(),
        postgres18::functions(),
        unaccent::functions(),
        postgis::functions(),
        vector::functions(),
    ];
    all.into_iter().flatten().map(Function::udf)
}
