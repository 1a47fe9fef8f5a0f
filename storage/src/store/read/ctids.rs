//! Scans that read `ctid`s, or that name their rows by them.

use super::scan::SegmentPart;
use super::visible::Visible;
use crate::delta::{DeltaBlock, DeltaView, ScanRequest};
use crate::error::{Result, StorageError};
use crate::redo::RowSet;
use crate::store::Core;
use crate::store::state::State;
use proto::{ColumnId, CommitSeq, ReplicaId, Scalar, Tid};
use segment::address::{Ctids, Named, Part};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

impl Core {
    /// The only rows that can match, if a predicate lists `ctid`s.
    ///
    /// # Errors
    /// `RowMoved` if one of the rows may have another `ctid` by now. It would be taken for deleted otherwise.
    pub(super) fn named_rows(&self, request: &ScanRequest, visible: &Visible) -> Result<Option<RowSet>> {
        let mut predicates = request.predicates.iter().filter(|predicate| predicate.column == ColumnId::CTID);
        let Some(keys) = predicates.find_map(|predicate| predicate.kind.keys()) else { return Ok(None) };
        let (map, mut named) = (self.ctids.lock(), RowSet::new());
        for key in keys.iter() {
            let Scalar::Text(text) = key else { return Ok(None) };
            let Some(ctid) = Tid::parse(&text) else { continue };
            match map.find(request.node_number, ctid) {
                Named::Row(chunk, part, row) if chunk == request.chunk => {
                    if !named.contains_key(&part) && visible.may_have_moved(part) {
                        return Err(StorageError::RowMoved(ctid));
                    }
                    named.entry(part).or_default().insert(row);
                }
                Named::Forgotten => return Err(StorageError::RowMoved(ctid)),
                Named::Row(..) | Named::OtherNode => {}
            }
        }
        Ok(Some(named))
    }

    pub(super) fn ctids_of(&self, request: &ScanRequest, parts: &[SegmentPart], views: &[DeltaView]) -> Result<Ctids> {
        let sealed = parts.iter().map(|part| (part.view.part, part.segment.record.rows));
        let unsealed = views.iter().flat_map(|view| view.block.parts()).map(|(part, rows)| (part, rows.len() as u64));
        let mut map = self.ctids.lock();
        let ctids = map.number(request.node_number, request.chunk, sealed.chain(unsealed));
        if map.needs_sweep() || ctids.is_none() {
            let (state, mut parts) = (self.state.lock(), HashMap::new());
            map.sweep(|id, part| {
                // Another scan may be about to number a part that has gone since it looked.
                let scans_count = state.chunks.get(&id).map_or(0, |chunk| Arc::strong_count(&chunk.address_scans) - 1);
                scans_count > usize::from(id == request.chunk)
                    || parts.entry(id).or_insert_with(|| parts_of(&state, id)).contains(&part)
            });
        }
        ctids.ok_or(StorageError::NoCtidsLeft)
    }
}

impl Visible {
    /// A write can also be missing because all its rows were deleted. That is certain while nothing can have moved it.
    fn may_have_moved(&self, part: Part) -> bool {
        let mut segments = self.segments.iter().chain(self.private.iter().map(|private| &private.segment));
        match part.is_segment() {
            true => segments.all(|segment| Part::segment(segment.record.number) != part),
            false => {
                (part.is_before(self.sealed_before) || part.is_unlogged() || !self.private.is_empty())
                    && self.delta.iter().all(|block| block.find(part).is_none())
            }
        }
    }
}

/// All that any reader of the chunk may see.
fn parts_of(state: &State, id: ReplicaId) -> HashSet<Part> {
    let writes = |block: &DeltaBlock| block.writes().map(|write| write.part).collect::<Vec<_>>();
    let mut parts = HashSet::new();
    if let Some(chunk) = state.chunks.get(&id) {
        parts.extend(chunk.segments.iter().map(|segment| Part::segment(segment.record.number)));
        parts.extend(chunk.delta.blocks().iter().chain(chunk.retired.removed_after(CommitSeq::ZERO)).flat_map(writes));
    }
    for staged in state.txns.values().filter_map(|txn| txn.staged.get(&id)) {
        parts.extend(staged.segments().iter().map(|private| private.part()));
        parts.extend(staged.blocks().iter().flat_map(writes));
    }
    parts
}
