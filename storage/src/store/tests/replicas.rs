//! Two stores with one history, each sealing, compacting and restarting by itself, against a list of versions.

use super::*;
use vfs::Fault;

/// A store, and the number of its replica.
struct Replica {
    vfs: SimVfs,
    store: Option<Store>,
    id: u32,
}

impl Replica {
    fn new(seed: u64, id: u32) -> Replica {
        let mut replica = Replica { vfs: SimVfs::new(seed), store: None, id };
        replica.restart();
        replica
    }

    fn store(&self) -> &Store {
        self.store.as_ref().unwrap()
    }

    fn restart(&mut self) {
        self.store = None;
        self.vfs.restart();
        let options = StoreOptions { address_pin: Duration::ZERO, merge_segments_min: 2, ..options() };
        self.store = Some(try_open_with(&self.vfs, options).unwrap());
        self.store().attach(identity()).unwrap();
    }

    fn stage(&self, number: u64, write: ChunkWrite) -> Result<()> {
        self.store().stage(txn(number), SubTxn::FIRST, vec![ChunkWrite { chunk: ReplicaId(self.id), ..write }])
    }

    fn export(&self, after: u64, until: u64) -> Vec<bytes::Bytes> {
        let frames = self.store().export(ReplicaId(self.id), CommitSeq(after), CommitSeq(until));
        frames.unwrap().map(Result::unwrap).collect()
    }

    fn import(&self, frames: &[bytes::Bytes]) -> Result<()> {
        let mut import = self.store().import(ReplicaId(self.id), &frames[0])?;
        frames[1..].iter().try_for_each(|frame| import.push(frame))?;
        import.finish()
    }

    fn changes(&self, after: u64, until: u64) -> Vec<Change> {
        changes(self.store(), request(self.id, until), &window_after(after)).unwrap()
    }

    fn caught_up(&self) -> u64 {
        self.store().chunk_stats(&[ReplicaId(self.id)]).unwrap().first().map_or(0, |stats| stats.caught_up.0)
    }
}

/// Adds and removes rows, equal ones and its own among them. `other` gets each write, or reads all back at the end.
fn stage_some(dice: &Dice, seq: u64, one: &Replica, other: Option<&Replica>, rows: &mut Vec<Row>) {
    let at_once = other.filter(|_| dice.below(3) > 0);
    for step in 0..1 + dice.below(4) {
        if step == 0 || dice.below(2) == 0 {
            let new = (0..1 + dice.below(3))
                .flat_map(|_| vec![random_row(dice, 0); 1 + dice.below(3) as usize])
                .collect::<Vec<_>>();
            [one].into_iter().chain(at_once).for_each(|replica| replica.stage(seq, write(0, &new)).unwrap());
            rows.extend(new);
            continue;
        }
        let mut seen =
            addressed(one.store(), ScanRequest { txn: Some(txn(seq).into()), ..request(one.id, seq) }).unwrap();
        let share = 1 + dice.below(6);
        seen.retain(|_| dice.below(share) == 0);
        let claim = removal(one.id, &seen.iter().map(|(_, address)| *address).collect::<Vec<_>>());
        for replica in [one].into_iter().chain(at_once).filter(|_| dice.below(3) == 0) {
            spill(replica.store(), seq).unwrap();
        }
        let body = one.store().identify(txn(seq), &claim).unwrap();
        at_once.inspect(|other| other.stage(seq, ChunkWrite { body, ..claim.clone() }).unwrap());
        one.stage(seq, claim).unwrap();
        for (row, _) in seen {
            rows.swap_remove(rows.iter().position(|other| *other == row).unwrap());
        }
    }
    if let Some(other) = other.filter(|_| at_once.is_none()) {
        other.store().stage(txn(seq), SubTxn::FIRST, Vec::new()).unwrap();
        let staged = one.store().staged(txn(seq), ReplicaId(one.id)).unwrap();
        staged.for_each(|write| other.stage(seq, write.unwrap()).unwrap());
    }
    rows.sort();
}

fn transaction(dice: &Dice, seq: u64, one: &Replica, other: Option<&Replica>, rows: &mut Vec<Row>) {
    stage_some(dice, seq, one, other, rows);
    for replica in [one].into_iter().chain(other) {
        replica.store().commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
    }
}

#[test]
fn an_exported_snapshot_has_its_rows_in_one_commit_of_another_cluster() {
    for seed in 0..12 * rounds() {
        println!("seed {seed}");
        let (dice, mut rows, mut snapshots) = (Dice::new(seed), Vec::new(), Vec::new());
        let [source, scratch, mut target] = [1, 2, 3].map(|id| Replica::new(seed, id));
        let first = CommitSeq::before(1).0 + 100;
        for seq in first..=first + 9 {
            transaction(&dice, seq, &source, None, &mut rows);
            snapshots.push((seq, rows.clone()));
            if dice.one_in(3) {
                source.store().seal(ReplicaId(source.id)).unwrap();
            }
        }
        scratch.import(&source.export(0, first + 4)).unwrap();
        scratch.import(&source.export(first + 4, first + 9)).unwrap();

        // The new commit is below, among or above those in the files.
        let ((snapshot, mut rows), commit) = (dice.pick(&snapshots), dice.pick(&[first - 50, first + 3, first + 50]));
        let exported =
            scratch.store().export_snapshot(ReplicaId(scratch.id), CommitSeq(snapshot), CommitSeq(commit), layout());
        let (frames, rows_count) = exported.unwrap();
        assert_eq!(rows_count, rows.len() as u64);
        target.import(&frames.map(Result::unwrap).collect::<Vec<_>>()).unwrap();
        assert!(target.changes(commit, first + 99).is_empty());
        for seq in commit..commit + 4 {
            for snapshot in [seq, first + 99] {
                let found = addressed(target.store(), request(target.id, snapshot)).unwrap();
                let mut found = found.into_iter().map(|(row, _)| row).collect::<Vec<_>>();
                found.sort();
                assert_eq!(found, rows);
            }
            transaction(&dice, seq + 1, &target, None, &mut rows);
            target.store().seal(ReplicaId(target.id)).unwrap();
            target.store().merge_due().unwrap();
            target.restart();
        }
    }
}

#[test]
fn a_replica_and_its_hints_show_the_rows_of_every_snapshot() {
    let chunks = wal::replication::HintChunks { rows: ReplicaId(3), removals: ReplicaId(4) };
    for seed in 0..12 * rounds() {
        println!("seed {seed}");
        let (dice, mut rows, mut snapshots) = (Dice::new(seed), Vec::new(), BTreeMap::new());
        let [one, mut away, mut third] = [1, 2, 3].map(|id| Replica::new(seed, id));
        let first = CommitSeq::before(1).0 + 1;
        let (left, last) = (first + 2, first + 14);
        (first..=left).for_each(|seq| transaction(&dice, seq, &one, Some(&away), &mut rows));
        for seq in left + 1..=last {
            stage_some(&dice, seq, &one, None, &mut rows);
            snapshots.insert(seq, rows.clone());
            one.store().prepare(txn(seq)).unwrap();
            let staged = one.store().staged(txn(seq), ReplicaId(one.id)).unwrap();
            let hints = staged.filter_map(|write| chunks.hint_for(write.unwrap()).unwrap()).collect();
            third.store().stage(txn(seq), SubTxn::FIRST, hints).unwrap();
            if dice.below(3) == 0 {
                while spill(third.store(), seq).unwrap() {}
            }
            third.store().prepare(txn(seq)).unwrap();
            for replica in [&one, &third] {
                replica.store().commit(txn(seq), CommitSeq(seq), CommitMode::Prepared).unwrap();
            }
            third.store().advance_horizon(CommitSeq(seq), CommitSeq(seq)).unwrap();
            match dice.below(6) {
                0 | 1 => third.store().chunks().into_iter().for_each(|id| _ = third.store().seal(id).unwrap()),
                2 => drop(third.store().merge_due().unwrap()),
                3 => third.restart(),
                _ => drop(one.store().seal(ReplicaId(one.id)).unwrap()),
            }
        }
        let middle = left + 1 + dice.below(last - left - 1);
        for [after, until] in [[left, middle], [middle, last]].map(|range| range.map(CommitSeq)) {
            let mut replay = wal::replication::HintReplay::new(after, until, layout());
            let frames = chunks.ids().into_iter().flat_map(|id| third.store().export(id, after, until).unwrap());
            let frames = frames.filter_map(|frame| replay.translate(frame.unwrap()).unwrap()).collect::<Vec<_>>();
            away.import(&frames).unwrap();
            away.restart();
        }
        assert_eq!(away.changes(first, last), one.changes(first, last));
        for (snapshot, rows) in snapshots {
            assert_eq!(read(away.store(), away.id, snapshot).unwrap(), rows);
        }
    }
}

#[test]
#[ignore = "slow"]
fn replicas_show_the_same_rows_at_every_snapshot_whatever_one_has_missed() {
    let mut counts = Counts::new("catch-ups");
    for seed in 0..60 * rounds() {
        println!("seed {seed}");
        let dice = Dice::new(seed);
        let (mut one, mut other) = (Replica::new(seed, 1), Replica::new(seed, 2));
        let first = CommitSeq::before(1).0;
        let (mut seq, mut horizon, mut behind) = (first, first, Some(0));
        let mut snapshots = BTreeMap::from([(first, Vec::new())]);
        for _ in 0..70 {
            let either = if dice.below(2) == 0 { &mut one } else { &mut other };
            match (dice.below(14), behind) {
                (0 | 1, _) => drop(either.store().seal(ReplicaId(either.id)).unwrap()),
                (2, _) => drop(either.store().merge_due().unwrap()),
                (3, _) => either.restart(),
                (4, _) => {
                    horizon += dice.below(seq - horizon + 1);
                    either.store().advance_horizon(CommitSeq(horizon), CommitSeq(seq)).unwrap();
                }
                (5, None) => std::mem::swap(&mut one, &mut other),
                (6, None) => behind = Some(seq),
                (5..=7, Some(since)) if since.max(other.caught_up()) < seq => {
                    let after = since.max(other.caught_up());
                    let until = (seq - dice.below(2)).max(after + 1).max(horizon);
                    let frames = one.export(after, until);
                    let crashes = dice.below(4) == 0;
                    if crashes {
                        other.vfs.set_fault(Fault::Crash(dice.below(25)));
                    }
                    let imported = other.import(&frames);
                    if crashes {
                        other.restart();
                    }
                    counts.add(match (&imported, crate::ExportHead::of(&frames[0]).unwrap().after.0) {
                        (Err(error), _) if !crashes => panic!("{error}"),
                        (Err(_), _) => "cut short",
                        (Ok(()), 0) if after > 0 => "whole, as removed rows are gone",
                        (Ok(()), 0) => "whole",
                        (Ok(()), _) => "only what changed",
                    });
                    if imported.is_ok() {
                        assert!(frames.len() == 2 || other.import(&frames).is_err(), "the same rows again");
                        behind = behind.filter(|_| until < seq);
                    }
                }
                _ => {
                    let mut rows = snapshots[&seq].clone();
                    seq += 1;
                    transaction(&dice, seq, &one, behind.is_none().then_some(&other), &mut rows);
                    snapshots.insert(seq, rows);
                }
            }
            let snapshot = horizon + dice.below(seq - horizon + 1);
            assert_eq!(read(one.store(), one.id, snapshot).unwrap(), snapshots[&snapshot]);
            let changes = one.changes(snapshot, seq);
            assert_eq!(applied(snapshots[&snapshot].clone(), &changes), snapshots[&seq]);
            if behind.is_none() {
                assert_eq!(other.changes(snapshot, seq), changes);
                assert_eq!(read(other.store(), other.id, snapshot).unwrap(), snapshots[&snapshot]);
                let digest =
                    |replica: &Replica| replica.store().digest(ReplicaId(replica.id), CommitSeq(snapshot)).unwrap();
                assert_eq!(digest(&one), digest(&other));
                assert_eq!(digest(&one).rows, snapshots[&snapshot].len() as u64);
            }
        }
    }
    assert_eq!(counts.kinds(), 4);
    counts.each_at_least(1);
}

#[test]
fn an_import_ends_open_writers_waits_for_votes_and_takes_no_broken_export() {
    let (one, other) = (Replica::new(1, 1), Replica::new(1, 2));
    let (seq, rows) = (CommitSeq::before(1).0 + 1, [row(1, "a", 1.0, 1)]);
    insert(one.store(), 1, seq, 1, &rows).unwrap();
    let frames = one.export(0, seq);
    assert!(matches!(other.import(&frames[..frames.len() - 1]), Err(StorageError::CatchUp { .. })));
    let mut flipped = frames.clone();
    flipped[1] = frames[1].iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == 60)).collect();
    assert!(matches!(other.import(&flipped), Err(StorageError::BadWrite(_))));

    [2, 3].into_iter().for_each(|number| other.stage(number, write(0, &rows)).unwrap());
    other.store().prepare(txn(2)).unwrap();
    assert!(matches!(other.import(&frames), Err(StorageError::CatchUp { .. })));
    assert_eq!(other.vfs.list(&Path::new(DIR).join(SEGMENTS_DIR)).unwrap(), Vec::<String>::new());
    other.store().abort(txn(2)).unwrap();
    other.import(&frames).unwrap();
    assert!(matches!(other.store().prepare(txn(3)), Err(StorageError::TxnLost(_))));
    let own = other.store().scan(ScanRequest { txn: Some(txn(3).into()), ..request(2, seq) });
    assert!(matches!(own, Err(StorageError::TxnLost(_))), "it would not see its own rows");
    assert_eq!(read(other.store(), 2, seq).unwrap(), rows);
}

#[test]
fn removals_of_a_chunk_that_left_no_trace_still_reach_the_other_replica() {
    let (mut one, other) = (Replica::new(1, 1), Replica::new(1, 2));
    let (seq, old, new) = (CommitSeq::before(1).0 + 1, [row(1, "a", 1.0, 1)], [row(2, "b", 2.0, 2)]);
    [&one, &other].into_iter().for_each(|replica| insert(replica.store(), 1, seq, replica.id, &old).unwrap());
    one.stage(2, removal(1, &[addressed(one.store(), request(1, seq)).unwrap()[0].1])).unwrap();
    one.store().commit(txn(2), CommitSeq(seq + 1), CommitMode::OnePhase).unwrap();
    one.store().advance_horizon(CommitSeq(seq + 1), CommitSeq(seq + 1)).unwrap();
    // Rows of another chunk push the two commits out of the log.
    (3..30).for_each(|number| insert(one.store(), number, seq + number, 9, &old).unwrap());
    one.store().seal(ReplicaId(9)).unwrap();
    one.restart();
    assert_eq!(one.store().chunks(), [ReplicaId(9)]);
    insert(one.store(), 30, seq + 30, 1, &new).unwrap();
    other.import(&one.export(seq, seq + 30)).unwrap();
    assert_eq!(read(other.store(), 2, seq + 30).unwrap(), new);
}

#[test]
fn imports_share_their_syncs_fail_alone_and_are_atomic_at_any_crash() {
    let (seq, rows) = (CommitSeq::before(1).0 + 1, [row(1, "a", 1.0, 1), row(2, "b", 2.0, 2)]);
    let source = Replica::new(1, 1);
    (0..2).for_each(|at| insert(source.store(), 1 + at, seq + at, 1, &rows[at as usize..][..1]).unwrap());
    for crash in (0..8).map(Some).chain([None]) {
        let mut target = Replica::new(crash.unwrap_or(0), 1);
        let imports = (1..=12).map(|id| {
            insert(target.store(), id.into(), seq, id, &rows[..1]).unwrap();
            if id % 3 == 0 {
                target.store().seal(ReplicaId(id)).unwrap();
            }
            let frames = source.export(if id % 4 == 0 { 0 } else { seq }, seq + 1);
            let mut import = target.store().import(ReplicaId(id), &frames[0]).unwrap();
            // The first one is cut short.
            frames[1..frames.len() - usize::from(id == 1)].iter().for_each(|frame| import.push(frame).unwrap());
            import
        });
        let (imports, synced) = (imports.collect(), target.vfs.files_synced());
        crash.inspect(|at| target.vfs.set_fault(Fault::Crash(*at)));
        let outcomes = target.store().finish_imports(imports);
        if crash.is_none() {
            assert!(outcomes[0].is_err() && outcomes[1..].iter().all(Result::is_ok), "{outcomes:?}");
            assert!(target.vfs.files_synced() - synced <= 3, "the log, the edit and a checkpoint");
        }
        target.restart();
        for (id, outcome) in (1..).zip(outcomes) {
            target.id = id;
            let has_caught_up = target.caught_up() > 0;
            assert!(has_caught_up || outcome.is_err());
            assert_eq!(read(target.store(), id, seq + 1).unwrap(), rows[..=usize::from(has_caught_up)], "{crash:?}");
        }
    }
}
