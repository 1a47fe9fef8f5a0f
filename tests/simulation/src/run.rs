//! One run: the cluster starts, clients work while faults strike, and then it must recover and have the right rows.

use crate::appends::{self, Write};
use crate::executor::{Host, now, one_of, percent, sleep, sleep_ms, spawn};
use crate::faults::{self, Scenario};
use crate::session::{EXTRA_SESSION, Session};
use crate::workload::Workload;
use crate::world::{MACHINES_MAX, Stage, World};
use crate::{backup, purges, recovery, restores, server, slots, tables, tiers};
use catalog::node_of_member;
use cluster::admin::NewNode;
use cluster::runtime::timeout;
use gateway::Cluster;
use proto::failpoint::Bug;
use std::sync::Arc;
use std::time::Duration;

const FAULTS_LENGTH: Duration = Duration::from_secs(7);
const RECOVERY_MAX: Duration = Duration::from_secs(15);
const ZONE_OUTAGE_MAX: Duration = Duration::from_secs(5);

pub async fn run(world: &Arc<World>, scenario: Scenario, bug: Option<Bug>) {
    let has_slots = world.workload == Workload::Slots;
    let few_positions = has_slots.then_some(Bug::FewPositions);
    Bug::inject(few_positions);
    found_cluster(world).await;
    if world.workload == Workload::Zones {
        add_machines_until(world, now() + RECOVERY_MAX).await;
        eventually(|| recovery::check_nodes(world)).await;
    }
    if world.workload.has_backups() {
        on_server(world, 0, backup::add_policy).await;
    }
    if has_slots {
        on_server(world, 0, |cluster| slots::create(Session::new(world, 0, EXTRA_SESSION), cluster)).await;
    }
    if world.workload == Workload::Tiers {
        spawn(Host::Outside, tiers::watch(Arc::clone(world)));
    }

    // Not earlier, so that a bug is found by a rule and not by a failed start.
    Bug::inject(bug.into_iter().chain(few_positions).chain(percent(50).then_some(Bug::ShortMemory)));
    *world.stage.lock() = Stage::Faults;
    let end = now() + FAULTS_LENGTH;
    let end_if = |happens| if happens { end } else { now() };
    tokio::join!(
        strike_until(world, scenario, end),
        strike_until(world, scenario, end_if(scenario.overlaps())),
        add_machines_until(world, end_if(world.workload.has_joins())),
        faults::upset_clock_until(world, end_if(world.workload.has_wrong_clock())),
        fill_disks_until(world, end_if(world.workload == Workload::History)),
        tiers::take_bucket_away_until(world, end),
    );

    *world.stage.lock() = Stage::Settling;
    eventually(|| recovery::check_all(world)).await;
    for index in world.machines() {
        let session = Session::new(world, index, EXTRA_SESSION);
        let write = |cluster: Arc<Cluster>| async move {
            appends::write(&session, &cluster, Write::UnderTransactionLock).await.expect("a commit after the recovery");
        };
        on_server(world, index, write).await;
    }
    if has_slots {
        on_server(world, 0, |cluster| slots::finish(Session::new(world, 0, EXTRA_SESSION), cluster)).await;
    }
    let mut txn = eventually(|| recovery::check_leases(world)).await.begin();
    txn.go_back(None).unwrap();
    let (catalog, snapshot) = (Arc::clone(txn.catalog()), txn.snapshot().seq());
    let rows = recovery::read_stores(world, &catalog, snapshot);
    let last = world.note_contents(&catalog, snapshot, rows.clone());
    drop(txn);
    let lost_count = world.history.lock().check_all(&last);
    (0..lost_count).for_each(|_| world.count("asynchronous commit lost"));
    world.model.lock().check(&world.history.lock().sequences);
    if world.workload == Workload::Purges {
        eventually(|| purges::check_files(world, &catalog, &rows)).await;
        let mut txn = eventually(|| recovery::check_leases(world)).await.begin();
        txn.go_back(None).unwrap();
        assert_eq!(recovery::read_stores(world, txn.catalog(), txn.snapshot().seq()), rows, "a purge has changed rows");
    }
    if world.workload == Workload::History {
        eventually(|| recovery::check_moved_replicas(world)).await;
        *world.short_disk.lock() = Some((0, 0));
    }
    if world.workload.has_backups() {
        backup::end_hold(world).await;
    }
    eventually(|| recovery::check_cleanup(world, snapshot)).await;
    if has_slots {
        slots::check_forgotten(world, &catalog);
    }
    if world.workload == Workload::Tiers {
        tiers::finish(world).await;
    }
    if world.workload == Workload::Zones {
        lose_zone(world).await;
    }
    if world.workload == Workload::Backups {
        restores::run(world, scenario).await;
    }
}

/// The leader's zone never comes back.
async fn lose_zone(world: &World) {
    eventually(|| recovery::check_all(world)).await;
    let (zone, began) = (world.zone_around(world.leader().unwrap()), now());
    world.machines.lock().retain(|index| !zone.contains(&Host::Server(*index)));
    zone.into_iter().for_each(|host| world.kill(host, true));
    eventually(|| recovery::check_available(world)).await;
    assert!(now() - began <= ZONE_OUTAGE_MAX, "the loss of a zone stopped service for {:?}", now() - began);
}

pub async fn found_cluster(world: &Arc<World>) {
    found_empty_cluster(world).await;
    let has_late_space = world.workload.has_late_space();
    on_server(world, 0, |cluster| async move { tables::create(&cluster, has_late_space).await.unwrap() }).await;
    sleep(Duration::from_millis(200)).await;
}

pub async fn found_empty_cluster(world: &Arc<World>) {
    (0..world.workload.founders_count()).for_each(|index| add_machine(world, index));
    eventually(|| recovery::check_leases(world)).await;
    for index in if world.has_separate_nodes { world.machines() } else { Vec::new() } {
        let (name, database, owner) = (node_of_member(index as u64 + 1), "postgres".to_owned(), "postgres".to_owned());
        let new = NewNode { name, host: index.to_string(), port: None, database, owner };
        on_server(world, 0, |cluster| async move { drop(cluster.add_node(new).await.unwrap()) }).await;
    }
    eventually(|| recovery::check_nodes(world)).await;
}

fn add_machine(world: &Arc<World>, index: usize) {
    world.machines.lock().push(index);
    Host::of_machine(index).into_iter().for_each(|host| server::start(world, host));
}

/// Each waits for the one before, so that it gets the number that goes with its index.
async fn add_machines_until(world: &Arc<World>, end: Duration) {
    let mut next = world.machines().len();
    let count = MACHINES_MAX.min(next + 3);
    while now() < end && next < count {
        sleep_ms(0..2500).await;
        if world.server(next - 1).is_some() || !world.machines().contains(&(next - 1)) {
            add_machine(world, next);
            next += 1;
        }
    }
}

async fn fill_disks_until(world: &World, end: Duration) {
    while now() + Duration::from_secs(3) < end {
        sleep_ms(1000..4000).await;
        *world.short_disk.lock() = percent(40).then(|| (one_of(&world.machines()), one_of(&[5, 5, 13])));
        sleep_ms(100..1000).await;
        *world.short_disk.lock() = None;
    }
}

pub async fn strike_until(world: &Arc<World>, scenario: Scenario, end: Duration) {
    while now() < end {
        scenario.strike(world).await;
        sleep_ms(100..700).await;
        world.history.lock().check_commits();
        let mut leaders = (0..MACHINES_MAX).filter_map(|index| world.server(index)?.grantor.sequencer());
        assert!(leaders.all(|leader| leader.is_inventory_exact()), "the inventory differs from the catalog");
    }
}

pub async fn on_server<F: Future<Output = ()> + Send + 'static>(
    world: &World,
    index: usize,
    work: impl FnOnce(Arc<Cluster>) -> F,
) {
    let (work, (done, is_done)) = (work(world.cluster(index).expect("a lease")), tokio::sync::oneshot::channel());
    spawn(Host::Server(index), async move {
        work.await;
        let _ = done.send(());
    });
    timeout(RECOVERY_MAX, is_done).await.expect("a statement hangs without a fault").unwrap();
}

pub async fn eventually<T>(check: impl Fn() -> Result<T, String>) -> T {
    let end = now() + RECOVERY_MAX;
    loop {
        match check() {
            Ok(found) => return found,
            Err(problem) => assert!(now() < end, "{problem}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}
