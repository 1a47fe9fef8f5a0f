//! Makes an index of a segment or of rows in memory. The same rows and key always give the same bytes.

use super::bloom::{BLOCK_BYTES, PAGE_BLOCKS, block_of, blocks_for, insert};
use super::file::{Filter, Footer, SortedIndex, seed_of};
use super::frames::Frames;
use super::indexer::{Indexer, parts_of};
use super::key::Class;
use super::labels::has_many_short_series;
use super::sorter::Sorter;
use super::writer::{LeafWriter, write_tree};
use crate::address::{Part, PartView};
use crate::error::{Result, SYNC, StorageError};
use crate::projection::{Projection, ScanColumn};
use crate::{KeyRange, OpenSegment, PAGE_ROWS, SegmentRecord, SegmentScan};
use arrow::array::ArrayRef;
use proto::{ColumnId, CommitSeq, IndexKey, KeyPart, ReplicaId};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use vfs::{Vfs, VfsFile};
use xxhash_rust::xxh3::xxh3_64;

/// Whether the segment is to have a file for this key of its table.
pub fn needs_index(record: &SegmentRecord, key: &IndexKey) -> bool {
    match key.parts.first() {
        Some(KeyPart::Labels(_)) => has_many_short_series(record),
        _ => !repeats_order(record, key) || is_probed(key),
    }
}

/// The smallest and the largest value of each page then find the rows.
fn repeats_order(record: &SegmentRecord, key: &IndexKey) -> bool {
    key.parts.len() <= record.sort.len()
        && key.parts.iter().zip(&record.sort).all(|(part, column)| *part == KeyPart::Column(*column))
}

fn is_probed(key: &IndexKey) -> bool {
    key.is_probed && matches!(key.parts[..], [KeyPart::Column(_)])
}

/// Whether the first sort column has integers that could fill half of their range. Few absent keys then lie within it.
fn is_dense(record: &SegmentRecord) -> bool {
    let listed = record.ranges.iter().flat_map(|all| all.iter()).find(|(id, _)| record.sort.first() == Some(id));
    let range = record.keys.as_ref().or_else(|| listed?.1.as_ref());
    matches!(range, Some(KeyRange::Int(min, max)) if max.abs_diff(*min) < 2 * record.rows)
}

/// Writes a durable file, but for its name. Another file beside it is needed meanwhile. The build ends if `check` fails.
///
/// # Errors
/// Those of a scan, of the disk and of `check`. The file may then be there in part.
pub fn build_index(
    segment: &Arc<OpenSegment>,
    indexer: &Indexer,
    vfs: &dyn Vfs,
    path: &Path,
    check: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let (seed, scratch) = (seed_of(&segment.record, indexer), path.with_extension("scratch"));
    let create = |path: &Path| -> Result<Arc<dyn VfsFile>> {
        // A failed build may not have been able to remove it.
        if vfs.exists(path).map_err(StorageError::io("look for", path))? {
            vfs.remove(path).map_err(StorageError::io("remove", path))?;
        }
        vfs.create(path).map_err(StorageError::io("create", path))
    };
    let file = create(path)?;
    let make_scratch = || -> Result<Frames> { Ok(Frames::in_file(create(&scratch)?, &scratch, seed)) };
    let mut frames = Frames::in_file(Arc::clone(&file), path, seed).compressing();
    let footer = write_segment(segment, indexer, Sorter::new(&make_scratch), &mut frames, check);
    if vfs.exists(&scratch).unwrap_or(false) {
        vfs.remove(&scratch).map_err(StorageError::io("remove", &scratch))?;
    }
    let footer = Footer { seed, ..footer? };
    frames.flush()?;
    file.append(&[footer.encode().as_slice()]).map_err(StorageError::io("write", path))?;
    file.sync().map_err(StorageError::io(SYNC, path))
}

fn write_segment(
    segment: &Arc<OpenSegment>,
    indexer: &Indexer,
    mut sorter: Sorter<'_>,
    frames: &mut Frames,
    check: &dyn Fn() -> Result<()>,
) -> Result<Footer> {
    // The keys of a segment that is older than a column end before the part that reads it.
    let parts_count = indexer.parts_within(&|id| segment.field(id).is_some()).max(1);
    let (record, ids) = (&segment.record, indexer.columns(parts_count));
    let mut classes = vec![None; parts_count];
    let columns = ids.iter().map(|id| Some(ScanColumn { id: *id, field: segment.field(*id)?, missing: None }));
    let has_tree = !repeats_order(record, &indexer.key);
    let contents = Contents { has_tree, has_filter: is_probed(&indexer.key) && (has_tree || !is_dense(record)) };
    match columns.collect::<Option<Vec<_>>>() {
        _ if !contents.has_tree && !contents.has_filter => {}
        // Its rows read as the default of the column that it lacks, which the store does not know.
        None => sorter.push(&[], 0..record.rows as u32)?,
        Some(columns) => {
            let (view, mut end) = (PartView::whole(ReplicaId(0), Part::segment(record.number)), 0);
            let projection = Projection::new(columns);
            for batch in SegmentScan::new(Arc::clone(segment), view, projection, &[], CommitSeq::MAX, PAGE_ROWS)? {
                let batch = batch?;
                check()?;
                let rows = end..end + batch.num_rows() as u32;
                end = rows.end;
                let column = |id: ColumnId| ids.binary_search(&id).ok().map(|at| Arc::clone(batch.column(at)));
                indexer.add(&column, rows, &mut classes, &mut sorter)?;
            }
            assert_eq!(u64::from(end), record.rows, "a scan without predicates returns all rows");
        }
    }
    contents.write(sorter, classes, record.rows as u32, frames, check)
}

/// `columns` gives the values of a column in some of the rows, or `None` if they lack it.
///
/// # Errors
/// None, since no file is involved.
pub fn index_in_memory(
    indexer: &Indexer,
    rows_count: u32,
    columns: &dyn Fn(ColumnId, Range<u32>) -> Option<ArrayRef>,
) -> Result<SortedIndex> {
    let make_scratch = || -> Result<Frames> { Ok(Frames::in_memory()) };
    let (mut sorter, mut classes) = (Sorter::new(&make_scratch), vec![None; parts_of(&indexer.key).len()]);
    for start in (0..rows_count).step_by(PAGE_ROWS) {
        let rows = start..rows_count.min(start + PAGE_ROWS as u32);
        indexer.add(&|id| columns(id, rows.clone()), rows.clone(), &mut classes, &mut sorter)?;
    }
    let (contents, mut frames) = (Contents { has_tree: true, has_filter: false }, Frames::in_memory());
    let footer = contents.write(sorter, classes, rows_count, &mut frames, &|| Ok(()))?;
    Ok(SortedIndex::in_memory(indexer.key.clone(), footer, frames.into_bytes()))
}

struct Contents {
    has_tree: bool,
    has_filter: bool,
}

impl Contents {
    fn write(
        &self,
        mut sorter: Sorter<'_>,
        classes: Vec<Option<Class>>,
        rows_count: u32,
        frames: &mut Frames,
        check: &dyn Fn() -> Result<()>,
    ) -> Result<Footer> {
        sorter.finish()?;
        let mut blocks = vec![[0; BLOCK_BYTES]; if self.has_filter { blocks_for(sorter.keys_count) } else { 0 }];
        let (mut leaves, mut runs_count) = (LeafWriter::new(frames), 0_usize);
        let (mut first_key, mut last_key) = (None::<Vec<u8>>, Vec::<u8>::new());
        let (mut unknown_count, mut unknown_end) = (0_u64, 0_u32);
        sorter.visit(&mut |key, rows| {
            runs_count += 1;
            if runs_count.is_multiple_of(PAGE_ROWS) {
                check()?;
            }
            if key.is_empty() {
                unknown_count += u64::from(rows.end.saturating_sub(rows.start.max(unknown_end)));
                unknown_end = rows.end.max(unknown_end);
            } else if self.has_filter && last_key != key {
                let (hash, count) = (xxh3_64(key), blocks.len());
                insert(&mut blocks[block_of(hash, count)], hash);
                first_key.get_or_insert_with(|| key.to_vec());
                key.clone_into(&mut last_key);
            }
            if self.has_tree { leaves.push(key, rows) } else { Ok(()) }
        })?;
        let leaves = leaves.finish()?;
        let (root, height, ordinals_count) = write_tree(leaves, frames)?;
        let mut filter = None;
        if let Some(first_key) = first_key.filter(|_| unknown_count == 0) {
            let pages = blocks.chunks(PAGE_BLOCKS).map(|page| frames.push(page.as_flattened(), false));
            let offset = pages.collect::<Result<Vec<_>>>()?[0].offset;
            filter = Some(Filter { offset, blocks_count: blocks.len(), first_key, last_key });
        }
        let has_tree = self.has_tree;
        Ok(Footer { seed: 0, rows_count, classes, has_tree, root, height, ordinals_count, unknown_count, filter })
    }
}
