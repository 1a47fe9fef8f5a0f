//! Asks a scan for the changes of some commits instead of the rows of a snapshot.

use crate::{CommitSeq, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The commits that follow `after`, up to and including the scan's snapshot. The scan yields a row once if one of them has added it,
/// and once if one has removed it. `ColumnId::CHANGED_BY` and `IS_ADDED` say which.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanWindow {
    pub after: CommitSeq,
    /// The commit of the window that has dropped each of these. It counts as removing the rows that the chunk had before.
    pub dropped: BTreeMap<ReplicaId, CommitSeq>,
    /// A row that one commit has both added and removed is *transient*. With this it comes once, with NULL for `IS_ADDED`.
    /// Otherwise it is left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_transient: bool,
}

impl ScanWindow {
    pub fn after(after: CommitSeq) -> ScanWindow {
        ScanWindow { after, ..ScanWindow::default() }
    }
}
