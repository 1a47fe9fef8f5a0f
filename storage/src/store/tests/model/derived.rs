//! What the store's jobs have learned from their agendas, against a walk of all chunks.

use super::super::indexes::{BYTES, REVERSED, makers};
use super::*;
use crate::manifest::deletes::emptied_by;
use crate::manifest::directory::index_files;
use proto::{IndexKey, IndexList, KeyPart};
use segment::address::Part;
use segment::needs_index;
use std::collections::BTreeSet;

impl Life {
    pub(super) fn check_derived(&self) {
        let core = &self.store().core;
        let (mut queue, mut history) = (core.seal_queue.lock(), core.merging.lock());
        core.over_budget(&mut history);
        let mut state = core.state.lock();
        // It compares its answer with a walk.
        state.log_needed(&Edit::default());
        queue.begin_round(&mut state);
        core.update_seal_queue(&mut queue, &mut state);

        let chunks = || state.chunks.walk().map(|(_, chunk)| chunk);
        assert_eq!(state.chunks.delta_bytes(), chunks().map(|chunk| chunk.delta_bytes()).sum::<usize>());
        let latest = chunks().filter_map(|chunk| Some(chunk.delta.blocks().first()?.rows.time?.0)).max();
        for chunk in chunks() {
            let end = chunk.delta.blocks().last().and_then(|block| Some(block.rows.time?.1));
            assert_eq!(queue.is_superseded(chunk), end.is_some() && end < latest);
        }
        let due = state.chunks.walk().filter(|(_, it)| it.unsealed() && core.is_due(it, &queue, &core.watch(&state)));
        let due = due.map(|(id, chunk)| (chunk.delta_bytes(), id)).collect::<BTreeSet<_>>();
        assert_eq!(queue.due.total(), due.iter().map(|(bytes, _)| bytes).sum::<usize>());
        assert_eq!(queue.due.largest(), due.last().map(|(_, id)| *id));

        let emptied_bytes = |until: CommitSeq| {
            let all = chunks().flat_map(|chunk| chunk.segments.iter().map(move |it| (&chunk.deletes, &it.record)));
            let all = all.filter(|(_, record)| record.place.is_local());
            let emptied = all.filter(|(deletes, record)| emptied_by(deletes, record).is_some_and(|seq| seq <= until));
            emptied.map(|(deletes, record)| deletes[&Part::segment(record.number)].bytes()).sum::<usize>()
        };
        // A segment stays counted if the oldest read falls below it again.
        assert!((emptied_bytes(state.oldest_read)..=emptied_bytes(CommitSeq::MAX)).contains(&history.total()));
    }

    pub(super) fn check_compacted(&self) {
        let core = &self.store().core;
        let watch = core.watch(&core.state.lock());
        for id in self.store().chunks() {
            assert!(!core.compact(id, CommitSeq::ZERO, &watch).unwrap(), "chunk {id} was overlooked");
        }
    }

    pub(super) fn check_vacuumed(&self) {
        let state = self.store().core.state.lock();
        for (_, chunk) in state.chunks.walk() {
            assert!(chunk.dead.iter().all(|(seq, _)| *seq > state.oldest_read));
            assert!(chunk.retired.first_expiry().is_none_or(|seq| seq > state.oldest_snapshot));
        }
    }

    /// After an edit of the manifest.
    pub(super) fn check_listed_horizons(&self) {
        let core = &self.store().core;
        for (id, listed) in &core.durable.lock().chunks {
            assert_eq!(listed.horizon, core.state.lock().chunks[id].horizon);
        }
    }

    /// Sends a list of indexes, after which the disk must have exactly their files. One of them is damaged for a while.
    /// The list also names an order for later merges.
    pub(super) fn index(&mut self) {
        let mut all = [&[NUMBER][..], &[TIME], &[VALUE], &[HOST], &[HOST, VALUE]]
            .map(|columns| columns.iter().copied().map(KeyPart::Column).collect::<Vec<_>>())
            .to_vec();
        all.extend([vec![KeyPart::Value(REVERSED.into())], vec![KeyPart::Terms(BYTES.into())]]);
        let is_probed = self.dice.below(2) == 0;
        all.retain(|_| self.dice.below(2) == 0);
        let keys = all.into_iter().map(|parts| IndexKey { parts, is_probed }).collect::<Vec<_>>();
        let chunks = (0..CHUNKS as u32).filter(|_| self.dice.below(2) == 0).map(ReplicaId).collect::<Vec<_>>();
        let is_partial = self.twin.indexes.is_some() && self.dice.below(3) > 0;
        let mut wanted = self.twin.indexes.take().filter(|_| is_partial).unwrap_or_default();
        wanted.extend(chunks.iter().map(|id| (*id, keys.clone())));
        self.twin.indexes = Some(wanted.clone());
        let orders = vec![(self.any_layout().sort, vec![ReplicaId(self.any_chunk())])];
        let list = IndexList { version: (1, self.seq), tables: vec![(keys, chunks)], orders, is_partial };
        self.store().set_indexes(list, &makers);
        self.build_indexes();
        if let Some(path) = self.dice.choose(index_files(&self.vfs, Path::new(DIR)).unwrap()) {
            let bit = self.dice.below(8 * self.vfs.contents(&path).unwrap().len() as u64);
            self.vfs.flip_bit(&path, bit);
            (0..CHUNKS as u32).for_each(|chunk| self.check(chunk));
            self.vfs.flip_bit(&path, bit);
            self.build_indexes();
        }
        let mut needed = BTreeSet::new();
        for (id, chunk) in self.store().core.state.lock().chunks.walk() {
            for segment in chunk.segments.iter() {
                let indexes = segment.indexes.lock();
                let keys = indexes.iter().map(|index| index.key()).collect::<BTreeSet<_>>();
                let own = wanted.get(&id).into_iter().flatten().filter(|key| needs_index(&segment.record, key));
                assert_eq!(keys, own.collect());
                needed.extend(indexes.iter().map(|index| index.path().to_owned()));
            }
        }
        assert_eq!(BTreeSet::from_iter(index_files(&self.vfs, Path::new(DIR)).unwrap()), needed);
    }

    fn build_indexes(&mut self) {
        while self.store().index_due().unwrap() > 0 {
            self.counts.add("index build");
        }
    }
}
