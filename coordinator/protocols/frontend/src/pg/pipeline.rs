//! Statements of a pipeline that the session has gathered into a batch. The answers to the messages between them are in the outlet
//! already, and their own are put in their places when the batch has run.

use super::connection::Connection;
use super::decoder::{Frontend, Target};
use super::encode::Format;
use super::extended::check_plan_kept;
use super::failure::Failure;
use super::rows::RowSource;
use datafusion::scalar::ScalarValue;
use service::{Outcome, Prepared};

/// A statement that waits for its answer.
pub(super) struct Held {
    /// Where the answer belongs in the outlet.
    mark: usize,
    prepared: Prepared,
    formats: Vec<Format>,
}

/// Whether the message may be handled before the statements that are held. It leaves nothing behind that matters if one of them fails.
pub(super) fn may_overtake(message: &Frontend) -> bool {
    match message {
        Frontend::Parse { name, .. } => name.is_empty(),
        Frontend::Close(target) => matches!(target, Target::Portal(_)),
        // An Execute releases them itself, unless it joins them.
        message => matches!(message, Frontend::Bind(_) | Frontend::Describe(_) | Frontend::Execute { .. }),
    }
}

impl Connection {
    /// Returns whether the statement is held. Otherwise none is, and it is to be run.
    pub(super) async fn hold(
        &mut self,
        prepared: &Prepared,
        params: &[ScalarValue],
        formats: &[Format],
    ) -> Result<bool, Failure> {
        if self.held.is_empty() || !self.sql_session.gather(prepared, params) {
            self.release().await?;
            let is_last = self.inlet.is_next(b'S') || self.inlet.is_next(b'H');
            if is_last || !self.sql_session.gather(prepared, params) {
                return Ok(false);
            }
        }
        self.held.push(Held { mark: self.outlet.mark(), prepared: prepared.clone(), formats: formats.to_vec() });
        Ok(true)
    }

    /// Runs and answers the statements that are held.
    ///
    /// # Errors
    /// That of the first one that fails. Nothing that followed it is answered.
    pub(super) async fn release(&mut self) -> Result<(), Failure> {
        if self.held.is_empty() { Ok(()) } else { Box::pin(self.answer_held()).await }
    }

    async fn answer_held(&mut self) -> Result<(), Failure> {
        let (held, status) = (std::mem::take(&mut self.held), self.sql_session.transaction_status());
        let (start, mut rest) = (held[0].mark, &held[..]);
        let between = self.outlet.output().split_off(start);
        while !rest.is_empty() {
            let mut interrupts = self.interrupts();
            let outcomes = interrupts.watch(&mut self.inlet, self.sql_session.run_gathered()).await??;
            assert!(!outcomes.is_empty(), "the session has gathered all that are held");
            for outcome in outcomes {
                let Held { mark, prepared, formats } = rest.split_off_first().expect("each outcome has a statement");
                self.feed_notices()?;
                let tag = match outcome {
                    Outcome::Rows { columns, stream, tag } => {
                        check_plan_kept(prepared, &columns)?;
                        let mut source = RowSource::new(columns, stream, tag);
                        self.send_rows(&mut source, formats, None, &mut interrupts).await?;
                        source.tag()
                    }
                    other => self.finish_without_rows(other, &mut interrupts).await?,
                };
                self.complete(tag, status)?;
                let end = rest.first().map_or(between.len(), |next| next.mark - start);
                self.outlet.output().extend_from_slice(&between[mark - start..end]);
            }
        }
        Ok(())
    }

    /// The connection ends, and the statements that are held never run.
    pub(super) fn drop_held(&mut self) {
        if let Some(first) = std::mem::take(&mut self.held).first() {
            self.outlet.take_back(first.mark);
        }
    }
}
