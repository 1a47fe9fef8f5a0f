//! What all clients share. They call their gateway in the order in which the SQL layer does: sync, begin, lock, refresh, work, commit.

use crate::executor::{Host, now, spawn};
use crate::tables;
use crate::world::World;
use arrow::array::RecordBatch;
use catalog::node_of_member;
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use definitions::ChunkDef;
use gateway::{Cluster, Transaction};
use proto::{ChunkId, CommitSeq, Error, Result, SqlState, TableId, TxnId};
use std::sync::Arc;

/// The number of a session that the test itself starts.
pub const EXTRA_SESSION: usize = 99;

pub struct Session {
    pub world: Arc<World>,
    pub server: usize,
    pub owner: Owner,
    _running: Arc<()>,
}

impl Session {
    pub fn new(world: &Arc<World>, server: usize, number: usize) -> Session {
        let (owner, _running) = (Owner::session((100 * (server + 1) + number) as i32), Arc::clone(&world.sessions));
        Session { world: Arc::clone(world), server, owner, _running }
    }

    /// A further session of the same server, for as long as this one waits for it.
    pub fn sibling(&self, number: usize) -> Session {
        let pid = self.owner.pid().unwrap() + 1000 * (number as i32 + 1);
        Session { owner: Owner::session(pid), ..Session::new(&self.world, self.server, 0) }
    }

    pub async fn begin(&self, cluster: &Arc<Cluster>) -> Result<Transaction> {
        let known = self.world.history.lock().known;
        cluster.sync().await?;
        let txn = cluster.begin_for(self.owner);
        assert!(
            txn.snapshot().seq() >= known,
            "a statement misses the commit {known}, which a client knew before it began"
        );
        if !cluster.is_remote() {
            self.check_nodes_know(cluster, txn.snapshot().seq());
        }
        Ok(txn)
    }

    pub async fn lock(&self, txn: &mut Transaction, table: TableId, mode: Mode) -> Result<()> {
        let (object, term) = (Object::Table(table), Term::Transaction(txn.id().number));
        txn.cluster().locks().acquire(Wanted { owner: self.owner, object, mode, term }, None).await
    }

    pub async fn lock_all(&self, txn: &mut Transaction, tables: &[TableId], mode: Mode) -> Result<()> {
        let (owner, term) = (self.owner, Term::Transaction(txn.id().number));
        let wanted = tables.iter().map(|table| Wanted { owner, object: Object::Table(*table), mode, term }).collect();
        txn.cluster().locks().acquire_tables(wanted, None).await.map(drop)
    }

    pub async fn commit(&self, txn: Transaction) -> Result<CommitSeq> {
        self.world.note_critical_step(Host::Server(self.server));
        let (id, cluster, began) = (txn.id(), Arc::clone(txn.cluster()), now());
        let outcome = txn.commit().await;
        tracing::info!(txn = %id, ?outcome, "a commit has ended");
        self.world.history.lock().note_answer(outcome.clone()?, began..now());
        if cluster.check().is_ok() {
            self.check_servers_have_decision(id);
        }
        self.world.count(if cluster.check().is_ok() { "commit" } else { "commit that outlived its lease" });
        outcome
    }

    /// Starts a statement that does nothing on every server, because a wrong snapshot may be given for only a moment.
    pub fn probe_all(&self) {
        for index in self.world.machines() {
            let probe = Session::new(&self.world, index, EXTRA_SESSION - 1);
            spawn(Host::Server(index), async move {
                if let Some(cluster) = probe.world.cluster(index) {
                    let _ = probe.begin(&cluster).await;
                }
            });
        }
    }

    /// Counts the error of a statement. It must be one that a fault can explain.
    pub fn note_error(&self, error: &Error) {
        let detail = error.detail.as_deref().unwrap_or_default();
        tracing::info!(%error, detail, "a statement has failed");
        assert!(!error.code.to_string().starts_with("XX"), "an internal error: {error:?}");
        assert!(!detail.contains("the commit was cut short"), "a commit has panicked");
        assert!(!detail.contains("has lost commits"), "a node lacks a transaction that was decided: {detail}");
        self.world.count(&format!("error {}", error.code));
    }

    /// Any one machine may be all that is left, so each participant's has the decision in one of its logs.
    fn check_servers_have_decision(&self, txn: TxnId) {
        for index in self.world.machines() {
            let needed = self.world.history.lock().records_needed.remove(&(txn, index));
            if let Some((entry, server)) = needed.zip(self.world.server(index)) {
                let last = server.coordinator.introduce().log.last.index;
                assert!(last >= entry, "machine {index} has the decision of {txn} in neither of its logs");
            }
        }
    }

    /// A node that is up has been told every commit of the snapshot. A read would show that only if it came in time.
    fn check_nodes_know(&self, leader: &Cluster, snapshot: CommitSeq) {
        let history = self.world.history.lock();
        for index in self.world.machines() {
            let (name, node) = (node_of_member(index as u64 + 1), self.world.nodes[index].lock());
            let Some(node) = node.as_ref().filter(|_| leader.node_up(&name)) else { continue };
            for txn in node.store.status().in_doubt.into_iter().filter(|txn| history.decisions.contains(&(*txn, index)))
            {
                let is_due = history.sequences[&txn] <= snapshot && history.attempts.iter().any(|it| it.txn == txn);
                assert!(!is_due, "node {name} is up, and does not know that {txn} has committed");
            }
        }
    }
}

/// Reads the wanted chunks of a table, with the transaction's own changes.
pub async fn scan(
    txn: &mut Transaction,
    table: TableId,
    is_wanted: impl Fn(&ChunkDef) -> bool,
) -> Result<Vec<(ChunkId, RecordBatch)>> {
    let (cluster, snapshot, mut all) = (Arc::clone(txn.cluster()), txn.snapshot().seq(), Vec::new());
    let own = txn.own_changes().await?;
    let choice = txn.replica_choice_showing(own).await?;
    let chunks =
        txn.catalog().chunks(table).iter().filter(|it| is_wanted(it)).map(|it| choice.of(it)).collect::<Vec<_>>();
    for chunk in chunks.iter() {
        let link = choice.links().link(&chunk.preferred().node)?;
        let batches = tables::fetch(&link, cluster.next_query(), chunk.preferred().id, None, snapshot, own).await;
        if batches.as_ref().is_err_and(|error| error.code == SqlState::SNAPSHOT_TOO_OLD) {
            assert!(cluster.sync().await.is_err(), "the horizon has passed a snapshot whose lease is alive");
        }
        all.extend(batches?.into_iter().map(|batch| (chunk.id, batch)));
    }
    Ok(all)
}
