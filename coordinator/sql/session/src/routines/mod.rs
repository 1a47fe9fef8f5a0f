//! Users' functions and procedures, on the session's side. The binder resolves their calls and inlines what it can. `run` runs all
//! others, and `call` is CALL and the entry of jobs. Their `bodies` are in SQL, or in PL/pgSQL (`procedure/`). Both kinds run each
//! `statement` in the same way, and bind expressions in a `scope`. `crosstab` is a built-in function that runs SQL.
//! A write of PL/pgSQL that is `batchable` waits among the `gathered` ones until something could notice that.

mod batchable;
pub mod bodies;
mod call;
mod crosstab;
mod gathered;
pub mod procedure;
mod run;
mod scope;
pub mod statement;

pub use call::{call, call_by_name, prepare as prepare_call};
pub use crosstab::crosstab;
pub use run::run;
