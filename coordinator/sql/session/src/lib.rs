//! Runs the statements of one client's session. It runs queries and routines, and hands writes to `write` and definitions to `ddl`.
//!
//! It stores no rows (nodes do, behind `proto::DataNode`) and speaks no protocol: `frontend` does, and reaches it through the
//! traits of `service`. `binder` gives SQL its meaning.
//!
//! The life of a statement: `server/` lets the client in. `protocol/` has the text parsed, or finds its plan in the statement cache.
//! `statements/dispatch` routes it, and `session/ending` commits its transaction.
//!
//! Each layer imports only those below it:
//! 1. `server/` and `protocol/` serve the front ends, and `contexts/` serves `ddl` and `write`.
//! 2. `maintenance/` runs jobs, and refreshes continuous aggregates.
//! 3. `statements/`, `query/`, `dml/` and `routines/` run statements on the `session/`, which keeps their plans. They import each
//!    other, because a query may call a routine, and a routine may run any statement.
//! 4. `commands/` changes the state of a session, and `scope/` is what one statement sees.
//! 5. `kinds` and `audited` classify statements, `parse_memory` limits them, `outcomes` makes simple results, and `renewal` keeps
//!    a plan that was made again.
//! 6. `state/` has what a session knows, and `plpgsql/` compiles the bodies of routines.
//!
//! Invariants
//! - Only what binds, plans or runs statements takes a whole `Session`. Everything else takes the parts that it uses.
//! - Every statement runs inside a transaction, the block's or an implicit one that `sync` ends.
//! - No text of a statement that others may see has a password.
//! - A statement sees all that any server had committed when it arrived.

mod audited;
mod commands;
mod contexts;
mod dml;
mod kinds;
mod maintenance;
mod outcomes;
mod parse_memory;
mod plpgsql;
mod protocol;
mod query;
mod renewal;
mod routines;
mod scope;
mod server;
mod session;
mod state;
mod statements;
#[cfg(test)]
mod tests;

pub use crate::state::SqlServerOptions;
pub use server::{SqlServer, gate::Gate};
