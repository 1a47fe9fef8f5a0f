//! Who holds and who waits for what. Decides, without waiting itself.
//!
//! Taking, awaiting and releasing a lock cost the same however many others hold or await it. Only the search for deadlocks visits
//! all holders of an awaited lock, and it visits those who wait only if there may be a cycle.

#[cfg(test)]
mod tests;

use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use proto::TableId;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

const MODES: [Mode; 8] = [
    Mode::AccessShare,
    Mode::RowShare,
    Mode::RowExclusive,
    Mode::ShareUpdateExclusive,
    Mode::Share,
    Mode::ShareRowExclusive,
    Mode::Exclusive,
    Mode::AccessExclusive,
];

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

type Owners<'a> = Box<dyn Iterator<Item = Owner> + 'a>;

/// Why somebody waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Exclusion,
    /// The lock only makes its users take turns, so two may have it if they would otherwise deadlock.
    Fairness,
    /// As `Fairness`, for a short wait that may turn out to be needless. It is not listed.
    Guess,
}

#[derive(Debug)]
struct Waiting {
    wanted: Wanted,
    need: Need,
    /// It stands behind the tickets before this one.
    place: Ticket,
    /// It waits only for those whom it cannot pass.
    overtakes: bool,
}

/// Those who wait for one object.
#[derive(Debug, Default)]
struct Queue {
    tickets: BTreeSet<(Mode, Ticket)>,
    /// These overtake, or their owners hold the object or have other tickets. Any other is blocked if one before it in its mode is.
    irregular: BTreeSet<Ticket>,
}

impl Queue {
    fn before(&self, mode: Mode, end: Ticket) -> impl Iterator<Item = Ticket> {
        self.tickets.range((mode, 0)..(mode, end)).map(|(_, ticket)| *ticket)
    }
}

#[derive(Debug, Default)]
pub struct Core {
    /// Sorted by mode and owner.
    held: BTreeMap<Object, Vec<Held>>,
    /// Who holds what, so that it is found when one ends.
    owned: BTreeSet<(Owner, Object)>,
    held_count: usize,
    waiting: BTreeMap<Ticket, Waiting>,
    queues: BTreeMap<Object, Queue>,
    tickets: BTreeSet<(Owner, Ticket)>,
    /// Open transactions: whose they are, and when they last gave up rows.
    open: HashMap<u64, (Owner, u64)>,
    /// Counts tickets, and the times at which rows were given up.
    clock: u64,
    #[cfg(test)]
    visits: std::cell::Cell<usize>,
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

    pub fn waiters_count(&self, object: &Object) -> usize {
        self.queues.get(object).map_or(0, |queue| queue.tickets.len())
    }

    pub fn longest_queue(&self, table: TableId, owner: Owner) -> Option<u64> {
        let all = self.queues.range(Object::RowQueue(table, 0)..=Object::RowQueue(table, u64::MAX));
        let others = all.filter(|(object, _)| !self.owned.contains(&(owner, Object::clone(object))));
        let (Object::RowQueue(_, hash), _) = others.max_by_key(|(_, queue)| queue.tickets.len())? else { return None };
        Some(*hash)
    }

    /// Takes the lock, if nobody stands in the way.
    pub fn take(&mut self, wanted: &Wanted) -> bool {
        let free = self.blockers(wanted, Ticket::MAX).next().is_none();
        if free {
            self.grant(wanted);
        }
        free
    }

    fn grant(&mut self, wanted: &Wanted) {
        let Wanted { owner, object, mode, term } = wanted;
        let held = self.held.entry(object.clone()).or_default();
        let own = positions(held, *mode, *owner);
        match held[own.clone()].iter_mut().find(|held| held.term == *term) {
            Some(held) => held.count += 1,
            None => {
                held.insert(own.end, Held { owner: *owner, mode: *mode, term: *term, count: 1 });
                self.held_count += 1;
                self.owned.insert((*owner, object.clone()));
                self.mark_irregular(*owner);
            }
        }
    }

    /// Removes the owner's locks on the object that are `ended`. Returns who got theirs by it.
    fn remove(&mut self, owner: Owner, object: &Object, ended: impl Fn(&Held) -> bool) -> Vec<Ticket> {
        let held = self.held.get_mut(object).expect("what is owned is held");
        let mut kept_count = 0;
        for mode in MODES {
            let own = positions(held, mode, owner);
            let removed_count = held.extract_if(own.clone(), |held| ended(held)).count();
            self.held_count -= removed_count;
            kept_count += own.len() - removed_count;
        }
        if held.is_empty() {
            self.held.remove(object);
        }
        if kept_count == 0 {
            self.owned.remove(&(owner, object.clone()));
        }
        self.admit(object)
    }

    /// Queues up. [`Core::reorder`] must follow.
    ///
    /// # Errors
    /// Those who would wait for each other in any order of the queues: the first waits for the second, and so on.
    pub fn wait(&mut self, wanted: &Wanted, need: Need) -> Result<Ticket, Vec<Owner>> {
        self.clock += 1;
        let place = self.place_for(wanted).min(self.clock);
        self.waiting.insert(self.clock, Waiting { wanted: wanted.clone(), need, place, overtakes: false });
        self.queues.entry(wanted.object.clone()).or_default().tickets.insert((wanted.mode, self.clock));
        self.tickets.insert((wanted.owner, self.clock));
        if self.holds(wanted) || self.tickets_of(wanted.owner).count() > 1 {
            self.mark_irregular(wanted.owner);
        }
        let Some(cycle) = self.cycle(self.clock, Core::impassable) else { return Ok(self.clock) };
        self.dequeue(self.clock);
        Err(cycle)
    }

    fn mark_irregular(&mut self, owner: Owner) {
        for ticket in self.tickets_of(owner).collect::<Vec<_>>() {
            let queue = self.queues.get_mut(&self.waiting[&ticket].wanted.object);
            queue.expect("a ticket is in its queue").irregular.insert(ticket);
        }
    }

    fn dequeue(&mut self, ticket: Ticket) -> Option<Wanted> {
        let wanted = self.waiting.remove(&ticket)?.wanted;
        self.tickets.remove(&(wanted.owner, ticket));
        let queue = self.queues.get_mut(&wanted.object).expect("a ticket is in its queue");
        queue.tickets.remove(&(wanted.mode, ticket));
        queue.irregular.remove(&ticket);
        if queue.tickets.is_empty() {
            self.queues.remove(&wanted.object);
        }
        Some(wanted)
    }

    /// Breaks the cycles that the new ticket has closed, by letting one waiter of each overtake. Returns those who got their locks.
    pub fn reorder(&mut self, ticket: Ticket) -> Vec<Ticket> {
        let mut admitted = Vec::new();
        while self.may_close_cycle(ticket)
            && let Some(cycle) = self.cycle(ticket, Core::blockers)
        {
            let edges = cycle.iter().zip(cycle.iter().cycle().skip(1));
            let waits = edges.flat_map(|(owner, next)| self.tickets_of(*owner).map(move |ticket| (ticket, *next)));
            let can_pass = |&(ticket, next): &(Ticket, Owner)| {
                let (wanted, is_next) = (self.wanted(ticket), |owner| owner == next);
                self.blockers(wanted, ticket).any(is_next) && !self.impassable(wanted, ticket).any(is_next)
            };
            let Some((oldest, _)) = waits.filter(can_pass).min() else { break };
            proto::mark!("retry: a waiter overtakes to avoid a deadlock");
            let Wanted { owner, object, .. } = self.wanted(oldest).clone();
            self.waiting.entry(oldest).and_modify(|waiting| waiting.overtakes = true);
            self.mark_irregular(owner);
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
        self.dequeue(ticket).map_or_else(Vec::new, |wanted| self.admit(&wanted.object))
    }

    /// Gives one back. `None`: it is not held; else who got theirs by it.
    pub fn release(&mut self, owner: Owner, object: &Object, mode: Mode, term: Term) -> Option<Vec<Ticket>> {
        let all = self.held.get_mut(object)?;
        let at = positions(all, mode, owner).find(|at| all[*at].term == term)?;
        all[at].count -= 1;
        Some(self.remove(owner, object, |held| held.count == 0))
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
        objects.iter().flat_map(|object| self.remove(owner, object, |held| held.term == term)).collect()
    }

    /// Gives the object to those whose turn it is; their tickets are used up. Nobody takes over a transaction.
    fn admit(&mut self, object: &Object) -> Vec<Ticket> {
        let queue = self.queues.get(object).filter(|_| !matches!(object, Object::Transaction(_)));
        let Some(queue) = queue else { return Vec::new() };
        let mut candidates = queue.irregular.clone();
        for mode in MODES {
            let regular = queue.before(mode, Ticket::MAX).filter(|ticket| !queue.irregular.contains(ticket));
            candidates.extend(regular.take_while(|ticket| self.is_free(*ticket)));
        }
        let mut admitted = Vec::new();
        for ticket in candidates {
            if self.is_free(ticket)
                && let Some(wanted) = self.dequeue(ticket)
            {
                self.grant(&wanted);
                admitted.push(ticket);
            }
        }
        admitted
    }

    fn is_free(&self, ticket: Ticket) -> bool {
        self.blockers(self.wanted(ticket), ticket).next().is_none()
    }

    fn holds(&self, wanted: &Wanted) -> bool {
        self.owned.contains(&(wanted.owner, wanted.object.clone()))
    }

    /// Whether the owner holds the object in a mode that excludes this one.
    fn holds_against(&self, wanted: &Wanted, mode: Mode) -> bool {
        let all = self.held.get(&wanted.object).map_or(&[][..], Vec::as_slice);
        excluded_by(mode).any(|held| !positions(all, held, wanted.owner).is_empty())
    }

    /// As in PostgreSQL, a newcomer stands last, or just before the first waiter whom its own locks hold up.
    fn place_for(&self, wanted: &Wanted) -> Ticket {
        let Some(queue) = self.queues.get(&wanted.object).filter(|_| self.holds(wanted)) else { return Ticket::MAX };
        let held_up = MODES.into_iter().filter(|mode| self.holds_against(wanted, *mode));
        held_up.filter_map(|mode| queue.before(mode, Ticket::MAX).next()).min().unwrap_or(Ticket::MAX)
    }

    fn wanted(&self, ticket: Ticket) -> &Wanted {
        #[cfg(test)]
        self.visits.set(self.visits.get() + 1);
        &self.waiting[&ticket].wanted
    }

    fn tickets_of(&self, owner: Owner) -> impl Iterator<Item = Ticket> {
        self.tickets.range((owner, 0)..(owner, Ticket::MAX)).map(|(_, ticket)| *ticket)
    }

    fn waiting_for(&self, object: &Object) -> Vec<Ticket> {
        self.queues.get(object).into_iter().flat_map(|queue| &queue.tickets).map(|(_, ticket)| *ticket).collect()
    }

    /// Whom the lock must wait for: those who hold it otherwise, and then those who stand before it and do not wait for its owner.
    fn blockers<'a>(&'a self, wanted: &'a Wanted, ticket: Ticket) -> Owners<'a> {
        if matches!(wanted.object, Object::Transaction(_)) || self.waiting.get(&ticket).is_some_and(|own| own.overtakes)
        {
            return self.impassable(wanted, ticket);
        }
        let before = self.queues.get(&wanted.object).into_iter().flat_map(move |queue| {
            let place = self.waiting.get(&ticket).map_or_else(|| self.place_for(wanted), |own| own.place);
            let modes = excluded_by(wanted.mode).filter(move |mode| !self.holds_against(wanted, *mode));
            modes.flat_map(move |mode| queue.before(mode, place))
        });
        let before = before.map(|other| self.wanted(other).owner).filter(|owner| *owner != wanted.owner);
        Box::new(self.conflicting(wanted).map(|held| held.owner).chain(before))
    }

    /// The blockers that no order of the queue avoids.
    fn impassable<'a>(&'a self, wanted: &'a Wanted, ticket: Ticket) -> Owners<'a> {
        if let Object::Transaction(txn) = &wanted.object {
            // A waiter that has been woken up keeps its ticket until it runs.
            let holder = self.open.get(txn).filter(|(_, gave_up)| *gave_up < ticket);
            return Box::new(holder.map(|(owner, _)| *owner).into_iter());
        }
        if self.waiting.get(&ticket).is_some_and(|own| own.need != Need::Exclusion) {
            return Box::new(std::iter::empty());
        }
        Box::new(self.conflicting(wanted).map(|held| held.owner))
    }

    fn conflicting(&self, wanted: &Wanted) -> impl Iterator<Item = &Held> {
        let all = self.held.get(&wanted.object).map_or(&[][..], Vec::as_slice);
        let in_mode = move |mode| {
            all[all.partition_point(|held| held.mode < mode)..].iter().take_while(move |held| held.mode == mode)
        };
        excluded_by(wanted.mode).flat_map(in_mode).filter(|held| held.owner != wanted.owner)
    }

    /// `false` only if the newest ticket is in no cycle. It skips regular waiters, since they lead only to the holders of their object.
    fn may_close_cycle(&self, ticket: Ticket) -> bool {
        let Some(Waiting { wanted, .. }) = self.waiting.get(&ticket) else { return false };
        let (mut seen, mut next) = (BTreeSet::from([&wanted.object]), vec![&wanted.object]);
        while let Some(object) = next.pop() {
            let runner = if let Object::Transaction(txn) = object { self.owner_of(*txn) } else { None };
            let holders = self.held.get(object).into_iter().flatten().map(|held| held.owner);
            let irregular = self.queues[object].irregular.iter().map(|other| self.wanted(*other).owner);
            for owner in holders.chain(runner).chain(irregular) {
                if owner == wanted.owner {
                    return true;
                }
                let awaited = self.tickets_of(owner).map(|other| &self.wanted(other).object);
                next.extend(awaited.filter(|object| seen.insert(*object)));
            }
        }
        false
    }

    /// The way through the wait-for graph along which the ticket's owner would wait for itself.
    fn cycle<'a>(
        &'a self,
        ticket: Ticket,
        edges: fn(&'a Core, &'a Wanted, Ticket) -> Owners<'a>,
    ) -> Option<Vec<Owner>> {
        let wanted = self.wanted(ticket);
        let (mut seen, mut path) = (BTreeSet::new(), vec![(wanted.owner, edges(self, wanted, ticket))]);
        loop {
            match path.last_mut()?.1.next() {
                Some(owner) if owner == wanted.owner => return Some(path.iter().map(|(owner, _)| *owner).collect()),
                Some(owner) if seen.insert(owner) => {
                    let blockers = self.tickets_of(owner).flat_map(move |own| edges(self, self.wanted(own), own));
                    path.push((owner, Box::new(blockers)));
                }
                Some(_) => {}
                None => drop(path.pop()),
            }
        }
    }

    pub fn owner_of(&self, txn: u64) -> Option<Owner> {
        self.open.get(&txn).map(|(owner, _)| *owner)
    }

    pub fn awaited(&self) -> Vec<Wanted> {
        self.waiting
            .values()
            .filter(|waiting| waiting.need != Need::Guess)
            .map(|waiting| waiting.wanted.clone())
            .collect()
    }

    pub fn blockers_of(&self, owner: Owner) -> BTreeSet<Owner> {
        let own = self.tickets_of(owner).filter(|ticket| self.waiting[ticket].need != Need::Guess);
        own.flat_map(|ticket| self.blockers(self.wanted(ticket), ticket)).collect()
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
        held.chain(open).chain(self.awaited().into_iter().map(|wanted| (wanted, false))).collect()
    }
}

fn excluded_by(mode: Mode) -> impl Iterator<Item = Mode> {
    MODES.into_iter().filter(move |other| mode.conflicts(*other))
}

/// Where the owner's locks in this mode are, or would be, among those on one object.
fn positions(all: &[Held], mode: Mode, owner: Owner) -> Range<usize> {
    let start = all.partition_point(|held| (held.mode, held.owner) < (mode, owner));
    start..start + all[start..].iter().take_while(|held| (held.mode, held.owner) == (mode, owner)).count()
}
