//! Results that may be much larger than the arguments (`repeat`, `lpad`, `replace`, …). A value ends where PostgreSQL's
//! longest one does, and a column of large values counts as query memory for as long as anything refers to it.

use super::Call;
use crate::options::QueryMemory;
use crate::raise;
use arrow::array::{ArrayRef, BinaryArray, NullBufferBuilder, StringArray};
use arrow::buffer::{Buffer, OffsetBuffer, ScalarBuffer};
use bytes::Bytes;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use proto::{Error, SqlState};
use std::fmt;
use std::sync::Arc;

/// PostgreSQL allocates no more for one value.
const VALUE_BYTES_MAX: usize = (1 << 30) - 1;
/// Smaller columns are not counted: a query has few of them at a time.
const UNCOUNTED_BYTES_MAX: usize = 1 << 20;
/// Nor is a column up to this size whose values are each below that. It is an ordinary batch of long rows, as a scan gives them.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// Room that is made at a time, beyond what is needed.
const SPARE_BYTES_MAX: usize = 32 << 20;
/// A large value is in memory so many times at its peak: here, as a constant or in a message between processes, and in the
/// message to the client, which grows as it is written.
const COPIES: usize = 4;

/// A column of `text` or `bytea`, written value by value.
pub struct Output {
    bytes: Vec<u8>,
    /// Ends of the values so far, with a zero in front.
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
    memory: Memory,
}

struct Memory {
    pool: QueryMemory,
    reservation: Option<MemoryReservation>,
}

/// Bytes whose memory is given back with them.
struct Counted {
    bytes: Vec<u8>,
    _reservation: MemoryReservation,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Keeps the error that `fmt` cannot carry.
struct Printer<'a> {
    output: &'a mut Output,
    pushed: Result<()>,
}

impl fmt::Write for Printer<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.pushed = self.output.push(text);
        if self.pushed.is_ok() { Ok(()) } else { Err(fmt::Error) }
    }
}

pub fn too_long() -> DataFusionError {
    raise(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large"))
}

impl Output {
    pub fn new(call: &Call) -> Output {
        Output::with_memory(call.config, call.rows)
    }

    /// A column of these values.
    ///
    /// # Errors
    /// As `reserve`.
    pub fn of(call: &Call, values: impl Iterator<Item = Option<impl AsRef<[u8]>>>) -> Result<Output> {
        Output::try_of(call, values.map(|value| value.map(Ok)))
    }

    /// The same for values whose computation may have failed.
    ///
    /// # Errors
    /// The first of theirs, or as `reserve`.
    pub fn try_of<T: AsRef<[u8]>>(
        call: &Call,
        mut values: impl Iterator<Item = Option<proto::Result<T>>>,
    ) -> Result<Output> {
        let mut output = Output::new(call);
        values.try_for_each(|value| output.append_option(value.transpose().map_err(raise)?))?;
        Ok(output)
    }

    fn with_memory(config: &ConfigOptions, rows: usize) -> Output {
        let mut offsets = Vec::with_capacity(rows + 1);
        offsets.push(0);
        let pool = config.extensions.get::<QueryMemory>().cloned().unwrap_or_default();
        let memory = Memory { pool, reservation: None };
        Output { bytes: Vec::new(), offsets, nulls: NullBufferBuilder::new(rows), memory }
    }

    /// Makes room for `additional` bytes of the current value.
    ///
    /// # Errors
    /// 54000 when the value would be longer than any may be, 53200 when there is no memory.
    pub fn reserve(&mut self, additional: usize) -> Result<()> {
        let needed = self.bytes.len().saturating_add(additional);
        if needed <= self.bytes.capacity() && additional <= UNCOUNTED_BYTES_MAX {
            return Ok(());
        }
        let start = self.offsets.last().map_or(0, |end| *end as usize);
        if needed - start > VALUE_BYTES_MAX {
            return Err(too_long());
        }
        if needed > i32::MAX as usize {
            let text = format!("The values of one column take {} MB for {} rows.", needed >> 20, self.offsets.len());
            return Err(DataFusionError::ResourcesExhausted(text));
        }
        if needed > self.bytes.capacity() {
            let mut room = needed + self.bytes.len().min(SPARE_BYTES_MAX);
            if needed <= BATCH_BYTES_MAX && needed - start <= UNCOUNTED_BYTES_MAX {
                room = room.min(BATCH_BYTES_MAX);
            } else {
                self.memory.count(room)?;
            }
            self.bytes.reserve_exact(room - self.bytes.len());
        }
        Ok(())
    }

    /// Appends to the current value.
    ///
    /// # Errors
    /// As `reserve`.
    pub fn push(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        let bytes = bytes.as_ref();
        if bytes.len() > (self.bytes.capacity() - self.bytes.len()).min(UNCOUNTED_BYTES_MAX) {
            self.reserve(bytes.len())?;
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Appends `count` times.
    ///
    /// # Errors
    /// As `reserve`.
    pub fn push_repeated(&mut self, bytes: &[u8], count: usize) -> Result<()> {
        self.reserve(bytes.len().saturating_mul(count))?;
        match bytes {
            [byte] => self.bytes.resize(self.bytes.len() + count, *byte),
            bytes => (0..count).for_each(|_| self.bytes.extend_from_slice(bytes)),
        }
        Ok(())
    }

    /// Ends the current value.
    #[inline]
    pub fn end(&mut self) {
        self.offsets.push(self.bytes.len() as i32);
        self.nulls.append_non_null();
    }

    /// The next value is NULL; nothing may have been appended to it.
    pub fn null(&mut self) {
        self.offsets.push(self.bytes.len() as i32);
        self.nulls.append_null();
    }

    /// # Errors
    /// As `reserve`.
    pub fn append_option(&mut self, value: Option<impl AsRef<[u8]>>) -> Result<()> {
        match value {
            Some(value) => {
                self.push(value)?;
                self.end();
            }
            None => self.null(),
        }
        Ok(())
    }

    fn parts(mut self) -> (OffsetBuffer<i32>, Buffer, Option<arrow::buffer::NullBuffer>) {
        let bytes = match self.memory.reservation {
            None => Buffer::from_vec(self.bytes),
            Some(reservation) => {
                Buffer::from(Bytes::from_owner(Counted { bytes: self.bytes, _reservation: reservation }))
            }
        };
        (OffsetBuffer::new(ScalarBuffer::from(self.offsets)), bytes, self.nulls.finish())
    }

    /// Appends a value piece by piece as it is printed, so that its text is counted before it exists.
    ///
    /// # Errors
    /// As `reserve`.
    pub fn append_printed(&mut self, value: &impl fmt::Display) -> Result<()> {
        let mut printer = Printer { output: self, pushed: Ok(()) };
        let printed = fmt::write(&mut printer, format_args!("{value}"));
        printer.pushed?;
        printed.map_err(|_| raise(Error::internal("a value could not be printed")))?;
        self.end();
        Ok(())
    }

    /// # Errors
    /// When what was written is no UTF-8.
    pub fn texts(self) -> Result<ArrayRef> {
        let (offsets, bytes, nulls) = self.parts();
        Ok(Arc::new(StringArray::try_new(offsets, bytes, nulls)?))
    }

    /// # Errors
    /// None that can occur.
    pub fn binaries(self) -> Result<ArrayRef> {
        let (offsets, bytes, nulls) = self.parts();
        Ok(Arc::new(BinaryArray::try_new(offsets, bytes, nulls)?))
    }
}

/// A constant of this size is not spread over rows without counting it.
pub const LARGE_BYTES: usize = 64 << 10;

/// A long text or `bytea` as a column of `rows` values.
///
/// # Errors
/// As [`Output::reserve`].
pub fn spread(value: &ScalarValue, rows: usize, config: &ConfigOptions) -> Result<Option<ArrayRef>> {
    let (bytes, is_text) = match value {
        ScalarValue::Utf8(Some(text)) => (text.as_bytes(), true),
        ScalarValue::Binary(Some(bytes)) => (bytes.as_slice(), false),
        _ => return Ok(None),
    };
    if bytes.len() < LARGE_BYTES {
        return Ok(None);
    }
    let mut output = Output::with_memory(config, rows);
    for _ in 0..rows {
        output.push(bytes)?;
        output.end();
    }
    Ok(Some(if is_text { output.texts()? } else { output.binaries()? }))
}

impl Memory {
    fn count(&mut self, bytes: usize) -> Result<()> {
        let Some(pool) = self.pool.pool().filter(|_| bytes > UNCOUNTED_BYTES_MAX) else { return Ok(()) };
        let reservation = self.reservation.get_or_insert_with(|| MemoryConsumer::new("large values").register(pool));
        reservation.try_resize(bytes.saturating_mul(COPIES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::Array;
    use datafusion::execution::runtime_env::RuntimeEnvBuilder;

    fn config(bytes_max: usize) -> (ConfigOptions, QueryMemory) {
        let runtime = RuntimeEnvBuilder::new().with_memory_limit(bytes_max, 1.0).build().unwrap();
        let (mut config, memory) = (ConfigOptions::new(), QueryMemory::of(&runtime));
        config.extensions.insert(memory.clone());
        (config, memory)
    }

    #[test]
    fn large_values_are_counted_for_as_long_as_they_live() {
        let (config, memory) = config(100 << 20);
        let mut output = Output::with_memory(&config, 1);
        output.push_repeated(b"x", 10 << 20).unwrap();
        output.end();
        let array = output.texts().unwrap();
        let slice = array.slice(0, 1);
        drop(array);
        assert_eq!(memory.pool().unwrap().reserved(), 40 << 20);
        drop(slice);
        assert_eq!(memory.pool().unwrap().reserved(), 0);
    }

    /// The danger: the process dies for one query's values.
    #[test]
    fn values_beyond_memory_or_any_length_are_refused_before_they_are_made() {
        let (config, memory) = config(100 << 20);
        let mut output = Output::with_memory(&config, 2);
        let refused = output.push_repeated(b"x", 50 << 20).unwrap_err();
        assert!(matches!(refused, DataFusionError::ResourcesExhausted(_)), "{refused}");
        let refused = crate::error::to_error(output.push_repeated(b"ab", 1 << 29).unwrap_err());
        assert_eq!((refused.code.as_str(), refused.message.as_str()), ("54000", "requested length too large"));
        drop(output);
        assert_eq!(memory.pool().unwrap().reserved(), 0);
    }

    #[test]
    fn small_values_and_nulls_are_kept_apart() {
        let mut output = Output::with_memory(&ConfigOptions::new(), 3);
        output.append_option(Some("ab")).unwrap();
        output.append_option(None::<&str>).unwrap();
        output.append_option(Some("")).unwrap();
        let texts = output.texts().unwrap();
        let expected: StringArray = [Some("ab"), None, Some("")].into_iter().collect();
        assert_eq!(texts.to_data(), expected.to_data());
    }
}
