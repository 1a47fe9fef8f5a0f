//! What a store does beside its transactions: spills, seals, merges, other orders, vacuum, dropped chunks.

use super::*;

impl Life {
    pub(super) fn seal(&mut self) {
        let chunk = ReplicaId(self.any_chunk());
        if self.store().seal(chunk).unwrap() {
            self.counts.add("seal");
            self.check_listed_horizons();
        }
    }

    pub(super) fn spill(&mut self) {
        if pick(&self.dice, &self.twin.staged).is_some_and(|id| spill(self.store(), id).unwrap()) {
            self.counts.add("spill of rows");
        }
    }

    /// What the sealing thread does when memory runs short.
    pub(super) fn relieve(&mut self) {
        let chunk = ReplicaId(self.any_chunk());
        if self.store().core.seal(chunk, seal::Cause::Pressed).unwrap() {
            self.counts.add("seal under pressure");
        }
        self.store().seal_due().unwrap();
    }

    /// The disk has exactly the segments that chunks and open transactions have.
    pub(super) fn check_files(&self) {
        let core = &self.store().core;
        core.remove_garbage();
        let (state, mut needed) = (core.state.lock(), Vec::new());
        for id in (0..CHUNKS as u32).map(ReplicaId) {
            needed.extend(state.all_segments(id).filter(|it| !it.is_in_bucket()).map(|it| it.path().to_owned()));
        }
        needed.sort();
        let mut there = Vec::from_iter(core.places.list(&self.vfs).unwrap());
        there.retain(|path| path.extension().is_some_and(|extension| extension == "parquet"));
        assert_eq!(there, needed);
    }

    pub(super) fn reorder(&mut self) {
        let (chunk, wanted) = (ReplicaId(self.any_chunk()), self.any_layout());
        let order = |segment: &Arc<Segment>| (segment.record.number, segment.record.sort.clone());
        let segments = self.store().core.state.lock().chunks.get(&chunk).map(|chunk| Arc::clone(&chunk.segments));
        let before = segments.unwrap_or_default().iter().map(order).collect::<BTreeMap<_, _>>();
        let windows_count = self.store().windows_count();
        self.store().seal_sorted(chunk, &wanted).unwrap();
        self.count_windows(windows_count);
        let after = orders(&self.vfs, chunk);
        for (number, sort) in after.iter().filter(|(_, sort)| **sort != wanted.sort) {
            assert_eq!(before.get(number), Some(sort), "what is written is in the new order");
        }
        if before.keys().any(|number| !after.contains_key(number)) {
            self.counts.add("reorder");
        }
    }

    pub(super) fn any_layout(&mut self) -> ChunkLayout {
        let sorts =
            [vec![HOST, TIME], vec![TIME], vec![NUMBER, TIME], vec![VALUE, HOST, TIME], vec![HOST], vec![NUMBER]];
        let at = self.dice.below(sorts.len());
        ChunkLayout { sort: sorts[at].clone(), ..layout() }
    }

    pub(super) fn drop_chunk(&mut self) {
        let chunk = self.any_chunk();
        self.store().drop_chunks(&[ReplicaId(chunk)]).unwrap();
        if self.twin.dropped.insert(chunk) {
            self.counts.add("drop");
        }
        self.twin.committed.retain(|kept| kept.chunk != chunk);
    }

    /// Time goes on, and snapshots become too old.
    pub(super) fn age(&mut self) {
        let now = self.clock.elapsed().as_secs() + self.dice.below(400);
        self.clock.set_elapsed_secs(now);
        let old = self.twin.marks.iter().filter(|(then, _)| then + 600 <= now).map(|(_, seq)| *seq);
        self.twin.floor = old.max().unwrap_or(0).max(self.twin.floor);
        self.twin.marks.push((now, self.seq));
    }

    pub(super) fn merge(&mut self) {
        self.age();
        let (lacked_ranges, windows_count) = (self.lacks_ranges(), self.store().windows_count());
        for _ in 0..self.store().merge_due().unwrap() {
            self.counts.add("merge");
        }
        self.count_windows(windows_count);
        if lacked_ranges && !self.lacks_ranges() {
            self.counts.add("ranges from footers");
        }
        self.check_compacted();
        let manifest = Manifest::load(&self.vfs, Path::new(DIR)).unwrap().unwrap();
        let mut local = manifest.chunks.values().flat_map(|chunk| &chunk.segments).filter(|it| it.place.is_local());
        let windows = local.clone().filter(|it| it.window.is_some()).filter_map(|it| it.series.as_deref());
        for profile in windows.filter(|profile| profile.moment_rows.is_some()) {
            self.counts.add(if profile.slices_count > 1 { "window with slices of time" } else { "finished window" });
        }
        if self.bucket.is_none() && local.any(|it| it.window.is_some_and(|place| place.position > 0)) {
            self.counts.add("window of several segments");
        }
    }

    fn count_windows(&mut self, count_before: u64) {
        for _ in count_before..self.store().windows_count() {
            if self.bucket.is_some() {
                self.counts.add("window beside tiers");
            }
            if !self.twin.staged.is_empty() {
                self.counts.add("window beside an open transaction");
            }
        }
    }

    /// Older snapshots are not read any more.
    pub(super) fn vacuum(&mut self) {
        let unsealed = |life: &Life| {
            let stats = life.store().chunk_stats(&[0, 1, 2].map(ReplicaId)).unwrap();
            stats.iter().map(|stats| stats.delta_bytes).sum::<u64>()
        };
        let before = unsealed(self);
        self.twin.floor = self.dice.below(self.seq + 1).max(self.twin.floor);
        let oldest_read = CommitSeq(self.seq.saturating_sub(self.dice.below(3)));
        self.store().advance_horizon(CommitSeq(self.twin.floor), oldest_read).unwrap();
        self.check_vacuumed();
        if unsealed(self) < before {
            self.counts.add("vacuum");
        }
    }
}
