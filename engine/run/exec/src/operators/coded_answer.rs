//! Answers whose texts stay dictionary-encoded from the scan to the coordinator's client. The dictionary of a row group can be
//! far larger than a batch, so each batch leaves with a dictionary of its own, which has only entries that its rows use.

use super::dictionary::{coded, is_coded};
use arrow::array::{
    Array, ArrayRef, AsArray, DictionaryArray, NullBufferBuilder, RecordBatch, StringBuilder, UInt32Array,
};
use arrow::compute::concat;
use arrow::datatypes::UInt32Type;
use datafusion::common::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::projection::ProjectionExec;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use proto::footprint::array_bytes;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, replace_input};
use std::sync::Arc;

/// Small batches are gathered until they have so many rows, or are so many. Each may keep whole pages in memory.
const GATHERED_ROWS: usize = 2048;
const GATHERED_BATCHES: usize = 64;
/// So many codes are remembered, by their lowest bits. An entry whose code was displaced is sent again.
const KNOWN_CODES: usize = 1024;

type Coded = DictionaryArray<UInt32Type>;

/// `plan` with codes for its texts. `None` unless it only scans and filters.
pub(super) fn coded_plan(plan: &Plan) -> Result<Option<Plan>> {
    if plan.has(Property::Forwards) && plan.has(Property::KeepsOrder) {
        let input = coded_plan(plan.children()[0])?;
        return input.map(|input| replace_input(plan, input)).transpose();
    }
    let computes = |projection: &ProjectionExec| projection.expr().iter().any(|column| !column.expr.is::<Column>());
    if plan.exists(|node| Ok(node.downcast_ref::<ProjectionExec>().is_some_and(computes)))? {
        return Ok(None);
    }
    Ok(coded(plan)?.filter(has_codes))
}

pub(crate) fn has_codes(plan: &Plan) -> bool {
    plan.schema().fields().iter().any(|field| is_coded(field.data_type()))
}

/// The same rows in batches of about `bytes_max` at most, dictionaries included.
pub(crate) fn coded_batches(
    batches: SendableRecordBatchStream,
    bytes_max: usize,
) -> BoxStream<'static, Result<RecordBatch>> {
    let pieces: BoxStream<'static, Result<(RecordBatch, usize)>> =
        batches.map_ok(move |batch| stream::iter(cut(&batch, bytes_max)).map(Ok)).try_flatten().fuse().boxed();
    let gathered = stream::try_unfold(pieces, move |mut pieces| async move {
        let (mut few, mut rows, mut bytes) = (Vec::<RecordBatch>::new(), 0, 0);
        while rows < GATHERED_ROWS
            && bytes < bytes_max / 2
            && few.len() < GATHERED_BATCHES
            && let Some((piece, piece_bytes)) = pieces.try_next().await?
        {
            (rows, bytes) = (rows + piece.num_rows(), bytes + piece_bytes);
            few.push(piece);
        }
        if few.is_empty() { Ok(None) } else { joined(&few).map(|batch| Some((batch, pieces))) }
    });
    gathered.boxed()
}

/// Equal slices, each with an estimate of its bytes.
fn cut(batch: &RecordBatch, bytes_max: usize) -> Vec<(RecordBatch, usize)> {
    let (all, bytes) = (batch.num_rows(), batch.columns().iter().map(sent_bytes).sum::<usize>());
    let count = bytes.div_ceil(bytes_max).max(1);
    let rows = all.div_ceil(count).max(1);
    (0..all).step_by(rows).map(|at| (batch.slice(at, rows.min(all - at)), bytes / count)).collect()
}

fn sent_bytes(column: &ArrayRef) -> usize {
    if !is_coded(column.data_type()) {
        return array_bytes(column.as_ref());
    }
    let coded = column.as_dictionary::<UInt32Type>();
    if is_small(coded) {
        return array_bytes(coded);
    }
    let (offsets, mut previous, mut bytes) = (coded.values().as_string::<i32>().value_offsets(), u32::MAX, 0);
    for &code in coded.keys().values().iter() {
        // Any code may lie under a NULL.
        if code != previous
            && let Some(end) = offsets.get(code as usize + 1)
        {
            bytes += (end - offsets[code as usize]) as usize + size_of::<i32>();
        }
        previous = code;
    }
    bytes + coded.len() * size_of::<u32>()
}

/// Whether the whole dictionary takes no more bytes than the codes.
fn is_small(coded: &Coded) -> bool {
    array_bytes(coded.values().as_ref()) <= coded.len() * size_of::<u32>()
}

fn joined(batches: &[RecordBatch]) -> Result<RecordBatch> {
    let mut columns = Vec::with_capacity(batches[0].num_columns());
    for (at, first) in batches[0].columns().iter().enumerate() {
        let parts = batches.iter().map(|batch| batch.column(at));
        columns.push(match is_coded(first.data_type()) {
            true => {
                Arc::new(with_own_entries(&parts.map(|part| part.as_dictionary::<UInt32Type>()).collect::<Vec<_>>())?)
                    as ArrayRef
            }
            false => concat(&parts.map(|part| part.as_ref()).collect::<Vec<_>>())?,
        });
    }
    Ok(RecordBatch::try_new(batches[0].schema(), columns)?)
}

fn with_own_entries(parts: &[&Coded]) -> Result<Coded> {
    let &[only] = parts else { return recoded(parts) };
    if is_small(only) {
        return Ok(only.clone());
    }
    // A column that has no dictionary is its own, and a slice of it needs no copy.
    let codes: &[u32] = only.keys().values();
    if only.null_count() == 0 && codes.windows(2).all(|pair| pair[0] + 1 == pair[1]) {
        let entries = only.values().slice(codes[0] as usize, codes.len());
        return Ok(Coded::try_new(UInt32Array::from_iter_values(0..codes.len() as u32), entries)?);
    }
    recoded(parts)
}

fn recoded(parts: &[&Coded]) -> Result<Coded> {
    let rows = parts.iter().map(|part| part.len()).sum::<usize>();
    let (mut codes, mut nulls, mut used) = (vec![0_u32; rows], NullBufferBuilder::new(rows), Vec::<&str>::new());
    let (mut known, mut start) = ([(u32::MAX, 0_u32); KNOWN_CODES], 0);
    for (at, part) in parts.iter().enumerate() {
        if at > 0 && !Arc::ptr_eq(part.values(), parts[at - 1].values()) {
            known.fill((u32::MAX, 0));
        }
        let (texts, gaps) = (part.values().as_string::<i32>(), part.logical_nulls());
        for (row, (new, &old)) in codes[start..].iter_mut().zip(part.keys().values().iter()).enumerate() {
            if gaps.as_ref().is_some_and(|gaps| gaps.is_null(row)) {
                continue;
            }
            let slot = &mut known[old as usize % KNOWN_CODES];
            if slot.0 != old {
                *slot = (old, used.len() as u32);
                used.push(texts.value(old as usize));
            }
            *new = slot.1;
        }
        match &gaps {
            Some(gaps) => nulls.append_buffer(gaps),
            None => nulls.append_n_non_nulls(part.len()),
        }
        start += part.len();
    }
    let mut entries = StringBuilder::with_capacity(used.len(), used.iter().map(|text| text.len()).sum());
    used.into_iter().for_each(|text| entries.append_value(text));
    Ok(Coded::try_new(UInt32Array::new(codes.into(), nulls.finish()), Arc::new(entries.finish()))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::StringArray;
    use arrow::compute::cast;
    use arrow::datatypes::DataType;

    #[test]
    fn texts_stay_the_same_and_unused_entries_stay_behind() {
        let column = |prefix: &str, code: fn(u32) -> Option<u32>| {
            let entries: StringArray = (0..5000).map(|n| (n != 7).then(|| format!("{prefix}{n}"))).collect();
            Coded::new((0..100).map(code).collect(), Arc::new(entries))
        };
        let colliding = column("a", |row| (row % 9 > 0).then_some(row % 3 * KNOWN_CODES as u32 + 7));
        let (each_once, other, nulls) = (column("b", Some).slice(5, 50), column("c", Some), column("d", |_| None));
        for parts in
            [&[&colliding][..], &[&each_once], &[&nulls], &[&colliding, &colliding, &each_once, &other, &nulls]]
        {
            let (sent, mut start) = (with_own_entries(parts).unwrap(), 0);
            assert!(sent.values().len() <= sent.len());
            for &part in parts {
                let texts = cast(&sent.slice(start, part.len()), &DataType::Utf8).unwrap();
                assert_eq!(&texts, &cast(part, &DataType::Utf8).unwrap());
                start += part.len();
            }
        }
    }
}
