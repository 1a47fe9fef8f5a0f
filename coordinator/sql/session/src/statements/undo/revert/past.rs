//! What the catalog's history says of a commit that is to be reverted, and of the reverts since.

use crate::scope::commits::Since;
use crate::session::Session;
use catalog::{CatalogChange, CatalogState};
use proto::{Error, Lsn, Result, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) struct Past {
    /// The catalog that the commit has found.
    pub before: CatalogState,
    /// The catalog that it has left.
    pub after: CatalogState,
    /// It has dropped chunks of the table.
    pub is_drop: bool,
    /// A revert of it that has not been reverted in turn.
    pub reverted_by: Option<Lsn>,
    /// The later commits that may cancel out: those that were reverted and their reverts, and drops and restores of chunks.
    pub undone: BTreeSet<Lsn>,
}

impl Past {
    /// # Errors
    /// `72000` if the history no longer has the commit, and `0A000` if it has put chunks back.
    pub async fn of(session: &mut Session, catalog: &CatalogState, id: TableId, position: Lsn) -> Result<Past> {
        let reader = Arc::clone(session.txn.handle().lock().await.snapshot());
        let period = Since::Position(position).period(&session.txn.cluster, &reader)?;
        let (mut own, mut is_drop, mut reverted_by, mut undone) = (period.after, false, None, BTreeSet::new());
        // From the newest on, so that a revert which has been reverted is known by its turn.
        for (seq, changes) in period.commits().collect::<Vec<_>>().into_iter().rev() {
            let at = period.positions.commit(*seq);
            let is_undone = undone.contains(&at);
            own = if at == position { *seq } else { own };
            for change in changes.iter() {
                match change {
                    // A DELETE would take the rows out of the aggregates, which had kept them after the drop.
                    CatalogChange::CloseGap { table, .. } if *table == id && at == position => {
                        return Err(Error::unsupported("reverting a commit that put chunks back")
                            .hint("Drop them again with drop_chunks."));
                    }
                    CatalogChange::CloseGap { table, .. } | CatalogChange::DropChunk { table, .. } if *table == id => {
                        is_drop |= at == position;
                        undone.insert(at);
                    }
                    CatalogChange::MarkRevert { table, position: reverted } if !is_undone => {
                        if *reverted == position && catalog.is_within(id, *table) {
                            reverted_by = Some(at);
                        } else if *reverted > position && catalog.share_rows(id, *table) {
                            undone.extend([at, *reverted]);
                        }
                    }
                    _ => {}
                }
            }
        }
        let (before, after) = (period.catalog_at(period.after)?, period.catalog_at(own)?);
        Ok(Past { before, after, is_drop, reverted_by, undone })
    }
}
