//! How replicas are, for people: in a view, and for a statement that waits for a copy, a move or a drain.

use crate::sequencer::Sequencer;
use crate::sequencer::state::Group;
use catalog::{CatalogState, errors};
use cluster::admin::{ListedReplica, ReplicaGoal};
use cluster::errors::refused;
use cluster::status::ReplicaReport;
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::health::Backlog;
use proto::{Error, NodeName, Result};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A statement stops waiting for a copy that has failed so often.
const FAILURES_MAX: u32 = 5;

impl Sequencer {
    pub fn replica_status(&self, chunk: &ChunkDef, replica: &Replica) -> ListedReplica {
        let progress = self.replication.progress.lock().get(&replica.id).cloned();
        let progress = (!replica.is_in_sync()).then(|| progress.unwrap_or_default());
        let is_running = progress.as_ref().is_some_and(|progress| progress.is_running);
        let catalog = self.catalog();
        let state = match replica.state {
            ReplicaState::EMPTY if is_running => "copying",
            _ if self.nodes.link(&replica.node).is_ok_and(|link| link.is_damaged(replica.id)) => "damaged",
            _ if catalog.is_garbage(replica) => "damaged",
            ReplicaState::EMPTY => "empty",
            ReplicaState::Behind { .. } if is_running => "catching up",
            ReplicaState::Behind { .. } => "behind",
            _ if self.replication.diverged.lock().contains(&chunk.id) => "diverged",
            _ if chunk.is_leaving(replica) => "leaving",
            _ => "in sync",
        };
        let copied_bytes = progress.as_ref().map(|progress| progress.copied_bytes);
        let error = progress.and_then(|progress| Some(progress.error?.message));
        let hints_on =
            catalog.hints(chunk.id).filter(|hints| hints.complete(replica)).map(|hints| hints.place.node.clone());
        ListedReplica { state: state.to_owned(), node_up: self.node_up(&replica.node), copied_bytes, error, hints_on }
    }

    pub fn replica_report(&self) -> ReplicaReport {
        let (behind, longest) = self.note_behind();
        let mut report = ReplicaReport { behind, behind_seconds: longest.as_secs_f64(), ..ReplicaReport::default() };
        let inventory = self.inventory();
        let catalog = &inventory.catalog;
        for group in inventory.groups() {
            let (chunk, count) = (group.sample(), group.chunks().len());
            let factor = catalog.due_factor(inventory.table_of(chunk));
            let stored = chunk.in_sync().filter(|replica| !catalog.is_garbage(replica));
            let healthy = stored.filter(|replica| self.nodes.is_sound(replica)).count();
            let hinted = count * usize::from(catalog.hints(chunk.id).is_some());
            report.chunks += count;
            report.chunks_hinted += hinted;
            report.chunks_single_copy += (count - hinted) * usize::from(factor > 1 && chunk.in_sync().count() == 1);
            report.chunks_under_replicated += count * usize::from(healthy < factor);
            report.chunks_unavailable += count * usize::from(healthy == 0);
            if let Some(zone) = only_zone(catalog, chunk).filter(|_| factor > 1) {
                *report.chunks_in_one_zone.entry(zone.to_owned()).or_default() += count;
            }
        }
        report.chunks_diverged =
            self.replication.diverged.lock().iter().filter_map(|id| catalog.chunk_by_id(*id)).count();
        report.hint_bytes = self.replication.hints.bytes.load(Ordering::Relaxed);
        report
    }

    /// The node's replicas that are not in sync, except those of moves.
    pub fn backlog(&self, node: &NodeName) -> Backlog {
        let mut backlog = Backlog::default();
        for group in self.inventory().groups() {
            let (chunk, count) = (group.sample(), group.chunks().len() as u64);
            let has_source = || chunk.in_sync().any(|source| self.nodes.is_sound(source));
            match chunk.replica_on(node).filter(|own| !own.is_in_sync() && own.instead_of.is_none()) {
                Some(own) if own.state != ReplicaState::EMPTY && has_source() => backlog.behind += count,
                Some(_) => backlog.waiting += count,
                None => {}
            }
        }
        backlog
    }

    pub(super) fn note_behind(&self) -> (usize, Duration) {
        // While the inventory is locked, no batch begins by a newer catalog.
        self.replication.follow(&self.inventory().catalog, self.clock.elapsed())
    }

    /// # Errors
    /// Why it will not be reached for the time being.
    pub fn has_reached(&self, goal: &ReplicaGoal) -> Result<bool> {
        self.check()?;
        let catalog = self.catalog();
        match goal {
            ReplicaGoal::Removed(server) => self.has_removed(*server),
            ReplicaGoal::Settled(chunk) => self.has_settled(*chunk),
            ReplicaGoal::Voters(voters) => {
                let servers = catalog.servers();
                let stays = |number: &u64| servers.get(*number).is_some_and(|server| !server.is_leaving);
                if servers.chosen() != voters || !voters.iter().all(stays) {
                    return Err(errors::changed_meanwhile("the choice of voters"));
                }
                Ok(servers.voters() == *voters)
            }
            ReplicaGoal::Arrived(chunk, id) => {
                let found = catalog.chunk(*chunk).and_then(|chunk| Some((chunk, chunk.replica(*id)?)));
                let (chunk, replica) = found.ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
                if replica.is_in_sync() && replica.instead_of.is_none() {
                    return Ok(true);
                }
                let is_held_up = replica.instead_of.is_some_and(|old| catalog::is_second_copy(chunk, old));
                let needed = chunk.replicas.iter().filter(|other| other.id == *id || is_held_up && !other.is_in_sync());
                self.check_progress(chunk, &needed.map(|other| other.node.clone()).collect::<Vec<_>>()).map(|()| false)
            }
            ReplicaGoal::Drained(node) if !catalog.node(node)?.draining => {
                Err(errors::changed_meanwhile("the data node"))
            }
            ReplicaGoal::Drained(node) => {
                let Some(chunk) = self.chunk_left_on(&catalog, node) else {
                    return Ok(true);
                };
                let Some(table) = catalog.table_by_id(chunk.table) else { return Ok(false) };
                let placement = catalog.placement(table);
                if placement.nodes.iter().filter(|node| self.node_up(node)).count() < placement.factor {
                    return Err(stalled("too few of the other data nodes are available"));
                }
                self.check_progress(&chunk, &[]).map(|()| false)
            }
        }
    }

    /// A chunk that keeps the node from being empty. Hints count while they can be read, because they may be the last copy.
    pub fn chunk_left_on(&self, catalog: &CatalogState, node: &NodeName) -> Option<Arc<ChunkDef>> {
        let hinted = catalog.hinted_on(node).next().filter(|_| self.node_up(node));
        let inventory = self.inventory();
        let held = inventory.groups_where(|chunk| chunk.replica_on(node).is_some()).map(Group::sample);
        held.min_by_key(|chunk| chunk.id).or(hinted).cloned()
    }

    fn check_progress(&self, chunk: &ChunkDef, needed: &[NodeName]) -> Result<()> {
        if let Some(node) = needed.iter().find(|node| !self.node_up(node)) {
            return Err(stalled(&format!("data node \"{node}\" is not available")));
        }
        if !chunk.in_sync().any(|replica| self.nodes.is_sound(replica)) {
            return Err(stalled(&format!("no replica of chunk {} can be read", chunk.id)));
        }
        let progress = self.replication.progress.lock();
        let mut tries = chunk.replicas.iter().filter_map(|replica| progress.get(&replica.id));
        let failed = tries.find_map(|progress| progress.error.as_ref().filter(|_| progress.failures >= FAILURES_MAX));
        failed.map_or(Ok(()), |error| Err(stalled(&error.message)))
    }

    /// # Errors
    /// Why the server cannot leave for the time being.
    fn has_removed(&self, number: u64) -> Result<bool> {
        let catalog = self.catalog();
        let Some(server) = catalog.servers().get(number) else { return Ok(true) };
        if !server.is_leaving {
            return Err(errors::changed_meanwhile("the server"));
        }
        for node in &server.nodes {
            let drained = self.has_reached(&ReplicaGoal::Drained(node.clone()));
            // It may have been dropped just now.
            if self.catalog().node(node).is_ok() {
                drained?;
            }
        }
        let mut others = self.member_reports();
        others.retain(|other| !other.is_leaving);
        let is_stuck = others.iter().all(|other| other.is_voter)
            && 2 * others.iter().filter(|other| other.up).count() <= others.len();
        if server.is_voter && is_stuck {
            return Err(refused(format!(
                "server {number} cannot leave now, because no majority of the other voters is up"
            ))
            .hint("It leaves by itself when they are back, or when those that are down have been removed."));
        }
        Ok(false)
    }
}

/// The zone that has all copies of the chunk's new commits, if there are several copies.
fn only_zone<'a>(catalog: &'a CatalogState, chunk: &ChunkDef) -> Option<&'a str> {
    let nodes = chunk.nodes().chain(catalog.hints(chunk.id).map(|hints| &hints.place.node));
    let zones = nodes.map(|node| catalog.servers().zone_of(node)).collect::<Vec<_>>();
    if zones.len() > 1 && zones.iter().all(|zone| *zone == zones[0]) { zones[0] } else { None }
}

fn stalled(reason: &str) -> Error {
    refused(format!("the copy cannot go on now: {reason}"))
        .hint("It goes on by itself when it can. See seriatim_information.replicas.")
}
