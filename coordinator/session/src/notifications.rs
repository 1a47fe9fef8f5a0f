//! The statements and functions of LISTEN and NOTIFY. `gateway::Subscription` does the work.

use super::Session;
use super::dispatch::done;
use gateway::Subscription;
use proto::Result;
use service::Outcome;
use syntax::parse::ChannelCommand;

pub(super) fn run(subscription: &mut Subscription, generation: u64, command: &ChannelCommand) -> Result<Outcome> {
    match command {
        ChannelCommand::Listen(channel) => subscription.listen(generation, channel).and(done("LISTEN")),
        ChannelCommand::Unlisten(channel) => subscription.unlisten(generation, channel.clone()).and(done("UNLISTEN")),
        ChannelCommand::Notify { channel, payload } => {
            subscription.notify(generation, channel, payload).and(done("NOTIFY"))
        }
    }
}

impl Session {
    /// `pg_notify`.
    ///
    /// # Errors
    /// As NOTIFY.
    pub(crate) fn notify(&mut self, channel: &str, payload: &str) -> Result<()> {
        self.subscription.notify(self.block.savepoint_generation(), channel, payload)
    }

    /// `pg_listening_channels`.
    pub(crate) fn channels(&self) -> Vec<String> {
        self.subscription.listening().map(str::to_owned).collect()
    }
}
