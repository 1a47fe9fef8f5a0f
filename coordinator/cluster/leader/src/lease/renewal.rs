//! One lease after the other, for the gateway of this process. It asks all voters, so it needs no log to find the leader.

use crate::lease::messages::{Offer, malformed, take};
use crate::lease::remote::{RemoteLeader, lost};
use crate::lease::silence::{JOINING_SILENCE_MAX, SILENCE_MAX, no_answer, receive};
use crate::membership::Coordinator;
use crate::sequencer::Sequencer;
use bytes::Bytes;
use cluster::errors::lease_ended;
use cluster::leader::Welcome;
use cluster::runtime::{sleep, spawn, timeout};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use gateway::{Cluster, Succession};
use network::tls::Encryption;
use proto::frames::FramePipe;
use proto::metrics::METRICS;
use proto::{Error, PeerIdentity, Result, SqlState, boxed};
use std::sync::Arc;
use std::time::Duration;

/// Between two applications to one voter.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Between two looks at who leads and who votes.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);

/// Opens streams to the grantors of other processes.
pub trait Dialer: Send + Sync + 'static {
    /// `address` is that of a peers' port, and `identity` that of this process.
    fn dial<'a>(&'a self, address: &'a str, identity: PeerIdentity) -> BoxFuture<'a, Result<FramePipe>>;
}

pub struct OverGrpc(pub Encryption);

impl Dialer for OverGrpc {
    fn dial<'a>(&'a self, address: &'a str, identity: PeerIdentity) -> BoxFuture<'a, Result<FramePipe>> {
        Box::pin(network::wire::open_lease(address, &self.0, identity))
    }
}

/// A lease that this process has.
#[derive(Clone)]
pub struct HeldLease {
    pub cluster: Arc<Cluster>,
    /// `None` if the leader is in another process.
    pub sequencer: Option<Arc<Sequencer>>,
}

impl HeldLease {
    /// That of the leader's own process, whose gateway reads the leader's mirror. There must be only one.
    pub fn own(sequencer: Arc<Sequencer>) -> HeldLease {
        HeldLease {
            cluster: Cluster::new(Arc::clone(&sequencer.mirror), sequencer.own_lease()),
            sequencer: Some(sequencer),
        }
    }

    /// Waits for commits and aborts under way, and gives up the lease. In the leader's process it closes the leader too.
    async fn close(self) {
        if let Some(sequencer) = &self.sequencer {
            return sequencer.close().await;
        }
        self.cluster.stop.cancel();
        self.cluster.all_tasks().await;
        self.cluster.end(lease_ended());
    }
}

pub struct Leases {
    search: Search,
    succession: Arc<Succession>,
    /// It outlives each call, because a leadership that has half begun cannot be dropped.
    leading: BoxFuture<'static, Result<Arc<Sequencer>>>,
    current: Option<HeldLease>,
}

impl Leases {
    pub fn new(coordinator: Arc<Coordinator>, dialer: Arc<dyn Dialer>) -> Leases {
        let leading = lead(&coordinator);
        Leases { search: Search { coordinator, dialer }, succession: Arc::default(), leading, current: None }
    }

    /// Waits until the present lease has ended, if there is one, and gives the next. The former one is closed in the background.
    ///
    /// # Errors
    /// What has ended this coordinator for good.
    #[boxed]
    pub async fn renew(&mut self) -> Result<HeldLease> {
        let (current, search) = (&self.current, &self.search);
        let following = async move {
            if let Some(current) = current {
                current.cluster.ended().await;
                spawn(current.clone().close());
            }
            search.join().await
        };
        let next = tokio::select! {
            biased;
            cluster = following => HeldLease { cluster, sequencer: None },
            own = &mut self.leading => {
                self.leading = lead(&search.coordinator);
                HeldLease::own(own?)
            }
        };
        if let Some(former) = self.current.replace(next.clone()).filter(|former| former.cluster.check().is_ok()) {
            former.cluster.end(lost("this server was elected"));
            spawn(former.close());
        }
        self.succession.publish(&next.cluster);
        Ok(next)
    }

    /// For a process that stops: waits for the commits and aborts that are under way.
    #[boxed]
    pub async fn close(self) {
        if let Some(current) = self.current {
            current.close().await;
        }
    }
}

fn lead(coordinator: &Arc<Coordinator>) -> BoxFuture<'static, Result<Arc<Sequencer>>> {
    let coordinator = Arc::clone(coordinator);
    Box::pin(async move { coordinator.lead().await })
}

struct Search {
    coordinator: Arc<Coordinator>,
    dialer: Arc<dyn Dialer>,
}

impl Search {
    /// Tries until another process grants a lease.
    async fn join(&self) -> Arc<Cluster> {
        loop {
            let Some((leader, pipe)) = self.first_offer().await else { continue };
            match self.accept(leader, pipe).await {
                Ok(cluster) => return cluster,
                Err(error) => tracing::warn!(leader, %error, "this server could not join the leader"),
            }
            proto::mark!("retry: a gateway joins the leader again");
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// `None` when the voters have changed.
    async fn first_offer(&self) -> Option<(u64, FramePipe)> {
        let voters = self.coordinator.voter_addresses();
        let mut offers = FuturesUnordered::new();
        for (member, address) in voters.clone() {
            offers.push(self.offer_of(member, address));
        }
        while self.coordinator.voter_addresses() == voters {
            tokio::select! {
                biased;
                Some(offer) = offers.next() => return Some(offer),
                () = sleep(WATCH_INTERVAL) => {}
            }
        }
        None
    }

    /// Applies until this voter makes an offer.
    async fn offer_of(&self, member: u64, address: String) -> (u64, FramePipe) {
        let mut logged = None;
        loop {
            match self.apply(&address).await {
                Ok(pipe) => return (member, pipe),
                Err(error)
                    if error.code == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE && logged.as_ref() != Some(&error) =>
                {
                    tracing::warn!(member, %error, "the leader does not let this server take clients");
                    logged = Some(error);
                }
                Err(error) => tracing::debug!(member, %error, "no lease"),
            }
            proto::mark!("retry: no member grants a lease");
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn apply(&self, address: &str) -> Result<FramePipe> {
        let dialed = timeout(SILENCE_MAX, self.dialer.dial(address, self.coordinator.introduce())).await;
        let mut pipe = dialed.map_err(|_| no_answer(SILENCE_MAX))??;
        let offer = receive(&mut pipe.receiver, SILENCE_MAX).await?;
        serde_json::from_slice::<Offer>(&offer).map_err(malformed)??;
        Ok(pipe)
    }

    async fn accept(&self, leader: u64, mut pipe: FramePipe) -> Result<Arc<Cluster>> {
        let mut deposed = Box::pin(deposed(Arc::clone(&self.coordinator), leader));
        pipe.sender.send(Bytes::new()).await?;
        let frame = tokio::select! {
            biased;
            error = &mut deposed => return Err(error),
            frame = receive(&mut pipe.receiver, JOINING_SILENCE_MAX) => frame?,
        };
        let welcome = take::<Welcome>(&mut &frame[..])?;
        tracing::info!(leader, epoch = welcome.epoch, lease = welcome.lease, "this server has joined the leader");
        let mirror = self.coordinator.mirror(welcome)?;
        METRICS.leases.add(1);
        let remote = RemoteLeader::start(Arc::clone(&mirror), pipe, deposed);
        Ok(Cluster::new(mirror, Arc::new(remote)))
    }
}

/// Waits for news of another leader, which come sooner than the limit on silence. What this process believed when it joined
/// may be out of date, so only a change counts.
async fn deposed(coordinator: Arc<Coordinator>, leader: u64) -> Error {
    let mut believed = coordinator.reported_leader();
    loop {
        sleep(WATCH_INTERVAL).await;
        let Some(now) = coordinator.reported_leader() else { continue };
        if believed.replace(now) != Some(now) && now != leader {
            return Error::new(SqlState::ADMIN_SHUTDOWN, format!("coordinator {now} leads now"));
        }
    }
}
