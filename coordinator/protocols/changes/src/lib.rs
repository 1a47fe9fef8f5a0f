//! The sender of PostgreSQL's logical replication: it turns the row versions of a slot's tables into a stream of commits.
//!
//! It stores nothing, and there is no log of changes. The gateway has the slots and their windows, a session reads the tables, and
//! `frontend` moves the bytes.
//!
//! A session parses a `command`, and starts a `sender`, which does this for each window of commits:
//! 1. It checks the role's `rights`.
//! 2. It reads the `versions` that the window has added and removed, table by table, and has the `plugin` format their values.
//! 3. It sorts them as `records`, by commit, table and key. What does not fit into memory goes to temporary files.
//! 4. `commits` pairs the versions of a key, and writes the messages.
//!
//! Meanwhile the `conversation` sends keepalives and takes the client's confirmations.
//!
//! Invariants
//! - A window is read completely before any of it is sent. So a read can be repeated, and a slow client holds nothing on the nodes.
//! - The order of a commit's changes depends only on their values, because Debezium resumes within a commit.
//! - A keepalive never shows a position beyond the messages before it.
//! - Rights are today's, and are checked again before each block of messages.

mod command;
mod commits;
mod conversation;
mod plugin;
mod records;
mod rights;
mod sender;
mod versions;

pub use command::{Command, Options, SlotSnapshot};
pub use plugin::Plugin;
pub use rights::Rights;
pub use sender::{Sender, Tables};
