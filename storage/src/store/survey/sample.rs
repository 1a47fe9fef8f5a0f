//! Row counts of all chunks, and a random sample of the rows of some.
//!
//! Single rows are drawn, because the rows of one page belong to few series. That decodes most pages of a segment, so a large table
//! is represented by some of its segments and blocks. The choice is pseudorandom, and the same for the same files.
//! The statistics of the oldest and the newest chunks show the ranges that such a sample misses.
//! Planning never waits for the bucket: the rows of a segment that is not cached are counted, but not drawn.

use super::{Stored, hull, projection_of, scalar_at};
use crate::delta::{self, Bounds, is_integer};
use crate::error::{Result, StorageError};
use crate::manifest::deletes;
use crate::store::Store;
use proto::statistics::{ChunkExtent, ColumnSample, Sample, SampleRequest, sample_key};
use proto::{ColumnId, CommitSeq, ReplicaId, Scalar, ScanTally};
use roaring::RoaringBitmap;
use segment::OpenSegment;
use segment::projection::ScanColumn;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CHUNKS_MAX: usize = 32;
const SEGMENTS_MAX: usize = 32;
/// How many segments and blocks stand for the oldest chunks, and as many for the newest.
const END_PARTS_MAX: usize = 16;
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
        if !columns.is_empty() {
            self.note_ends(request, &chunks, &mut columns)?;
        }
        Ok(Sample { chunks, columns, population_rows: total as u64 })
    }

    fn note_ends(
        &self,
        request: &SampleRequest,
        chunks: &[(ReplicaId, ChunkExtent)],
        columns: &mut [ColumnSample],
    ) -> Result<()> {
        let timed = || chunks.iter().filter_map(|(id, extent)| Some((*id, extent.time.filter(|_| extent.rows > 0)?)));
        let times = timed().map(|(_, (_, max))| max).min().zip(timed().map(|(_, (min, _))| min).max());
        let Some((old, new)) = times.filter(|(old, new)| old < new) else { return Ok(()) };
        for (end, time) in [old, new].into_iter().enumerate() {
            let parts =
                self.parts_of(timed().filter(|(_, (min, max))| (*min..=*max).contains(&time)).map(|(id, _)| id));
            for (chunk, stored) in parts.iter().rev().step_by(parts.len().div_ceil(END_PARTS_MAX).max(1)) {
                let open = match stored {
                    Stored::Segment(segment, _) => {
                        self.core.open_segment(*chunk, segment, &Arc::<ScanTally>::default())?
                    }
                    Stored::Block(_) => None,
                };
                for ((id, _), sample) in request.columns.iter().zip(&mut *columns) {
                    let both = [sample.ends[end], integer_range(stored, open.as_deref(), *id)];
                    sample.ends[end] = hull(both.into_iter().filter(Option::is_some));
                }
            }
        }
        Ok(())
    }

    /// The segments and blocks on this node, of the first of these chunks that have any.
    fn parts_of(&self, chunks: impl Iterator<Item = ReplicaId>) -> Vec<(ReplicaId, Stored)> {
        let of_chunk = |id: ReplicaId| {
            let mut parts = Stored::all_of(self.core.state.lock().chunks.get(&id)?, CommitSeq::MAX).collect::<Vec<_>>();
            parts.retain(|stored| !matches!(stored, Stored::Segment(segment, _) if !segment.is_on_node()));
            (!parts.is_empty()).then(|| parts.into_iter().map(move |stored| (id, stored)))
        };
        chunks.filter_map(of_chunk).take(CHUNKS_MAX).flatten().collect()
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
        let mut all = self.parts_of(chunks.into_iter().map(|(id, _)| *id)).into_iter().enumerate().collect::<Vec<_>>();
        all.sort_by_cached_key(|(at, (_, stored))| random(*at as u64, 1) / u64::from(stored.rows_count().max(1)));
        let (mut chosen, mut rows_count, mut segments_count) = (Vec::new(), 0, 0);
        for (at, (id, stored)) in all {
            rows_count += u64::from(stored.rows_count());
            segments_count += usize::from(matches!(stored, Stored::Segment(..)));
            chosen.push((id, at, stored));
            if rows_count >= POPULATION_ROWS || segments_count == SEGMENTS_MAX {
                break;
            }
        }
        chosen.sort_by_key(|(id, at, _)| (*id, *at));
        chosen.into_iter().map(|(id, _, stored)| (id, stored)).collect()
    }
}

/// By the statistics of a block, or of a segment that is `open`.
fn integer_range(stored: &Stored, open: Option<&OpenSegment>, id: ColumnId) -> Option<(i64, i64)> {
    if let Stored::Block(block) = stored {
        return if let Bounds::Int(min, max) = block.rows.column(id)?.bounds() { Some((min, max)) } else { None };
    }
    let field = open?.field(id).filter(|field| is_integer(field.data_type()))?;
    let groups = open?.described(&ScanColumn { id, field, missing: None })?;
    let (mins, maxes) = (delta::integers(&groups.mins)?, delta::integers(&groups.maxes)?);
    arrow::compute::min(&mins).zip(arrow::compute::max(&maxes))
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
