//! The versions of a replica up to a snapshot, as one window: new segments that are cut by ranges of series.
//!
//! A sealed segment has some minutes of every series, so a reader of one series would need every object of a chunk. Rows in another
//! order, and runs that are too many for one merge, first go through temporary segments. If the disk has no room for those, they make
//! segments of their own, so that a full disk can still be relieved.

use crate::error::Result;
use crate::store::Core;
use crate::store::replica::Import;
use crate::store::replica::history::{ObjectAccess, Run};
use crate::store::rewrite::{Merge, Rewrite, SortedRun, Source, Width, Written};
use proto::{CommitSeq, ReplicaId};
use segment::address::Part;
use segment::{Destination, OpenSegment, Place, SegmentRecord, Shape, WindowPlace};
use std::path::Path;
use std::sync::Arc;
use wal::replication::ExportHead;

/// It is given each segment when its file is written, and says where that stays.
type Deliver<'a> = &'a mut dyn FnMut(&SegmentRecord) -> Result<Place>;

struct Tiering<'a> {
    rewrite: Rewrite<'a>,
    output: &'a mut Import,
    dir: &'a Path,
    deliver: Deliver<'a>,
}

impl Core {
    /// Writes the files into `dir`. Dropping the result removes them.
    pub(super) fn rewrite(
        self: &Arc<Self>,
        id: ReplicaId,
        version: CommitSeq,
        until: CommitSeq,
        dir: &Path,
        deliver: Deliver,
    ) -> Result<Import> {
        let history = self.history_with(ObjectAccess::Uncached, id, None, |segment, _| segment.seq_min <= until.0)?;
        history.check_snapshot(until)?;
        // What this node could still lose must not be found on another.
        self.sync_committed()?;
        let unread = self.state.lock().horizon(self.clock.elapsed(), self.options.snapshot_age_max).min(until);
        let left_out = history.runs.iter().filter_map(|run| run.deletes().last_commit(unread));
        let horizon = left_out.fold(history.horizon, CommitSeq::max);
        let head = ExportHead {
            after: CommitSeq::ZERO,
            until,
            horizon,
            layout: history.layout.clone(),
            tier_version: Some(version),
            dropped: history.dropped.clone(),
            first_removal: None,
        };
        let mut output = Import::new(self, id, head);
        let Some(layout) = &history.layout else { return Ok(output) };
        let segment_bytes = self.options.tier_segment_bytes.min(self.options.segment_bytes_max / 2);
        let (deletes, erased) = (Default::default(), history.dropped.erased.clone());
        let rewrite = Rewrite {
            core: self,
            chunk: id,
            layout,
            deletes,
            horizon,
            erased,
            until,
            segment_bytes,
            destination: Destination { is_shared: self.has_current_format(), ..Destination::default() },
        };
        let written = Tiering { rewrite, output: &mut output, dir, deliver }.write(history.runs);
        written.inspect_err(|error| self.note_damage(id, error))?;
        Ok(output)
    }
}

impl Tiering<'_> {
    fn write(mut self, runs: Vec<Run>) -> Result<()> {
        // Only rows with the same columns can share a segment.
        let mut groups = Vec::<(Shape, Vec<Source>)>::new();
        for (run, at) in runs.into_iter().zip(0..) {
            let (part, deletes, source) = match run {
                Run::Segment(_, segment, deletes) => {
                    (Part::segment(segment.record.number), deletes, Source::Open(segment))
                }
                Run::Block(block) => {
                    let part = Part::unlogged(at);
                    (part, Arc::new(block.deletes().clone()), Source::Block(part, Box::new(block)))
                }
            };
            self.rewrite.deletes.insert(part, deletes);
            let shape = self.rewrite.shape(&source)?;
            match groups.iter_mut().find(|(other, _)| *other == shape) {
                Some((_, same)) => same.push(source),
                None => groups.push((shape, vec![source])),
            }
        }
        groups.into_iter().try_for_each(|(shape, sources)| self.write_shape(&shape, sources))
    }

    fn write_shape(&mut self, shape: &Shape, sources: Vec<Source>) -> Result<()> {
        let (core, layout) = (self.rewrite.core, self.rewrite.layout);
        let sort = &layout.sort;
        // Rows that lack a sort column are sorted only within each new segment.
        let is_sortable = !sort.is_empty() && sort.iter().all(|id| shape.iter().any(|(other, _)| other == id));
        let bytes = sources.iter().filter_map(Source::record).map(|record| record.bytes).sum::<u64>();
        let may_stage = is_sortable && core.has_disk_room(self.dir, 2 * bytes);
        let is_sorted = |source: &Source| is_sortable && source.record().is_some_and(|record| record.sort == *sort);
        let (mut sorted, unsorted) = sources.into_iter().partition::<Vec<_>, _>(is_sorted);
        sorted.extend(self.merge(vec![SortedRun::unsorted(unsorted)], false, may_stage)?);
        let mut runs = self.rewrite.sorted_runs(sorted)?;
        while !runs.is_empty() {
            let mut width = Width::default();
            let fitting = runs.iter().take_while(|run| {
                width = width.plus(run.width());
                width.fits(&core.options)
            });
            let count = fitting.count().max(2).min(runs.len());
            let first = runs.drain(..count).collect::<Vec<_>>();
            let staged = self.merge(first, true, may_stage && !runs.is_empty())?;
            runs.extend(self.rewrite.sorted_runs(staged)?);
        }
        Ok(())
    }

    /// Returns the new segments if they are temporary, and otherwise delivers them.
    fn merge(&mut self, runs: Vec<SortedRun>, is_sorted: bool, is_temporary: bool) -> Result<Vec<Source>> {
        let (core, id) = (self.rewrite.core, self.rewrite.chunk);
        let (mut merge, mut window, mut staged) = (Merge::new(&self.rewrite, runs, is_sorted)?, None, Vec::new());
        while let Some(cut) = merge.next_cut()? {
            let number = core.next_number();
            let path = self.dir.join(segment::file_name(id, number));
            window = Some(WindowPlace::after(window.filter(|_| is_sorted), number));
            self.output.unlisted.push(path.clone());
            let Written { mut record, deletes, .. } = merge.write(cut, self.dir, number, window)?;
            if is_temporary {
                // An open file outlives its name, so its room is freed once it has been read.
                staged.push((Arc::new(OpenSegment::open(core.vfs.as_ref(), &path, &record)?), deletes));
                core.remove_later(&path);
                continue;
            }
            record.place = (self.deliver)(&record)?;
            self.output.deletes.extend((!deletes.all().is_empty()).then(|| (Part::segment(number), Arc::new(deletes))));
            self.output.segments.push(record);
        }
        drop(merge);
        let sources = staged.into_iter().map(|(segment, deletes)| {
            self.rewrite.deletes.insert(Part::segment(segment.record.number), Arc::new(deletes));
            Source::Open(segment)
        });
        Ok(sources.collect())
    }
}
