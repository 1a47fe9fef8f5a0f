//! Row counts of all chunks, and a random sample of the rows of some.
//!
//! Single rows are drawn, because the rows of one page belong to few series. That decodes most pages of a segment, so a large table
//! is represented by some of its segments and blocks. The choice is pseudorandom, and the same for the same files.

use super::{Stored, hull, projection_of, scalar_at};
use crate::deletes;
use crate::error::{Result, StorageError};
use crate::store::Store;
use proto::statistics::{ChunkExtent, ColumnSample, Sample, SampleRequest, sample_key};
use proto::{CommitSeq, ReplicaId, Scalar};
use roaring::RoaringBitmap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CHUNKS_MAX: usize = 32;
const SEGMENTS_MAX: usize = 32;
/// No further segment or block is chosen once the chosen ones have this many rows.
const POPULATION_ROWS: u64 = 1 << 20;
const SAMPLE_ROWS_MAX: u32 = 1 << 16;

impl Store {
    /// # Errors
    /// When a segment cannot be read.
    pub fn sample(&self, request: &SampleRequest) -> Result<Sample, StorageError> {
        self.core.check()?;
        let chunks = request.chunks.iter().filter_map(|id| Some((*id, self.extent(*id)?))).collect::<Vec<_>>();
        let mut columns = vec![ColumnSample::default(); request.columns.len()];
        let population = if columns.is_empty() { Vec::new() } else { self.population(&chunks) };
        let total = population.iter().map(|(_, stored)| f64::from(stored.rows_count())).sum::<f64>();
        let share = f64::from(request.rows_count.min(SAMPLE_ROWS_MAX)) / total;
        let projection = projection_of(&request.columns);
        for (seed, (chunk, stored)) in population.iter().enumerate() {
            let mut positions = drawn(stored.rows_count(), share, seed as u64);
            if let Some(deletes) = stored.deletes() {
                positions -= deletes.all();
            }
            stored.read((&*self.core, *chunk), &positions, &projection, |batch| {
                for (sample, column) in columns.iter_mut().zip(batch.columns()) {
                    (0..batch.num_rows()).for_each(|row| add(sample, scalar_at(column, row)));
                }
            })?;
        }
        Ok(Sample { chunks, columns })
    }

    /// Takes the lock for one chunk only, so that commits pass between chunks.
    fn extent(&self, id: ReplicaId) -> Option<ChunkExtent> {
        let state = self.core.state.lock();
        let chunk = state.chunks.get(&id).filter(|chunk| chunk.damage.is_none())?;
        let sealed = chunk.segments.iter().map(|segment| segment.record.rows).sum::<u64>();
        let rows = sealed - deletes::count(&chunk.deletes) + chunk.delta.rows_count();
        Some(ChunkExtent { rows, time: hull(Stored::all_of(chunk, CommitSeq::MAX).map(|stored| stored.time())) })
    }

    /// The segments and blocks from which rows are drawn.
    fn population(&self, chunks: &[(ReplicaId, ChunkExtent)]) -> Vec<(ReplicaId, Stored)> {
        let mut chunks = chunks.iter().filter(|(_, extent)| extent.rows > 0).collect::<Vec<_>>();
        // A larger chunk is more likely to come first.
        chunks.sort_by_cached_key(|(id, extent)| random(id.0.into(), 0) / extent.rows);
        let mut all = Vec::new();
        for (id, _) in chunks.into_iter().take(CHUNKS_MAX) {
            let state = self.core.state.lock();
            for stored in state.chunks.get(id).into_iter().flat_map(|chunk| Stored::all_of(chunk, CommitSeq::MAX)) {
                let rank = random(all.len() as u64, 1) / u64::from(stored.rows_count().max(1));
                all.push((rank, *id, stored));
            }
        }
        all.sort_by_key(|(rank, ..)| *rank);
        let (mut chosen, mut rows_count, mut segments_count) = (Vec::new(), 0, 0);
        for (_, id, stored) in all {
            rows_count += u64::from(stored.rows_count());
            segments_count += usize::from(matches!(stored, Stored::Segment(..)));
            chosen.push((id, stored));
            if rows_count >= POPULATION_ROWS || segments_count == SEGMENTS_MAX {
                break;
            }
        }
        chosen
    }
}

fn add(sample: &mut ColumnSample, value: Option<Scalar>) {
    sample.keys.extend(value.as_ref().map(sample_key));
    match value {
        None => sample.nulls_count += 1,
        Some(Scalar::Text(text)) => sample.text_bytes += text.len() as u64,
        Some(_) => {}
    }
}

/// Each of the positions below `rows_count` with the probability `share`. The gaps between them are geometric.
fn drawn(rows_count: u32, share: f64, seed: u64) -> RoaringBitmap {
    if share >= 1.0 {
        return (0..rows_count).collect();
    }
    let positions = (0..u64::from(rows_count)).scan(-1.0, |position: &mut f64, number| {
        let uniform = random(number, seed) as f64 / u64::MAX as f64;
        *position += 1.0 + (uniform.ln() / (-share).ln_1p()).floor();
        (*position < f64::from(rows_count)).then_some(*position as u32)
    });
    positions.collect()
}

fn random(number: u64, seed: u64) -> u64 {
    xxh3_64_with_seed(&number.to_le_bytes(), seed)
}
