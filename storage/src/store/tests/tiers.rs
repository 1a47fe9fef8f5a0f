//! Tiered chunks: how they are cut, what replicas and backups get of them, and what a tier that fails can and cannot disturb.

use super::*;
use proto::bucket::MemoryBucket;
use proto::tier::{MoveStep, ObjectSet, ReplicaMove};
use proto::{Scalar, SqlState};

const ID: ReplicaId = ReplicaId(1);

pub(super) fn options_with(bucket: &MemoryBucket) -> StoreOptions {
    StoreOptions {
        tier_dir: Some("/slow".into()),
        bucket: Some(Arc::new(bucket.clone())),
        tier_segment_bytes: 512,
        ..options()
    }
}

pub(super) fn set(chunk: u32, id: u64) -> ObjectSet {
    ObjectSet { cluster: CLUSTER, table: layout().table, chunk: proto::ChunkId(chunk), id }
}

pub(super) fn step(store: &Store, chunk: u32, version: u64, step: MoveStep) -> Result<()> {
    let request =
        ReplicaMove { replica: ReplicaId(chunk), version: CommitSeq(version), step, epoch: 1, bytes_per_second: 0 };
    store.move_replica(&request, &mut |_| true)
}

/// Imports check the epoch of their commits.
fn seq(number: u64) -> u64 {
    CommitSeq::before(1).0 + number
}

fn node(vfs: &SimVfs, bucket: &MemoryBucket) -> Store {
    let options =
        StoreOptions { tier_segment_bytes: 16 << 10, lock_wait_max: Duration::from_secs(600), ..options_with(bucket) };
    open_with(vfs, options)
}

/// The commits 1 to 4, each a segment with some rows of 100 series.
fn filled() -> (SimVfs, MemoryBucket, Store, Vec<Row>) {
    let (vfs, bucket) = (SimVfs::new(1), MemoryBucket::default());
    let store = node(&vfs, &bucket);
    let rows = (0..2000).map(|at| row(at, &format!("host_{}", at % 100), 0.5, at)).collect::<Vec<_>>();
    for (rows, number) in rows.chunks(500).zip(1..) {
        insert(&store, number, seq(number), 1, rows).unwrap();
        store.seal(ID).unwrap();
    }
    (vfs, bucket, store, rows)
}

fn to_bucket(store: &Store, number: u64) -> Result<()> {
    step(store, 1, seq(number), MoveStep::Upload(set(1, number)))?;
    step(store, 1, seq(number), MoveStep::Adopt(set(1, number)))
}

fn to_directory(store: &Store, number: u64) -> Result<()> {
    step(store, 1, seq(number), MoveStep::ToDirectory { snapshot: CommitSeq(seq(number)) })
}

fn copy(frames: Result<Frames>, target: &Store) -> Result<()> {
    let mut frames = frames?;
    let mut import = target.import(ID, &frames.next().unwrap()?)?;
    frames.try_for_each(|frame| import.push(&frame?))?;
    import.finish()
}

fn remove(store: &Store, number: u64, row: &Row) {
    let (_, at) =
        addressed(store, request(1, seq(number))).unwrap().into_iter().find(|(other, _)| other == row).unwrap();
    store.stage(txn(number), SubTxn::FIRST, vec![removal(1, &[at])]).unwrap();
    store.commit(txn(number), CommitSeq(seq(number)), CommitMode::OnePhase).unwrap();
}

#[test]
fn each_series_is_in_one_object_and_no_segment_stays() {
    let (vfs, _, store, rows) = filled();
    to_bucket(&store, 5).unwrap();
    assert!(store.core.places.list(&vfs).unwrap().is_empty());
    let segments = store.core.durable.lock().chunks[&ID].segments.clone();
    assert!(segments.len() > 3 && segments.iter().all(|segment| segment.raw_bytes < 32 << 10));
    for host in rows[..100].iter().map(|row| row.host.clone().map(Scalar::Text)) {
        let wanted = [range(HOST, host.clone(), host)];
        assert_eq!(segments.iter().filter(|segment| segment.may_match(Some(TIME), &wanted)).count(), 1);
    }
    assert_eq!(read(&store, 1, seq(2)).unwrap(), rows[..1000]);
}

#[test]
fn rows_that_were_deleted_before_a_restore_do_not_reach_the_tier() {
    let (_, bucket, source, mut rows) = filled();
    remove(&source, 5, &rows.remove(0));
    source.seal(ID).unwrap();
    let restored = node(&SimVfs::new(2), &bucket);
    let export = source.export_snapshot(ID, CommitSeq(seq(5)), CommitSeq(seq(1)), layout());
    copy(export.map(|(frames, _)| frames), &restored).unwrap();
    // The horizon has not reached the commit of the restore.
    to_bucket(&restored, 2).unwrap();
    let stats = restored.tier_stats(ID);
    assert_eq!((stats.rows, stats.removed_rows), (rows.len() as u64, 0));
    assert_eq!(read(&restored, 1, seq(1)).unwrap(), rows);
}

#[test]
fn stores_open_commit_compact_and_catch_up_without_the_bucket() {
    let (vfs, bucket, store, mut rows) = filled();
    to_bucket(&store, 5).unwrap();
    remove(&store, 6, &rows.remove(0));
    drop(store);
    bucket.set_absent(true);
    let (store, other) = (node(&vfs, &bucket), node(&SimVfs::new(2), &bucket));
    for number in 7..12 {
        rows.push(row(2000 + number as i64, "late", 1.0, 0));
        insert(&store, number, seq(number), 1, &rows[rows.len() - 1..]).unwrap();
        store.seal_sorted(ID, &ChunkLayout { sort: vec![TIME], ..layout() }).unwrap();
    }
    assert_eq!(store.merge_due().unwrap(), 1);
    for (after, until) in [(0, seq(5)), (seq(5), seq(7)), (seq(7), seq(11))] {
        copy(store.export_for_replica(ID, CommitSeq(after), CommitSeq(until)), &other).unwrap();
    }
    let failures =
        [read(&store, 1, seq(11)).map(drop), to_bucket(&store, 12), step(&store, 1, seq(12), MoveStep::Download)];
    assert_eq!(failures.map(code), [SqlState::IO_ERROR; 3]);
    assert!(store.poisoned().is_none() && store.status().damaged.is_empty());
    bucket.set_absent(false);
    assert_eq!(read(&other, 1, seq(11)).unwrap(), rows);
    let stats = other.tier_stats(ID);
    assert_eq!((stats.version.0, stats.rows, stats.late_rows, stats.removed_rows), (seq(5), 2000, 5, 1));
}

#[test]
fn a_backup_has_the_bytes_and_does_not_see_a_move() {
    for tier in [to_bucket, to_directory] {
        let (_, bucket, store, rows) = filled();
        tier(&store, 5).unwrap();
        let (restored, until) = (node(&SimVfs::new(2), &bucket), CommitSeq(seq(5)));
        copy(store.export(ID, CommitSeq::ZERO, until), &restored).unwrap();
        bucket.set_absent(true);
        assert_eq!(read(&restored, 1, until.0).unwrap(), rows);
        assert_eq!((restored.tier_stats(ID).version.0, restored.tier_stats(ID).rows), (0, 0));
        assert_eq!(store.last_commits(&[ID]).unwrap(), [CommitSeq(seq(4))]);
        assert_eq!(store.export(ID, CommitSeq(seq(4)), until).unwrap().count(), 2);
    }
}

#[test]
fn a_rewrite_leaves_out_only_the_rows_that_no_snapshot_shows() {
    let (_, _, store, rows) = filled();
    to_bucket(&store, 5).unwrap();
    remove(&store, 6, &rows[0]);
    remove(&store, 7, &rows[1]);
    store.advance_horizon(CommitSeq(seq(6)), CommitSeq(seq(7))).unwrap();
    let counts = |stats: proto::tier::TierStats| (stats.rows, stats.removed_rows, stats.expired_rows);
    assert_eq!(counts(store.tier_stats(ID)), (2000, 2, 1));
    to_bucket(&store, 8).unwrap();
    assert_eq!(counts(store.tier_stats(ID)), (1999, 1, 0));
    assert_eq!(code(read(&store, 1, seq(5))), SqlState::SNAPSHOT_TOO_OLD);
    assert_eq!(read(&store, 1, seq(6)).unwrap(), rows[1..]);
    assert_eq!(changes(&store, request(1, seq(8)), &window_after(seq(6))).unwrap(), [(seq(7), false, rows[1].clone())]);
}

#[test]
fn a_replica_never_returns_to_an_earlier_goal() {
    let (_, bucket, store, rows) = filled();
    to_bucket(&store, 5).unwrap();
    let vfs = SimVfs::new(2);
    let other = node(&vfs, &bucket);
    step(&other, 1, seq(5), MoveStep::Adopt(set(1, 5))).unwrap();
    // The second chunk has no rows.
    [1, 2].into_iter().for_each(|chunk| step(&other, chunk, seq(7), MoveStep::Download).unwrap());
    vfs.restart();
    drop(other);
    let other = node(&vfs, &bucket);
    let late = [
        step(&other, 1, seq(5), MoveStep::Adopt(set(1, 5))),
        step(&other, 2, seq(6), MoveStep::Download),
        copy(store.export_for_replica(ID, CommitSeq::ZERO, CommitSeq(seq(8))), &other),
    ];
    assert_eq!(late.map(code), [SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE; 3]);
    bucket.set_absent(true);
    assert_eq!(read(&other, 1, seq(8)).unwrap(), rows);
}

#[test]
fn a_set_that_would_change_the_rows_is_not_adopted() {
    for case in 0..4 {
        let (_, bucket, store, mut rows) = filled();
        let late = row(2000, "late", 1.0, 0);
        insert(&store, 5, seq(5), 1, std::slice::from_ref(&late)).unwrap();
        rows.push(late.clone());
        step(&store, 1, seq(7), MoveStep::Upload(set(1, 7))).unwrap();
        match case {
            0 | 1 => {
                bucket.remove(&format!("{}/{}", set(1, 7).prefix(), ["frames", "1.parquet"][case]));
            }
            2 => {
                remove(&store, 8, &rows.pop().unwrap());
                store.advance_horizon(CommitSeq(seq(8)), CommitSeq(seq(8))).unwrap();
            }
            _ => {
                insert(&store, 6, seq(6), 1, std::slice::from_ref(&late)).unwrap();
                rows.push(late);
            }
        }
        assert_eq!(
            code(step(&store, 1, seq(7), MoveStep::Adopt(set(1, 7)))),
            SqlState::SNAPSHOT_TOO_OLD,
            "case {case}"
        );
        assert_eq!(read(&store, 1, seq(8)).unwrap(), rows);
    }
}

#[test]
fn a_missing_object_is_no_damage_of_the_replica() {
    let (_, bucket, store, _) = filled();
    let until = CommitSeq(seq(5));
    let digest = store.digest(ID, until).unwrap();
    to_bucket(&store, 5).unwrap();
    assert_eq!((store.digest(ID, until).unwrap(), store.digest_without_set(ID, until).unwrap().rows), (digest, 0));
    bucket.remove(&store.tier_stats(ID).files[0].name);
    assert_eq!([store.digest(ID, until), store.digest_without_set(ID, until)].map(code), [SqlState::DATA_CORRUPTED; 2]);
    assert_eq!((store.usage().tier.damaged_sets, store.status().damaged), (vec![ID], vec![]));
}

#[test]
fn a_tier_directory_belongs_to_one_store_and_is_repaired_by_a_copy() {
    let (vfs, bucket, store, rows) = filled();
    to_directory(&store, 5).unwrap();
    let other = node(&SimVfs::new(2), &bucket);
    copy(store.export_for_replica(ID, CommitSeq::ZERO, CommitSeq(seq(5))), &other).unwrap();
    let path = PathBuf::from(&store.tier_stats(ID).files[0].name);
    drop(store);
    vfs.create_dir(Path::new("/taken")).unwrap();
    vfs.create(Path::new("/taken/NODE-1")).unwrap();
    for (dir, words) in
        [(None, "needs its --tier-dir"), (Some("/empty"), "not be mounted"), (Some("/taken"), "belongs to another")]
    {
        let error = try_open_with(&vfs, StoreOptions { tier_dir: dir.map(PathBuf::from), ..options() }).err().unwrap();
        assert!(error.to_string().contains(words), "{error}");
    }
    vfs.remove(&path).unwrap();
    assert_eq!(Vec::from_iter(crate::verify(&vfs, Path::new(DIR)).into_iter().map(|problem| problem.path)), [path]);
    let store = node(&vfs, &bucket);
    assert_eq!(store.status().damaged, [ID]);
    copy(other.export_for_replica(ID, CommitSeq::ZERO, CommitSeq(seq(6))), &store).unwrap();
    assert_eq!((read(&store, 1, seq(6)).unwrap(), store.tier_stats(ID).rows), (rows, 2000));
    store.drop_chunks(&[ID]).unwrap();
    assert!(store.core.places.list(&vfs).unwrap().is_empty());
}

#[test]
fn commits_during_moves_neither_fail_nor_get_lost() {
    let (vfs, bucket, store, mut rows) = filled();
    for number in 5..25 {
        std::thread::scope(|scope| {
            let mover = scope.spawn(|| match number % 3 {
                0 => to_bucket(&store, number),
                1 => to_directory(&store, number),
                _ => step(&store, 1, seq(number), MoveStep::Download),
            });
            while !mover.is_finished() {
                let at = rows.len();
                rows.push(row(at as i64, "late", 1.0, 0));
                // The sequences fall, as they may among concurrent commits.
                insert(&store, at as u64, seq(1_000_000 - at as u64), 1, &rows[at..]).unwrap();
                assert_eq!(read(&store, 1, seq(1_000_000)).unwrap().len(), rows.len());
            }
            let moved = mover.join().unwrap();
            assert!(moved.is_ok() || code(moved) == SqlState::OBJECT_IN_USE);
        });
    }
    vfs.restart();
    drop(store);
    assert_eq!(read(&node(&vfs, &bucket), 1, seq(1_000_000)).unwrap(), rows);
}
