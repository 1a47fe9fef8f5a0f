//! A server without its data node: the coordinator, its leases and its sessions, wired as the binary wires them.

use crate::executor::{Host, Simulated, between, now, percent, sleep, sleep_ms, spawn, until};
use crate::network::Trouble;
use crate::peers::{Lines, address_of};
use crate::session::Session;
use crate::workload::Activity;
use crate::world::{Server, Stage, World};
use crate::{appends, backup, node, operator, purges, slots, tiers, updates};
use catalog::node_of_member;
use cluster::admin::DEFAULT_NODE_PORT;
use cluster::runtime::timeout;
use consensus::stepped::{Steps, without_threads};
use gateway::Cluster;
use leader::lease::{Grantor, HeldLease, Leases};
use leader::membership::{Coordinator, Group, JoinRequest, Peers, Seat, ServerIdentity, ServerSeat};
use leader::sequencer::Sequencer;
use parking_lot::Mutex;
use proto::health::DiskHealth;
use proto::{CommitSeq, Result};
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Starts a process, unless its machine has been removed.
pub fn start(world: &Arc<World>, host: Host) {
    let world = Arc::clone(world);
    match host {
        Host::Node(index) if world.machines().contains(&index) => node::start(&world, index),
        Host::Server(index) if world.machines().contains(&index) => spawn(host, async move {
            let Err(error) = run(&world, index).await;
            if error.message.contains("was removed") {
                switch_off(world, index);
            } else {
                world.check_disk_has_failed(host, &error);
            }
        }),
        _ => {}
    }
}

/// A removed machine never comes back, and its disks are gone.
fn switch_off(world: Arc<World>, index: usize) {
    spawn(Host::Outside, async move {
        world.machines.lock().retain(|other| *other != index);
        Host::of_machine(index).into_iter().for_each(|host| world.kill(host, true));
        world.count("server removed");
    });
}

/// The main task of the process.
async fn run(world: &Arc<World>, index: usize) -> Result<Infallible> {
    let host = Host::Server(index);
    let lines = Arc::new(Lines { world: Arc::clone(world), from: host });
    let peers = Arc::new(Peers::new(Lines::clone(&lines)));
    let seat = find_seat(&lines, index, Arc::clone(&peers)).await?;
    let (coordinator, steps) = without_threads(|| {
        let (disk, dir, own) = (Arc::new(world.disk(host)), Path::new("/coordinator"), Arc::new(Simulated(host)));
        Coordinator::open(disk, own.clone(), own, dir, seat, lines.clone(), world.options.clone())
    });
    let coordinator = Arc::new(coordinator?);
    let (grantor, mut leases) =
        (Grantor::new(Arc::clone(&coordinator)), Leases::new(Arc::clone(&coordinator), lines.clone()));
    let server = Arc::new(Server { coordinator: Arc::clone(&coordinator), grantor, cluster: Mutex::default() });
    world.servers.lock()[index] = Arc::downgrade(&server);
    spawn(host, run_raft(Arc::clone(world), Mutex::new(steps.unwrap())));
    spawn(host, Arc::clone(&coordinator).watch_health(DiskHealth::default, CancellationToken::new()));
    spawn(host, announce(Arc::clone(&coordinator), lines, index));
    spawn(host, async move { peers.run(coordinator, CancellationToken::new()).await });
    for (number, activity) in world.workload.activities().iter().enumerate() {
        spawn(host, run_session(Session::new(world, index, number), *activity));
    }
    loop {
        let HeldLease { cluster, sequencer } = leases.renew().await?;
        world.count("lease");
        match &sequencer {
            Some(sequencer) => lead(world, host, &server, &cluster, sequencer).await,
            None => *server.cluster.lock() = Arc::downgrade(&cluster),
        }
    }
}

/// A server that is no founder joins the cluster first.
async fn find_seat(lines: &Lines, index: usize, outbox: Arc<Peers>) -> Result<Seat> {
    let (world, address, member) = (&lines.world, address_of(index), index as u64 + 1);
    let founders_count = world.workload.founders_count();
    let mut identity = ServerIdentity::read(Arc::new(world.disk(lines.from)), Path::new("/"))?;
    let (mut seeds, mut addresses) = (Vec::new(), Default::default());
    let group = if index < founders_count {
        addresses = (1..).zip((0..founders_count).map(address_of)).collect();
        Group { member, voters: (1..=founders_count as u64).collect() }
    } else {
        seeds.extend((0..index).map(address_of));
        if identity.is_new()? {
            let (incarnation, timeout) = (between(1..u64::MAX), Duration::from_mins(1));
            identity
                .join(JoinRequest { seeds: &seeds, address: &address, has_data: true, incarnation, timeout }, lines)
                .await?;
            world.count("server joined");
        }
        identity.group()
    };
    assert_eq!(group.member, member, "a server has joined twice, or got another one's number");
    world.known_numbers.lock().insert(member);
    let zone = world.workload.zone_of(index).map(|zone| zone.to_string());
    let server =
        ServerSeat { identity, address, zone, seeds, nodes: vec![(node_of_member(member), DEFAULT_NODE_PORT)] };
    Ok(Seat { group, outbox, addresses, server: (!world.has_separate_nodes).then_some(server) })
}

async fn announce(coordinator: Arc<Coordinator>, lines: Arc<Lines>, index: usize) {
    coordinator.announce_until_removed(&*lines).await;
    switch_off(Arc::clone(&lines.world), index);
}

/// Returns when the leadership has ended.
async fn lead(world: &World, host: Host, server: &Server, cluster: &Arc<Cluster>, sequencer: &Arc<Sequencer>) {
    let (coordinator, over) = (&server.coordinator, CancellationToken::new());
    while coordinator.prepare_servers(sequencer).await.is_err() {
        if cluster.has_ended() {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    world.count(if world.leader().is_some() { "leader beside a deposed one" } else { "leader" });
    server.grantor.open(sequencer);
    *server.cluster.lock() = Arc::downgrade(cluster);
    spawn(host, Arc::clone(coordinator).keep_servers(Arc::clone(sequencer), over.clone()));
    let mut voters = coordinator.voters();
    while timeout(Duration::from_millis(100), cluster.ended()).await.is_err() {
        if std::mem::replace(&mut voters, coordinator.voters()) != voters {
            world.count("change of voters");
            world.note_critical_step(host);
        }
        let catalog = cluster.catalog();
        assert!(!voters.iter().any(|voter| catalog.servers().was_removed(*voter)), "a removed server still votes");
    }
    over.cancel();
}

async fn run_raft(world: Arc<World>, steps: Mutex<Box<dyn Steps>>) {
    loop {
        let _ = timeout(world.options.raft_tick / 2, until(|| steps.lock().is_due())).await;
        sleep_ms(if world.network.has(Trouble::SlowLogs) { 20..120 } else { 0..2 }).await;
        steps.lock().watch();
        if !steps.lock().round() {
            return;
        }
    }
}

async fn run_session(session: Session, activity: Activity) {
    let (session, world, mut refreshed) = (&session, &session.world, CommitSeq::ZERO);
    // A run with many sessions is to cost no more than others.
    let share_percent = 250 / world.workload.activities().len() as u64;
    while world.stage() < Stage::Settling {
        // Clients come in bursts, so that few transactions are enough to meet each other.
        let rest_ms = 250 - now().as_millis() as u64 % 250;
        sleep_ms(rest_ms..rest_ms + 25).await;
        let cluster = world.cluster(session.server).filter(|_| world.has_faults() && percent(share_percent));
        let Some(cluster) = &cluster else { continue };
        let outcome = match activity {
            Activity::Append => appends::run(session, cluster, &mut refreshed).await,
            Activity::AppendAsynchronously => appends::run_asynchronous(session, cluster, &mut refreshed).await,
            Activity::Update => updates::run(session, cluster, 0).await,
            Activity::Define if percent(40) => updates::run(session, cluster, 50).await,
            Activity::Move if percent(25) => operator::move_chunk(session, cluster).await,
            Activity::ChangeServers if percent(10) => operator::change_servers(session, cluster).await,
            Activity::BackUp if percent(10) => backup::run(session, cluster).await,
            Activity::UseClock => {
                operator::check_retention(session, cluster);
                operator::read_past(session, cluster).await
            }
            Activity::ReadPast => operator::read_past(session, cluster).await,
            Activity::Tier => tiers::run(session, cluster).await,
            Activity::Follow => slots::run(session, cluster).await,
            Activity::Vacuum if percent(25) => purges::vacuum_full(session, cluster).await,
            Activity::Vacuum | Activity::Define | Activity::Move | Activity::ChangeServers | Activity::BackUp => Ok(()),
        };
        if let Err(error) = outcome {
            session.note_error(&error);
        }
    }
}
