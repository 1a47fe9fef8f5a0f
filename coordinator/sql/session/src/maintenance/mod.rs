//! Long work that may commit as it goes: a `job`, and the steps of a `refresh`, whose work the crate `continuous` does.

pub mod job;
mod refresh;
