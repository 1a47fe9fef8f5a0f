//! The calls of an operator: moves, removals of servers, choices of voters, retention and reads of the past. None waits for its
//! goal; `recovery` checks that all goals are reached.

use crate::executor::{Host, Simulated, between, now, one_of, percent, true_time_us};
use crate::model::{Observation, Scope};
use crate::session::Session;
use crate::tables::UPDATED;
use crate::updates;
use catalog::{CatalogChange, ReplicaChange, ServerChange};
use gateway::Cluster;
use proto::{Clock, Error, Result, SqlState};
use std::sync::Arc;
use std::time::Duration;

/// Clocks that differ by more disagree.
const OFFSET_MAX_US: i64 = 60_000_000;
/// For so long a leader may go by a node's last report.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

pub async fn move_chunk(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let mut txn = session.begin(cluster).await?;
    let (catalog, mut moves) = (Arc::clone(txn.catalog()), Vec::new());
    for table in catalog.tables() {
        let (chunks, nodes) = (catalog.chunks(table.id), catalog.placement(table).nodes);
        for chunk in chunks.iter() {
            moves
                .extend(nodes.iter().filter(|node| chunk.replica_on(node).is_none()).map(|node| (chunk, node.clone())));
        }
    }
    if moves.is_empty() {
        return Ok(());
    }
    let (chunk, node) = one_of(&moves);
    let instead_of = Some(one_of(&chunk.replicas).id);
    txn.change(ReplicaChange::Add { node, instead_of }.of(chunk, cluster.new_replica_id()))?;
    session.commit(txn).await.map(|_| session.world.count("move"))
}

pub async fn change_servers(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let mut txn = session.begin(cluster).await?;
    let [mut staying, leaving] = [false, true].map(|is_leaving| {
        let servers = txn.catalog().servers().all().filter(|server| server.is_leaving == is_leaving);
        servers.map(|server| server.number).collect::<Vec<_>>()
    });
    let (change, event) = if !leaving.is_empty() && percent(15) {
        (ServerChange::SetLeaving { number: one_of(&leaving), is_leaving: false }, "removal called off")
    } else if staying.len() <= 3 {
        return Ok(());
    } else if percent(35) {
        staying.retain(|number| session.world.known_numbers.lock().contains(number));
        (ServerChange::SetLeaving { number: one_of(&staying), is_leaving: true }, "removal begun")
    } else {
        let count = if staying.len() >= 5 && percent(50) { 5 } else { 3 };
        while staying.len() > count {
            staying.remove(between(0..staying.len() as u64) as usize);
        }
        (ServerChange::ChooseVoters(staying), "voters chosen")
    };
    tracing::info!(?change, "the operator changes the servers");
    txn.change(CatalogChange::Server(change))?;
    session.commit(txn).await.map(|_| session.world.count(event))
}

/// Asks what retention asks before it drops chunks by their age.
pub fn check_retention(session: &Session, cluster: &Cluster) {
    let now_us = Simulated(Host::Server(session.server)).now_us();
    if now_us - true_time_us(now()) > OFFSET_MAX_US {
        assert!(cluster.check_clock(now_us).is_err(), "retention goes by a clock that is far ahead");
        session.world.count("retention refused for a wrong clock");
    }
}

/// Reads a table as of a moment that the history must still have.
pub async fn read_past(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let (world, table, mut txn) = (&session.world, one_of(&UPDATED), session.begin(cluster).await?);
    let moment = now().saturating_sub(Duration::from_millis(between(0..2000)));
    let check_refusal = |error: &Error| {
        if error.code != SqlState::SNAPSHOT_TOO_OLD {
            return;
        }
        if world.last_shortage.lock().is_some_and(|reported| moment < reported + REPORT_AGE_MAX) {
            return world.count("past given up for a short disk");
        }
        let is_kept = now() < moment + world.options.history / 2 && world.history.lock().had_commits_by(moment);
        assert!(!is_kept, "the history has lost {moment:?}: {error:?}");
    };
    txn.go_back(Some(true_time_us(moment))).inspect_err(check_refusal)?;
    let snapshot = txn.snapshot().seq();
    world.history.lock().check_moment(moment, snapshot, cluster.epoch());
    if txn.catalog().table_by_id(table).is_some() {
        let rows = updates::read(&mut txn, table).await.inspect_err(check_refusal)?;
        world.model.lock().observations.push(Observation::new(txn.catalog(), snapshot, Scope::Table(table), rows));
        world.count("read of the past");
    }
    Ok(())
}
