//! Expressions and comparisons of every type must give the answers of the PostgreSQL 15 that `SERIATIM_REFERENCE` names.

mod comparisons;
mod forms;
