//! Senders that follow a replication slot for the `consumer`, on any server. What their windows add up to counts as a read of
//! everything, so the model and the history judge the stream.

use crate::consumer::{Change, Changes, Consumer, Message};
use crate::executor::{between, one_of, percent, sleep_ms};
use crate::model::{Observation, Scope};
use crate::session::Session;
use crate::tables::{self, UPDATED};
use crate::updates;
use crate::world::World;
use arrow::array::RecordBatch;
use catalog::{CatalogState, node_of_member};
use cluster::slots::NewSlot;
use definitions::{ChunkDef, Replica};
use gateway::{Cluster, OwnedSlot, Window};
use proto::failpoint::Bug;
use proto::{CommitSeq, Lsn, Result, SqlState, TableId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const SLOT: &str = "followed";
const DATABASE: &str = "postgres";

/// One connection of the consumer.
struct Sender<'a> {
    world: &'a World,
    cluster: &'a Arc<Cluster>,
    slot: OwnedSlot,
    connection: u64,
    /// Sent, and not received yet.
    wire: VecDeque<(Lsn, Message)>,
}

/// There are no rows yet.
pub async fn create(session: Session, cluster: Arc<Cluster>) {
    let slot = create_slot(&session, &cluster, SLOT.to_owned(), false).await.unwrap();
    let start = slot.snapshot().await.unwrap().until;
    session.world.stream.lock().until = start;
    *session.world.consumer.lock() = Consumer::of_any_kind();
}

pub async fn run(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    if percent(5) {
        let outcome = copy_table(session, cluster).await;
        cluster.drop_temporary_slots(pid_of(session));
        return outcome;
    }
    let mut sender = Sender::connect(session, cluster).await?;
    while sender.is_connected() && sender.world.has_faults() && percent(95) {
        match between(0..20) {
            0..6 => sender.send_window().await?,
            6..8 => sender.slot.wait().await?,
            8..10 => sender.wire.push_back((sender.slot.sent(), Message::Keepalive)),
            10..16 => sender.deliver(one_of(&[1, 2, 3, 8, 100])),
            _ => sender.slot.confirm(sender.world.consumer.lock().flushed()),
        }
        sleep_ms(if percent(2) { 200..800 } else { 0..10 }).await;
    }
    Ok(())
}

/// After the last commit, the consumer gets the rest. A slot that is lost is left, because it must keep nothing.
pub async fn finish(session: Session, cluster: Arc<Cluster>) {
    let world = &session.world;
    let drain = async {
        let mut sender = Sender::connect(&session, &cluster).await?;
        let end = cluster.current_lsn().await?;
        while sender.slot.sent() < end {
            sender.send_window().await?;
        }
        sender.deliver(usize::MAX);
        sender.slot.release().await?;
        cluster.drop_slot(SLOT, pid_of(&session), false).await
    };
    let (outcome, left) = (drain.await, cluster.slots().await.unwrap());
    if let Err(error) = &outcome {
        assert!(may_expire(world), "the stream cannot be finished: {error:?}");
        world.count("slot lost for its age");
    }
    assert!(left.iter().all(|slot| slot.name == SLOT && slot.lost.is_some()), "a slot is left: {left:?}");
    world.consumer.lock().check(&world.stream.lock(), outcome.is_err());
    world.stream.lock().check_truncates(&world.model.lock());
}

/// Once nothing holds the past, each replica either still has all its changes or refuses to give any.
pub fn check_forgotten(world: &World, catalog: &CatalogState) {
    let stream = world.stream.lock();
    for index in world.machines() {
        let (name, node) = (node_of_member(index as u64 + 1), world.nodes[index].lock());
        for chunk in catalog.all_chunks() {
            let Some(replica) = chunk.in_sync().find(|replica| replica.node == name) else { continue };
            let Ok(batches) =
                tables::scan_window(&node.as_ref().unwrap().store, replica.id, CommitSeq::ZERO, stream.until)
            else {
                world.count("window refused after a vacuum");
                continue;
            };
            let own =
                stream.changes.iter().filter(|(_, it)| matches!(it, Change::Row { chunk: id, .. } if *id == chunk.id));
            assert!(own.eq(&sorted_changes(chunk, &batches)), "replica {} has a gap in its changes", replica.id);
        }
    }
}

/// As a subscriber's first copy: a table is read at the snapshot of a new slot.
async fn copy_table(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let slot = create_slot(session, cluster, format!("copy_{}", session.server), true).await?;
    sleep_ms(0..300).await;
    let (window, table, mut txn) = (slot.snapshot().await?, one_of(&UPDATED), cluster.begin());
    assert_eq!(window.positions.end(window.until), slot.confirmed());
    if !may_expire(&session.world) {
        txn.read_at(&window);
        let rows = updates::read(&mut txn, table).await?;
        session.world.model.lock().observations.push(Observation::new(
            txn.catalog(),
            window.until,
            Scope::Table(table),
            rows,
        ));
        session.world.count("read at a slot's snapshot");
    }
    Ok(())
}

impl<'a> Sender<'a> {
    async fn connect(session: &'a Session, cluster: &'a Arc<Cluster>) -> Result<Sender<'a>> {
        let (world, slot) = (&*session.world, cluster.own_slot(SLOT, DATABASE, pid_of(session)).await?);
        let (connection, start) = world.consumer.lock().connect();
        // Its former connection has lasted until now.
        cluster.sync().await?;
        slot.start_at(start).expect("positions never go back");
        Ok(Sender { world, cluster, slot, connection, wire: VecDeque::new() })
    }

    fn is_connected(&self) -> bool {
        self.world.consumer.lock().connection == self.connection
    }

    fn deliver(&mut self, count: usize) {
        for (position, message) in self.wire.drain(..count.min(self.wire.len())) {
            self.world.consumer.lock().receive(position, message);
        }
    }

    async fn send_window(&mut self) -> Result<()> {
        let mut window = self.slot.next_window(CommitSeq::MAX, all_tables).await?;
        if let Some(middle) = window.middle().filter(|_| percent(10)) {
            window = self.slot.next_window(middle, all_tables).await?;
        }
        let mut changes = self.read(&window).await?;
        self.cluster.check()?;
        if let Some(rows) = self.world.stream.lock().extend(&window, &changes) {
            self.world.note_contents(&window.catalog, window.until, rows);
        }
        for commit in changes.chunk_by_mut(|one, next| one.0 == next.0) {
            if Bug::OrderOfTheReplica.is_on() && percent(50) {
                commit.reverse();
            }
            let seq = commit[0].0;
            for (index, (_, change)) in commit.iter().enumerate() {
                self.wire.push_back((window.change_lsn(seq, index as u64), Message::Change(seq, *change)));
            }
            self.slot.commit(&window, seq)?;
            self.wire.push_back((window.positions.end(seq), Message::Commit));
            self.world.count("commit sent");
        }
        self.slot.finish(&window)
    }

    /// Every replica that answers must have the same changes.
    async fn read(&self, window: &Window) -> Result<Changes> {
        let mut txn = self.cluster.begin();
        let choice = txn.replica_choice().await?;
        let mut all = window.truncated.iter().map(|(seq, table)| (*seq, Change::Truncate(*table))).collect::<Changes>();
        for chunk in window.chunks.values().flatten().cloned().collect::<Vec<_>>() {
            let chosen = choice.of(&chunk);
            let changes = self.fetch(window, &chunk, chosen.preferred()).await?;
            for other in &chunk.replicas {
                if other.is_in_sync()
                    && other.id != chosen.preferred().id
                    && let Ok(copy) = self.fetch(window, &chunk, other).await
                {
                    assert_eq!(copy, changes, "the replicas of chunk {} have different changes", chunk.id);
                }
            }
            if !changes.is_empty() && txn.catalog().chunk_by_id(chunk.id).is_none() {
                self.world.count("changes of a dropped chunk");
            }
            all.extend(changes);
        }
        all.sort_unstable();
        Ok(all)
    }

    async fn fetch(&self, window: &Window, chunk: &ChunkDef, replica: &Replica) -> Result<Changes> {
        let (link, query) = (self.cluster.nodes().link(&replica.node)?, self.cluster.next_query());
        let batches = tables::fetch(&link, query, replica.id, Some(window.after), window.until, None).await;
        if batches.as_ref().is_err_and(|error| error.code == SqlState::SNAPSHOT_TOO_OLD) {
            assert!(
                self.slot.snapshot().await.is_err() || self.cluster.sync().await.is_err(),
                "the horizon has passed a slot"
            );
        }
        Ok(sorted_changes(chunk, &batches?))
    }
}

async fn create_slot(session: &Session, cluster: &Arc<Cluster>, name: String, is_temporary: bool) -> Result<OwnedSlot> {
    let new = NewSlot { name, plugin: "pgoutput".to_owned(), database: DATABASE.to_owned(), is_temporary };
    cluster.create_slot(new, pid_of(session)).await
}

fn sorted_changes(chunk: &ChunkDef, batches: &[RecordBatch]) -> Changes {
    let versions = tables::versions(chunk.table, batches).into_iter();
    versions.map(|(seq, is_added, row)| (seq, Change::Row { is_added, chunk: chunk.id, row })).collect()
}

fn all_tables(catalog: &CatalogState) -> BTreeMap<TableId, ()> {
    catalog.tables().map(|table| (table.id, ())).collect()
}

fn may_expire(world: &World) -> bool {
    world.options.slot_age_max < Duration::from_mins(1)
}

fn pid_of(session: &Session) -> i32 {
    session.owner.pid().unwrap()
}
