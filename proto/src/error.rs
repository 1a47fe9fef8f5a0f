//! The error that crosses `DataNode` and reaches the client. Crates have their own enums inside and convert to this one
//! at their edge.

use crate::SqlState;
use crate::TxnId;
use serde::{Deserialize, Serialize};
use std::fmt;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What the receiver is to do about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reaction {
    /// The caller's input was wrong: report it, the transaction fails.
    Report,
    /// Nothing happened; the same call may succeed later.
    Retry,
    /// The transaction cannot go on here: abort it everywhere.
    Abort,
    /// It is not known whether the call took effect: ask before deciding.
    Resolve,
    /// Trying again there is in vain: the node has lost the transaction, or has stopped serving until a human looks.
    GiveUp,
}

/// What stands in the way of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// An open one: when it has ended, the same call may succeed.
    Transaction(TxnId),
    /// By its name.
    Constraint(String),
    /// The statement names a row by a `ctid` that the row no longer has. Only a new read of the row helps.
    MovedRow,
    /// The rows that the statement has read have moved since. Another run finds them, also at the same snapshot.
    OldAddress,
}

/// The table, and the column, whose rule a row breaks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub schema: String,
    pub table: String,
    pub column: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    pub code: SqlState,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// Where it happened, innermost first: `COPY conditions, line 3, column temp: "abc"`.
    pub context: Option<Box<str>>,
    /// Character position in the statement, from 1.
    pub position: Option<u32>,
    /// The byte offset in the text that a syntax tree was read from. Whoever has that text turns it into `position`.
    /// It is not sent to other processes.
    #[serde(skip)]
    pub location: Option<u32>,
    pub reaction: Reaction,
    pub obstacle: Option<Box<Obstacle>>,
    /// For clients that take errors apart. It stays in the process that found it out.
    pub place: Option<Box<Place>>,
    /// Whether the message says on which node it happened, which need not be the one that reports it.
    pub names_node: bool,
}

const RESULT_CHANGED: &str = "cached plan must not change result type";

impl Error {
    pub fn new(code: SqlState, message: impl Into<String>) -> Error {
        Error {
            code,
            message: message.into(),
            detail: None,
            hint: None,
            context: None,
            position: None,
            location: None,
            reaction: Reaction::Report,
            obstacle: None,
            place: None,
            names_node: false,
        }
    }

    /// The columns of a prepared statement are no longer those that it was prepared with.
    pub fn result_changed() -> Error {
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, RESULT_CHANGED).hint("Prepare the statement again.")
    }

    pub fn is_result_changed(&self) -> bool {
        self.code == SqlState::FEATURE_NOT_SUPPORTED && self.message == RESULT_CHANGED
    }

    pub fn unsupported(what: impl fmt::Display) -> Error {
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} is not supported yet"))
    }

    /// Whether the server is at fault: it lacks a feature, or broke an invariant. PostgreSQL may well have an answer.
    pub fn is_own_limitation(&self) -> bool {
        self.code == SqlState::INTERNAL_ERROR
            || self.code == SqlState::FEATURE_NOT_SUPPORTED && self.message.contains("not supported yet")
    }

    pub fn internal(message: impl Into<String>) -> Error {
        Error::new(SqlState::INTERNAL_ERROR, message)
    }

    pub fn detail(mut self, detail: impl Into<String>) -> Error {
        self.detail = Some(detail.into());
        self
    }

    pub fn hint(mut self, hint: impl Into<String>) -> Error {
        self.hint = Some(hint.into());
        self
    }

    /// Adds a line behind the context that is there.
    pub fn context(mut self, context: impl Into<String>) -> Error {
        let context = match self.context {
            Some(inner) => format!("{inner}\n{}", context.into()),
            None => context.into(),
        };
        self.context = Some(context.into());
        self
    }

    pub fn position(mut self, position: u32) -> Error {
        self.position = Some(position);
        self
    }

    pub fn location(mut self, byte_offset: usize) -> Error {
        self.location = u32::try_from(byte_offset).ok();
        self
    }

    /// For an error in another text than the statement's, such as a view's.
    pub fn without_location(self) -> Error {
        Error { location: None, ..self }
    }

    pub fn reaction(mut self, reaction: Reaction) -> Error {
        self.reaction = reaction;
        self
    }

    pub fn blocker(mut self, txn: Option<TxnId>) -> Error {
        self.obstacle = txn.map(|txn| Box::new(Obstacle::Transaction(txn)));
        self
    }

    /// The open transaction that stands in the way.
    pub fn blocked_by(&self) -> Option<&TxnId> {
        match self.obstacle.as_deref()? {
            Obstacle::Transaction(txn) => Some(txn),
            Obstacle::Constraint(_) | Obstacle::MovedRow | Obstacle::OldAddress => None,
        }
    }

    pub fn constraint(mut self, name: &str) -> Error {
        self.obstacle = Some(Box::new(Obstacle::Constraint(name.to_owned())));
        self
    }

    pub fn of_table(mut self, schema: &str, table: &str, column: Option<&str>) -> Error {
        let column = column.map(str::to_owned);
        self.place = Some(Box::new(Place { schema: schema.to_owned(), table: table.to_owned(), column }));
        self
    }

    /// See [`Obstacle::MovedRow`].
    pub fn has_moved_row(&self) -> bool {
        self.obstacle.as_deref() == Some(&Obstacle::MovedRow)
    }

    /// See [`Obstacle::OldAddress`].
    pub fn has_old_address(&self) -> bool {
        self.obstacle.as_deref() == Some(&Obstacle::OldAddress)
    }

    /// The constraint that a row violates.
    pub fn violates(&self) -> Option<&str> {
        match self.obstacle.as_deref()? {
            Obstacle::Constraint(name) => Some(name),
            Obstacle::Transaction(_) | Obstacle::MovedRow | Obstacle::OldAddress => None,
        }
    }

    /// The form in which a node's error is shown to a client: `[dn1]: …`. What the statement did wrong has no place: a
    /// value, a constraint, a race lost against another transaction read as on one machine.
    pub fn on_node(mut self, node: &crate::NodeName) -> Error {
        let of_the_statement = ["21", "22", "23", "40"].contains(&&self.code.as_str()[..2]);
        if !of_the_statement && !self.names_node {
            self.message = format!("[{node}]: {}", self.message);
            self.names_node = true;
        }
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (SQLSTATE {})", self.message, self.code)?;
        if let Some(detail) = &self.detail {
            write!(f, ": {detail}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}
