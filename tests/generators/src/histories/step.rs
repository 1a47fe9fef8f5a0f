//! One request of a history: its SQL, the way in which it reaches the server, and what is compared.

use super::markup::{Dialect, inline, with_parameters};
use std::fmt;

/// A role without special rights, to which policies apply.
pub const ROLE: &str = "history_user";
/// After an error, a transaction goes on from this savepoint if it has one.
pub const SAVEPOINT: &str = "s";

/// From `Copy` on, the SQL must be an `INSERT` of constants, whose rows are sent in that form. PostgreSQL gets the SQL itself where it
/// lacks the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// A query between backticks runs first, and its result takes its place.
    Simple,
    /// The constants are parameters of the unnamed statement.
    Unnamed,
    /// The session prepares each text once, as drivers do.
    Prepared,
    /// Several prepared statements come before one Sync.
    Pipelined,
    /// The unnamed statement gets its parameters in the binary format.
    Binary,
    FlightStatement,
    /// The SQL is `INSERT INTO table query`. The client fetches the query's record batches, and sends them to the table.
    FlightFetch,
    Copy(Format),
    FlightIngest,
    Lines,
    RemoteWrite,
    Otlp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Text,
    Csv,
    Binary,
    Parquet,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// DDL, settings, transaction control and maintenance. Only success is compared.
    Command,
    Write,
    /// Reads what writes have left. Once that differs, the rest of the history is useless.
    Contents,
    Query,
    /// The order of the rows is compared too.
    SortedQuery,
    /// Two queries that must also agree with each other, which needs no second server.
    Law,
}

impl Kind {
    pub fn is_query(self) -> bool {
        matches!(self, Kind::Query | Kind::SortedQuery | Kind::Law)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub kind: Kind,
    pub protocol: Protocol,
    /// Marked SQL, with one statement on each line.
    pub sql: String,
}

impl Step {
    pub fn simple(kind: Kind, sql: impl Into<String>) -> Step {
        Step { kind, protocol: Protocol::Simple, sql: sql.into() }
    }

    pub fn command(sql: impl Into<String>) -> Step {
        Step::simple(Kind::Command, sql)
    }
}

/// Lines for `psql`, with comments for what it cannot repeat.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in self.sql.lines() {
            let [ours, theirs] = [Dialect::Seriatim, Dialect::Postgres].map(|dialect| inline(line, dialect));
            write!(f, "{ours};")?;
            match self.protocol {
                Protocol::Simple if ours == theirs => writeln!(f),
                Protocol::Simple if theirs.is_empty() => writeln!(f, " -- not on PostgreSQL"),
                Protocol::Simple => writeln!(f, " -- on PostgreSQL: {theirs}"),
                Protocol::Unnamed | Protocol::Prepared | Protocol::Pipelined => {
                    writeln!(f, " -- {:?}: {}", self.protocol, with_parameters(line, Dialect::Seriatim).0)
                }
                other => writeln!(f, " -- sent as {other:?}"),
            }?;
        }
        Ok(())
    }
}
