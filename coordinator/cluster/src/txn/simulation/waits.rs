//! How a block waits that was refused for another transaction's keys, as `txn::locks::Waiter` does it: it is sent again when
//! that one has ended.

use super::app::{Happening, Transactions};
use super::client::ClientSteps;
use super::leader::LeaderSteps;
use crate::txn::injected::InSimulation;
use crate::txn::locks::core::Ticket;
use crate::txn::locks::{Mode, Object, Owner, Term, Wanted};
use consensus::simulation::world::World;
use proto::{Error, NodeName, Reaction, Result, SqlState, TxnId};

const AGAIN_MS: u64 = 50;
const REFUSALS_MAX: u32 = 40;

/// `World` belongs to another crate, so this file's steps are a trait.
pub(super) trait Waits {
    /// # Errors
    /// Of a deadlock; the refusal, when it stays although nobody knows the other transaction.
    fn wait(&mut self, member: usize, txn: TxnId, node: &NodeName, refusal: Error) -> Result<()>;

    /// Its blocks that wait will not be sent any more.
    fn give_up_waiting(&mut self, member: usize, txn: TxnId);

    /// What they waited for has ended.
    fn wake(&mut self, member: usize, tickets: Vec<Ticket>);

    /// Unless it was given up.
    fn send_again(&mut self, member: usize, txn: TxnId, node: &NodeName);
}

impl Waits for World<Transactions> {
    fn wait(&mut self, member: usize, txn: TxnId, node: &NodeName, refusal: Error) -> Result<()> {
        let blocker = *refusal.blocked_by().expect("it was refused for somebody");
        let leader = self.app.leaders[member].as_mut().expect("it was answered");
        if blocker.epoch != leader.epoch || !leader.locks.is_open(blocker.number) {
            // Its node is still to be told how it ended.
            let open = self.open(member, txn);
            open.refusals += 1;
            if open.refusals > REFUSALS_MAX {
                return Err(refusal);
            }
            self.after_app(AGAIN_MS, Happening::Again { member, txn, node: node.clone() });
            return Ok(());
        }
        let (object, term) = (Object::Transaction(blocker.number), Term::Transaction(blocker.number));
        match leader.locks.wait(&Wanted { owner: Owner(txn.number), object, mode: Mode::Share, term }) {
            Ok(ticket) => {
                leader.asleep.insert(ticket, (txn, node.clone()));
                self.app.counts.count("waited for another transaction");
                Ok(())
            }
            Err(_) => {
                self.app.counts.count("deadlock");
                Err(Error::new(SqlState::DEADLOCK_DETECTED, "deadlock detected").reaction(Reaction::Abort))
            }
        }
    }

    fn give_up_waiting(&mut self, member: usize, txn: TxnId) {
        let leader = self.app.leaders[member].as_mut().expect("it was answered");
        let asleep = leader.asleep.extract_if(.., |_, (other, _)| *other == txn).collect::<Vec<_>>();
        for (ticket, (_, node)) in asleep {
            self.leader(member).expect("it was answered").locks.leave(ticket);
            self.open(member, txn).under_way.remove(&node);
        }
    }

    fn wake(&mut self, member: usize, tickets: Vec<Ticket>) {
        if self.app.injected(InSimulation::LeaveAsleep) {
            return;
        }
        for ticket in tickets {
            let Some(leader) = self.leader(member) else { return };
            leader.locks.leave(ticket);
            if let Some((txn, node)) = leader.asleep.remove(&ticket) {
                self.send_again(member, txn, &node);
            }
        }
    }

    fn send_again(&mut self, member: usize, txn: TxnId, node: &NodeName) {
        let open = self.leader(member).and_then(|leader| leader.open.get(&txn));
        if open.is_some_and(|open| open.under_way.contains_key(node)) {
            self.transmit(member, txn, node);
        }
    }
}
