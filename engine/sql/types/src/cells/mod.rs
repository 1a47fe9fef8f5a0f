//! The text or binary forms of a block of rows, made a column at a time. Texts that go out as they are stored stay in the buffer
//! of their column or dictionary. Common numbers and times are written by `slots`, and all other values by the general code.

mod slots;
#[cfg(test)]
mod tests;

use crate::calendar::PG_EPOCH_US;
use crate::values::{Column, Texts, Values};
use crate::{ColumnBinary, ColumnText, DateStyle, PgType, is_finite};
use arrow::buffer::Buffer;
use proto::{Error, Result, Shortcut, Shortcuts, SqlState};
use slots::{SLOT_BYTES, Slot, Timestamps, fixed_point, float, integer, put, real};
use std::ops::Range;

/// Where a value lies in [`Cells::bytes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    pub start: u32,
    /// -1 for NULL.
    pub length: i32,
}

impl Span {
    const NULL: Span = Span { start: 0, length: -1 };
    /// The general code has yet to write the value.
    const PENDING: Span = Span { start: 0, length: -2 };

    #[inline(always)]
    pub fn bytes_count(self) -> usize {
        self.length.max(0) as usize
    }
}

/// The forms of consecutive rows of one column. Filling it replaces the previous rows and reuses their memory.
pub struct Cells {
    bytes_max: usize,
    /// The general code writes all values.
    is_plain: bool,
    written: Vec<u8>,
    /// The column's own bytes, if the spans point there.
    stored: Option<Buffer>,
    spans: Vec<Span>,
}

impl Cells {
    /// Filling stops early, but not before the first row, when values of unbounded length have taken `bytes_max`.
    pub fn new(bytes_max: usize, shortcuts: Shortcuts) -> Cells {
        let is_plain = !shortcuts.takes_always(Shortcut::ColumnFormatting);
        Cells { bytes_max, is_plain, written: Vec::new(), stored: None, spans: Vec::new() }
    }

    pub fn bytes(&self) -> &[u8] {
        self.stored.as_ref().map_or(&self.written[..], Buffer::as_slice)
    }

    /// One for each row that was filled in.
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// # Errors
    /// 54000 for a value of 2 GiB.
    pub fn fill_text(&mut self, text: &ColumnText, rows: Range<usize>) -> Result<()> {
        let (column, styles, at) = (&text.column, &text.formatter.styles, rows.clone());
        let is_complete = match &column.values {
            _ if self.is_plain => self.leave_pending(rows.len()),
            Values::Int2(all) => self.in_slots(&all.values()[at], |value, slot| integer(i64::from(value), slot)),
            Values::Int4(all) => self.in_slots(&all.values()[at], |value, slot| integer(i64::from(value), slot)),
            Values::Int8(all) => self.in_slots(&all.values()[at], integer),
            Values::Bool(all) => {
                let letters = at.map(|row| if all.value(row) { b't' } else { b'f' }).collect::<Vec<u8>>();
                self.in_slots(&letters, |letter, slot| Some(put([letter], 0, slot)))
            }
            Values::Float4(all) if styles.float_digits.is_none() => self.in_slots(&all.values()[at], real),
            Values::Float8(all) if styles.float_digits.is_none() => self.in_slots(&all.values()[at], float),
            Values::Decimal(all) if let Ok(places) = usize::try_from(all.scale()) => {
                self.in_slots(&all.values()[at], |value, slot| fixed_point(i64::try_from(value).ok()?, places, slot))
            }
            Values::Words(all) => {
                self.in_slots(&all[at], |word, slot| fixed_point(word.digits, usize::from(word.scale), slot))
            }
            Values::Date(all) if styles.date == DateStyle::Iso => {
                let mut dates = Timestamps::new(None);
                self.in_slots(&all.values()[at], |days, slot| dates.write_date(days, slot))
            }
            Values::Timestamp(all) if styles.date == DateStyle::Iso => {
                let mut times = Timestamps::new((column.ty == PgType::Timestamptz).then_some(text.formatter.zone));
                self.in_slots(&all.values()[at], |us, slot| times.write(us, slot))
            }
            Values::Text(texts)
                if column.ty.ranges().is_none() && !matches!(column.ty, PgType::Bpchar(Some(_)) | PgType::Row(_)) =>
            {
                self.point_at(texts, column, rows);
                return Ok(());
            }
            _ => self.leave_pending(rows.len()),
        };
        if is_complete && !column.has_nulls() {
            return Ok(());
        }
        self.complete(column, rows, |row, out| {
            text.write(row, out);
            Ok(())
        })
    }

    /// # Errors
    /// As [`ColumnBinary::write`] and [`Cells::fill_text`].
    pub fn fill_binary(&mut self, binary: &ColumnBinary, rows: Range<usize>) -> Result<()> {
        let (column, at) = (&binary.column, rows.clone());
        let is_complete = match &column.values {
            _ if self.is_plain => self.leave_pending(rows.len()),
            Values::Int4(all) => self.in_slots(&all.values()[at], |n, slot| Some(put(n.to_be_bytes(), 0, slot))),
            Values::Int8(all) => self.in_slots(&all.values()[at], |n, slot| Some(put(n.to_be_bytes(), 0, slot))),
            Values::Float8(all) => self.in_slots(&all.values()[at], |n, slot| Some(put(n.to_be_bytes(), 0, slot))),
            Values::Timestamp(all) => self.in_slots(&all.values()[at], |us, slot| {
                is_finite(us).then(|| put(us.saturating_sub(PG_EPOCH_US).to_be_bytes(), 0, slot))
            }),
            Values::Text(texts) if matches!(column.ty, PgType::Text | PgType::Varchar(_)) => {
                self.point_at(texts, column, rows);
                return Ok(());
            }
            _ => self.leave_pending(rows.len()),
        };
        if is_complete && !column.has_nulls() {
            return Ok(());
        }
        self.complete(column, rows, |row, out| binary.write(row, out))
    }

    /// Fills in what `convert` appends for the text of each row.
    ///
    /// # Errors
    /// As `convert` and [`Cells::fill_text`].
    pub fn fill_converted(
        &mut self,
        text: &ColumnText,
        rows: Range<usize>,
        convert: impl Fn(&[u8], &mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        self.leave_pending(rows.len());
        self.complete(&text.column, rows, |row, out| {
            let mut bytes = Vec::new();
            text.write(row, &mut bytes);
            convert(&bytes, out)
        })
    }

    fn point_at(&mut self, texts: &Texts, column: &Column, rows: Range<usize>) {
        self.stored = Some(texts.entries.values().clone());
        self.spans.resize(rows.len(), Span::NULL);
        let (offsets, mut bytes, mut count) = (texts.entries.value_offsets(), 0, 0);
        for (span, row) in self.spans.iter_mut().zip(rows) {
            *span = if column.is_null(row) {
                Span::NULL
            } else {
                let entry = texts.entry_of(row);
                Span { start: offsets[entry] as u32, length: offsets[entry + 1] - offsets[entry] }
            };
            (bytes, count) = (bytes + span.bytes_count(), count + 1);
            if bytes >= self.bytes_max {
                break;
            }
        }
        self.spans.truncate(count);
    }

    /// Returns whether no row is pending.
    fn in_slots<T: Copy>(&mut self, values: &[T], mut write: impl FnMut(T, &mut Slot) -> Option<Range<usize>>) -> bool {
        self.stored = None;
        self.spans.resize(values.len(), Span::PENDING);
        self.written.resize(values.len() * SLOT_BYTES, 0);
        let (slots, mut is_complete) = (self.written.as_chunks_mut::<SLOT_BYTES>().0, true);
        for (at, ((slot, span), value)) in slots.iter_mut().zip(self.spans.iter_mut()).zip(values).enumerate() {
            *span = match write(*value, slot) {
                Some(text) => {
                    Span { start: (at * SLOT_BYTES + text.start) as u32, length: (text.end - text.start) as i32 }
                }
                None => {
                    is_complete = false;
                    Span::PENDING
                }
            };
        }
        is_complete
    }

    /// Returns whether no row is pending.
    fn leave_pending(&mut self, rows_count: usize) -> bool {
        self.stored = None;
        self.written.clear();
        self.spans.clear();
        self.spans.resize(rows_count, Span::PENDING);
        rows_count == 0
    }

    /// Marks the NULLs, and writes the pending rows.
    fn complete(
        &mut self,
        column: &Column,
        rows: Range<usize>,
        write: impl Fn(usize, &mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let (end_max, mut count) = (self.written.len() + self.bytes_max, 0);
        for (span, row) in self.spans.iter_mut().zip(rows) {
            count += 1;
            if column.is_null(row) {
                *span = Span::NULL;
            } else if *span == Span::PENDING {
                let start = self.written.len();
                write(row, &mut self.written)?;
                let too_long = |_| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a value is too long to be sent");
                *span =
                    Span { start: start as u32, length: i32::try_from(self.written.len() - start).map_err(too_long)? };
                if self.written.len() >= end_max {
                    break;
                }
            }
        }
        self.spans.truncate(count);
        Ok(())
    }
}
