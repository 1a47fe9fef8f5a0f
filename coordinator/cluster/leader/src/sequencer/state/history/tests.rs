//! The history under clocks that fail, disks that run short, frequent definitions, and holds.

use super::*;
use catalog::{Action, BackupPolicy, CatalogChange, Job, Role, Span};
use cluster::testing::{NEW_YEAR_US, fixed_clock};
use proto::ClusterId;

/// The headroom of a disk of one terabyte.
const HEADROOM_BYTES: u64 = 256 << 20;

const SECOND_US: i64 = 1_000_000;

/// The seconds of the moments that are kept, if commit N comes in second 10 N, and the clock is wrong for the second one.
fn seconds_with(wrong_us: Option<i64>) -> Vec<i64> {
    let (sequence, machine) = (Sequence::new(1), Machine::new(CatalogState::new(ClusterId::NONE)));
    let mut history = History::new(Duration::from_hours(1), Some(NEW_YEAR_US), &fixed_clock(), &sequence, &machine);
    for (second, error_us) in [(10_i64, Some(0)), (20, wrong_us), (30, Some(0))] {
        let seq = sequence.open();
        sequence.close(seq);
        let now_us = error_us.map(|error_us| NEW_YEAR_US + second * SECOND_US + error_us);
        history.note(now_us, Duration::from_secs(second.unsigned_abs()), seq);
    }
    history.moments.iter().map(|(time_us, _)| (time_us - NEW_YEAR_US) / SECOND_US).collect()
}

/// A history of 1,000 seconds in which commit N comes in second N / `rate`, and replaces the role `r` with one of oid N.
fn churned(commits_count: u32, rate: u32) -> History {
    let mut first = CatalogState::new(ClusterId::NONE);
    let create = |oid: u32| CatalogChange::CreateRole(Role::new(oid, "r"));
    first.apply(&create(0)).unwrap();
    let (length, machine) = (Duration::from_secs(1000), Machine::new(first));
    let mut history = History::new(length, Some(NEW_YEAR_US), &fixed_clock(), &Sequence::new(0), &machine);
    for number in 1..=commits_count {
        let (seq, elapsed) = (CommitSeq(number.into()), Duration::from_secs(number.into()) / rate);
        history.catalogs.replay(seq, [CatalogChange::DropRole("r".to_owned()), create(number)].into()).unwrap();
        history.note(Some(NEW_YEAR_US + elapsed.as_micros() as i64), elapsed, seq);
    }
    history
}

#[test]
fn frequent_definitions_shorten_it_only_at_their_limit_and_each_version_comes_back() {
    let history = churned(30_000, 100);
    assert_eq!((history.oldest(), history.seconds()), (Some(CommitSeq(5000)), 250));
    assert_eq!(history.shortage().unwrap(), "definitions change too often");
    for number in [5000, 5119, 5120, 5121, 29_999, 30_000_u32] {
        let then = history.catalogs.at(CommitSeq(number.into())).build(history.catalogs.newest()).unwrap();
        assert_eq!(then.role("r").unwrap().oid, number);
    }
}

#[test]
fn the_oldest_past_gives_way_first_and_does_not_wait_for_the_log() {
    let mut history = churned(1000, 1);
    history.recorded = history.unrecorded().1;
    for (free_gib, horizon) in [(4_u64, CommitSeq(0)), (3, CommitSeq(500)), (2, CommitSeq(1000))] {
        let usage = NodeUsage {
            disk_bytes: 1 << 40,
            disk_free_bytes: (free_gib << 30) + HEADROOM_BYTES,
            ..NodeUsage::default()
        };
        history.follow_disks([("dn1".into(), usage), ("unknown".into(), NodeUsage::default())].into_iter());
        history.note(None, Duration::from_secs(1000), CommitSeq(1000));
        assert_eq!((history.horizon(), history.shortage().is_some()), (horizon, free_gib < 4));
    }
}

#[test]
fn a_leader_dates_its_commits_only_when_a_majority_agrees_on_the_time() {
    for began_us in [NEW_YEAR_US - 7200 * SECOND_US, NEW_YEAR_US + 7200 * SECOND_US] {
        let machine = Machine::new(CatalogState::new(ClusterId::NONE));
        let mut history = History::new(Duration::from_hours(1), None, &fixed_clock(), &Sequence::new(0), &machine);
        history.note(None, Duration::from_secs(10), CommitSeq(1));
        assert!(matches!(&history.unrecorded().0[..], [Record::History { moments, .. }] if moments.is_empty()));
        history.note(Some(began_us + 20 * SECOND_US), Duration::from_secs(20), CommitSeq(2));
        let seconds = history.moments.iter().map(|(time_us, _)| (time_us - began_us) / SECOND_US);
        assert_eq!(seconds.collect::<Vec<_>>(), [0, 10, 20]);
    }
}

#[test]
fn a_clock_that_is_ahead_or_doubted_for_a_while_leaves_the_past_as_it_was() {
    for wrong_us in [Some(0), None, Some(600 * SECOND_US), Some(7200 * SECOND_US)] {
        assert_eq!(seconds_with(wrong_us), [0, 10, 20, 30], "{wrong_us:?}");
    }
}

const HOLD: &str = "backup policy often";

/// A cluster without `--history`, whose only backup policy has taken a hold before the first commit. Commit N comes in second N.
struct Held {
    history: History,
    log: Machine,
}

impl Held {
    fn new(age_max: Duration) -> Held {
        let mut catalog = CatalogState::new(ClusterId::NONE);
        let (database, owner, name) = ("postgres".to_owned(), "postgres".to_owned(), "often".to_owned());
        let policy = BackupPolicy { database, owner, name, keep: 1, encrypted: false, skip_unavailable: false };
        let second = Span::of_micros(SECOND_US);
        catalog.raise_cluster_version(proto::version::protocol()).unwrap();
        catalog.apply(&CatalogChange::AddJob(Job::new(1000, None, Action::Backup(policy), second, second))).unwrap();
        let log = Machine::new(catalog);
        let mut history = History::new(Duration::ZERO, Some(NEW_YEAR_US), &fixed_clock(), &Sequence::new(0), &log);
        history.holds.take(HOLD.to_owned(), CommitSeq(0), age_max);
        let mut held = Held { history, log };
        held.record();
        held
    }

    fn commit(&mut self, number: u64) {
        let now_us = NEW_YEAR_US + number as i64 * SECOND_US;
        self.history.note(Some(now_us), Duration::from_secs(number), CommitSeq(number));
        self.history.age_holds(&self.log.catalog);
    }

    fn record(&mut self) {
        let (records, recorded) = self.history.unrecorded();
        records.iter().for_each(|record| self.log.apply(record).unwrap());
        self.history.recorded = recorded;
    }

    fn horizon_of_next_leader(&self) -> CommitSeq {
        History::new(Duration::ZERO, Some(NEW_YEAR_US), &fixed_clock(), &Sequence::new(1), &self.log).horizon()
    }
}

#[test]
fn the_horizon_follows_a_hold_only_when_the_next_leader_would() {
    let mut held = Held::new(Duration::from_hours(1));
    (1..=1000).for_each(|number| held.commit(number));
    held.history.holds.advance(HOLD, CommitSeq(501), Duration::from_hours(1));
    assert_eq!((held.history.horizon(), held.horizon_of_next_leader()), (CommitSeq(0), CommitSeq(0)));
    // The record leaves out most moments, and that of the hold too.
    held.record();
    assert_eq!((held.history.horizon(), held.horizon_of_next_leader()), (CommitSeq(501), CommitSeq(501)));
    held.history.holds.advance(HOLD, CommitSeq(400), Duration::from_hours(1));
    assert_eq!(held.history.holds.oldest(), Some(CommitSeq(501)));
}

#[test]
fn a_hold_is_given_up_for_its_age_and_sooner_on_a_short_disk() {
    for (free_gib, last_held) in [(4_u64, 101), (3, 50), (2, 0)] {
        let mut held = Held::new(Duration::from_secs(100));
        let usage = NodeUsage {
            disk_bytes: 1 << 40,
            disk_free_bytes: (free_gib << 30) + HEADROOM_BYTES,
            ..NodeUsage::default()
        };
        held.history.follow_disks([("dn1".into(), usage)].into_iter());
        for number in 1..200 {
            held.commit(number);
            held.record();
            assert_eq!(held.history.horizon(), CommitSeq(if number <= last_held { 0 } else { number }));
        }
        held.history.holds.advance(HOLD, CommitSeq(199), Duration::from_secs(100));
        assert_eq!(held.history.holds.oldest(), None);
    }
}

#[test]
fn a_hold_goes_with_its_owner() {
    let mut held = Held::new(Duration::from_hours(1));
    Arc::make_mut(&mut held.log.catalog).apply(&CatalogChange::DropJob(1000)).unwrap();
    held.commit(1);
    held.record();
    assert!(held.log.holds.is_empty() && held.history.horizon() == CommitSeq(1));
}

#[test]
fn a_full_disk_costs_only_a_slot_that_is_a_minute_behind() {
    let mut held = Held::new(Duration::from_hours(24));
    let [name, plugin, database] = ["s", "pgoutput", "postgres"].map(str::to_owned);
    held.history.holds.take(name.clone(), CommitSeq(0), Duration::from_hours(24));
    let new = cluster::slots::NewSlot { name, plugin, database, is_temporary: false };
    held.history.holds.define_slot(new, 5, proto::Lsn(0));
    let usage = NodeUsage { disk_bytes: 1 << 40, disk_free_bytes: 1 << 30, ..NodeUsage::default() };
    held.history.follow_disks([("dn1".into(), usage)].into_iter());
    for number in 1..100 {
        held.commit(number);
        assert_eq!(held.history.holds.slot_progress("s").is_ok(), number <= 60);
        assert_eq!(held.history.horizon(), CommitSeq(if number <= 60 { 0 } else { number }));
    }
}

#[test]
fn no_reader_sets_the_horizon_below_a_hold_that_is_nearly_a_day_old() {
    let mut held = Held::new(Duration::from_hours(72));
    for (second, is_above) in [(1, false), (22 * 3600, false), (24 * 3600 - 60, true)] {
        held.commit(second);
        assert_eq!(held.history.oldest_read_min() > held.history.horizon(), is_above);
    }
}
