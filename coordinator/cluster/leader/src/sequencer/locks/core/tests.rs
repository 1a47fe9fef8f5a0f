//! Which modes conflict, the order in which locks are granted, and the detection of deadlocks.

use super::*;
use cluster::locks::AdvisoryKey;
use dice::Dice;

const TERM: Term = Term::Transaction(1);

fn wanted(owner: u64, key: i64, mode: Mode) -> Wanted {
    let object = Object::Advisory { database: "d".to_owned(), key: AdvisoryKey::Whole(key) };
    Wanted { owner: Owner(owner), object, mode, term: TERM }
}

fn end_of(owner: u64, txn: u64) -> Wanted {
    let object = Object::Transaction(txn);
    Wanted { owner: Owner(owner), object, mode: Mode::Share, term: TERM }
}

/// The table "Conflicting Lock Modes" of PostgreSQL's manual.
#[test]
fn modes_conflict_as_in_postgres() {
    let rows = ["       #", "      ##", "    ####", "   #####", "  ## ###", "  ######", " #######", "########"];
    for (mode, row) in MODES.into_iter().zip(rows) {
        let found = MODES.map(|other| if mode.conflicts(other) { '#' } else { ' ' });
        assert_eq!(found.iter().collect::<String>(), row, "{mode:?}");
    }
}

#[test]
fn locks_are_given_in_the_order_in_which_they_were_asked_for() {
    let mut core = Core::default();
    assert!(core.take(&wanted(1, 7, Mode::Share)) && core.take(&wanted(2, 7, Mode::Share)));
    let exclusive = core.wait(&wanted(3, 7, Mode::Exclusive), Need::Exclusion).unwrap();
    assert!(!core.take(&wanted(4, 7, Mode::Share)), "who came before goes first");
    let shared = core.wait(&wanted(4, 7, Mode::Share), Need::Exclusion).unwrap();
    assert!(core.take(&wanted(1, 7, Mode::Share)), "who has it does not stand in line");
    let object = &wanted(0, 7, Mode::Share).object;
    let release = |core: &mut Core, owner, mode| core.release(Owner(owner), object, mode, TERM);
    assert_eq!(release(&mut core, 1, Mode::Share), Some(vec![]));
    assert_eq!(release(&mut core, 1, Mode::Share), Some(vec![]));
    assert_eq!(release(&mut core, 1, Mode::Share), None, "it was given back as often as taken");
    assert_eq!(release(&mut core, 2, Mode::Share), Some(vec![exclusive]));
    assert_eq!(core.release_all(Owner(3), TERM), [shared]);
    assert!(core.release_all(Owner(4), Term::Session).is_empty());
    assert_eq!(core.held_count(), 1);
}

/// Transactions that lock a row and then update it could otherwise keep `LOCK TABLE` waiting for ever.
#[test]
fn a_holder_stands_before_the_first_waiter_whom_it_holds_up() {
    for (awaited, passes) in [
        (&[Mode::Share][..], false),
        (&[Mode::Share, Mode::Exclusive], false),
        (&[Mode::Exclusive], true),
        (&[Mode::Exclusive, Mode::Share], true),
    ] {
        let mut core = Core::default();
        assert!(core.take(&wanted(1, 7, Mode::RowExclusive)) && core.take(&wanted(2, 7, Mode::RowShare)));
        for (owner, mode) in (3..).zip(awaited) {
            core.wait(&wanted(owner, 7, *mode), Need::Exclusion).unwrap();
        }
        assert_eq!(core.take(&wanted(2, 7, Mode::RowExclusive)), passes, "{awaited:?}");
    }
}

#[test]
fn who_closes_a_cycle_is_told() {
    let mut core = Core::default();
    core.begin(10, Owner(1));
    core.begin(20, Owner(2));
    assert!(core.take(&wanted(3, 7, Mode::Exclusive)));
    core.wait(&end_of(1, 20), Need::Exclusion).unwrap();
    core.wait(&wanted(2, 7, Mode::Share), Need::Exclusion).unwrap();
    assert_eq!(core.wait(&end_of(3, 10), Need::Exclusion), Err(vec![Owner(3), Owner(1), Owner(2)]));
    assert!(core.wait(&end_of(4, 10), Need::Exclusion).is_ok());
}

#[test]
fn rows_given_up_since_block_nobody() {
    let mut core = Core::default();
    core.begin(10, Owner(1));
    let since = core.now();
    assert!(core.blocks(10, since));
    let waiting = core.wait(&end_of(2, 10), Need::Exclusion).unwrap();
    assert_eq!(core.give_up_rows(10), [waiting]);
    assert!(!core.blocks(10, since) && core.blocks(10, core.now()));
    assert_eq!(core.end(10), [waiting]);
    assert!(!core.blocks(10, core.now()));
}

#[test]
fn a_waiter_that_a_savepoint_has_woken_up_is_part_of_no_deadlock() {
    let mut core = Core::default();
    core.begin(10, Owner(1));
    core.begin(20, Owner(2));
    core.wait(&end_of(2, 10), Need::Exclusion).unwrap();
    core.give_up_rows(10);
    assert!(core.blockers_of(Owner(2)).is_empty());
    assert!(core.wait(&end_of(1, 20), Need::Exclusion).is_ok());
}

const OWNERS: u64 = 8;

/// Owners that take locks and wait for each other as they like: two that exclude each other never hold the same, who is told
/// of a deadlock is in one, and who is not told goes on in the end.
#[test]
fn nobody_waits_for_ever_and_nobody_is_refused_without_a_cycle() {
    let (mut deadlocks, mut waits) = (0, 0);
    for seed in 0..3000 {
        let (dice, mut core) = (Dice::new(seed), Core::default());
        let mut asleep = BTreeMap::<u64, Ticket>::new();
        (0..OWNERS).for_each(|owner| core.begin(owner, Owner(owner)));
        // Who waited for a transaction leaves the queue when it has ended.
        let end = |core: &mut Core, asleep: &mut BTreeMap<u64, Ticket>, owner: u64| {
            let awake = [core.end(owner), core.release_all(Owner(owner), TERM)].concat();
            awake.iter().for_each(|ticket| drop(core.leave(*ticket)));
            asleep.retain(|_, ticket| !awake.contains(ticket));
        };
        for _ in 0..60 {
            let owner = dice.below(OWNERS);
            if asleep.contains_key(&owner) {
                continue;
            }
            let wish = match dice.below(12) {
                0 => {
                    end(&mut core, &mut asleep, owner);
                    core.begin(owner, Owner(owner));
                    continue;
                }
                1..4 => Some(end_of(owner, dice.below(OWNERS))).filter(|wish| wish.object != end_of(0, owner).object),
                _ => Some(wanted(owner, dice.below(5) as i64, MODES[dice.below(8)])),
            };
            let Some(wish) = wish else { continue };
            if !matches!(wish.object, Object::Transaction(_)) && core.take(&wish) {
                continue;
            }
            match core.wait(&wish, Need::Exclusion) {
                Ok(ticket) => {
                    waits += 1;
                    asleep.insert(owner, ticket);
                    let admitted = core.reorder(ticket);
                    asleep.retain(|_, ticket| !admitted.contains(ticket));
                }
                Err(cycle) => {
                    deadlocks += 1;
                    assert_eq!(cycle[0], wish.owner, "seed {seed}");
                    for (at, owner) in cycle.iter().enumerate() {
                        let next = cycle[(at + 1) % cycle.len()];
                        let (ticket, wish) = if at == 0 {
                            (Ticket::MAX, &wish)
                        } else {
                            (asleep[&owner.0], core.wanted(asleep[&owner.0]))
                        };
                        assert!(core.impassable(wish, ticket).any(|other| other == next), "seed {seed}: {cycle:?}");
                    }
                }
            }
            for held in core.held.values() {
                let clash = |a: &Held| held.iter().any(|b| a.owner != b.owner && a.mode.conflicts(b.mode));
                assert!(!held.iter().any(clash), "seed {seed}: {held:?}");
            }
        }
        while !asleep.is_empty() {
            let before = asleep.len();
            for owner in (0..OWNERS).filter(|owner| !asleep.contains_key(owner)).collect::<Vec<_>>() {
                end(&mut core, &mut asleep, owner);
            }
            assert!(asleep.len() < before, "seed {seed}: {:?} wait for ever", core.waiting);
        }
    }
    assert!(deadlocks > 1000 && waits > 10_000, "{deadlocks} deadlocks, {waits} waits");
}

/// The blockers of a waiter for an advisory lock, without any index.
fn walked_blockers(core: &Core, ticket: Ticket) -> BTreeSet<Owner> {
    let Waiting { wanted, need, place, overtakes } = &core.waiting[&ticket];
    let held = core.held.get(&wanted.object).into_iter().flatten();
    let mut others = held.map(|held| (held.owner, held.mode)).collect::<Vec<_>>();
    if *overtakes && *need != Need::Exclusion {
        others.clear();
    } else if !overtakes {
        let own = others.iter().filter(|(owner, _)| *owner == wanted.owner).map(|(_, mode)| *mode).collect::<Vec<_>>();
        let before = core.waiting.range(..place).map(|(_, other)| &other.wanted);
        let before = before.filter(|it| it.object == wanted.object && !own.iter().any(|mode| mode.conflicts(it.mode)));
        others.extend(before.map(|other| (other.owner, other.mode)));
    }
    others.retain(|(owner, mode)| *owner != wanted.owner && mode.conflicts(wanted.mode));
    others.into_iter().map(|(owner, _)| owner).collect()
}

/// Here an owner may wait for several locks at once, and may give up.
#[test]
fn the_indexes_agree_with_a_walk_of_all_locks() {
    for seed in 0..300 {
        let (dice, mut core) = (Dice::new(seed), Core::default());
        for _ in 0..60 {
            let wish = wanted(dice.below(OWNERS), dice.below(3) as i64, MODES[dice.below(8)]);
            let own = core.tickets_of(wish.owner).collect::<Vec<_>>();
            if dice.below(4) == 0 {
                own.into_iter().for_each(|ticket| drop(core.leave(ticket)));
                core.release_all(wish.owner, TERM);
            } else if own.iter().all(|ticket| core.wanted(*ticket).object != wish.object)
                && !core.take(&wish)
                && let Ok(ticket) = core.wait(&wish, dice.pick(&[Need::Exclusion, Need::Fairness]))
            {
                assert!(core.may_close_cycle(ticket) || core.cycle(ticket, Core::blockers).is_none(), "seed {seed}");
                core.reorder(ticket);
            }
            for (ticket, waiting) in &core.waiting {
                let walked = walked_blockers(&core, *ticket);
                assert!(!walked.is_empty(), "seed {seed}: {waiting:?} was not admitted");
                assert_eq!(BTreeSet::from_iter(core.blockers(&waiting.wanted, *ticket)), walked, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_turn_visits_no_more_waiters_in_a_long_queue() {
    let visits = |count: u64| {
        let mut core = Core::default();
        for owner in 0..count {
            core.visits.set(0);
            assert!(core.take(&wanted(owner, 1, Mode::RowExclusive)));
            let turn = wanted(owner, 2, Mode::Exclusive);
            if !core.take(&turn) {
                let ticket = core.wait(&turn, Need::Fairness).unwrap();
                assert!(core.reorder(ticket).is_empty());
            }
        }
        assert_eq!(core.release_all(Owner(0), TERM).len(), 1);
        core.visits.get()
    };
    assert_eq!(visits(300), visits(4));
}
