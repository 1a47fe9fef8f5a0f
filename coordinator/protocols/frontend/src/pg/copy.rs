//! COPY over the wire, in the simple and the extended protocol alike. What the bytes mean is the session's business.

use super::connection::Connection;
use super::decoder::Frontend;
use super::failure::{End, Failure};
use super::interrupts::Interrupts;
use futures::StreamExt;
use pgwire::messages::copy::{CopyDone, CopyInResponse, CopyOutResponse};
use proto::{Error, SqlState};
use service::{CopyFormat, CopySink, CopyStream};

fn code(format: CopyFormat) -> i16 {
    match format {
        CopyFormat::Text => 0,
        CopyFormat::Binary => 1,
    }
}

impl Connection {
    /// Takes in rows until CopyDone. Returns the command tag. On any other end the sink is dropped unfinished.
    pub(super) async fn copy_in(
        &mut self,
        mut sink: Box<dyn CopySink>,
        interrupts: &mut Interrupts,
    ) -> Result<String, Failure> {
        let (columns, format) = (sink.columns_count(), code(sink.format()));
        self.outlet.feed(&CopyInResponse::new(format as i8, columns as i16, vec![format; columns]))?;
        interrupts.watch(&mut self.inlet, self.outlet.flush()).await??;
        loop {
            let frame = self.read_frame(interrupts).await?;
            let kind = frame.kind;
            match Frontend::decode(frame)? {
                Frontend::CopyData(bytes) => interrupts.watch(&mut self.inlet, sink.write(bytes)).await??,
                Frontend::CopyDone => {
                    let rows_count = interrupts.watch(&mut self.inlet, sink.finish()).await??;
                    let is_alone = self.promised.is_none() && (self.is_lone_query || self.inlet.has_sync());
                    if !(is_alone && self.commit_copy_in_group(interrupts).await?) {
                        interrupts.watch(&mut self.inlet, self.sql_session.end_copy()).await??;
                    }
                    self.feed_notices()?;
                    return Ok(format!("COPY {rows_count}"));
                }
                Frontend::CopyFail { message } => {
                    let message = format!("COPY from stdin failed: {message}");
                    return Err(Error::new(SqlState::QUERY_CANCELED, message).into());
                }
                // Clients of the extended protocol send them before they know that this is a COPY.
                Frontend::Flush | Frontend::Sync => {}
                Frontend::Terminate => return Err(End::Gone.into()),
                _ => {
                    let message = format!("unexpected message type 0x{kind:02X} during COPY from stdin");
                    return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message).into());
                }
            }
        }
    }

    /// Sends rows. Returns the command tag.
    pub(super) async fn copy_out(
        &mut self,
        columns_count: usize,
        format: CopyFormat,
        mut stream: CopyStream,
        interrupts: &mut Interrupts,
    ) -> Result<String, Failure> {
        let format = code(format);
        self.outlet.feed(&CopyOutResponse::new(format as i8, columns_count as i16, vec![format; columns_count]))?;
        let mut rows_count = 0;
        while let Some(block) = interrupts.watch(&mut self.inlet, stream.next()).await? {
            let block = block?;
            rows_count += block.rows_count;
            let mut start = 0;
            for end in block.message_ends {
                self.outlet.feed_copy_data(&block.bytes[start..end]);
                start = end;
                if self.outlet.is_full() {
                    interrupts.watch(&mut self.inlet, self.outlet.flush()).await??;
                }
            }
            assert_eq!(start, block.bytes.len(), "a COPY block ends where its last message does");
        }
        self.outlet.feed(&CopyDone::new())?;
        Ok(format!("COPY {rows_count}"))
    }
}
