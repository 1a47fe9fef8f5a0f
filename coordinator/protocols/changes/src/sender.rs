//! The loop of a stream: it takes the slot's next window, reads it and sends it.

use crate::commits::{self, Changes, Described, Destination};
use crate::conversation::Conversation;
use crate::plugin::Plugin;
use crate::records::Records;
use crate::rights::Rights;
use crate::versions::Layout;
use catalog::{CatalogState, PublishedTable};
use cluster::errors::is_node_failure;
use definitions::TableDef;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use gateway::{Cluster, OwnedSlot, Window};
use proto::{CommitSeq, Error, Lsn, Result, SqlState, TableId};
use resources::Spool;
use service::{CopyBoth, RowStream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tree::Stored;

/// Between attempts to read a chunk that has no replica within reach. The slot's greatest age ends them.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Of blocks for the client, and of its messages.
const QUEUE_LENGTH: usize = 2;

/// What a sender needs of its session.
pub trait Tables: Send {
    /// The row versions that the window has added or removed, in any order. Each has the table's columns, its commit sequence,
    /// whether it was added, and the value of each filter. That flag is NULL if one commit has added and removed the version.
    fn versions<'a>(
        &'a mut self,
        window: &'a Window,
        table: &'a Arc<TableDef>,
        filters: &'a [Stored],
    ) -> BoxFuture<'a, Result<RowStream>>;
}

pub struct Sender {
    pub cluster: Arc<Cluster>,
    pub database: String,
    pub slot: OwnedSlot,
    pub plugin: Plugin,
    pub rights: Rights,
    /// An empty one, for its limits.
    pub spool: Spool,
    /// `wal_sender_timeout`.
    pub silence_max: Option<Duration>,
}

/// The tables of a stream in one catalog.
type Followed = BTreeMap<TableId, Arc<PublishedTable>>;

impl Sender {
    /// The stream of the commits after `position`, or after the slot's own position if that is later.
    ///
    /// # Errors
    /// `42704` for an unknown publication, `42501` if the role may not read one of its tables, and `55000` for a future position.
    pub fn start<'a>(self, position: Lsn, mut tables: Box<dyn Tables + 'a>) -> Result<CopyBoth<'a>> {
        let catalog = self.cluster.catalog();
        self.check(&catalog, &self.followed(&catalog)?.into_values().collect::<Vec<_>>())?;
        self.slot.start_at(position)?;
        let ((input, messages), (blocks, output)) = (mpsc::channel(QUEUE_LENGTH), mpsc::channel(QUEUE_LENGTH));
        let work = async move {
            let conversation = Conversation::new(&self.slot, &*self.cluster.clock, blocks);
            let ended = tokio::select! {
                biased;
                () = self.cluster.ended() => Err(leader_lost()),
                ended = conversation.listen(messages, self.silence_max) => ended,
                ended = conversation.keep_alive() => ended,
                ended = self.send_windows(&conversation, &mut *tables) => ended,
            };
            drop(conversation);
            self.slot.release().await.map_err(|_| leader_lost()).and(ended)
        };
        Ok(CopyBoth { input, output, work: Box::pin(work) })
    }

    /// Ends only with an error.
    async fn send_windows(&self, conversation: &Conversation<'_>, tables: &mut dyn Tables) -> Result<()> {
        let mut catalog = self.cluster.catalog();
        let (mut followed, mut described, mut is_waiting) = (self.followed(&catalog)?, Described::new(), false);
        // The middles of the windows that were too large, with the nearest one last.
        let mut limits = Vec::<CommitSeq>::new();
        loop {
            let followed_in = |other: &CatalogState| match std::ptr::eq(other, &*catalog) {
                true => followed.clone(),
                // An error comes again below.
                false => self.followed(other).unwrap_or_default(),
            };
            let window = self.slot.next_window(limits.last().copied().unwrap_or(CommitSeq::MAX), followed_in).await?;
            if !Arc::ptr_eq(&catalog, &window.catalog) {
                (catalog, followed) = (Arc::clone(&window.catalog), self.followed(&window.catalog)?);
                described.retain(|id, _| catalog.table_by_id(*id).is_some());
            }
            let changed = changed(&window, &followed);
            let check = || self.check(&window.catalog, &changed);
            check()?;
            match self.read(&window, &changed, tables).await {
                Ok(changes) => {
                    let (slot, plugin, described) = (&self.slot, &self.plugin, &mut described);
                    let to = Destination { slot, window: &window, plugin, conversation, described, check: &check };
                    commits::send(&changes, to).await?;
                    self.slot.finish(&window)?;
                    conversation.end_window();
                    limits.retain(|limit| *limit > window.until);
                    is_waiting = false;
                }
                Err(error) if [SqlState::DISK_FULL, SqlState::OUT_OF_MEMORY].contains(&error.code) => {
                    limits.push(window.middle().ok_or(error)?);
                    proto::mark!("retry: a slot's window is too large to be sorted");
                }
                Err(error) if error.code == SqlState::SNAPSHOT_TOO_OLD => {
                    return Err(self.slot.give_up("a data node has forgotten some of its changes").await);
                }
                Err(error) if has_lost_replica(&error) => {
                    proto::mark!("retry: a slot's window has lost its node");
                    if !std::mem::replace(&mut is_waiting, true) {
                        tracing::warn!(%error, "a stream of changes waits for a replica");
                    }
                    self.cluster.nodes().probe().await;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
            self.slot.wait().await?;
        }
    }

    async fn read(&self, window: &Window, changed: &[Arc<PublishedTable>], tables: &mut dyn Tables) -> Result<Changes> {
        let (mut layouts, mut versions, mut has_removals) = (Vec::new(), Records::new(&self.spool), false);
        for (place, published) in changed.iter().enumerate() {
            let layout = Layout::new(published, window, &self.plugin);
            if window.chunks.contains_key(&published.table.id) {
                let mut rows = tables.versions(window, &published.table, &layout.filters).await?;
                while let Some(batch) = rows.try_next().await? {
                    has_removals |= layout.add(place, &batch, &self.plugin, &mut versions)?;
                    // The conversation shares this task.
                    tokio::task::yield_now().await;
                }
            }
            layouts.push(layout);
        }
        let versions = versions.take()?.sorted(1).await?;
        Ok(Changes { layouts, truncated: truncated(window, changed), versions, has_removals })
    }

    fn followed(&self, catalog: &CatalogState) -> Result<Followed> {
        Ok(self.plugin.tables(catalog, &self.database)?.into_iter().map(|it| (it.table.id, Arc::new(it))).collect())
    }

    fn check(&self, then: &CatalogState, tables: &[Arc<PublishedTable>]) -> Result<()> {
        let today = self.cluster.catalog();
        self.plugin.publications().iter().try_for_each(|name| today.publication(&self.database, name).map(drop))?;
        self.rights.check(&today, then, tables)
    }
}

/// The tables that the window may have changed, by id.
fn changed(window: &Window, followed: &Followed) -> Vec<Arc<PublishedTable>> {
    let ids = window.chunks.keys().chain(window.truncated.iter().map(|(_, table)| table)).collect::<BTreeSet<_>>();
    ids.into_iter().filter_map(|id| followed.get(id).cloned()).collect()
}

/// The places of the tables that are sent as truncated. Partitions that are published as their root count once, and only if the root
/// itself was truncated.
fn truncated(window: &Window, changed: &[Arc<PublishedTable>]) -> Vec<usize> {
    let mut left = window.truncated.iter().map(|(_, table)| *table).collect::<BTreeSet<_>>();
    (0..changed.len()).filter(|at| changed[*at].truncate && left.remove(&changed[*at].published_as.id)).collect()
}

/// Its node has failed or is stopping, or it has moved away.
fn has_lost_replica(error: &Error) -> bool {
    is_node_failure(error) || [SqlState::ADMIN_SHUTDOWN, SqlState::SERIALIZATION_FAILURE].contains(&error.code)
}

fn leader_lost() -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, "terminating connection because the leader has changed or cannot be reached")
        .hint("Connect to any server, and start the replication again.")
}
