//! A copy of a data directory looks like a server that has moved. It must not run beside the original, because the two would
//! share one vote, one lease and one data node. So a server asks who answers at the address that the cluster has for it.

use super::announcing::Caller;
use crate::membership::messages::{Announcement, Reply};
use crate::membership::server::Server;
use crate::membership::{Coordinator, PeerConnector, ServerIdentity};
use cluster::errors::refused;
use futures::StreamExt;
use futures::future::try_join;
use futures::stream::FuturesUnordered;
use proto::{PeerIdentity, Result, boxed};

impl ServerIdentity {
    /// To be called before this server listens.
    ///
    /// # Errors
    /// 55000 if the same server is running already.
    #[boxed]
    pub async fn check_not_running(&self, connector: &dyn PeerConnector) -> Result<()> {
        let Some(listing) = &self.stored.listing else { return Ok(()) };
        let (protocol, member, incarnation) = (proto::version::protocol(), self.stored.member, self.stored.incarnation);
        let Some(own) = listing.servers.get(member) else { return Ok(()) };
        let me = PeerIdentity { protocol, member, incarnation, ..PeerIdentity::default() };
        // The copy may have started first, at an address that only the others know.
        let elsewhere = async {
            let mut replies = FuturesUnordered::new();
            for other in listing.servers.all() {
                if other.is_voter && other.number != member {
                    replies.push(inquire(&other.address, &me, connector));
                }
            }
            while let Some(reply) = replies.next().await {
                let Some(Reply { listing: Some(theirs), .. }) = reply else { continue };
                if theirs.cluster == listing.cluster
                    && let Some(listed) = theirs.servers.get(member)
                {
                    return check_address(&listed.address, &me, None, connector).await;
                }
            }
            Ok(())
        };
        try_join(check_address(&own.address, &me, None, connector), elsewhere).await.map(drop)
    }
}

impl Coordinator {
    /// Of two that have started unaware of each other, the leader admits one, and the other ends here.
    pub(super) async fn yield_to_copy(&self, server: &Server, connector: &dyn PeerConnector) {
        let me = self.introduce();
        let listed = self.look_at_servers(|servers| Some(servers.get(me.member)?.address.clone())).flatten();
        let Some(listed) = listed.filter(|listed| *listed != server.address && server.leader().is_none()) else {
            return;
        };
        if let Err(error) = check_address(&listed, &me, Some(server.address.as_str()), connector).await {
            self.retire(error);
        }
    }
}

/// A caller that listens gives its `own` address, because `address` may be another name for it.
async fn check_address(
    address: &str,
    me: &PeerIdentity,
    own: Option<&str>,
    connector: &dyn PeerConnector,
) -> Result<()> {
    let Some(reply) = inquire(address, me, connector).await else { return Ok(()) };
    if (reply.member, reply.incarnation) != (me.member, me.incarnation) || own == Some(reply.address.as_str()) {
        return Ok(());
    }
    Err(refused(format!(
        "server {} is already running at {address}, with this data directory or a copy of it",
        me.member
    ))
    .hint("To add a server, start it with --join and an empty data directory. To move one, stop it first."))
}

async fn inquire(address: &str, me: &PeerIdentity, connector: &dyn PeerConnector) -> Option<Reply> {
    let inquiry = Announcement { is_inquiry: true, ..Announcement::default() };
    Caller::new(connector).call(address, me, &inquiry).await.ok()
}
