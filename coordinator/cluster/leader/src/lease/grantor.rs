//! Admits the gateways of other processes while this one leads.

use crate::lease::messages::{Offer, append, malformed};
use crate::lease::serving::serve;
use crate::lease::silence::{SILENCE_MAX, receive};
use crate::membership::Coordinator;
use crate::sequencer::Sequencer;
use cluster::runtime::{sleep, task, timeout};
use proto::frames::Applicant;
use proto::metrics::METRICS;
use proto::{Error, PeerIdentity, Result, SqlState, boxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// How long a coordinator that does not lead keeps an applicant waiting. If it is elected meanwhile, it answers at once.
const HOLD_MAX: Duration = Duration::from_secs(2);
/// Between two checks that a gateway still belongs to the cluster.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);
/// A few for each server that a cluster can have.
const STREAMS_MAX: usize = 4096;

pub struct Grantor {
    coordinator: Arc<Coordinator>,
    sequencer: watch::Sender<Weak<Sequencer>>,
}

impl Grantor {
    /// It refuses everybody until it is opened.
    pub fn new(coordinator: Arc<Coordinator>) -> Arc<Grantor> {
        Arc::new(Grantor { coordinator, sequencer: watch::Sender::new(Weak::new()) })
    }

    /// Grants leases until this leadership ends.
    pub fn open(&self, sequencer: &Arc<Sequencer>) {
        self.sequencer.send_replace(Arc::downgrade(sequencer));
    }

    /// `None` unless this process leads and was opened.
    pub fn sequencer(&self) -> Option<Arc<Sequencer>> {
        let sequencer = self.sequencer.borrow().upgrade();
        sequencer.filter(|sequencer| sequencer.check().is_ok())
    }

    /// Serves each applicant in a task of its own. Their leases end with this future.
    #[boxed]
    pub async fn run(self: Arc<Self>, mut applicants: mpsc::Receiver<Applicant>) {
        let mut tasks = JoinSet::new();
        while let Some(applicant) = applicants.recv().await {
            while tasks.try_join_next().is_some() {}
            if tasks.len() < STREAMS_MAX {
                tasks.spawn(task(Arc::clone(&self).serve(applicant)));
            }
        }
    }

    /// Refuses one applicant, or serves it until its lease ends.
    #[boxed]
    pub async fn serve(self: Arc<Self>, applicant: Applicant) {
        let server = applicant.identity.member;
        if let Err(error) = self.grant(applicant).await {
            tracing::debug!(server, %error, "a gateway got no lease");
        }
    }

    async fn grant(&self, Applicant { identity, mut pipe }: Applicant) -> Result<()> {
        let admitted = self.admit(&identity).await;
        let offer: Offer = admitted.clone().map(drop);
        pipe.sender.send(serde_json::to_vec(&offer).map_err(malformed)?.into()).await?;
        let (sequencer, server) = (admitted?, identity.member);
        // An application that the gateway has long given up must not end its present lease.
        receive(&mut pipe.receiver, SILENCE_MAX).await?;
        let (lease, welcome) = sequencer.join(server).await?;
        let frame = append(Vec::new(), &welcome)?;
        tracing::info!(server, lease = welcome.lease, "a gateway has joined");
        drop((sequencer, welcome));
        METRICS.lease_bytes.add(frame.len() as u64);
        pipe.sender.send(frame.into()).await?;
        let reason = tokio::select! {
            biased;
            reason = serve(lease, pipe) => reason,
            reason = self.expelled(&identity) => reason,
        };
        proto::mark!("recovery: the lease of a gateway ends");
        tracing::info!(server, %reason, "the lease of a gateway has ended");
        Ok(())
    }

    async fn admit(&self, identity: &PeerIdentity) -> Result<Arc<Sequencer>> {
        let mut opened = self.sequencer.subscribe();
        if self.sequencer().is_none() {
            let _ = timeout(HOLD_MAX, opened.changed()).await;
        }
        let refusal = || Error::new(SqlState::CANNOT_CONNECT_NOW, "this coordinator does not lead");
        let sequencer = self.sequencer().ok_or_else(refusal)?;
        self.coordinator.admit_gateway(identity)?;
        Ok(sequencer)
    }

    /// Waits until the server has been removed or replaced.
    async fn expelled(&self, identity: &PeerIdentity) -> Error {
        loop {
            sleep(ADMISSION_INTERVAL).await;
            if let Err(error) = self.coordinator.admit_gateway(identity) {
                return error;
            }
        }
    }
}
