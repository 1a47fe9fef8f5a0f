//! Bringing a node up, and keeping it honest while it is: nothing of a transaction may be left open on a node that
//! answers readers.
//!
//! Up means: the node speaks our protocol, is the one the catalog knows, has our time zone rules, has every commit that
//! the catalog counts on (`acknowledged`), and every transaction it holds in doubt that is not running here was told
//! its outcome. A decision that becomes durable while a node comes up is either seen by the handshake's last look,
//! under the lock of `owed`, or its own commit sees the node up and tells it.
//!
//! Doubtful cases of `drop_garbage`
//! - A reader, or the history, has a snapshot from before the drop. The chunk stays until that is released.
//! - The node is down, or has not heard of a decision. Its garbage waits, so that no commit arrives after the drop.
//! - A catalog of an earlier release lists a replica that is also garbage. `unlisted` spares it.
//! - The leader dies before `ForgetGarbage`. The next one drops the replicas again, which changes nothing.

pub(crate) mod core;

use self::core::{Action, Input, Recovery, check_identity, check_protocol, never_decided, overdue};
use crate::sequencer::Sequencer;
use crate::sequencer::census::Census;
use crate::sequencer::decisions::push;
use catalog::{CatalogChange, NodeDef};
use cluster::runtime::{sleep, timeout};
use cluster::{Link, within};
use consensus::DIVERGENCE_REMEDY;
use futures::future::{join_all, try_join};
use proto::failpoint::Bug;
use proto::{
    ClusterId, CommitMode, CommitSeq, Error, NodeChunks, NodeControl, NodeName, NodeStatus, NodeTransactions, Reaction,
    ReplicaId, Result, SqlState, failpoint,
};
use std::sync::Arc;
use std::time::Duration;
use types::{TimeZone, ZoneFiles};

/// Chunks removed by one call.
const DROPS_MAX: usize = 1000;
/// How long a node with commits that the log does not know of waits for its server to report its log. The wait is
/// bounded because a separate node may have the name of a member's.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Sequencer {
    /// Asks every node how it is; calls those that are down.
    pub(crate) async fn check_nodes(self: &Arc<Self>) {
        join_all(self.nodes.all().into_iter().map(|link| self.check_node(link))).await;
    }

    pub(crate) async fn check_node(self: &Arc<Self>, link: Link) {
        let catalog = self.catalog();
        let Ok(node) = catalog.node(link.name()) else { return };
        if !node.available {
            let error = Error::new(SqlState::CONNECTION_FAILURE, "the node was marked as not available");
            return link.set_down(error.hint(format!("Call alter_data_node('{}', available => true).", node.name)));
        }
        let before = self.census();
        if link.is_up()
            && let Err(error) = self.check_history(node)
        {
            return link.set_down(error);
        }
        if link.is_up() {
            let acknowledged = self.expected_of(&link).seq;
            match link.hello().await {
                Ok(status) => match self.check_same(node, &status, acknowledged) {
                    Ok(()) => return self.resend_decisions(&link, &before, &status).await,
                    Err(error) => {
                        proto::mark!("recovery: a node has restarted unnoticed");
                        tracing::warn!(node = %link.name(), %error, "a data node is another than it was");
                        link.set_down(error);
                    }
                },
                Err(error) => tracing::warn!(node = %link.name(), %error, "a data node does not answer"),
            }
        }
        match self.bring_up(&link, node).await {
            Ok(()) => self.tell_aborts(&link).await,
            Err(error) => {
                tracing::debug!(node = %link.name(), %error, "a data node stays down");
                if !link.is_up() {
                    self.keep_down(&link, error);
                }
            }
        }
    }

    /// Whether who answers is the one that was brought up: a node may have been started anew since, unseen, and from
    /// other files, older ones even.
    fn check_same(&self, def: &NodeDef, status: &NodeStatus, acknowledged: CommitSeq) -> Result<()> {
        check_protocol(&def.name, status, self.catalog().cluster_version())?;
        check_identity(def, status, self.leadership())?;
        if status.commit_seq_max < acknowledged {
            let text = format!("{} lacks commits that it has acknowledged", def.address());
            return Err(Error::new(SqlState::CONNECTION_FAILURE, text).reaction(Reaction::Retry));
        }
        if status.epoch_max < self.epoch {
            let text = format!("{} does not remember which coordinator fenced it", def.address());
            return Err(Error::new(SqlState::CONNECTION_FAILURE, text).reaction(Reaction::Retry));
        }
        if has_other_time_zones(status) {
            let text = format!("{} has other time zone rules", def.address());
            return Err(Error::new(SqlState::CONNECTION_FAILURE, text).reaction(Reaction::Retry));
        }
        Ok(())
    }

    /// The node of a server with another history has rows that this log never committed.
    fn check_history(&self, def: &NodeDef) -> Result<()> {
        if self.log.has_diverged(&def.name) != Some(true) {
            return Ok(());
        }
        let text = format!("the server at {} has committed a different history than the leader", def.address());
        Err(Error::new(SqlState::DATA_NODE_INVALID_CONFIG, text).hint(DIVERGENCE_REMEDY))
    }

    async fn wait_for_report(&self, def: &NodeDef) {
        let reported = async {
            while self.log.has_diverged(&def.name).is_none() {
                sleep(REPORT_POLL_INTERVAL).await;
            }
        };
        let _ = timeout(REPORT_TIMEOUT, reported).await;
    }

    /// Frees the rows of transactions that are over, on each node as soon as it answers. The regular check does the same, but its
    /// round may be waiting for a silent node.
    pub(crate) fn start_sweep(self: &Arc<Self>) {
        if self.stop.is_cancelled() || tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        for link in self.nodes.all().into_iter().filter(Link::is_up) {
            let sequencer = Arc::clone(self);
            self.spawn(async move {
                let sweeping = async {
                    let before = sequencer.census();
                    // A node that does not answer is down, and is swept when it comes up.
                    if let Ok(status) = link.hello().await {
                        sequencer.sweep(&link, &before, &status).await;
                    }
                };
                sequencer.stop.run_until_cancelled(sweeping).await;
            });
        }
    }

    async fn sweep(&self, link: &Link, before: &Census, status: &NodeStatus) {
        let undecided = never_decided(status, before, self.leadership(), &self.owed.lock());
        for txn in undecided {
            proto::mark!("recovery: the sweep aborts a transaction");
            tracing::info!(node = %link.name(), %txn, "aborting a transaction that was never decided");
            let _ = link.abort(txn).await;
        }
        self.tell_aborts(link).await;
    }

    /// What a commit or abort could not tell an up node, although it never was seen down.
    async fn resend_decisions(&self, link: &Link, before: &Census, status: &NodeStatus) {
        self.sweep(link, before, status).await;
        let commits = self.owed.lock().commits_of(link.name());
        let commits = overdue(commits, self.epoch, &self.deciding.lock());
        for (txn, seq) in commits {
            push(self, txn, seq, link).await;
        }
    }

    /// What it holds of them takes room, and is seen by nobody.
    async fn tell_aborts(&self, link: &Link) {
        let aborts = self.owed.lock().aborts_of(link.name());
        for txn in aborts {
            if link.abort(txn).await.is_err() {
                return;
            }
            self.owed.lock().aborted(link.name(), &txn);
        }
    }

    async fn bring_up(self: &Arc<Self>, link: &Link, def: &NodeDef) -> Result<()> {
        let (name, timeouts) = (&def.name, self.nodes.timeouts());
        let before = self.census();
        let expected = self.expected_of(link);
        let node = self.nodes.connector.connect(name, &def.address())?;
        let checked = self.check_returning_disk(link, node.as_ref());
        let ((), hello) = try_join(checked, within(timeouts.hello, node.hello())).await?;
        link.note_report(&hello);
        let version = self.catalog().cluster_version();
        check_protocol(name, &hello, version)?;
        // Commits that one node decides alone are recorded late, so only its server's log tells whether they are ours.
        if hello.commit_seq_max > expected.seq {
            self.wait_for_report(def).await;
        }
        self.check_history(def)?;
        let renewed = self.renew_if_empty(def, node.as_ref(), &hello).await?;
        if !renewed {
            check_identity(def, &hello, self.leadership())?;
        }
        if has_other_time_zones(&hello) {
            within(timeouts.call, node.adopt_time_zones(ZoneFiles::encode().into())).await?;
        }
        // Whoever led before reaches nothing here from now on: what the node tells below stays true.
        tokio::select! {
            biased;
            fenced = within(timeouts.call, node.fence(self.id, self.epoch)) => fenced?,
            error = self.until_disk_fails(link, node.as_ref()) => return Err(error),
        }
        let status = within(timeouts.hello, node.hello()).await?;
        let incarnation = hello.incarnation;
        check_identity(&NodeDef { incarnation, ..def.clone() }, &status, self.leadership())?;
        within(timeouts.call, node.adopt_version(version)).await?;
        // A directory restored from a backup might be behind its nodes: never give a sequence twice.
        self.sequence.raise_to(status.commit_seq_max);
        if !renewed && self.is_stale(node.as_ref(), &status, &expected).await? {
            self.renew_stale(def, node.as_ref()).await?;
        }
        let mut recovery = Recovery::begin(name, self.leadership(), &status, &before);
        let mut answer = None;
        loop {
            let action = {
                let mut owed = self.owed.lock();
                let action = match answer.take() {
                    Some(answer) => recovery.step(answer, &mut owed),
                    None => recovery.start(&mut owed),
                };
                // Under the lock: a decision from now on finds the node up, and tells it.
                if action == Action::Up {
                    assert!(
                        owed.commits_of(name).is_empty(),
                        "a node hears of every decision before it serves readers"
                    );
                    link.set_up(Arc::clone(&node), def.flight_addr(&status.flight_addr));
                }
                action
            };
            tracing::debug!(node = %name, ?action, "bringing a data node up");
            failpoint::pass("c12");
            answer = Some(match action {
                Action::Abort(txn) => {
                    proto::mark!("recovery: a handshake aborts a transaction");
                    tracing::info!(node = %name, %txn, "aborting a transaction that was not decided");
                    Input::Aborted(within(timeouts.call, node.abort(txn)).await)
                }
                Action::Ask(txn) => {
                    proto::mark!("recovery: a handshake asks for an outcome");
                    Input::Outcome(within(timeouts.call, node.outcome(txn)).await)
                }
                Action::Commit(txn, seq) => {
                    proto::mark!("recovery: a handshake commits a transaction");
                    let outcome = within(timeouts.commit, node.commit(txn, seq, CommitMode::Prepared)).await;
                    if let Err(error) = &outcome {
                        proto::mark!("retry: a node did not take a decision");
                        tracing::warn!(node = %name, %txn, %error, "a data node did not take a decision");
                    }
                    link.acknowledged().lock().note_commit(seq, CommitMode::Prepared, outcome.is_ok());
                    Input::Committed(outcome)
                }
                Action::Up => {
                    tracing::info!(node = %name, "data node is up");
                    return Ok(());
                }
                Action::Stay(error) => return Err(error),
            });
        }
    }

    /// Who speaks to the nodes.
    fn leadership(&self) -> (ClusterId, u64) {
        (self.id, self.epoch)
    }

    /// Whether a transaction may still read a replica that the node has lost. The history does not count.
    pub fn is_garbage_read(&self, node: &NodeName) -> bool {
        let catalog = self.catalog();
        let mut garbage = catalog.garbage().get(node).into_iter().flatten();
        garbage.any(|(id, dropped)| {
            catalog.garbage_database(*id).is_none_or(|own| *dropped > self.sequence.oldest_in(Some(own)))
        })
    }

    /// Has nodes remove dropped chunks that no reader can reach any more: no snapshot from before the drop is held. Old
    /// catalogs do not count: a prepared statement keeps one for as long as its session lives. The history needs no replica that
    /// has moved, because its successor has the removed rows too.
    ///
    /// A node remembers dropped ids for ever, as ranges. It is also told those of the other nodes, so that its ranges merge.
    pub(crate) async fn drop_garbage(self: &Arc<Self>) {
        let mut due = Vec::new();
        for node in self.nodes.all() {
            let (name, kept_from) = (node.name(), self.history.lock().horizon());
            let reachable_from = |database: Option<u32>| {
                let read_from = self.sequence.oldest_in(database);
                if database.is_some() && !Bug::DroppedChunkNotHeld.is_on() {
                    read_from.min(kept_from)
                } else {
                    read_from
                }
            };
            let chunks = self.inventory().garbage_on(name, reachable_from).take(DROPS_MAX).collect::<Vec<ReplicaId>>();
            if self.nodes.is_up(name) && self.owed.lock().commits_of(name).is_empty() {
                due.push((node, chunks));
            }
        }
        let all = due.iter().flat_map(|(_, chunks)| chunks).copied().collect::<Vec<_>>();
        if all.is_empty() {
            return;
        }
        for (node, chunks) in due {
            let (name, catalog, mut ids) = (node.name(), self.catalog(), all.clone());
            // In the oldest catalogs, the replicas of a chunk share their id.
            ids.retain(|id| catalog.garbage().get(name).is_none_or(|own| !own.contains_key(id)));
            ids.extend(&chunks);
            let mut outcome = node.drop_chunks(catalog.unlisted(name, ids)).await;
            if outcome.is_ok() && !chunks.is_empty() {
                outcome = self.change(vec![CatalogChange::ForgetGarbage { node: name.clone(), chunks }]).await;
            }
            if let Err(error) = outcome {
                proto::mark!("retry: dropped chunks were not removed");
                tracing::warn!(node = %name, %error, "could not remove dropped chunks");
            }
        }
    }
}

/// Whether the node would read and show some times otherwise than the sessions here.
fn has_other_time_zones(status: &NodeStatus) -> bool {
    status.time_zones != 0 && status.time_zones != TimeZone::digest()
}
