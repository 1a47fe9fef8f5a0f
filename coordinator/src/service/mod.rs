//! The contract between front ends and SQL: connect, prepare, execute, cancel; and how a client proves who it is: `access`
//! rules, `scram` passwords, `login` for each call of Flight and HTTP, `audit` who came and went. `input` checks what
//! clients send, whatever their protocol.
//!
//! A front end knows messages, formats and connections; SQL knows statements, transactions and roles. Neither knows the
//! other: front ends call [`Frontdoor`] and [`Conversation`], `sql::session` implements them, and tests put a fake there. So this
//! folder imports nothing from either.
//!
//! Who does what: the front end calls `execute` (or `gather`, for rows that can wait), sends what comes out of the
//! [`Outcome`], then calls [`Conversation::sync`] at the end of a query string or at Sync, and [`Conversation::fail`]
//! after every error, its own included. It never asks what a statement means.

pub mod access;
pub mod audit;
pub(crate) mod cancel;
mod configuration;
mod conversation;
mod copy_files;
pub mod input;
pub mod login;
mod notice;
mod notification;
mod offer;
mod outcome;
pub mod scram;
mod statement;
pub mod tokens;

pub use cancel::Cancels;
pub use configuration::{Configuration, ConfigurationFiles, Configured};
pub use conversation::{
    Authentication, Conversation, Frontdoor, Gathered, OwnSettings, REPORTED_PARAMETERS, Startup, TcpSettings,
    TransactionStatus,
};
pub use copy_files::{CopyFiles, FileContent};
pub use notice::{Notice, Severity};
pub use notification::{Inbox, Notification};
pub use offer::{OfferRequest, OfferedRows};
pub use outcome::{BatchSink, CopyBlock, CopyFormat, CopySink, CopyStream, Outcome, RowStream, Tag};
pub use statement::{OutputColumn, Prepared, Statement, Statements};

/// The detail of a `TS170` that a missing privilege causes. TimescaleDB gives it the code of too few data nodes.
pub const NO_USAGE_ON_NODES: &str = "Data nodes exist, but none have USAGE privilege.";
