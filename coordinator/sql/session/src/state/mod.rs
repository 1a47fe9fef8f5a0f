//! The state of a session, in parts by role. A `Session` puts them together.
//!
//! - `server` is what all sessions share. `login` makes the first state of each, and `roles` says which roles it may take.
//! - `transaction/` has the block, the open transaction, the settings and the role. `autocommit` knows whether a statement is alone in it.
//! - `client` has what outlasts transactions, with the numbers that it got from `sequences`.
//! - `nesting/` has the routines and statements around the current one, and `cursors/` the open cursors. `speculation` keeps
//!   a speculative call from having effects.
//! - Three files act on several parts: `rerun` rolls a statement back for another run, `failover` moves to the next lease, and
//!   `activity` reports to the monitoring views.
//!
//! Invariants
//! - Nothing here prepares or starts a statement, so no method needs a part that its signature does not name.
//! - A transaction writes and locks under one lease only.

mod activity;
mod autocommit;
mod client;
mod cursors;
mod failover;
mod login;
mod nesting;
mod rerun;
mod roles;
mod sequences;
mod server;
mod speculation;
mod transaction;

pub use autocommit::Autocommit;
pub use client::Client;
pub use cursors::sources::{Address, Opened, ROWS, Scan, Sources, address_at, values_at};
pub use cursors::{Cursors, Declared, Opener};
pub use login::{check_role_limit, log_in, variables_after_login};
pub use nesting::with_parts::WithParts;
pub use nesting::{Nesting, Reading};
pub use rerun::Start;
pub use roles::{check_carried, check_role, check_user};
pub use server::{ServerState, SqlServerOptions};
pub use transaction::block::{Block, BlockState, Ending, Isolation};
pub use transaction::{Freshness, SharedTransaction, TransactionState, temporary};
