//! Expressions, comparisons of every type, lists of constants, and the moments at which writes read and fire must give the answers of
//! the PostgreSQL 15 that `SERIATIM_REFERENCE` names.

mod comparisons;
mod constants;
mod forms;
mod pair;
mod timing;
