//! The leader's watch over the disks of the data nodes.
//!
//! A node whose disk lags while another node's is prompt is *avoided*: writes leave out its replicas where the chunk has
//! another. If the other nodes have all its rows it is also taken down, which frees the commits that already wait for it.
//! Otherwise it stays readable until a commit that has its sequence hangs there, because that hides all later commits.

use crate::sequencer::Sequencer;
use cluster::errors::refused;
use cluster::runtime::{sleep, timeout};
use cluster::{DISK_CHECK_INTERVAL, DISK_REMEDY, DISK_STALL_TIMEOUTS, Link};
use definitions::{ChunkDef, Replica};
use futures::future::join_all;
use proto::health::DiskHealth;
use proto::{DataNode, Error, NodeControl, NodeName, Reaction, Result, SqlState};
use std::sync::Arc;
use std::time::Duration;

/// How long a question about health waits for its answer. Silence is no verdict: the process may be busy.
pub const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// A disk that was sick counts as recovered after so long without a slow fsync.
pub const RECOVERED_AFTER: Duration = Duration::from_secs(5);

impl Sequencer {
    /// This has a task of its own, because the regular check of the nodes waits for their disks.
    pub(crate) fn watch_disks(self: &Arc<Self>) {
        let interval = (self.options.check_interval / 4).max(DISK_CHECK_INTERVAL);
        self.repeat(interval, |sequencer| async move {
            // A silent node is asked without a pause, because only a call under way learns that its connection has broken.
            while !sequencer.check_disks().await && sequencer.check().is_ok() {}
        });
        // The regular check may itself be waiting for a silent node. A hello without an answer takes the node down.
        self.repeat(interval, |sequencer| async move {
            let mut silent = sequencer.nodes.all();
            silent.retain(|link| link.is_up() && link.disk().lock().is_silent);
            join_all(silent.iter().map(Link::hello)).await;
        });
    }

    /// Whether every call has ended in time.
    pub async fn check_disks(&self) -> bool {
        let links = self.nodes.all();
        let in_time = join_all(links.iter().map(ask)).await;
        for link in &links {
            let Some(report) = link.disk_report() else { continue };
            self.judge(link, &report);
            let lags = link.is_avoided() && report.lag >= self.options.timeouts.disk;
            let hides_commits = || {
                let (owed, node) = (self.owed.lock(), link.name());
                report.stall >= DISK_STALL_TIMEOUTS * self.options.timeouts.disk
                    && !(owed.commits_of(node).is_empty() && owed.outcomes_of(node).is_empty())
            };
            if lags && (self.can_do_without(link.name(), |other| self.is_prompt(other)) || hides_commits()) {
                proto::mark!("recovery: a node is taken down because of its disk");
                tracing::warn!(node = %link.name(), "a data node is taken down because of its disk");
                link.set_down(sick(&report));
            }
        }
        !in_time.contains(&false)
    }

    /// For a node that is down. One that does not answer passes, because its handshake gives the better reason.
    ///
    /// # Errors
    /// 08006 when it should stay down because of its disk.
    pub(crate) async fn check_returning_disk(&self, link: &Link, node: &dyn DataNode) -> Result<()> {
        match timeout(self.options.timeouts.hello, node.disk_health()).await {
            Ok(Ok(Some(report))) => self.admit_disk(link, &report),
            _ => Ok(()),
        }
    }

    /// Repeats that check until it fails. A handshake that waits for a disk would hold up the checks of all other nodes.
    pub(crate) async fn until_disk_fails(&self, link: &Link, node: &dyn DataNode) -> Error {
        loop {
            sleep(DISK_CHECK_INTERVAL).await;
            if let Err(error) = self.check_returning_disk(link, node).await {
                return error;
            }
        }
    }

    fn admit_disk(&self, link: &Link, report: &DiskHealth) -> Result<()> {
        self.judge(link, report);
        // A new leader calls all nodes at once, and does not know yet whether it needs this one.
        let is_too_early = report.lag >= self.options.timeouts.disk && !link.was_tried();
        let is_spare = link.is_avoided() && self.can_do_without(link.name(), |other| !other.is_avoided());
        let hangs_alone = report.is_hung() && link.is_avoided();
        if hangs_alone || is_too_early || is_spare { Err(sick(report)) } else { Ok(()) }
    }

    fn judge(&self, link: &Link, report: &DiskHealth) {
        let node = link.name();
        link.disk().lock().is_stopping = report.is_stopping;
        if report.is_stopping {
            return;
        }
        if link.is_avoided() {
            if !report.was_slow_within(RECOVERED_AFTER) {
                tracing::info!(%node, "the disk of a data node has recovered");
                link.disk().lock().is_avoided = false;
            }
        } else if report.lag >= self.options.timeouts.disk && self.nodes.all().iter().any(|other| self.is_prompt(other))
        {
            let problem = report.describe_lag();
            tracing::warn!(%node, %problem, hint = DISK_REMEDY, "the disk of a data node is sick: writes go to other replicas");
            link.disk().lock().is_avoided = true;
        }
    }

    fn is_prompt(&self, link: &Link) -> bool {
        !link.is_avoided() && link.disk_report().is_some_and(|report| report.is_prompt_for(self.options.timeouts.disk))
    }

    fn can_do_without(&self, node: &NodeName, is_fit: impl Fn(&Link) -> bool) -> bool {
        // An open transaction may have new chunks of such a table there, which the catalog does not list yet.
        let is_needed = self.inventory().has_unreplicated_table(node);
        !is_needed && self.chunks_depending_on(node, is_fit) == 0
    }

    /// How many chunks have all their rows on this node, and on no other that is up and fit.
    fn chunks_depending_on(&self, node: &NodeName, is_fit: impl Fn(&Link) -> bool) -> usize {
        let mut others = self.nodes.all();
        others.retain(|other| other.name() != node && other.is_up() && is_fit(other));
        let stands_in = |replica: &Replica| {
            others.iter().any(|other| *other.name() == replica.node && !other.is_damaged(replica.id))
        };
        let depends = |chunk: &ChunkDef| chunk.nodes().any(|holder| holder == node) && !chunk.in_sync().any(stands_in);
        self.inventory().groups_where(depends).map(|group| group.chunks().len()).sum()
    }

    /// Whether those that count are no majority of the data nodes in use.
    pub fn lacks_majority(&self, counts: fn(&Link) -> bool) -> bool {
        let (catalog, mut links) = (self.catalog(), self.nodes.all());
        links.retain(|link| catalog.node(link.name()).is_ok_and(|node| node.available));
        !links.is_empty() && 2 * links.iter().filter(|link| counts(link)).count() <= links.len()
    }

    /// Whether every chunk that can be used now could be used without the node. Answers from memory.
    ///
    /// # Errors
    /// 55000 with the number of chunks that could not.
    pub fn check_safe_to_stop(&self, node: &NodeName) -> Result<()> {
        let is_fit =
            |other: &Link| !other.is_avoided() && other.disk_report().is_some_and(|disk| disk.failure().is_none());
        let count = if self.node_up(node) { self.chunks_depending_on(node, is_fit) } else { 0 };
        if count == 0 {
            return Ok(());
        }
        let chunks = if count == 1 { "chunk" } else { "chunks" };
        let text = format!("data node \"{node}\" has the only usable replica of {count} {chunks}");
        Err(refused(text).hint(
            "Wait until the other replicas are in sync, or raise the replication factor of tables that have only one. \
             The view seriatim_information.replicas lists them.",
        ))
    }
}

/// Whether the call has ended in time, well or not.
async fn ask(link: &Link) -> bool {
    let answer = timeout(ANSWER_TIMEOUT, link.disk_health()).await;
    let mut disk = link.disk().lock();
    disk.is_silent = !matches!(answer, Ok(Ok(_)));
    if let Ok(Ok(report)) = &answer {
        disk.report.clone_from(report);
    }
    answer.is_ok()
}

fn sick(report: &DiskHealth) -> Error {
    if report.is_stopping {
        return Error::new(SqlState::CONNECTION_FAILURE, "it is stopping").reaction(Reaction::Retry);
    }
    let text = match report.lag.is_zero() {
        true => "the disk was hung or very slow a moment ago".to_owned(),
        false => report.describe_lag(),
    };
    Error::new(SqlState::CONNECTION_FAILURE, text).hint(DISK_REMEDY).reaction(Reaction::Retry)
}
