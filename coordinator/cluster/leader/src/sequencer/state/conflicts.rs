//! Which chunks were changed lately. The reads of a serializable transaction are checked against that, and catch-ups
//! and replication slots skip the others.

use cluster::ReadSet;
use proto::{ChunkId, CommitSeq, Error, Result, SqlState, TableId};
use std::collections::{BTreeSet, HashMap};

/// More notes are looked through for those that nobody needs any more.
const NOTES_MAX: usize = 4096;

#[derive(PartialEq, Eq, Hash)]
enum Rows {
    OfChunk(ChunkId),
    OfTable(TableId),
}

/// The youngest commit that changed each chunk and table, of those that a transaction may not have seen.
#[derive(Default)]
pub(crate) struct Changes {
    /// Each with the commit that was the youngest before it.
    youngest: HashMap<Rows, (CommitSeq, CommitSeq)>,
    /// The youngest commit in which each table has gained or lost a chunk.
    tables: HashMap<TableId, CommitSeq>,
    /// How many notes there may be before the old ones go.
    room: usize,
    /// The oldest snapshot of a hold. Notes of later commits stay.
    pub(crate) held: Option<CommitSeq>,
    /// Notes of commits up to here may have gone.
    forgotten: CommitSeq,
}

impl Changes {
    /// Under the commit lock, as the commit takes its place. No snapshot that is read is older than `oldest`.
    pub(crate) fn note(&mut self, chunks: impl Iterator<Item = (TableId, ChunkId)>, seq: CommitSeq, oldest: CommitSeq) {
        for rows in chunks.flat_map(|(table, chunk)| [Rows::OfTable(table), Rows::OfChunk(chunk)]) {
            let (youngest, before) = self.youngest.entry(rows).or_insert((CommitSeq::ZERO, CommitSeq::ZERO));
            if *youngest != seq {
                *before = std::mem::replace(youngest, seq);
            }
        }
        if self.youngest.len() + self.tables.len() > self.room.max(NOTES_MAX) {
            let oldest = self.held.map_or(oldest, |held| held.min(oldest));
            self.forgotten = self.forgotten.max(oldest);
            self.youngest.retain(|_, (seq, _)| *seq > oldest);
            self.tables.retain(|_, seq| *seq > oldest);
            self.room = 2 * (self.youngest.len() + self.tables.len());
        }
    }

    /// Under the same lock, for a commit in which these tables gain or lose chunks.
    pub(crate) fn note_tables(&mut self, tables: impl IntoIterator<Item = TableId>, seq: CommitSeq) {
        self.tables.extend(tables.into_iter().map(|table| (table, seq)));
    }

    /// For a commit in one phase that its node has refused. If a later one was noted meanwhile, the chunk stays changed.
    pub(crate) fn withdraw(&mut self, chunks: impl Iterator<Item = (TableId, ChunkId)>, seq: CommitSeq) {
        for rows in chunks.flat_map(|(table, chunk)| [Rows::OfTable(table), Rows::OfChunk(chunk)]) {
            if let Some((youngest, before)) = self.youngest.get_mut(&rows).filter(|(youngest, _)| *youngest == seq) {
                *youngest = *before;
            }
        }
    }

    /// The caller must hold this snapshot, or an older one.
    pub(crate) fn is_changed_after(&self, chunk: ChunkId, snapshot: CommitSeq) -> bool {
        self.youngest.get(&Rows::OfChunk(chunk)).is_some_and(|(seq, _)| *seq > snapshot)
    }

    /// The chunks that this leader's commits after the snapshot have written to, unless that is forgotten.
    pub(crate) fn written_after(&self, snapshot: CommitSeq) -> Option<BTreeSet<ChunkId>> {
        let written = self.youngest.iter().filter_map(|(rows, (seq, _))| match rows {
            Rows::OfChunk(chunk) if *seq > snapshot => Some(*chunk),
            _ => None,
        });
        (snapshot >= self.forgotten).then(|| written.collect())
    }

    /// Under the commit lock, before the commit takes its place.
    ///
    /// # Errors
    /// `40001` when something that it read has changed.
    pub(crate) fn check(&self, reads: &ReadSet) -> Result<()> {
        let changed = |chunk: &ChunkId| self.is_changed_after(*chunk, reads.snapshot);
        let has_other_chunks = |table| self.tables.get(&table).is_some_and(|seq| *seq > reads.snapshot);
        let was_written =
            |table| self.youngest.get(&Rows::OfTable(table)).is_some_and(|(seq, _)| *seq > reads.snapshot);
        if !reads.chunks.iter().any(changed)
            && !reads.whole_tables().any(was_written)
            && !reads.tables().any(has_other_chunks)
        {
            return Ok(());
        }
        let text = "could not serialize access due to read/write dependencies among transactions";
        Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("The transaction might succeed if retried."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::Reads;

    #[test]
    fn a_change_behind_the_snapshot_is_found_until_nobody_can_have_missed_it() {
        let (mut changes, reads) = (Changes::default(), Reads::default());
        reads.note_chunks([ChunkId(1), ChunkId(2)].into_iter());
        let of_table = |chunk| (TableId(1), chunk);
        let refused = |changes: &Changes, snapshot| changes.check(&reads.at(CommitSeq(snapshot))).is_err();
        changes.note([ChunkId(2), ChunkId(3)].into_iter().map(of_table), CommitSeq(5), CommitSeq(0));
        changes.note([ChunkId(2)].into_iter().map(of_table), CommitSeq(7), CommitSeq(0));
        changes.withdraw([ChunkId(2)].into_iter().map(of_table), CommitSeq(7));
        changes.note([ChunkId(3)].into_iter().map(of_table), CommitSeq(9), CommitSeq(0));
        assert_eq!([refused(&changes, 4), refused(&changes, 5)], [true, false]);
        changes.note((10..10 + NOTES_MAX as u32).map(ChunkId).map(of_table), CommitSeq(10), CommitSeq(4));
        assert!(refused(&changes, 4));
        changes.note((0..3 * NOTES_MAX as u32).map(|n| ChunkId(n + 10)).map(of_table), CommitSeq(11), CommitSeq(5));
        assert!(
            !changes.youngest.contains_key(&Rows::OfChunk(ChunkId(2)))
                && changes.youngest.contains_key(&Rows::OfChunk(ChunkId(3)))
        );
        assert_eq!(changes.written_after(CommitSeq(4)), None);
        assert!(changes.written_after(CommitSeq(5)).unwrap().contains(&ChunkId(3)));
        reads.note_table(TableId(1));
        changes.note_tables([TableId(1)], CommitSeq(12));
        changes.note_tables([TableId(2)], CommitSeq(13));
        assert_eq!([refused(&changes, 11), refused(&changes, 12)], [true, false]);
    }
}
