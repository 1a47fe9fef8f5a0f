//! Which hints a commit needs, decided under the commit lock, and what its record says of them.

use super::write::Companion;
use crate::sequencer::Sequencer;
use crate::sequencer::log::Record;
use catalog::{CatalogChange, CatalogState, ChunkKey, HintPlace};
use cluster::Link;
use cluster::leader::Holders;
use definitions::{ChunkDef, Replica};
use proto::NodeName;
use proto::failpoint::Bug;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use wal::replication::HintChunks;

/// The hints of one commit. Companions that are dropped undecided are aborted by the leader's sweep.
#[derive(Default)]
pub(crate) struct CommitHints {
    /// They have voted.
    pub(super) companions: Vec<Companion>,
    pub(super) missing: Vec<Needed>,
    /// Nodes that did not take this commit's hints.
    pub(super) failed: BTreeSet<NodeName>,
    pub(super) rounds: u32,
}

/// The hints for one chunk.
pub(super) struct Needed {
    /// The only replica that has the transaction's writes.
    pub(super) source: Replica,
    pub(super) place: Arc<HintPlace>,
    /// Its node has not let this commit down before, so it is given a moment to come back.
    pub(super) is_worth_waiting: bool,
}

impl CommitHints {
    /// What a commit on top of this catalog must say of hints. `None`: some are missing, so call `write` and ask again.
    /// `Holders::marks` has accepted the same catalog.
    pub(crate) fn plan(
        &mut self,
        sequencer: &Sequencer,
        catalog: &CatalogState,
        holders: &Holders,
    ) -> Option<Vec<CatalogChange>> {
        let (mut needed, mut changes, mut begun) = (Vec::new(), Vec::new(), Vec::new());
        for held in holders.touched.values().filter(|held| !holders.dropped.contains(&held.id)) {
            let key = ChunkKey::of(held);
            let listed = catalog.chunk(key).or_else(|| holders.added.get(&held.id)).unwrap_or(held);
            let mut holding = listed
                .in_sync()
                .filter(|replica| held.replica(replica.id).is_some() && !holders.left_out.contains_key(&replica.node));
            let (Some(source), None) = (holding.next(), holding.next()) else { continue };
            let place = match catalog.hints(held.id) {
                Some(hints) if self.failed.contains(&hints.place.node) => {
                    changes.extend((!Bug::HintsKeptWithAGap.is_on()).then(|| hints.end()));
                    continue;
                }
                Some(_) if Bug::OnlyFirstCommitHinted.is_on() => continue,
                Some(hints) => Arc::new(hints.place.clone()),
                // Hints that begin after the others fell behind would complete none of them.
                None if listed.in_sync().count() == 1 || Bug::HintsNotWritten.is_on() => continue,
                None => {
                    let Some(place) = self.propose(sequencer, catalog, listed, source) else { continue };
                    changes.push(place.begin(key));
                    begun.push(held.id);
                    place
                }
            };
            let is_worth_waiting = listed.nodes().all(|node| *node != place.node);
            needed.push(Needed { source: source.clone(), place, is_worth_waiting });
        }
        let places = needed.iter().map(|needed| needed.place.chunks).collect::<BTreeSet<_>>();
        self.companions.retain(|companion| {
            // A node that was down since its vote may have another disk now.
            companion.link.generation() == Some(companion.generation)
                && companion.places.iter().all(|place| places.contains(&place.chunks))
        });
        let written = self.companions.iter().flat_map(|companion| &companion.places);
        let written = written.map(|place| place.chunks).collect::<BTreeSet<_>>();
        needed.retain(|needed| !written.contains(&needed.place.chunks));
        self.missing = needed;
        if !self.missing.is_empty() {
            return None;
        }
        let written_count = self.companions.iter().map(|companion| companion.places.len()).sum::<usize>();
        assert_eq!(written_count, places.len(), "a commit has the hints of each chunk exactly once");
        for chunk in begun {
            sequencer.replication.hints.proposed.lock().remove(&chunk);
        }
        Some(changes)
    }

    /// The record that decides the commit and its companions.
    pub(crate) fn record(&self, commit: Record) -> Record {
        if self.companions.is_empty() || Bug::HintsNotInRecord.is_on() {
            return commit;
        }
        let companions = self.companions.iter().map(|companion| (companion.txn.id, companion.link.name().clone()));
        Record::Hinted { commit: Box::new(commit), companions: companions.collect() }
    }

    /// A place on another node than the source's, and preferably on one of the table's. The node that is falling behind is the
    /// last resort: if it is up, its replica and the hints still make a whole copy.
    fn propose(
        &self,
        sequencer: &Sequencer,
        catalog: &CatalogState,
        chunk: &ChunkDef,
        source: &Replica,
    ) -> Option<Arc<HintPlace>> {
        let falls_behind = |link: &Link| chunk.nodes().any(|node| node == link.name());
        let mut links = sequencer.nodes.all();
        links.retain(|link| {
            let (name, is_expected) = (link.name(), !link.was_tried() && !falls_behind(link));
            let is_fit = (link.is_up() || is_expected) && !link.is_avoided() && !self.failed.contains(name);
            is_fit && *name != source.node && catalog.node(name).is_ok()
        });
        let mut proposed = sequencer.replication.hints.proposed.lock();
        let shared = proposed.get(&chunk.id).and_then(Weak::upgrade);
        if let Some(place) = shared.filter(|place| links.iter().any(|link| *link.name() == place.node)) {
            return Some(place);
        }
        let own = catalog.table_by_id(chunk.table).map(|table| catalog.placement(table).nodes).unwrap_or_default();
        let first = (chunk.id.0 as usize).checked_rem(links.len())?;
        links.rotate_left(first);
        let is_draining = |link: &Link| catalog.node(link.name()).is_ok_and(|node| node.draining);
        // The zone of a replica that falls behind may be failing as a whole, so a third zone is best.
        let servers = catalog.servers();
        let crowding =
            |node: &NodeName| (servers.crowding(node, [&source.node]), servers.crowding(node, chunk.nodes()));
        let link = links.iter().min_by_key(|link| {
            (falls_behind(link), !link.is_up(), crowding(link.name()), is_draining(link), !own.contains(link.name()))
        })?;
        let chunks = HintChunks { rows: sequencer.new_replica_id(), removals: sequencer.new_replica_id() };
        let place = Arc::new(HintPlace { node: link.name().clone(), chunks });
        proposed.insert(chunk.id, Arc::downgrade(&place));
        Some(place)
    }
}
