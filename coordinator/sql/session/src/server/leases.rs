//! What a server does at the start of each lease, and what only the leader does: it prepares the catalog, and runs the jobs.

use super::SqlServer;
use crate::maintenance::job::JobSessions;
use crate::state::temporary;
use crate::statements::upgrade;
use catalog::{CatalogChange, RoleAlteration};
use ddl::KeyValues;
use futures::future::BoxFuture;
use gateway::Cluster;
use jobs::Scheduler;
use proto::{Error, Result, SqlState, boxed};
use service::cancel::server_of;
use service::scram::Verifier;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Exists from the start.
const SUPERUSER: &str = "postgres";
/// How often the leader looks for temporary tables of removed servers.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

impl SqlServer {
    /// Serves clients through `cluster` from now on. The former lease must have ended.
    ///
    /// # Errors
    /// When this lease ends, too.
    #[boxed]
    pub async fn attach(&self, cluster: Arc<Cluster>) -> Result<()> {
        cluster.compute_keys_with(KeyValues::default());
        cluster.adopt_time_zones().await?;
        let (registry, server) = (&self.shared.registry, self.shared.options.server);
        sweep(&cluster, |pid| server_of(pid) == server && registry.with_session(pid, |_| ()).is_none()).await;
        registry.attach(cluster).await
    }

    /// Whether anybody could log in as role `postgres`.
    pub fn has_superuser_password(cluster: &Cluster) -> bool {
        cluster.catalog().role(SUPERUSER).is_ok_and(|role| role.verifier.is_some())
    }

    /// On a new leader, before any server serves clients. Definitions that an earlier release has stored as text are bound.
    ///
    /// # Errors
    /// Those of the commit.
    #[boxed]
    pub async fn begin_leadership(&self, cluster: &Arc<Cluster>) -> Result<()> {
        cluster.compute_keys_with(KeyValues::default());
        let mut changes = Vec::new();
        if cluster.catalog().mock_secret().is_none() {
            let mut secret = [0; 32];
            self.shared.rng.fill(&mut secret);
            changes.push(CatalogChange::SetMockSecret(secret));
        }
        cluster.change(changes).await?;
        if let Err(error) = cluster.change(ddl::unconfined_functions(&cluster.catalog())).await {
            tracing::warn!(%error, "functions of postgis can find users' operators until a coordinator leads anew");
        }
        if let Err(error) = upgrade::bind_former_definitions(&self.shared, cluster).await {
            tracing::warn!(%error, "definitions of an earlier release stay unusable until a coordinator leads anew");
        }
        Ok(())
    }

    /// On the leader, until `stop`: runs the jobs, and drops the temporary tables of removed servers.
    pub fn lead(&self, cluster: Arc<Cluster>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let sessions = Arc::new(JobSessions { server: Arc::clone(&self.shared), cluster: Arc::clone(&cluster) });
        let scheduler = Scheduler::new(Arc::clone(&cluster), Arc::clone(&self.shared.clock), sessions);
        Box::pin(async move {
            let sweeping = async {
                while stop.run_until_cancelled(tokio::time::sleep(SWEEP_INTERVAL)).await.is_some() {
                    let catalog = cluster.catalog();
                    sweep(&cluster, |pid| catalog.servers().was_removed(server_of(pid))).await;
                }
            };
            tokio::join!(scheduler.run(stop.clone()), sweeping);
        })
    }

    /// Once, under the first lease of the process. Role `postgres` gets the `password` only if that has changed, so no start undoes an
    /// `ALTER ROLE`. A server that `is_alone` compares it with that of its last start. The servers of a cluster may still have
    /// different ones during a rotation, so they compare it with all recent ones.
    ///
    /// # Errors
    /// `28P01` on a leader without `trust`, when the role would be left without any password; those of the commit.
    #[boxed]
    pub async fn apply_configured_password(
        &self,
        cluster: &Arc<Cluster>,
        password: Option<&str>,
        is_alone: bool,
    ) -> Result<()> {
        let (catalog, leads) = (cluster.catalog(), !cluster.is_remote());
        let superuser = catalog.role(SUPERUSER)?;
        let Some(password) = password else {
            return match superuser.verifier.is_some() || self.shared.options.trust || !leads {
                true => Ok(()),
                false => Err(Error::new(
                    SqlState::INVALID_PASSWORD,
                    "role postgres has no password yet: give --superuser-password-file FILE or set \
                     SERIATIM_SUPERUSER_PASSWORD (on a loopback address, --trust does without)",
                )),
            };
        };
        let matches =
            |verifier: Option<&str>| verifier.and_then(Verifier::parse).is_some_and(|it| it.matches(password));
        let mut earlier = superuser.configured_verifiers.iter().take(if is_alone { 1 } else { usize::MAX });
        if earlier.any(|known| matches(Some(known))) {
            return Ok(());
        }
        let is_current = matches(superuser.verifier.as_deref());
        // A new salt would end the tokens of clients.
        let verifier = superuser.verifier.clone().filter(|_| is_current);
        let verifier = verifier.or_else(|| Some(Verifier::from_password(password, &*self.shared.rng).to_string()));
        let alteration = RoleAlteration {
            verifier: (!is_current).then(|| verifier.clone()),
            configured_verifier: verifier,
            ..RoleAlteration::default()
        };
        cluster.change(vec![CatalogChange::AlterRole { name: SUPERUSER.to_owned(), alteration }]).await?;
        if !is_current && superuser.verifier.is_some() {
            tracing::warn!("the password that this server was started with has replaced that of role postgres");
        }
        Ok(())
    }
}

async fn sweep(cluster: &Arc<Cluster>, is_lost: impl Fn(i32) -> bool) {
    if let Err(error) = temporary::sweep(cluster, is_lost).await {
        tracing::warn!(%error, "temporary tables of lost sessions could not be dropped yet");
    }
}
