//! Members that return with an old copy of their directory, or with an empty one. Nothing else fails, and the oracle is
//! the same: no acknowledged entry may be lost or replaced. Without reports between the members, these lives must break
//! it. The same calm world serves to show that a member can stand back.

use super::app::App;
use super::network::MEMBERS;
use super::proposer::Proposer;
use super::world::World;
use crate::step::{Input, Role};
use std::panic::{AssertUnwindSafe, catch_unwind};
use vfs::SimVfs;

const SEEDS: u64 = 20;

type Life = fn(&mut World<Proposer>);

impl World<Proposer> {
    fn run_for(&mut self, duration_ms: u64) {
        self.run_until(self.now_ms + duration_ms, |_| false);
    }

    fn leading(&self) -> Option<usize> {
        self.members.iter().position(|member| {
            member.process.as_ref().is_some_and(|process| matches!(process.core.role(), Role::Leader { .. }))
        })
    }

    /// Lets the messages arrive that are under way, since none outlives its connection.
    fn drain_network(&mut self) {
        (0..MEMBERS).for_each(|member| self.network.isolate(member, true));
        self.run_for(300);
        (0..MEMBERS).for_each(|member| self.network.isolate(member, false));
    }
}

fn live(seed: u64, has_reports: bool, life: Life) {
    let mut world = World::new(seed, Proposer::default(), false);
    world.members.iter_mut().for_each(|member| member.has_reports = has_reports);
    world.heal();
    Proposer::begin(&mut world);
    world.run_for(6_000);
    life(&mut world);
    world.run_for(10_000);
    assert!(world.leading().is_some(), "nobody leads");
    Proposer::rest(&mut world);
    world.run_for(3_000);
    Proposer::conclude(&mut world);
}

fn holds_only_with_reports(life: Life) {
    let breaks =
        |seed: u64, has_reports: bool| catch_unwind(AssertUnwindSafe(|| live(seed, has_reports, life))).is_err();
    assert_eq!((0..SEEDS).find(|seed| breaks(*seed, true)), None, "this seed breaks a promise");
    assert!((0..SEEDS).any(|seed| breaks(seed, false)), "the life is harmless, and proves nothing");
}

/// A follower acknowledges entries that the third member lacks, and then returns without them.
fn return_from_old_copy(world: &mut World<Proposer>, all_restart: bool) {
    let leader = world.leading().expect("somebody leads by now");
    let (victim, lagging) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    let copy = world.members[victim].vfs.fork();
    copy.kill_process();
    world.network.isolate(lagging, true);
    world.run_for(3_000);
    world.drain_network();
    (0..MEMBERS).filter(|member| all_restart || *member == victim).for_each(|member| world.stop(member, false));
    world.members[victim].vfs = copy;
}

#[test]
fn a_follower_from_an_old_copy_gets_its_entries_again() {
    holds_only_with_reports(|world| return_from_old_copy(world, false));
}

#[test]
fn a_member_from_an_old_copy_elects_nobody_who_lacks_its_entries() {
    holds_only_with_reports(|world| return_from_old_copy(world, true));
}

#[test]
fn two_empty_members_found_no_group_beside_the_third() {
    holds_only_with_reports(|world| {
        let survivor = world.leading().expect("somebody leads by now");
        world.drain_network();
        for member in 0..MEMBERS {
            world.stop(member, false);
            if member != survivor {
                world.members[member].vfs = SimVfs::new(world.dice.roll());
            }
        }
    });
}

#[test]
fn a_member_that_stands_back_leads_only_when_no_other_can() {
    for seed in 0..SEEDS {
        live(seed, true, |world| {
            let former = world.leading().expect("somebody leads by now");
            let (unwilling, willing) = ((former + 1) % MEMBERS, (former + 2) % MEMBERS);
            // Both have all entries; nothing more is proposed.
            Proposer::rest(world);
            world.run_for(500);
            world.members[unwilling].receive(Input::StandBack(true));
            world.network.isolate(former, true);
            world.run_for(5_000);
            assert_eq!(world.leading(), Some(willing), "the member that stands back was elected");
            // Of the two that are left now, the one that stands back has the longer log.
            world.network.isolate(former, false);
            world.network.isolate(willing, true);
            world.run_for(12_000);
            assert_eq!(world.leading(), Some(unwilling));
            world.network.isolate(willing, false);
        });
    }
}
