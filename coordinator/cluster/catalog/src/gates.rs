//! The one list of what must wait until an upgrade is finalized, because the release before it would misread the result.
//!
//! After a release, delete the gates that it has opened, with the code for their closed state. A gate stays only if directories or
//! backups of a release that had it closed are treated differently.

use crate::CatalogState;
use proto::version::{WIRE, additions_read_by};
use proto::{Error, Result, SqlState};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A feature that a cluster has only from some wire version on.
#[derive(Debug, Clone, Copy)]
pub enum Gate {
    /// The case of letters changes one letter at a time. Keys and partials that were computed otherwise have been replaced.
    SimpleCase,
    /// The catalog records dropped chunks and converted columns.
    Gaps,
    /// Continuous aggregates record the periods that are history, and leave out the rows of those periods.
    AggregateHistory,
    /// The buckets of a continuous aggregate can have an offset of days or months.
    CalendarOffsets,
    /// Deleted values are removed from the files in rounds, or by `VACUUM FULL`.
    Purges,
    /// Commits record what a publication that sends only some kinds of change must know about their writes.
    PublishedActions,
    /// A privilege can be revoked from the owner of its object.
    OwnerPrivileges,
    /// A routine's body with `BEGIN ATOMIC` or `RETURN` is stored as a bound tree.
    BoundBodies,
    /// Extensions have owners.
    ExtensionOwners,
    /// The background workers of a database can be stopped.
    StoppedWorkers,
    /// Nodes read stored decimals, timestamps and arrays in the wider type that their column has got since.
    WiderColumns,
    /// A constraint is marked as valid in its place, which needs no lock against writers.
    ValidationMarks,
    /// Nodes refuse a transaction's second removal of a row, on which two parts of a WITH that change one table rely.
    SingleRemovals,
    /// A revert is told from other changes of its table.
    RevertMarks,
    /// Concurrent writes commit as a group, and a commit names its chunks by their ids.
    Groups,
    /// Data nodes copy replicas from each other.
    DirectCopies,
    /// Servers share the work of a backup or a restore, and tell each other their SQL ports.
    BackupWorkers,
    /// A function with `EXCEPTION` but without SQL needs no session, so a continuous aggregate that calls it stores partials.
    Handlers,
}

impl Gate {
    /// The first cluster version that has it.
    pub(crate) const fn version(self) -> u32 {
        match self {
            Gate::SimpleCase => 24,
            Gate::Gaps => 25,
            Gate::AggregateHistory
            | Gate::CalendarOffsets
            | Gate::Purges
            | Gate::PublishedActions
            | Gate::OwnerPrivileges
            | Gate::BoundBodies
            | Gate::ExtensionOwners
            | Gate::StoppedWorkers
            | Gate::WiderColumns
            | Gate::ValidationMarks
            | Gate::SingleRemovals
            | Gate::RevertMarks
            | Gate::Groups
            | Gate::DirectCopies
            | Gate::Handlers
            | Gate::BackupWorkers => 26,
        }
    }
}

impl CatalogState {
    /// Whether the gate is open. This goes by the version that was last finalized, which is older than [`Self::cluster_version`]
    /// after an upgrade that skips a release, and in the catalog of an old backup.
    pub fn allows(&self, gate: Gate) -> bool {
        self.cluster_version >= gate.version()
    }

    /// # Errors
    /// `55000` while the gate is closed. The message begins with `what`.
    pub fn require(&self, gate: Gate, what: &str) -> Result<()> {
        if self.allows(gate) { Ok(()) } else { Err(not_finalized(what)) }
    }

    /// Checks a change or an expression that is about to be stored.
    ///
    /// # Errors
    /// `55000` if the previous release may still come back, and lacks a type or a function that the definition uses.
    pub fn check_readable<T: Serialize + DeserializeOwned>(&self, definition: &T) -> Result<()> {
        if self.cluster_version() >= WIRE.current {
            return Ok(());
        }
        // Callers read these types from bytes anyway, and another kind of reader would be compiled by itself.
        let read = |json: Vec<u8>| serde_json::from_slice::<T>(&json);
        let additions = additions_read_by(|| drop(serde_json::to_vec(definition).and_then(read)));
        additions.first().map_or(Ok(()), |name| Err(not_finalized(&format!("a definition that uses {name}"))))
    }
}

/// The error for `what`, which has to wait until the upgrade is finalized.
pub fn not_finalized(what: &str) -> Error {
    let text = format!("{what} is not possible before the upgrade is finalized");
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint("Call seriatim.finalize_upgrade().")
}
