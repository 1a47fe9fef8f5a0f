//! Who holds and who waits for what. Decides, without waiting itself.

#[cfg(test)]
mod tests;

use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use std::collections::{BTreeMap, BTreeSet, HashMap};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub owner: Owner,
    pub mode: Mode,
    pub term: Term,
    /// How often it was asked for.
    count: u32,
}

/// In the order in which they came.
pub type Ticket = u64;

/// Why somebody waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Exclusion,
    /// The lock only makes its users take turns, so two may have it if they would otherwise deadlock.
    Fairness,
}

#[derive(Debug)]
struct Waiting {
    wanted: Wanted,
    need: Need,
    /// It waits only for those whom it cannot pass.
    overtakes: bool,
}

#[derive(Debug, Default)]
pub struct Core {
    held: BTreeMap<Object, Vec<Held>>,
    /// Who holds what, so that it is found when one ends.
    owned: BTreeSet<(Owner, Object)>,
    held_count: usize,
    waiting: BTreeMap<Ticket, Waiting>,
    /// Open transactions: whose they are, and when they last gave up rows.
    open: HashMap<u64, (Owner, u64)>,
    /// Counts tickets, and the times at which rows were given up.
    clock: u64,
}

impl Core {
    pub fn begin(&mut self, txn: u64, owner: Owner) {
        self.open.insert(txn, (owner, 0));
    }

    /// Who waited for the transaction.
    pub fn end(&mut self, txn: u64) -> Vec<Ticket> {
        self.open.remove(&txn);
        self.waiting_for(&Object::Transaction(txn))
    }

    /// The transaction went back to a savepoint: who waits for it is to look again.
    pub fn give_up_rows(&mut self, txn: u64) -> Vec<Ticket> {
        self.clock += 1;
        let now = self.clock;
        if let Some((_, at)) = self.open.get_mut(&txn) {
            *at = now;
        }
        self.waiting_for(&Object::Transaction(txn))
    }

    pub fn is_open(&self, txn: u64) -> bool {
        self.open.contains_key(&txn)
    }

    pub fn now(&self) -> u64 {
        self.clock
    }

    /// Whether a transaction still stands in the way of one that was refused rows after `since`.
    pub fn blocks(&self, txn: u64, since: u64) -> bool {
        self.open.get(&txn).is_some_and(|(_, gave_up)| *gave_up <= since)
    }

    /// The transactions of others that hold the object in a mode that excludes the wanted one.
    pub fn conflicting_transactions(&self, wanted: &Wanted) -> Vec<u64> {
        self.conflicting(wanted)
            .filter_map(|held| if let Term::Transaction(txn) = held.term { Some(txn) } else { None })
            .collect()
    }

    pub fn held_count(&self) -> usize {
        self.held_count
    }

    /// Takes the lock, if nobody stands in the way.
    pub fn take(&mut self, wanted: &Wanted) -> bool {
        let free = self.blockers(wanted, Ticket::MAX).is_empty();
        if free {
            self.grant(wanted);
        }
        free
    }

    fn grant(&mut self, wanted: &Wanted) {
        let Wanted { owner, object, mode, term } = wanted;
        let held = self.held.entry(object.clone()).or_default();
        let same = held.iter_mut().find(|held| (held.owner, held.mode, held.term) == (*owner, *mode, *term));
        match same {
            Some(held) => held.count += 1,
            None => {
                held.push(Held { owner: *owner, mode: *mode, term: *term, count: 1 });
                self.held_count += 1;
                self.owned.insert((*owner, object.clone()));
            }
        }
    }

    /// After a lock on the object was given back.
    fn forget(&mut self, owner: Owner, object: &Object) {
        let held = self.held.get(object).map_or(&[][..], Vec::as_slice);
        if !held.iter().any(|held| held.owner == owner) {
            self.owned.remove(&(owner, object.clone()));
        }
        if held.is_empty() {
            self.held.remove(object);
        }
    }

    /// Queues up. [`Core::reorder`] must follow.
    ///
    /// # Errors
    /// Those who would wait for each other in any order of the queues: the first waits for the second, and so on.
    pub fn wait(&mut self, wanted: &Wanted, need: Need) -> Result<Ticket, Vec<Owner>> {
        self.clock += 1;
        self.waiting.insert(self.clock, Waiting { wanted: wanted.clone(), need, overtakes: false });
        let Some(cycle) = self.cycle(self.clock, Core::impassable) else { return Ok(self.clock) };
        self.waiting.remove(&self.clock);
        Err(cycle)
    }

    /// Breaks the cycles that the new ticket has closed, by letting one waiter of each overtake. Returns those who got their locks.
    pub fn reorder(&mut self, ticket: Ticket) -> Vec<Ticket> {
        let mut admitted = Vec::new();
        while let Some(cycle) = self.cycle(ticket, Core::blockers) {
            let can_pass = |(ticket, Waiting { wanted, .. }): &(&Ticket, &Waiting)| {
                let at = cycle.iter().position(|owner| *owner == wanted.owner);
                at.map(|at| &cycle[(at + 1) % cycle.len()]).is_some_and(|next| {
                    self.blockers(wanted, **ticket).contains(next) && !self.impassable(wanted, **ticket).contains(next)
                })
            };
            let Some((&oldest, waiting)) = self.waiting.iter().find(can_pass) else { break };
            proto::mark!("retry: a waiter overtakes to avoid a deadlock");
            let object = waiting.wanted.object.clone();
            self.waiting.entry(oldest).and_modify(|waiting| waiting.overtakes = true);
            admitted.extend(self.admit(&object));
        }
        admitted
    }

    /// Whether the ticket is still in the queue.
    pub fn is_waiting(&self, ticket: Ticket) -> bool {
        self.waiting.contains_key(&ticket)
    }

    /// Takes it out of the queue. Who stood behind it may go on.
    pub fn leave(&mut self, ticket: Ticket) -> Vec<Ticket> {
        self.waiting.remove(&ticket).map_or_else(Vec::new, |waiting| self.admit(&waiting.wanted.object))
    }

    /// Gives one back. `None`: it is not held; else who got theirs by it.
    pub fn release(&mut self, owner: Owner, object: &Object, mode: Mode, term: Term) -> Option<Vec<Ticket>> {
        let all = self.held.get_mut(object)?;
        let at = all.iter().position(|held| (held.owner, held.mode, held.term) == (owner, mode, term))?;
        all[at].count -= 1;
        if all[at].count > 0 {
            return Some(Vec::new());
        }
        all.swap_remove(at);
        self.held_count -= 1;
        self.forget(owner, object);
        Some(self.admit(object))
    }

    /// The owner's locks of one term are held for another from now on.
    pub fn change_term(&mut self, owner: Owner, from: Term, to: Term) {
        let owned = self.owned.range((owner, Object::Transaction(0))..).take_while(|(other, _)| *other == owner);
        for (_, object) in owned {
            let held = self.held.get_mut(object).expect("what is owned is held");
            held.iter_mut().filter(|held| held.owner == owner && held.term == from).for_each(|held| held.term = to);
        }
    }

    /// Gives back all that were taken for the term.
    pub fn release_all(&mut self, owner: Owner, term: Term) -> Vec<Ticket> {
        let owned = self.owned.range((owner, Object::Transaction(0))..).take_while(|(other, _)| *other == owner);
        let objects = owned.map(|(_, object)| object.clone()).collect::<Vec<_>>();
        let mut admitted = Vec::new();
        for object in objects {
            let held = self.held.get_mut(&object).expect("what is owned is held");
            let before = held.len();
            held.retain(|held| held.owner != owner || held.term != term);
            self.held_count -= before - held.len();
            self.forget(owner, &object);
            admitted.extend(self.admit(&object));
        }
        admitted
    }

    /// Gives the object to those whose turn it is; their tickets are used up. Nobody takes over a transaction.
    fn admit(&mut self, object: &Object) -> Vec<Ticket> {
        let mut admitted = Vec::new();
        if matches!(object, Object::Transaction(_)) {
            return admitted;
        }
        for ticket in self.waiting_for(object) {
            let wanted = self.waiting[&ticket].wanted.clone();
            if self.blockers(&wanted, ticket).is_empty() {
                self.waiting.remove(&ticket);
                self.grant(&wanted);
                admitted.push(ticket);
            }
        }
        admitted
    }

    fn queue(&self) -> impl Iterator<Item = (&Ticket, &Wanted)> {
        self.waiting.iter().map(|(ticket, waiting)| (ticket, &waiting.wanted))
    }

    fn waiting_for(&self, object: &Object) -> Vec<Ticket> {
        self.queue().filter(|(_, wanted)| wanted.object == *object).map(|(ticket, _)| *ticket).collect()
    }

    /// Whom the lock must wait for: those who hold it otherwise, and those who came before. Who holds the object already
    /// does not stand in line for more of it.
    fn blockers(&self, wanted: &Wanted, ticket: Ticket) -> BTreeSet<Owner> {
        if matches!(wanted.object, Object::Transaction(_)) || self.waiting.get(&ticket).is_some_and(|own| own.overtakes)
        {
            return self.impassable(wanted, ticket);
        }
        let held = self.held.get(&wanted.object).map_or(&[][..], Vec::as_slice);
        let in_line = !held.iter().any(|held| held.owner == wanted.owner);
        let before = self.waiting.range(..ticket).map(|(_, other)| &other.wanted);
        let before = before.filter(|other| in_line && other.object == wanted.object);
        let others =
            held.iter().map(|held| (held.owner, held.mode)).chain(before.map(|other| (other.owner, other.mode)));
        let others = others.filter(|(owner, mode)| *owner != wanted.owner && wanted.mode.conflicts(*mode));
        others.map(|(owner, _)| owner).collect()
    }

    /// The blockers that no order of the queue avoids.
    fn impassable(&self, wanted: &Wanted, ticket: Ticket) -> BTreeSet<Owner> {
        if let Object::Transaction(txn) = &wanted.object {
            // A waiter that has been woken up keeps its ticket until it runs.
            let holder = self.open.get(txn).filter(|(_, gave_up)| *gave_up < ticket);
            return holder.map(|(owner, _)| *owner).into_iter().collect();
        }
        if self.waiting.get(&ticket).is_some_and(|own| own.need == Need::Fairness) {
            return BTreeSet::new();
        }
        self.conflicting(wanted).map(|held| held.owner).collect()
    }

    fn conflicting(&self, wanted: &Wanted) -> impl Iterator<Item = &Held> {
        let held = self.held.get(&wanted.object).into_iter().flatten();
        held.filter(|held| held.owner != wanted.owner && held.mode.conflicts(wanted.mode))
    }

    /// The way through the wait-for graph along which the ticket's owner would wait for itself.
    fn cycle(&self, ticket: Ticket, edges: fn(&Core, &Wanted, Ticket) -> BTreeSet<Owner>) -> Option<Vec<Owner>> {
        let wanted = &self.waiting.get(&ticket)?.wanted;
        let mut from: BTreeMap<Owner, Owner> = BTreeMap::new();
        let mut next = edges(self, wanted, ticket).into_iter().map(|owner| (owner, wanted.owner)).collect::<Vec<_>>();
        while let Some((owner, before)) = next.pop() {
            if owner == wanted.owner {
                let mut cycle = vec![before];
                while cycle[cycle.len() - 1] != owner {
                    cycle.push(from[&cycle[cycle.len() - 1]]);
                }
                cycle.reverse();
                return Some(cycle);
            }
            if from.contains_key(&owner) {
                continue;
            }
            from.insert(owner, before);
            for (ticket, other) in self.queue().filter(|(_, other)| other.owner == owner) {
                next.extend(edges(self, other, *ticket).into_iter().map(|blocker| (blocker, owner)));
            }
        }
        None
    }

    pub fn owner_of(&self, txn: u64) -> Option<Owner> {
        self.open.get(&txn).map(|(owner, _)| *owner)
    }

    pub fn awaited(&self) -> Vec<Wanted> {
        self.queue().map(|(_, wanted)| wanted.clone()).collect()
    }

    pub fn blockers_of(&self, owner: Owner) -> BTreeSet<Owner> {
        let own = self.queue().filter(|(_, wanted)| wanted.owner == owner);
        own.flat_map(|(ticket, wanted)| self.blockers(wanted, *ticket)).collect()
    }

    /// For `pg_locks`: what is held, and what is waited for.
    pub fn everything(&self) -> Vec<(Wanted, bool)> {
        let held = self.held.iter().flat_map(|(object, held)| {
            held.iter().map(|Held { owner, mode, term, .. }| {
                (Wanted { owner: *owner, object: object.clone(), mode: *mode, term: *term }, true)
            })
        });
        let open = self.open.iter().map(|(txn, (owner, _))| {
            let object = Object::Transaction(*txn);
            (Wanted { owner: *owner, object, mode: Mode::Exclusive, term: Term::Transaction(*txn) }, true)
        });
        held.chain(open).chain(self.queue().map(|(_, wanted)| (wanted.clone(), false))).collect()
    }
}
