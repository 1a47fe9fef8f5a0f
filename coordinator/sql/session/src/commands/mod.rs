//! Statements and functions that act only on the state of a session. They run no query, so each takes just the parts that it uses.

pub mod lock_table;
pub mod modes;
pub mod notifications;
pub mod savepoint;
pub mod session_functions;
pub mod setting_statements;
pub mod snapshots;
