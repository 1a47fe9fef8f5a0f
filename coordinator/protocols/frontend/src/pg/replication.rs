//! Replication commands, and the CopyBoth mode of their streams. What the messages mean is the session's business.

use super::connection::Connection;
use super::failure::{End, Failure};
use super::interrupts::Interrupts;
use super::wire::{Inlet, Outlet};
use bytes::Bytes;
use pgwire::messages::copy::{CopyBothResponse, CopyDone};
use pgwire::messages::response::CommandComplete;
use proto::SqlState;
use service::{CopyBlock, CopyBoth, Reply};
use tokio::sync::mpsc;

/// A client only reports its positions.
const MESSAGE_BYTES_MAX: usize = 1024;

impl Connection {
    /// Returns the command tag, or `None` if the text is SQL. `statement_timeout` does not apply.
    pub(super) async fn replication_command(&mut self, text: &str) -> Result<Option<String>, Failure> {
        let Some(session) = self.sql_session.replication() else { return Ok(None) };
        let mut interrupts = Interrupts::start(self.shutdown.clone(), self.cancel.clone(), None);
        let outcome = match interrupts.watch(&mut self.inlet, session.command(text)).await?? {
            Reply::Sql => return Ok(None),
            Reply::Outcome(outcome) => outcome,
            Reply::Stream(stream) => {
                // A stream has no end that a stopping server could wait for.
                let copying = self.draining.run_until_cancelled(copy_both(stream, &mut self.inlet, &mut self.outlet));
                interrupts.guard(copying).await?.ok_or_else(End::shutdown)??;
                return Ok(Some("START_REPLICATION".to_owned()));
            }
        };
        self.send_outcome(outcome, &mut interrupts).await.map(Some)
    }
}

async fn copy_both(stream: CopyBoth<'_>, inlet: &mut Inlet, outlet: &mut Outlet) -> Result<(), Failure> {
    let CopyBoth { input, output, mut work } = stream;
    outlet.feed(&CopyBothResponse::new(0, 0, Vec::new()))?;
    let (client, worked) = tokio::select! {
        biased;
        client = receive(inlet, input) => (client, None),
        client = send(output, outlet) => (client, None),
        worked = &mut work => (Ok(()), Some(worked)),
    };
    // The last confirmation counts even if the client has gone.
    let worked = match worked {
        Some(worked) => worked,
        None => work.await,
    };
    client?;
    worked.map_err(|error| match error.code == SqlState::ADMIN_SHUTDOWN || error.code.as_str().starts_with("08") {
        true => Failure::End(End::Fatal(error)),
        false => Failure::Statement(error),
    })?;
    outlet.feed(&CopyDone::new())?;
    Ok(outlet.feed(&CommandComplete::new("COPY 0".to_owned()))?)
}

/// Until the client's CopyDone, or until nobody takes its messages.
async fn receive(inlet: &mut Inlet, input: mpsc::Sender<Bytes>) -> Result<(), End> {
    let mut message = Vec::new();
    loop {
        let frame = inlet.frame(MESSAGE_BYTES_MAX).await?;
        match frame.kind {
            b'd' if message.len() + frame.body.len() <= MESSAGE_BYTES_MAX => message.extend_from_slice(&frame.body),
            b'c' => return Ok(()),
            b'X' => return Err(End::Gone),
            kind => return Err(End::violation(format!("invalid standby message of type 0x{kind:02X}"))),
        }
        if inlet.is_between_messages() && input.send(std::mem::take(&mut message).into()).await.is_err() {
            return Ok(());
        }
    }
}

async fn send(mut output: mpsc::Receiver<CopyBlock>, outlet: &mut Outlet) -> Result<(), End> {
    loop {
        outlet.flush().await?;
        let Some(block) = output.recv().await else { return Ok(()) };
        let mut start = 0;
        for end in block.message_ends {
            outlet.feed_copy_data(&block.bytes[start..end]);
            start = end;
        }
    }
}
