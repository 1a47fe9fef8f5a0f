//! Gateways with mirrors of their own: what their leases hold, and what is left when these end.

use crate::lease::testing::{World, begin_insert, insert};
use crate::sequencer::Lease;
use catalog::CatalogChange;
use catalog::testing::conditions;
use cluster::leader::{Answer, Exporter, Leader, Notice, Request};
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::testing::{DEVICES, fixed_clock};
use cluster::{Mirror, NodeConnector};
use futures::future::BoxFuture;
use futures::{FutureExt, poll};
use gateway::{Cluster, Succession};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

/// A lease without a network. Its answers are lost once the leader has ended it.
#[derive(Clone)]
struct Loopback {
    lease: Arc<Lease>,
    mirror: Arc<Mirror>,
}

impl Leader for Loopback {
    fn call(&self, request: Request) -> BoxFuture<'static, Result<Answer>> {
        let (answer, this) = (self.lease.call(request), self.clone());
        Box::pin(async move {
            let answer = answer.await;
            this.sync().await.and(answer)
        })
    }

    fn notify(&self, notice: Notice) {
        self.lease.notify(notice);
    }

    fn sync(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async {
            self.mirror.install(self.lease.update().await.inspect_err(|error| self.mirror.end(error.clone()))?)
        })
    }
}

async fn join(world: &World, leader: &Cluster, server: u64) -> Arc<Cluster> {
    let (lease, welcome) = world.sequencer().join(server).await.unwrap();
    let connector = Arc::clone(&world.network) as Arc<dyn NodeConnector>;
    let mirror = Mirror::join(welcome, Arc::new(fixed_clock()), connector, leader.options.clone()).unwrap();
    // The tests report and reconnect by themselves.
    mirror.stop.cancel();
    Cluster::new(Arc::clone(&mirror), Arc::new(Loopback { lease, mirror }))
}

fn lock(pid: i32) -> Wanted {
    Wanted { owner: Owner::session(pid), object: Object::Job(1), mode: Mode::Exclusive, term: Term::Session }
}

#[tokio::test]
async fn gateways_share_new_chunks_and_see_each_others_commits_with_a_lock() {
    let (world, leader, table) = World::with_table(1).await;
    let (a, b) = (join(&world, &leader, 2).await, join(&world, &leader, 3).await);
    let (first, second) = (begin_insert(&a, &table).await, begin_insert(&b, &table).await);
    assert_ne!(first.id(), second.id());
    second.commit().await.unwrap();
    let seq = first.commit().await.unwrap();
    assert!(b.snapshot() < seq);
    b.locks().acquire(lock(1), None).await.unwrap();
    assert_eq!((b.snapshot(), b.catalog()), (seq, leader.catalog()));
    assert_eq!(b.catalog().all_chunks().count(), 2);
}

#[tokio::test]
async fn the_rows_locks_and_snapshots_of_a_lease_last_exactly_as_long_as_it_does() {
    let (world, leader, table) = World::with_table(2).await;
    let gateway = join(&world, &leader, 2).await;
    let reported = begin_insert(&gateway, &table).await;
    gateway.report();
    let unreported = begin_insert(&gateway, &table).await;
    gateway.locks().acquire(lock(1), None).await.unwrap();
    insert(&leader, &table, &DEVICES).await.1.unwrap();
    world.sequencer().tick().await;
    unreported.commit().await.unwrap();
    assert!(!world.dn1.is_idle() && !leader.locks().try_acquire(&lock(2)).unwrap());
    assert_eq!(leader.sequence.oldest(), reported.snapshot().seq());
    world.sequencer().end_lease_of(2);
    world.sequencer().tick().await;
    assert!(world.dn1.is_idle() && world.dn2.is_idle() && leader.locks().try_acquire(&lock(2)).unwrap());
    assert_eq!(leader.sequence.oldest(), leader.snapshot());
    assert!(reported.commit().await.is_err());
}

#[tokio::test]
async fn the_end_of_a_lease_frees_its_rows_without_the_regular_check_and_beside_a_silent_node() {
    let (world, leader, table) = World::with_table(6).await;
    let gateway = join(&world, &leader, 2).await;
    let _open = begin_insert(&gateway, &table).await;
    world.dn1.set_silent(true);
    world.sequencer().end_lease_of(2);
    let swept = async {
        while !world.dn2.is_idle() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), swept).await.expect("the node that answers was swept");
    assert!(!world.dn1.is_idle());
}

#[tokio::test]
async fn a_commit_without_an_answer_learns_its_outcome_under_the_next_lease() {
    for was_taken in [true, false] {
        let (world, leader, table) = World::with_table(3).await;
        let (gateway, succession) = (join(&world, &leader, 2).await, Arc::<Succession>::default());
        succession.publish(&gateway);
        gateway.locks().acquire(lock(1), None).await.unwrap();
        let txn = begin_insert(&gateway, &table).await;
        let (id, earlier, mut commit) = (txn.id(), leader.sequence.open(), txn.commit().boxed());
        while was_taken && world.sequencer().deciding.lock().is_empty() {
            assert!(poll!(&mut commit).is_pending());
            tokio::task::yield_now().await;
        }
        world.sequencer().end_lease_of(2);
        assert_eq!(leader.locks().try_acquire(&lock(2)).unwrap(), !was_taken);
        leader.sequence.close(earlier);
        let next = join(&world, &leader, 2).inspect(|next| succession.publish(next));
        let (outcome, _next) = tokio::join!(commit, next);
        world.sequencer().tick().await;
        assert_eq!(outcome.is_ok(), was_taken);
        assert_eq!(outcome.map_err(|error| error.code), world.dn1.committed(id).ok_or(SqlState::SERIALIZATION_FAILURE));
        assert!(world.dn1.is_idle());
    }
}

#[tokio::test]
async fn an_imported_snapshot_outlives_the_lease_of_its_exporter() {
    let (world, leader, table) = World::with_table(4).await;
    let mut exporting = join(&world, &leader, 2).await.begin();
    let exporter = Exporter { database: "postgres".to_owned(), is_serializable: false, is_read_only: false };
    let identifier = exporting.export_snapshot(exporter, 7).unwrap();
    insert(&leader, &table, &DEVICES).await.1.unwrap();
    let gateway = join(&world, &leader, 3).await;
    let imported = gateway.exported_snapshot(&identifier).unwrap();
    world.sequencer().end_lease_of(2);
    assert!(gateway.exported_snapshot(&identifier).is_err());
    assert_eq!(leader.sequence.oldest(), exporting.snapshot().seq());
    drop(imported);
    gateway.report();
    assert_eq!(leader.sequence.oldest(), leader.snapshot());
}

#[tokio::test]
async fn a_gateway_that_alone_has_lost_a_node_marks_no_replica() {
    let (world, leader, _) = World::with_table(5).await;
    let mut table = conditions(leader.new_oid(), &["dn1", "dn2"]);
    table.name = "replicated".to_owned();
    let hypertable = table.hypertable.as_mut().unwrap();
    (hypertable.id, hypertable.replication_factor) = (hypertable.id + 1, 2);
    leader.change(vec![CatalogChange::CreateTable(table.clone())]).await.unwrap();
    let gateway = join(&world, &leader, 2).await;
    insert(&gateway, &table, &DEVICES).await.1.unwrap();
    gateway.nodes().link(&"dn2".into()).unwrap().set_down(Error::new(SqlState::CONNECTION_FAILURE, "no route"));
    assert_eq!(insert(&gateway, &table, &DEVICES).await.1.unwrap_err().code, SqlState::CONNECTION_FAILURE);
    gateway.reconnect().await;
    insert(&gateway, &table, &DEVICES).await.1.unwrap();
    assert!(leader.catalog().all_chunks().all(|chunk| chunk.in_sync().count() == 2));
    world.dn2.kill();
    insert(&gateway, &table, &DEVICES).await.1.unwrap();
    assert!(leader.catalog().all_chunks().all(|chunk| chunk.in_sync().count() == 1));
}
