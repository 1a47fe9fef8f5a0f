//! Hands one lease after the other to the sessions of this process. While the process leads, this also runs what only the
//! leader does.

use crate::local_nodes::LocalNodes;
use crate::options::ClusterOptions;
use crate::security;
use crate::serve::Stop;
use anyhow::Context;
use gateway::Cluster;
use leader::lease::{Grantor, HeldLease, Leases, OverGrpc};
use leader::membership::Coordinator;
use leader::sequencer::Sequencer;
use proto::SqlState;
use rules::{Evaluator, Notifier};
use session::SqlServer;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

/// Between attempts to serve clients under a new lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub struct LeaseLoop {
    pub coordinator: Arc<Coordinator>,
    pub grantor: Arc<Grantor>,
    pub server: Arc<SqlServer>,
    pub rules: Evaluator,
    pub notifier: Arc<Notifier>,
    pub local: Arc<LocalNodes>,
    /// The latest cluster that sessions have got.
    pub attached: watch::Sender<Weak<Cluster>>,
    pub options: ClusterOptions,
    pub stop: Stop,
}

impl LeaseLoop {
    /// Runs until the stop. The leases are to be closed once the sessions have ended.
    ///
    /// # Errors
    /// What has ended this coordinator for good. The whole process is asked to stop.
    pub async fn run(self) -> anyhow::Result<Leases> {
        let mut leases = Leases::new(Arc::clone(&self.coordinator), Arc::new(OverGrpc(self.options.encryption())));
        let mut duties = JoinSet::new();
        let failure = self.stop.0.run_until_cancelled(self.serve(&mut leases, &mut duties)).await;
        self.stop.request();
        duties.join_all().await;
        failure.map_or(Ok(leases), Err)
    }

    async fn serve(&self, leases: &mut Leases, duties: &mut JoinSet<()>) -> anyhow::Error {
        let mut is_starting = true;
        loop {
            if let Err(error) = self.serve_next(leases, duties, &mut is_starting).await {
                return error;
            }
        }
    }

    /// `is_starting` holds until the process has applied its password.
    async fn serve_next(
        &self,
        leases: &mut Leases,
        duties: &mut JoinSet<()>,
        is_starting: &mut bool,
    ) -> anyhow::Result<()> {
        let lease = leases.renew().await.context("the coordinator cannot go on")?;
        let cluster = &lease.cluster;
        while let Some(ended) = duties.try_join_next() {
            ended.context("a task of the leader ended badly")?;
        }
        while let Err(error) = self.attach(&lease, is_starting).await {
            if self.options.group.is_none() || is_final(&error) {
                return Err(error);
            }
            warn!(%error, "this server cannot take clients yet");
            if tokio::time::timeout(RETRY_INTERVAL, cluster.ended()).await.is_ok() {
                return Ok(());
            }
        }
        self.attached.send_replace(Arc::downgrade(cluster));
        if let Some(sequencer) = &lease.sequencer {
            self.lead(cluster, sequencer, duties).await;
        }
        Ok(())
    }

    /// A new leader first prepares the cluster for all servers.
    async fn attach(&self, lease: &HeldLease, is_starting: &mut bool) -> anyhow::Result<()> {
        let cluster = &lease.cluster;
        if let Some(destination) = &self.options.backups {
            cluster.back_up_to(destination);
        }
        if let Some(sequencer) = &lease.sequencer {
            if self.options.attach {
                self.local.attach(cluster).await?;
            }
            self.coordinator.prepare_servers(sequencer).await?;
            self.server.begin_leadership(cluster).await.context("cannot prepare the catalog")?;
        }
        if *is_starting {
            let is_first = || lease.sequencer.is_some() && !SqlServer::has_superuser_password(cluster);
            let password = match &self.options.superuser_password {
                None if is_first() => security::password(&self.options.data_dir),
                given => given.clone(),
            };
            let is_alone = self.options.group.is_none() || cluster.catalog().servers().all().count() == 1;
            let applied = self.server.apply_configured_password(cluster, password.as_deref(), is_alone).await;
            applied.context("cannot set the password of role postgres")?;
            *is_starting = false;
        }
        if let Some(sequencer) = &lease.sequencer {
            self.grantor.open(sequencer);
        }
        Ok(self.server.attach(Arc::clone(cluster)).await?)
    }

    /// Returns when the leadership has ended. Its duties end in the background, so that the next lease does not wait for them.
    async fn lead(&self, cluster: &Arc<Cluster>, sequencer: &Arc<Sequencer>, duties: &mut JoinSet<()>) {
        let (over, notifier) = (self.stop.0.child_token(), Arc::clone(&self.notifier));
        sequencer.report_rules_with(move || notifier.report());
        duties.spawn(self.server.lead(Arc::clone(cluster), over.clone()));
        duties.spawn(self.rules.lead(Arc::clone(cluster), over.clone()));
        duties.spawn(Arc::clone(&self.coordinator).keep_servers(Arc::clone(sequencer), over.clone()));
        cluster.ended().await;
        over.cancel();
    }
}

/// Whether leading again would end the same way: what the command line asks for cannot be had.
fn is_final(error: &anyhow::Error) -> bool {
    error.downcast_ref::<proto::Error>().is_some_and(|error| error.code == SqlState::INVALID_PASSWORD)
}
