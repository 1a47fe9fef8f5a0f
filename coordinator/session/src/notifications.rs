//! The statements and functions of LISTEN and NOTIFY. `gateway::Subscription` does the work.

use super::Session;
use super::dispatch::done;
use proto::Result;
use service::Outcome;
use syntax::ast::ChannelStmt;

pub(super) fn run(session: &mut Session, command: &ChannelStmt) -> Result<Outcome> {
    let (subscription, pending) = (&session.subscription, &mut session.block.effects.channels);
    match command {
        ChannelStmt::Listen(channel) => subscription.listen(pending, channel).and(done("LISTEN")),
        ChannelStmt::Unlisten(channel) => subscription.unlisten(pending, channel.clone()).and(done("UNLISTEN")),
        ChannelStmt::Notify { channel, payload } => subscription.notify(pending, channel, payload).and(done("NOTIFY")),
    }
}

impl Session {
    /// `pg_notify`.
    ///
    /// # Errors
    /// As NOTIFY.
    pub(crate) fn notify(&mut self, channel: &str, payload: &str) -> Result<()> {
        self.subscription.notify(&mut self.block.effects.channels, channel, payload)
    }

    /// `pg_listening_channels`.
    pub(crate) fn channels(&self) -> Vec<String> {
        self.subscription.listening().map(str::to_owned).collect()
    }
}
