//! The life of a leadership: how it begins, what it does again and again, and how it is closed.

use crate::sequencer::log::{DecisionLog, Machine, Position, Record};
use crate::sequencer::{Met, Sequencer};
use cluster::clocks::Clocks;
use cluster::runtime::{sleep, timeout};
use cluster::status::Roster;
use cluster::{ClusterOptions, Link, NodeConnector};
use futures::future::{join, join_all};
use proto::{ClusterId, NodeChunks, Result, boxed};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a new leadership waits for its nodes before it serves clients.
const NODES_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new leadership waits for the records of its members before it serves clients.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the others wait for a node that does not answer.
const HORIZON_TIMEOUT: Duration = Duration::from_secs(1);

impl Sequencer {
    /// Begins where the log ends, as the only one who writes it: brings up the nodes that answer soon, and goes on watching
    /// them all. `identity` is for a cluster that has none yet.
    ///
    /// # Errors
    /// The log's. A node that does not answer is none: it stays down and is called again.
    pub async fn begin_leadership(
        clocks: Arc<Clocks>,
        options: ClusterOptions,
        log: Arc<dyn DecisionLog>,
        mut machine: Machine,
        epoch: u64,
        identity: ClusterId,
        connector: Arc<dyn NodeConnector>,
    ) -> Result<Arc<Sequencer>> {
        if machine.catalog.cluster() == ClusterId::NONE {
            let record = Record::Found {
                cluster: identity,
                version: proto::version::protocol(),
                reports_new_versions: true,
                closes_public: true,
                timescaledb: Some(proto::version::TIMESCALEDB.to_owned()),
            };
            log.sync(log.append(&record)?).await?;
            machine.apply(&record)?;
        }
        let has_history = machine.history.is_some();
        let sequencer = Arc::new(Sequencer::new(clocks, options, log, machine, epoch, connector));
        // The log keeps changes to the catalog only from its first record of the history on.
        if !has_history {
            sequencer.age_history();
            let _ = sequencer.record_history().await;
        }
        let checked = sequencer.watch();
        sequencer.advance_horizon();
        sequencer.announce_indexes();
        sequencer.watch_disks();
        sequencer.keep_replicas();
        sequencer.keep_markers();
        sequencer.keep_purging();
        sequencer.keep_change_maps();
        sequencer.repeat(sequencer.options.horizon_interval, |sequencer| async move {
            // A log that has ended is noticed by `watch`.
            let _ = sequencer.record_history().await;
            // Markers and catch-ups take sequences too.
            let _ = sequencer.secure_positions().await;
        });
        let checked = join(checked, sequencer.reserve_first_ids());
        // Who takes longer comes up while clients are served.
        let _ = timeout(NODES_TIMEOUT, checked).await;
        sequencer.repair_removed_replicas().await;
        Ok(sequencer)
    }

    /// Stops watching nodes and waits for commits and aborts under way. What is not finished is in the log.
    #[boxed]
    pub async fn close(&self) {
        self.stop.cancel();
        let finish = async {
            self.end_leases(|_| true).await;
            self.all_tasks().await;
            let _ = self.record_history().await;
            self.record_acknowledged_at_stop().await;
            self.return_unused_ids().await;
        };
        tokio::select! {
            biased;
            () = finish => return,
            reason = self.log.ended() => self.end(reason),
        }
        self.all_tasks().await;
    }

    /// From now on members of the coordinators' group are noted in the log when they are met for the first time.
    pub fn follow_members(&self, met: Met, roster: Arc<Roster>) {
        let _ = self.roster.set(roster);
        let _ = self.met.set(met);
    }

    /// Records the members that were met so far, so that no empty directory can take their places once clients have
    /// written. It does not wait for members that are missing.
    pub async fn record_members(&self) {
        if let Some(position) = self.note_members() {
            // A log that has ended is noticed by `watch`.
            let _ = timeout(MEMBERS_TIMEOUT, self.log.sync(position)).await;
        }
    }

    /// Gives the position of the last record, if there was a new member.
    fn note_members(&self) -> Option<Position> {
        let met = self.met.get()?.lock().clone();
        let (mut tip, mut last) = (self.tip.lock(), None);
        for (member, incarnation) in met {
            let record = Record::Member { member, incarnation };
            if !tip.members.contains_key(&member)
                && let Ok(position) = self.log.append(&record)
            {
                tip.apply(&record).expect("a member is never refused");
                last = Some(position);
            }
        }
        last
    }

    /// The answer comes when every node was called once.
    fn watch(self: &Arc<Self>) -> oneshot::Receiver<()> {
        let (sequencer, stop, log) = (Arc::downgrade(self), self.stop.clone(), Arc::clone(&self.log));
        self.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                reason = log.ended() => {
                    if let Some(sequencer) = sequencer.upgrade() {
                        sequencer.end(reason);
                    }
                }
            }
        });
        let (sequencer, stop) = (Arc::downgrade(self), self.stop.clone());
        let interval = self.options.check_interval;
        let (checked, answer) = oneshot::channel();
        let first = Arc::clone(self);
        self.spawn(async move {
            let watching = async {
                first.check_nodes().await;
                drop(first);
                // Nobody waits for it any more if it took long.
                let _ = checked.send(());
                loop {
                    sleep(interval).await;
                    // A sequencer that was dropped without `close` ends its watch too.
                    let Some(sequencer) = sequencer.upgrade() else { return };
                    sequencer.tick().await;
                }
            };
            // A node that was being brought up is brought up again by whoever comes next.
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = watching => {}
            }
        });
        answer
    }

    /// Tells the nodes, as long as the cluster is there, which versions of rows may go.
    fn advance_horizon(self: &Arc<Self>) {
        let mut told = None;
        self.repeat(self.options.horizon_interval, move |sequencer| {
            let kept_from = sequencer.age_history();
            let oldest_read = sequencer.sequence.oldest();
            let oldest_read = oldest_read.max(sequencer.history.lock().oldest_read_min());
            let horizon = oldest_read.min(kept_from);
            // A node that has restarted has forgotten it.
            let news = (horizon, oldest_read, sequencer.nodes.all().iter().map(Link::generation).collect::<Vec<_>>());
            let is_news = told.replace(news) != told;
            async move {
                let up = sequencer.nodes.all().into_iter().filter(|link| is_news && link.is_up());
                let calls = join_all(up.map(|link| async move { link.advance_horizon(horizon, oldest_read).await }));
                // One that misses it hears the next.
                let _ = timeout(HORIZON_TIMEOUT, calls).await;
            }
        });
    }

    /// One round of housekeeping. The watch calls it; tests may.
    pub async fn tick(self: &Arc<Self>) {
        if self.ended.is_cancelled() {
            return;
        }
        self.note_members();
        self.record_acknowledged();
        self.keep_ids_reserved();
        self.nodes.follow(&self.catalog());
        self.check_nodes().await;
        self.owed.lock().forget_nodes(|node| self.catalog().node(node).is_err());
        self.finish_commits();
        self.drop_garbage().await;
        self.log.flush();
    }
}
