//! The statements and functions of LISTEN and NOTIFY. `registry::Subscription` does the work.

use crate::outcomes::done;
use crate::state::{Client, TransactionState};
use proto::Result;
use service::Outcome;
use syntax::ast::{ChannelStmt, Ident};

pub fn run(txn: &mut TransactionState, client: &Client, command: &ChannelStmt) -> Result<Outcome> {
    let (subscription, pending) = (&client.subscription, &mut txn.block.effects.channels);
    match command {
        ChannelStmt::Listen(channel) => subscription.listen(pending, &channel.value).and(done("LISTEN")),
        ChannelStmt::Unlisten(channel) => {
            subscription.unlisten(pending, channel.as_ref().map(Ident::folded)).and(done("UNLISTEN"))
        }
        ChannelStmt::Notify { channel, payload } => {
            subscription.notify(pending, &channel.value, payload).and(done("NOTIFY"))
        }
    }
}
