//! The commands that move data in and out: [`import`] loads files and other databases, and [`backup`] writes a cluster to a
//! folder or to S3 and restores it. [`client`] is how they log in, and `client_tls` how they encrypt.
//! [`export`] writes rows to a file, [`shell`] runs SQL, [`rules`] manages rule files, and [`status`] says how a cluster is.
//!
//! The binary parses the command line and calls it. Only [`backup::Scheduled`] is part of a server.
//!
//! Invariants
//! - A command reaches a cluster only as a client of the PostgreSQL protocol, with the privileges of its role. The one
//!   exception is [`safe_to_stop`], which asks the HTTP port and needs no role.

pub mod backup;
pub mod client;
mod client_tls;
pub mod export;
pub mod import;
mod output_file;
pub mod rules;
pub mod safe_to_stop;
pub mod shell;
pub mod status;
mod terminal;

pub use client_tls::SslMode;
