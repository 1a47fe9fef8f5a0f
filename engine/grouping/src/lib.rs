//! The loops of our aggregation. They work on columns, and know no plan, stream or memory pool: the operators are in `exec`.

pub mod dictionary;
pub mod first_values;
pub mod formula;
pub mod groups;
mod quotients;
