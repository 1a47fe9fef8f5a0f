//! The gateway's side of `cluster::admin`. Besides the errors that it names, each call fails when the lease ends.

use crate::Cluster;
use catalog::{ChunkKey, Gate, NodeDef, Period};
use cluster::admin::{
    AdminRequest, Backlog, Deletions, GroupSizes, ListedReplica, Mail, NewNode, Notifications, ReplicaGoal, Verified,
};
use cluster::errors::wrong_answer;
use cluster::leader::{Answer, Request};
use cluster::status::ClusterStatus;
use proto::tier::Tier;
use proto::{CommitSeq, Error, Lsn, ReplicaId, Result, SqlState, TableId, boxed};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use types::{TimeZone, ZoneFiles};

impl Cluster {
    /// Which of the commits at these positions were groups.
    ///
    /// # Errors
    /// The lease has ended.
    #[boxed]
    pub async fn group_sizes(&self, within: RangeInclusive<Lsn>) -> Result<GroupSizes> {
        match self.catalog().allows(Gate::Groups) {
            true => self.admin(AdminRequest::GroupSizes(within)).await,
            false => Ok(GroupSizes::default()),
        }
    }

    pub(crate) async fn admin<T: DeserializeOwned>(&self, request: AdminRequest) -> Result<T> {
        let Answer::Admin(answer) = self.leader.call(Request::Admin(Box::new(request))).await? else {
            return Err(wrong_answer());
        };
        serde_json::from_slice(answer.0.as_bytes()).map_err(|error| wrong_answer().detail(error.to_string()))
    }

    /// For a request that has an effect. If the lease ends before the answer, the error is `08007`.
    pub(crate) async fn admin_with_effect<T: DeserializeOwned>(&self, request: AdminRequest) -> Result<T> {
        self.check()?;
        let text = "the leader was lost before it answered, so the statement may or may not have taken effect";
        let unknown = || Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text);
        self.admin(request).await.map_err(|error| if self.has_ended() { unknown() } else { error })
    }

    /// Whether the lease has ended.
    pub fn has_ended(&self) -> bool {
        self.check().is_err()
    }

    /// Binds the node to this cluster and puts it into the catalog. Durable on return.
    ///
    /// # Errors
    /// When the name is taken, or the node does not answer or belongs to another cluster.
    #[boxed]
    pub async fn add_node(&self, new: NewNode) -> Result<Arc<NodeDef>> {
        self.admin_with_effect(AdminRequest::AddNode(new)).await
    }

    /// Returns the number of chunks that may have lost commits.
    ///
    /// # Errors
    /// 55000 unless the node is stale, and any loss is accepted.
    #[boxed]
    pub async fn restore_stale_node(&self, def: &NodeDef, accept_data_loss: bool) -> Result<usize> {
        self.admin_with_effect(AdminRequest::RestoreStaleNode { node: def.name.clone(), accept_data_loss }).await
    }

    /// Compares the replicas of a chunk.
    #[boxed]
    pub async fn verify(&self, chunk: ChunkKey) -> Result<Verified> {
        let (digests, differ) = self.admin(AdminRequest::Verify(chunk)).await?;
        Ok(Verified { digests, differ })
    }

    /// The committed replicas of these tables. A leader of the previous release lists those of the whole database.
    #[boxed]
    pub async fn replicas(
        &self,
        database: &str,
        tables: &[proto::TableId],
    ) -> Result<BTreeMap<ReplicaId, ListedReplica>> {
        let request = AdminRequest::Replicas { database: database.to_owned(), tables: Some(tables.to_vec()) };
        Ok(self.admin::<Vec<(ReplicaId, ListedReplica)>>(request).await?.into_iter().collect())
    }

    /// # Errors
    /// Why the goal will not be reached for the time being.
    #[boxed]
    pub async fn has_reached(&self, goal: &ReplicaGoal) -> Result<bool> {
        self.admin(AdminRequest::HasReached(goal.clone())).await
    }

    /// The tier that the leader and the available nodes were started with.
    ///
    /// # Errors
    /// 55000 if they have none or different ones.
    #[boxed]
    pub async fn tier(&self) -> Result<Tier> {
        self.admin(AdminRequest::Tier).await
    }

    /// Removes the claims of copies of this cluster from the bucket, so that objects are deleted again. Returns their number.
    ///
    /// # Errors
    /// 55000 without a bucket; the bucket's, the log's.
    #[boxed]
    pub async fn claim_tier(&self) -> Result<usize> {
        self.admin_with_effect(AdminRequest::ClaimTier).await
    }

    /// What is still stored of the tables' deleted rows and dropped columns. Tables without any are left out.
    ///
    /// # Errors
    /// 55000 before the upgrade is finalized.
    #[boxed]
    pub async fn deletions(&self, tables: Vec<TableId>) -> Result<Vec<Deletions>> {
        self.catalog().require(Gate::Purges, "listing deleted rows")?;
        self.admin(AdminRequest::Deletions(tables)).await
    }

    /// Takes what was deleted up to this snapshot out of the tables' files, even if the history would keep it. Returns what is left
    /// of it. A dropped column needs two calls, the second with a later snapshot.
    ///
    /// # Errors
    /// 55000 before the upgrade is finalized; the nodes'.
    #[boxed]
    pub async fn purge(&self, tables: Vec<TableId>, until: CommitSeq) -> Result<Vec<Deletions>> {
        self.catalog().require(Gate::Purges, "VACUUM FULL")?;
        self.admin(AdminRequest::Purge { tables, until }).await
    }

    /// Keeps every snapshot that is taken after this call readable, also under later leaders, until the hold is moved past it or
    /// given up. That happens when the first commit after the hold is older than `age_max`. A hold that is in force stays where it
    /// is, and keeps its `age_max` if that is longer. Durable on return.
    ///
    /// # Errors
    /// 42704 unless the name is one of `CatalogState::hold_names`; the log's.
    #[boxed]
    pub async fn take_hold(&self, name: &str, age_max: Duration) -> Result<()> {
        self.admin(AdminRequest::TakeHold { name: name.to_owned(), age_max }).await
    }

    /// Releases what is older than the snapshot. A hold never goes back, and one that was given up stays so. Durable on return.
    ///
    /// # Errors
    /// The log's.
    #[boxed]
    pub async fn move_hold(&self, name: &str, snapshot: CommitSeq, age_max: Duration) -> Result<()> {
        self.admin(AdminRequest::MoveHold { name: name.to_owned(), snapshot, age_max }).await
    }

    /// What has happened between two snapshots, apart from rows.
    ///
    /// # Errors
    /// 72000 unless the hold keeps the first one, and 55000 while the times of the commits are not known. The message says why.
    #[boxed]
    pub async fn held_period(&self, name: &str, after: CommitSeq, until: CommitSeq) -> Result<Period> {
        self.admin(AdminRequest::HeldPeriod { name: name.to_owned(), after, until }).await
    }

    /// The transaction of the session `asking_pid` is left out.
    #[boxed]
    pub async fn status(&self, asking_pid: Option<i32>) -> Result<ClusterStatus> {
        self.report();
        self.admin(AdminRequest::Status { asking_pid }).await
    }

    /// The `wait_event_type` and `wait_event` of each session that waits in the cluster, by its pid.
    #[boxed]
    pub async fn waits(&self) -> Result<BTreeMap<i32, (String, String)>> {
        self.report();
        self.admin(AdminRequest::Waits).await
    }

    /// Has this process compute with the leader's time zone rules, as the data nodes do.
    #[boxed]
    pub async fn adopt_time_zones(&self) -> Result<()> {
        let request = AdminRequest::TimeZones { digest: TimeZone::digest() };
        if let Some(rules) = self.admin::<Option<Vec<u8>>>(request).await? {
            let files = ZoneFiles::decode(&rules)?;
            tracing::info!(version = files.version, "computing with the leader's time zone rules");
            files.install();
        }
        Ok(())
    }

    /// From now on, other servers' questions wait for `receive_mail`.
    #[boxed]
    pub async fn open_mailbox(&self, server: u64) -> Result<()> {
        self.admin(AdminRequest::OpenMailbox { server }).await
    }

    /// Waits up to a second for mail. Only one call may be under way, and a dropped future may lose mail.
    #[boxed]
    pub async fn receive_mail(&self, backlog: Vec<Backlog>) -> Result<Vec<Mail>> {
        self.admin(AdminRequest::ReceiveMail(backlog)).await
    }

    /// Has the mailbox take a database's notifications. Returns how much mail was posted to it so far.
    #[boxed]
    pub async fn subscribe(&self, database: &str) -> Result<u64> {
        self.admin(AdminRequest::Subscribe { database: database.to_owned() }).await
    }

    /// The most that a listener of another server has yet to read, among those of these channels.
    #[boxed]
    pub async fn unread_bytes(&self, database: &str, channels: BTreeSet<String>) -> Result<usize> {
        self.admin(AdminRequest::UnreadBytes { database: database.to_owned(), channels }).await
    }

    /// Sends the notifications of a transaction that has nothing else to commit.
    #[boxed]
    pub async fn notify(&self, notifications: Notifications) -> Result<()> {
        self.admin_with_effect(AdminRequest::Notify(notifications)).await
    }

    /// Asks one other server, or all that have a lease. Returns their numbers and replies: `None` after a second of silence.
    #[boxed]
    pub async fn ask_servers(&self, server: Option<u64>, body: String) -> Result<Vec<(u64, Option<String>)>> {
        self.admin(AdminRequest::Ask { server, body }).await
    }

    /// Replies to a [`Mail::Question`].
    #[boxed]
    pub async fn reply(&self, id: u64, body: String) -> Result<()> {
        self.admin(AdminRequest::Reply { id, body }).await
    }
}
