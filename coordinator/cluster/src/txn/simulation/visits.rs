//! A leader and its nodes: it looks after those that are up, and brings up those that are not, as `txn::handshake` does.

use super::app::{Happening, Transactions};
use super::calls::{Asked, CallSteps, Purpose};
use super::leader::LeaderSteps;
use super::ledger::CLUSTER;
use super::node::Request;
use crate::txn::handshake::core as handshake;
use crate::txn::handshake::core::{Action, Recovery, check_identity, never_decided, overdue};
use crate::txn::injected::InSimulation;
use crate::txn::owed::Running;
use consensus::simulation::world::World;
use proto::{CommitMode, NodeName, NodeStatus};
use std::sync::Arc;

const WATCH_MS: u64 = 300;

/// `World` belongs to another crate, so this file's steps are a trait.
pub(super) trait Visits {
    fn watch(&mut self, member: usize, epoch: u64);

    fn checked(&mut self, member: usize, node: &NodeName);

    /// As `Cluster::resend_decisions`.
    fn resend_decisions(&mut self, member: usize, node: &NodeName, before: &Running, status: &NodeStatus);

    /// As `Cluster::bring_up`, from here on.
    fn greet(&mut self, member: usize, node: &NodeName, before: Running, status: &NodeStatus);

    fn begin_recovery(&mut self, member: usize, node: &NodeName, before: &Running, status: &NodeStatus);

    fn recover(&mut self, member: usize, node: &NodeName, input: handshake::Input);

    fn act(&mut self, member: usize, node: &NodeName, action: Action);
}

impl Visits for World<Transactions> {
    fn watch(&mut self, member: usize, epoch: u64) {
        let Some(leader) = self.leader(member).filter(|leader| leader.epoch == epoch) else { return };
        let nodes = leader.catalog.nodes().cloned().collect::<Vec<_>>();
        for def in nodes {
            let Some(leader) = self.leader(member) else { return };
            let link = leader.links.entry(def.name.clone()).or_default();
            if !def.available {
                link.up = false;
            }
            if link.checked || !def.available {
                continue;
            }
            link.checked = true;
            let (up, before) = (link.up, leader.running.clone());
            let purpose = if up { Purpose::Hello { before } } else { Purpose::Greet { before } };
            self.call(member, &def.name, up, Request::Hello, purpose);
        }
        self.finish_commits(member);
        self.after_app(WATCH_MS, Happening::Watch { member, epoch });
    }

    fn checked(&mut self, member: usize, node: &NodeName) {
        let leader = self.app.leaders[member].as_mut().expect("it looked");
        let link = leader.links.entry(node.clone()).or_default();
        (link.checked, link.recovery) = (false, None);
    }

    fn resend_decisions(&mut self, member: usize, node: &NodeName, before: &Running, status: &NodeStatus) {
        let bugs = self.app.bugs;
        let leader = self.app.leaders[member].as_mut().expect("it looked");
        let strays = never_decided(status, before, (CLUSTER, leader.epoch), &leader.owed, bugs);
        let owed = leader.owed.aborts_of(node);
        let pushed = overdue(leader.owed.commits_of(node), leader.epoch, &leader.running);
        for txn in strays {
            self.app.counts.count("in doubt at a node that is up");
            self.call(member, node, true, Request::Abort(txn), Purpose::Stray);
        }
        for txn in owed {
            self.call(member, node, true, Request::Abort(txn), Purpose::OwedAbort(txn));
        }
        for (txn, seq) in pushed {
            self.call(member, node, true, Request::Commit(txn, seq, CommitMode::Prepared), Purpose::Push(txn));
        }
        self.checked(member, node);
    }

    fn greet(&mut self, member: usize, node: &NodeName, before: Running, status: &NodeStatus) {
        let leader = self.app.leaders[member].as_mut().expect("it looked");
        let epoch = leader.epoch;
        let def = Arc::clone(leader.catalog.node(node).expect("nodes are not removed"));
        if check_identity(&def, status, (CLUSTER, epoch)).is_err() {
            self.app.counts.count("node follows a newer coordinator");
            return self.checked(member, node);
        }
        self.call(member, node, false, Request::Fence { epoch }, Purpose::Fence { before });
    }

    fn begin_recovery(&mut self, member: usize, node: &NodeName, before: &Running, status: &NodeStatus) {
        let (bugs, reuse) = (self.app.bugs, self.app.injected(InSimulation::ReuseSequences));
        let leader = self.app.leaders[member].as_mut().expect("it looked");
        if !reuse {
            leader.sequence.raise_to(status.commit_seq_max);
        }
        let mut recovery = Recovery::begin(node, (CLUSTER, leader.epoch), status, before, bugs);
        let action = recovery.start(&mut leader.owed);
        leader.links.entry(node.clone()).or_default().recovery = Some(recovery);
        self.act(member, node, action);
    }

    fn recover(&mut self, member: usize, node: &NodeName, input: handshake::Input) {
        let leader = self.app.leaders[member].as_mut().expect("it asked");
        let link = leader.links.entry(node.clone()).or_default();
        let action = link.recovery.as_mut().expect("it is under way").step(input, &mut leader.owed);
        self.act(member, node, action);
    }

    fn act(&mut self, member: usize, node: &NodeName, action: Action) {
        self.note(format_args!("{member} to {node}: {action:?}"));
        let (request, asked) = match action {
            Action::Abort(txn) => {
                self.app.counts.count("aborted by a handshake");
                (Request::Abort(txn), Asked::Abort)
            }
            Action::Ask(txn) => (Request::Outcome(txn), Asked::Outcome),
            Action::Commit(txn, seq) => {
                self.app.counts.count("decision told by a handshake");
                (Request::Commit(txn, seq, CommitMode::Prepared), Asked::Commit)
            }
            Action::Up => {
                self.app.counts.count("node came up");
                let leader = self.app.leaders[member].as_mut().expect("it looked");
                let link = leader.links.entry(node.clone()).or_default();
                link.up = true;
                link.generation += 1;
                for txn in leader.owed.aborts_of(node) {
                    self.call(member, node, true, Request::Abort(txn), Purpose::OwedAbort(txn));
                }
                return self.checked(member, node);
            }
            Action::Stay(_) => return self.checked(member, node),
        };
        self.call(member, node, false, request, Purpose::Recover(asked));
    }
}
