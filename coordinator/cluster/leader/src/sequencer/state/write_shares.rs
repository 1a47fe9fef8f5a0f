//! How the recent writes to hypertables are spread over their chunks. A commit counts once for each chunk that it writes to.

use proto::ChunkId;
use std::collections::BTreeMap;

/// Fewer writes say nothing about a workload.
const WRITES_MIN: u32 = 250;
/// At this total all counts are halved, so that old writes fade and the map stays small.
const WRITES_MAX: u32 = 1000;

#[derive(Default)]
pub(crate) struct WriteShares {
    counts: BTreeMap<ChunkId, u32>,
    total: u32,
}

impl WriteShares {
    pub(crate) fn note(&mut self, chunks: impl IntoIterator<Item = ChunkId>) {
        for chunk in chunks {
            *self.counts.entry(chunk).or_default() += 1;
            self.total += 1;
            if self.total == WRITES_MAX {
                self.total /= 2;
                self.counts.retain(|_, count| {
                    *count /= 2;
                    *count > 0
                });
            }
        }
    }

    /// The chunk that takes more than half of them, with its percentage.
    pub(crate) fn busiest(&self) -> Option<(ChunkId, u32)> {
        let (chunk, count) = self.counts.iter().find(|(_, count)| 2 * **count > self.total)?;
        (self.total >= WRITES_MIN).then(|| (*chunk, 100 * count / self.total))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_is_busiest_only_while_it_takes_most_recent_writes() {
        let mut shares = WriteShares::default();
        shares.note([ChunkId(1); 100]);
        assert_eq!(shares.busiest(), None);
        shares.note([[ChunkId(1); 100], [ChunkId(1); 100], [ChunkId(2); 100]].concat());
        assert_eq!(shares.busiest(), Some((ChunkId(1), 75)));
        shares.note(std::iter::repeat_n(ChunkId(1), 100_000).chain((2..2000).map(ChunkId)));
        assert_eq!(shares.busiest(), None);
        assert!(shares.counts.len() <= WRITES_MAX as usize);
    }
}
