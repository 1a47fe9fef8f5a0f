//! How each kind of statement finds or makes its rows. All hand them to the `Writer`.

pub mod change;
pub mod conflict;
pub mod constants;
pub mod fill;
pub mod insert;
mod keyed;
pub mod merge;
mod new_row;
pub mod reinsert;
pub mod row_key;
