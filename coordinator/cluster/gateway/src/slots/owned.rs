//! A slot while one sender follows it.

use super::cursor::Cursor;
use super::window::{Span, Window};
use crate::Cluster;
use catalog::CatalogState;
use cluster::admin::AdminRequest;
use cluster::errors::{refused, replicas_changed, wrong_answer};
use cluster::leader::{Notice, Request};
use cluster::runtime::{sleep, timeout};
use cluster::slots::{CatalogCommits, ChangedChunks, GrantedSlot, SlotNotice, SlotRequest, SlotToken, slot_lost};
use parking_lot::Mutex;
use proto::failpoint::Bug;
use proto::{CommitSeq, Error, Lsn, Positions, Result, TableId, boxed};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Each window costs a query for each changed table, so a sender that keeps up gathers commits for so long.
const WINDOW_INTERVAL: Duration = Duration::from_millis(100);
/// A sender without commits learns after this time that its slot is lost.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Nobody else can use the slot until this is dropped or the lease ends.
pub struct OwnedSlot {
    claim: Claim,
    plugin: String,
    cursor: Mutex<Cursor>,
    /// A snapshot and its catalog, from which the next window's is made.
    known: Mutex<Option<(CommitSeq, Arc<CatalogState>)>>,
    /// The newest snapshot when the last window was made, and the monotonic clock then.
    looked: Mutex<(CommitSeq, Duration)>,
}

/// It is made before the slot is asked for, so that a request that is cancelled releases it too.
pub(super) struct Claim {
    cluster: Arc<Cluster>,
    name: String,
    positions: Arc<Positions>,
    pub(super) token: SlotToken,
}

impl OwnedSlot {
    pub(super) fn new(claim: Claim, GrantedSlot { plugin, progress }: GrantedSlot) -> OwnedSlot {
        let cursor = Mutex::new(Cursor::new(progress, &claim.positions));
        OwnedSlot { claim, plugin, cursor, known: Mutex::default(), looked: Mutex::default() }
    }

    pub fn plugin(&self) -> &str {
        &self.plugin
    }

    /// Of a new slot, this is the position of its snapshot.
    pub fn confirmed(&self) -> Lsn {
        self.cursor.lock().progress.confirmed
    }

    /// What a keepalive may show. Clients confirm that without having seen more.
    pub fn sent(&self) -> Lsn {
        let sent =
            if Bug::KeepaliveShowsSnapshot.is_on() { self.claim.cluster.snapshot() } else { self.cursor.lock().sent };
        self.claim.positions.end(sent)
    }

    /// An empty window at the place where the stream begins.
    ///
    /// # Errors
    /// As `next_window`.
    #[boxed]
    pub async fn snapshot(&self) -> Result<Window> {
        self.next_window(CommitSeq::ZERO, |_| BTreeMap::<TableId, ()>::new()).await
    }

    /// The stream leaves out the commits that end at or before this position, and those that the slot has passed.
    ///
    /// # Errors
    /// 55000 for a position that this cluster has not reached.
    pub fn start_at(&self, requested: Lsn) -> Result<()> {
        let newest = self.newest();
        if requested.0 > newest.0 + 1 {
            return Err(refused(format!(
                "requested starting point {requested} is ahead of the newest position, {newest}"
            ))
            .hint("The client has followed another cluster, or this one has lost commits. Copy the tables anew."));
        }
        self.update(|cursor| cursor.note_delivered(self.claim.positions.snapshot_at(requested)));
        Ok(())
    }

    /// Waits until there may be something new to send, or for a second.
    pub async fn wait(&self) -> Result<()> {
        let (cluster, (seen, then)) = (&self.claim.cluster, *self.looked.lock());
        if self.cursor.lock().sent < seen {
            return cluster.check();
        }
        sleep((then + WINDOW_INTERVAL).saturating_sub(cluster.clock.elapsed())).await;
        let next = cluster.leader.call(Request::AwaitVisible(CommitSeq(seen.0 + 1)));
        timeout(WAIT_MAX, next).await.map_or(Ok(()), |answer| answer.map(drop))
    }

    /// The commits after those that were sent, up to `limit` at most. It does not wait for any, and can be repeated.
    ///
    /// `followed` gives the tables to send that hold rows themselves, each with whatever else must not change within a window.
    ///
    /// # Errors
    /// 55000 if the slot is lost.
    pub async fn next_window<T: PartialEq>(
        &self,
        limit: CommitSeq,
        followed: impl Fn(&CatalogState) -> BTreeMap<TableId, T>,
    ) -> Result<Window> {
        let (cluster, token) = (&self.claim.cluster, self.claim.token);
        self.update(Cursor::skip_confirmed);
        let after = self.cursor.lock().sent;
        let newest = CommitSeq(cluster.snapshot().0 + u64::from(Bug::WindowAboveOpenCommit.is_on()));
        *self.looked.lock() = (newest, cluster.clock.elapsed());
        let today = cluster.catalog();
        let (base, CatalogCommits { commits, until, .. }) =
            self.commits(&today, after, newest.min(limit).max(after)).await?;
        let span = Span::first(base, &commits, after, until, followed)?;
        let request = SlotRequest::Chunks { token, after, until: span.until, dropped: span.dropped_in(&today) };
        let changed = self.claim.ask::<ChangedChunks>(request).await?;
        if let Some(window) = span.into_window(today, changed, Arc::clone(&self.claim.positions)) {
            return Ok(window);
        }
        Err(self.give_up("the last replica of a dropped chunk was lost").await)
    }

    /// Marks the slot as lost, because changes that it needs are gone. Returns the error for its client.
    #[boxed]
    pub async fn give_up(&self, reason: &str) -> Error {
        let told =
            self.claim.ask::<()>(SlotRequest::GiveUp { token: self.claim.token, reason: reason.to_owned() }).await;
        told.err().unwrap_or_else(|| slot_lost(&self.claim.name, reason))
    }

    /// To be called after the commit's changes have been read, and before the client is told that it is complete.
    ///
    /// # Errors
    /// A node has lost rows since the window was made, so the read may have missed some. The stream must end.
    pub fn commit(&self, window: &Window, seq: CommitSeq) -> Result<()> {
        self.check(window)?;
        self.update(|cursor| cursor.note_delivered(seq));
        Ok(())
    }

    /// All commits of the window were sent.
    ///
    /// # Errors
    /// As `commit`.
    pub fn finish(&self, window: &Window) -> Result<()> {
        self.check(window)?;
        *self.known.lock() = Some((window.until, Arc::clone(&window.catalog)));
        self.update(|cursor| cursor.pass(window.until));
        Ok(())
    }

    /// The client needs no commit again that ends at or before this position. It does not wait for the leader.
    pub fn confirm(&self, flushed: Lsn) {
        self.update(|cursor| cursor.confirm(flushed.min(self.newest()), &self.claim.positions));
    }

    /// As `confirm`, but durable on return. Returns the slot's new position.
    ///
    /// # Errors
    /// 55000 for a position before the slot's, and if the slot is lost.
    #[boxed]
    pub async fn advance(&self, to: Lsn) -> Result<Lsn> {
        let minimum = self.confirmed();
        if to < minimum {
            return Err(refused(format!("cannot advance replication slot to {to}, minimum is {minimum}")));
        }
        self.confirm(to);
        self.update(Cursor::skip_confirmed);
        self.claim.ask::<()>(SlotRequest::Record(self.claim.token)).await?;
        Ok(self.confirmed())
    }

    /// As dropping it, and on return the slot is free on every server.
    pub async fn release(self) -> Result<()> {
        let cluster = Arc::clone(&self.claim.cluster);
        drop(self);
        cluster.sync().await
    }

    /// The catalog of the first snapshot, and its changes up to the second. `today` is no older than either.
    #[boxed]
    async fn commits(
        &self,
        today: &Arc<CatalogState>,
        after: CommitSeq,
        until: CommitSeq,
    ) -> Result<(Arc<CatalogState>, CatalogCommits)> {
        if today.seq() <= after {
            return Ok((Arc::clone(today), CatalogCommits { base: None, commits: Vec::new(), until }));
        }
        let known = self.known.lock().clone().filter(|(seq, _)| *seq == after).map(|(_, catalog)| catalog);
        let request = SlotRequest::Commits { token: self.claim.token, after, until, wants_base: known.is_none() };
        let mut answer = self.claim.ask::<CatalogCommits>(request).await?;
        let base = known.or(answer.base.take()).ok_or_else(wrong_answer)?;
        *self.known.lock() = Some((after, Arc::clone(&base)));
        Ok((base, answer))
    }

    fn check(&self, window: &Window) -> Result<()> {
        // After the end of the lease, the mirror would not show a loss.
        self.claim.cluster.check()?;
        if window.is_intact_in(&self.claim.cluster.catalog()) { Ok(()) } else { Err(replicas_changed()) }
    }

    fn newest(&self) -> Lsn {
        self.claim.positions.end(self.claim.cluster.snapshot())
    }

    /// Tells the leader if the slot moves.
    fn update(&self, change: impl FnOnce(&mut Cursor)) {
        let mut cursor = self.cursor.lock();
        let former = cursor.progress;
        change(&mut cursor);
        if cursor.progress != former {
            self.claim.cluster.leader.notify(Notice::Slot(SlotNotice::Advance(self.claim.token, cursor.progress)));
        }
    }
}

impl Drop for OwnedSlot {
    fn drop(&mut self) {
        self.update(Cursor::skip_confirmed);
    }
}

impl Claim {
    pub(super) fn new(cluster: &Arc<Cluster>, name: &str, positions: Arc<Positions>) -> Claim {
        let token = SlotToken(cluster.next_slot_token.fetch_add(1, Ordering::Relaxed));
        Claim { cluster: Arc::clone(cluster), name: name.to_owned(), positions, token }
    }

    pub(super) async fn ask<T: DeserializeOwned>(&self, request: SlotRequest) -> Result<T> {
        self.cluster.admin(AdminRequest::Slot(request)).await
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.cluster.leader.notify(Notice::Slot(SlotNotice::Release(self.token)));
    }
}
