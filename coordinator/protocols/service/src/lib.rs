//! The contract between front ends and SQL: connect, prepare, execute, cancel; and how a client proves who it is: `access`
//! rules, `scram` passwords, `login` for each call of Flight and HTTP, `audit` who came and went. `input` checks what
//! clients send, whatever their protocol, and `statistics` counts their statements.
//!
//! A front end knows messages, formats and connections; SQL knows statements, transactions and roles. Neither knows the
//! other: front ends call [`Connector`] and [`SqlSession`], `session` implements them, and tests put a fake there. So this
//! crate imports nothing from either. It is not a server: it opens no socket and runs no statement.
//!
//! Who does what: the front end calls `execute` (or `gather`, for rows that can wait), sends what comes out of the
//! [`Outcome`], then calls [`SqlSession::sync`] at the end of a query string or at Sync, and [`SqlSession::fail`]
//! after every error, its own included. It never asks what a statement means.
//!
//! Invariants
//! - A check that every protocol needs is made here, so that no front end can omit it.
//! - The body of a [`Statement`] or a [`Prepared`] is opaque to front ends.

pub mod access;
pub mod audit;
pub mod cancel;
mod configuration;
pub mod console;
mod copy_files;
mod endpoints;
pub mod input;
pub mod login;
mod notice;
mod notification;
mod outcome;
mod points;
mod replication;
pub mod scram;
mod sql_session;
mod statement;
pub mod statistics;

pub use cancel::Cancels;
pub use configuration::{Configuration, ConfigurationFiles, Configured};
pub use copy_files::{CopyFiles, FileContent};
pub use endpoints::{OfferRequest, OfferedRows};
pub use notice::{Notice, Severity};
pub use notification::{Inbox, Notification};
pub use outcome::{BatchSink, CopyBlock, CopyFormat, CopySink, CopyStream, Outcome, RowStream, Tag};
pub use points::{KnownPoints, PointTables, Points, SeriesQuery};
pub use replication::{CopyBoth, REPLICATION, ReplicationSession, Reply, physical_replication};
pub use resources::Spool;
pub use sql_session::{
    Authentication, Author, Connector, Locker, OwnSettings, REPORTED_PARAMETERS, SqlSession, Startup, TcpSettings,
    TransactionStatus, Unlocked,
};
pub use statement::{OutputColumn, Prepared, Statement, Statements};

/// The detail of a `TS170` that a missing privilege causes. TimescaleDB gives it the code of too few data nodes.
pub const NO_USAGE_ON_NODES: &str = "Data nodes exist, but none have USAGE privilege.";
