//! Loops over columns that several operators use. `formula` computes numerics as integers, `case` chooses among columns, `sort` orders
//! rows, and `dictionary` reads dictionary-encoded texts.

pub mod case;
pub mod dictionary;
pub mod formula;
pub mod sort;
