//! What the writes to a chunk share as they arrive: its dictionaries and its watermarks. No lock of the store is held here.
//! All of it may be forgotten at any time, at the price of some speed.

use super::block::DeltaBlock;
use super::budget::Budget;
use super::column::{Column, Form, compact};
use super::dictionary::Dictionary;
use super::watermarks::{Arrival, Stamp, Watermarks};
use arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray, RecordBatch, downcast_primitive_array};
use arrow::buffer::{BooleanBuffer, Buffer};
use arrow::compute::concat;
use arrow::datatypes::{ArrowPrimitiveType, UInt32Type};
use parking_lot::Mutex;
use proto::{ChunkLayout, ColumnId, ReplicaId};
use segment::uuids;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Texts that are longer on average stay plain, so that a batch of codes is never huge once it is decoded.
const TEXT_BYTES_MAX: usize = 2 << 10;
/// A chunk without writes is forgotten after this time, which is longer than usual intervals between samples. The second
/// time applies while more than an eighth of the budget is used.
const IDLE_MAX: Duration = Duration::from_secs(150);
const CROWDED_IDLE_MAX: Duration = Duration::from_secs(10);
/// How many chunks one call of `expire` looks at.
const SWEPT_MAX: usize = 512;

type Entry = (Arc<Intake>, Option<Duration>);

#[derive(Default)]
pub struct Intakes {
    pub(super) budget: Arc<Budget>,
    /// Each with the time at which `expire` first saw it after its last write.
    chunks: Mutex<BTreeMap<ReplicaId, Entry>>,
    /// The chunk with which `expire` goes on.
    swept_until: AtomicU32,
}

pub(super) struct Intake {
    budget: Arc<Budget>,
    dictionaries: Mutex<BTreeMap<ColumnId, Weak<Dictionary>>>,
    watermarks: Mutex<Option<Watermarks>>,
}

impl Intakes {
    pub fn new(bytes_max: usize) -> Intakes {
        Intakes { budget: Arc::new(Budget::new(bytes_max)), ..Intakes::default() }
    }

    /// At most the budget, even if the last writes went beyond it.
    pub fn bytes(&self) -> usize {
        self.budget.used().min(self.budget.max)
    }

    pub(super) fn for_write(&self, chunk: ReplicaId) -> Arc<Intake> {
        let mut chunks = self.chunks.lock();
        let (intake, idle_since) = chunks.entry(chunk).or_insert_with(|| {
            let (dictionaries, watermarks) = Default::default();
            (Arc::new(Intake { budget: Arc::clone(&self.budget), dictionaries, watermarks }), None)
        });
        *idle_since = None;
        Arc::clone(intake)
    }

    fn get(&self, chunk: ReplicaId) -> Option<Arc<Intake>> {
        self.chunks.lock().get(&chunk).map(|(intake, _)| Arc::clone(intake))
    }

    /// Forgets idle chunks whose dictionaries no block uses. Any reader may drop the last block, so they are looked at in turn.
    pub fn expire(&self, now: Duration) {
        let idle_max = if self.budget.used() > self.budget.max / 8 { CROWDED_IDLE_MAX } else { IDLE_MAX };
        let mut chunks = self.chunks.lock();
        let first = ReplicaId(self.swept_until.load(Ordering::Relaxed));
        let (mut rest, mut idle) = (chunks.range_mut(first..), Vec::new());
        for (id, (intake, idle_since)) in rest.by_ref().take(SWEPT_MAX) {
            let is_used = now < *idle_since.get_or_insert(now) + idle_max
                || intake.dictionaries.lock().values().any(|dictionary| dictionary.strong_count() > 0);
            idle.extend((!is_used).then_some(*id));
        }
        self.swept_until.store(rest.next().map_or(0, |(id, _)| id.0), Ordering::Relaxed);
        idle.iter().for_each(|id| drop(chunks.remove(id)));
    }

    /// After a seal or a spill of these blocks, gives up what was of little use to them.
    pub fn review(&self, chunk: ReplicaId, blocks: &[DeltaBlock]) {
        let Some(intake) = self.get(chunk).filter(|_| !blocks.is_empty()) else { return };
        intake.watermarks.lock().take_if(|watermarks| watermarks.is_useless());
        let dictionaries = intake.dictionaries.lock().clone();
        for (id, dictionary) in dictionaries.into_iter().filter_map(|(id, weak)| Some((id, weak.upgrade()?))) {
            let columns = blocks.iter().filter_map(|block| block.rows.column(id));
            let mut columns =
                columns.filter(|column| column.dictionary().is_some_and(|own| Arc::ptr_eq(own, &dictionary)));
            let (mut is_used, mut used_count) = (vec![false; dictionary.len() + 1], 0);
            let pays = columns.any(|column| {
                for code in column.array.as_primitive::<UInt32Type>().values() {
                    used_count += usize::from(!std::mem::replace(&mut is_used[*code as usize], true));
                }
                2 * used_count >= is_used.len()
            });
            if !pays {
                dictionary.retire();
            }
        }
    }

    /// Notes that a segment has only rows of some others.
    pub fn note_compaction(&self, chunk: ReplicaId, inputs: impl Iterator<Item = u64>, output: u64) {
        let Some(intake) = self.get(chunk) else { return };
        let watermarks = intake.watermarks.lock();
        if let Some(stamp) = Stamp::common(inputs.map(|input| watermarks.as_ref()?.stamp_of(input))) {
            stamp.put_on(output);
        }
    }
}

impl Intake {
    /// The columns of a write, in memory of their own. `is_copy`: the batch is in such memory already.
    pub(super) fn encode(
        &self,
        batch: &RecordBatch,
        is_copy: bool,
        ids: &[ColumnId],
        layout: &ChunkLayout,
    ) -> Vec<Column> {
        let column = |id: ColumnId, array: &ArrayRef, expected: usize| {
            let plain = || Column::new(if is_copy { Arc::clone(array) } else { copied(array.as_ref()) }, Form::Plain);
            self.encoded(id, array, expected).unwrap_or_else(plain)
        };
        // A million series may arrive before the first one repeats. The same holds for what describes a series.
        let series_ids = if layout.is_sorted_by_key() { &[] } else { &layout.sort[..] };
        let all = || ids.iter().zip(batch.columns());
        let series = all().filter(|(id, _)| series_ids.contains(id));
        let series = series.map(|(id, array)| column(*id, array, usize::MAX)).collect::<Vec<_>>();
        let count = series.iter().filter_map(|column| Some(column.dictionary()?.len())).max().unwrap_or(0);
        let mut series = series.into_iter();
        let columns = all().map(|(id, array)| match series_ids.contains(id) {
            true => series.next().expect("it was encoded above"),
            false => column(*id, array, count + count / 4),
        });
        columns.collect()
    }

    /// `None` if the column stays plain.
    fn encoded(&self, id: ColumnId, array: &ArrayRef, expected: usize) -> Option<Column> {
        let texts =
            array.as_string_opt::<i32>().filter(|texts| texts.value_data().len() <= texts.len() * TEXT_BYTES_MAX)?;
        let dictionary = self.dictionary(id);
        Some(match dictionary.encode(texts, expected) {
            Some(codes) => Column::new(Arc::new(codes), Form::Encoded(dictionary)),
            None => Column::new(Arc::new(uuids::encode(texts)?), Form::Uuid),
        })
    }

    fn dictionary(&self, id: ColumnId) -> Arc<Dictionary> {
        let mut dictionaries = self.dictionaries.lock();
        let current = dictionaries.get(&id).and_then(Weak::upgrade).filter(|dictionary| !dictionary.is_retired());
        current.unwrap_or_else(|| {
            let dictionary = Arc::new(Dictionary::new(&self.budget));
            dictionaries.insert(id, Arc::downgrade(&dictionary));
            dictionary
        })
    }

    /// Shows a write to the watermarks of the first key that contains the time.
    pub(super) fn arrive(&self, batch: &RecordBatch, ids: &[ColumnId], layout: &ChunkLayout) -> Option<Arrival> {
        let time = layout.time?;
        let key = &layout.keys.iter().find(|key| key.columns.contains(&time))?.columns;
        let columns = key.iter().map(|id| Some(batch.column(ids.iter().position(|other| other == id)?)));
        let columns = columns.collect::<Option<Vec<_>>>()?;
        let mut watermarks = self.watermarks.lock();
        // Dictionaries stop growing at the budget, and must not push the watermarks out.
        let is_over = self.budget.used() > self.budget.max + self.budget.max / 4;
        watermarks.take_if(|watermarks| is_over || !watermarks.is_for(key, time, &columns));
        watermarks.get_or_insert_with(|| Watermarks::new(key, time, &columns, &self.budget)).raise(&columns)
    }
}

fn copied(array: &dyn Array) -> ArrayRef {
    downcast_primitive_array!(
        array => copied_numbers(array),
        // Arrow does not copy a single array.
        _ => compact(concat(&[array, array.slice(0, 0).as_ref()]).expect("it is as large as the array"))
    )
}

fn copied_numbers<T: ArrowPrimitiveType>(array: &PrimitiveArray<T>) -> ArrayRef {
    let nulls = array
        .nulls()
        .map(|nulls| BooleanBuffer::new(Buffer::from_slice_ref(nulls.validity()), nulls.offset(), nulls.len()));
    let copy = PrimitiveArray::<T>::new(array.values().to_vec().into(), nulls.map(Into::into));
    Arc::new(copy.with_data_type(array.data_type().clone()))
}
