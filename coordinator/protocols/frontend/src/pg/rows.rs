//! Record batches as DataRow messages: column writers are prepared once per batch, rows are written straight into the
//! outlet, and the stream behind is polled only when the client has taken what was written.

use super::connection::Connection;
use super::data_rows::RowEncoder;
use super::encode::{ColumnWriter, Format};
use super::failure::Failure;
use super::interrupts::Interrupts;
use arrow::array::RecordBatch;
use futures::StreamExt;
use proto::{Error, Result, serving};
use service::{OutputColumn, RowStream, Tag, Unlocked};
use std::sync::Arc;
use types::TimeContext;

/// A result being sent; kept by a portal between two Executes.
pub(super) struct RowSource {
    pub(super) columns: Arc<[OutputColumn]>,
    stream: RowStream,
    /// `Some` while the session has yet to lock rows of the stream.
    pub(super) unlocked: Option<Unlocked>,
    tag: Tag,
    /// A batch of which the rows from the given one on are still to be sent.
    rest: Option<(RecordBatch, usize)>,
    /// By the current Execute.
    sent_count: u64,
    sent_in_all_count: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Finished,
    /// The row limit was reached. As in PostgreSQL this is said even if no row is left.
    Suspended,
}

impl RowSource {
    pub(super) fn new(columns: Arc<[OutputColumn]>, stream: RowStream, tag: Tag) -> RowSource {
        RowSource { columns, stream, unlocked: None, tag, rest: None, sent_count: 0, sent_in_all_count: 0 }
    }

    /// Rows sent by the current Execute.
    pub(super) fn sent_count(&self) -> u64 {
        self.sent_count
    }

    /// A SELECT counts the rows of the last Execute, everything else what was done in all.
    pub(super) fn tag(&self) -> String {
        let is_select = self.tag == Tag::Counted("SELECT".into());
        self.tag.with_count(if is_select { self.sent_count } else { self.sent_in_all_count })
    }

    /// The tag of one more Execute after the last row; `None` where PostgreSQL refuses it.
    pub(super) fn tag_when_finished(&self) -> Option<String> {
        (self.tag == Tag::Counted("SELECT".into())).then(|| self.tag.with_count(0))
    }
}

impl Connection {
    /// Has the session lock the rows that the next Execute of a suspended portal sends.
    pub(super) async fn lock_rows(
        &mut self,
        source: &mut RowSource,
        rows_max: Option<u64>,
        interrupts: &mut Interrupts,
    ) -> Result<(), Failure> {
        let Some(unlocked) = source.unlocked.take() else { return Ok(()) };
        let position = source.sent_in_all_count.saturating_add(rows_max.unwrap_or(u64::MAX));
        source.unlocked = interrupts.watch(&mut self.inlet, self.sql_session.lock_until(unlocked, position)).await??;
        Ok(())
    }

    pub(super) async fn send_rows(
        &mut self,
        source: &mut RowSource,
        formats: &[Format],
        rows_max: Option<u64>,
        interrupts: &mut Interrupts,
    ) -> Result<Progress, Failure> {
        let context = self.sql_session.time_context();
        let mut encoder = RowEncoder::new(source.columns.len(), self.sql_session.shortcuts());
        source.sent_count = 0;
        let left = |source: &RowSource| rows_max.map_or(u64::MAX, |max| max - source.sent_count);
        while left(source) > 0 {
            let (batch, start) = match source.rest.take() {
                Some(rest) => rest,
                None => match interrupts.watch(&mut self.inlet, source.stream.next()).await? {
                    Some(batch) => (batch?, 0),
                    None => {
                        self.feed_notices()?;
                        return Ok(Progress::Finished);
                    }
                },
            };
            let end = usize::try_from(left(source)).unwrap_or(usize::MAX).saturating_add(start).min(batch.num_rows());
            let (writers, mut row) = (serving::run(|| writers(&batch, &source.columns, formats, &context))?, start);
            while row < end {
                row += serving::run(|| encoder.write(&writers, row..end, self.outlet.output()))?;
                if self.outlet.is_full() {
                    interrupts.watch(&mut self.inlet, self.outlet.flush()).await??;
                }
            }
            source.sent_count += (end - start) as u64;
            source.sent_in_all_count += (end - start) as u64;
            if end < batch.num_rows() {
                source.rest = Some((batch, end));
            }
        }
        Ok(Progress::Suspended)
    }
}

fn writers(
    batch: &RecordBatch,
    columns: &[OutputColumn],
    formats: &[Format],
    context: &TimeContext,
) -> Result<Vec<ColumnWriter>> {
    if batch.num_columns() != columns.len() || formats.len() != columns.len() {
        let message = format!("a result of {} columns came with {}", columns.len(), batch.num_columns());
        return Err(Error::internal(message));
    }
    let writers = columns.iter().zip(batch.schema_ref().fields()).zip(batch.columns()).zip(formats);
    writers
        .map(|(((column, field), array), format)| ColumnWriter::new(&column.ty, field, array, *format, context))
        .collect()
}
