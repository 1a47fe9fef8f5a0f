//! Purges: what they leave in the files, how replicas agree while a column goes, and how much they write.

use super::*;
use proto::purge::{Columns, PurgeStep, Remains};
use std::collections::BTreeSet;

const ID: ReplicaId = ReplicaId(1);

/// The steps of the leader's pass, over all chunks.
pub(super) fn purge(store: &Store, due: u64, horizon: u64) -> Result<()> {
    store.purge(PurgeStep::CutLog)?;
    for replica in store.chunks() {
        store.purge(PurgeStep::Rewrite { replica, due: CommitSeq(due), horizon: CommitSeq(horizon) })?;
    }
    store.purge(PurgeStep::Sweep).map(drop)
}

fn remains(store: &Store, columns: &[ColumnId]) -> Remains {
    store.purge(PurgeStep::Survey(vec![(ID, columns.iter().copied().collect())])).unwrap().remains.remove(0)
}

/// Imports check the epoch of their commits.
fn seq(number: u64) -> u64 {
    CommitSeq::before(1).0 + number
}

/// The first store names the rows of this time to the others.
fn delete(stores: &[&Store], number: u64, time: i64) {
    let rows = addressed(stores[0], request(1, seq(number))).unwrap();
    let addresses = rows.iter().filter(|(row, _)| row.time == time).map(|(_, address)| *address).collect::<Vec<_>>();
    let claim = removal(1, &addresses);
    let claim = ChunkWrite { body: stores[0].identify(txn(number), &claim).unwrap(), ..claim };
    for store in stores {
        store.stage(txn(number), SubTxn::FIRST, vec![claim.clone()]).unwrap();
        store.commit(txn(number), CommitSeq(seq(number)), CommitMode::OnePhase).unwrap();
    }
}

fn copy(source: &Store, target: &Store, after: u64, until: u64) {
    let mut frames = source.export(ID, CommitSeq(after), CommitSeq(until)).unwrap().map(Result::unwrap);
    let mut import = target.import(ID, &frames.next().unwrap()).unwrap();
    frames.for_each(|frame| import.push(&frame).unwrap());
    import.finish().unwrap();
}

fn hundred_rows() -> Vec<Row> {
    (0..100).map(|at| row(at, &format!("host_{at:03}"), 0.5, at)).collect()
}

#[test]
fn one_removed_row_leaves_the_log_and_the_manifest_but_not_before_the_horizon() {
    let (vfs, store) = new_store();
    let has_host = || {
        let files = ["", "/log", "/segments"].map(|folder| PathBuf::from(format!("{DIR}{folder}")));
        let files = files.iter().flat_map(|dir| vfs.list(dir).unwrap().into_iter().map(move |name| dir.join(name)));
        files.filter_map(|path| vfs.contents(&path)).any(|bytes| bytes.windows(8).any(|text| text == b"host_000"))
    };
    insert(&store, 1, seq(1), 1, &hundred_rows()).unwrap();
    delete(&[&store], 2, 0);
    assert_eq!(remains(&store, &[]).first_logged, Some(CommitSeq(seq(2))));

    purge(&store, seq(1), seq(1)).unwrap();
    let left = remains(&store, &[]);
    assert_eq!((left.removed_count, left.first_local, left.first_logged), (1, Some(CommitSeq(seq(2))), None));
    assert!(has_host() && read(&store, 1, seq(1)).unwrap().len() == 100);

    purge(&store, seq(2), seq(2)).unwrap();
    let store = after_crash(&vfs, store);
    assert!(!has_host() && remains(&store, &[]).first_local.is_none());
    assert_eq!(read(&store, 1, seq(2)).unwrap(), hundred_rows()[1..]);
    assert_eq!(code(read(&store, 1, seq(1))), proto::SqlState::SNAPSHOT_TOO_OLD);
}

#[test]
fn replicas_find_each_others_rows_whether_or_not_they_have_erased_a_column() {
    let ((vfs, erasing), (_, keeping), (_, backup), (_, new)) = (new_store(), new_store(), new_store(), new_store());
    for store in [&erasing, &keeping] {
        insert(store, 1, seq(1), 1, &hundred_rows()).unwrap();
    }
    copy(&keeping, &backup, 0, seq(1));
    let columns = Columns::from([VALUE]);
    let erase = PurgeStep::EraseColumns { replica: ID, columns: columns.clone(), horizon: CommitSeq(seq(1)) };
    assert!(erasing.purge(erase.clone()).is_err());
    for store in [&erasing, &keeping] {
        store.purge(PurgeStep::IgnoreColumns(ID, columns.clone())).unwrap();
    }
    erasing.purge(erase).unwrap();
    purge(&erasing, 0, seq(1)).unwrap();
    let erasing = after_crash(&vfs, erasing);
    assert_eq!([&erasing, &keeping].map(|store| remains(store, &[VALUE]).columns.len()), [0, 1]);

    copy(&keeping, &new, 0, seq(1));
    delete(&[&erasing, &keeping, &new], 2, 10);
    delete(&[&keeping, &erasing, &new], 3, 20);
    delete(&[&new, &erasing, &keeping], 4, 30);
    copy(&erasing, &backup, seq(1), seq(4));
    let expected = (0..100).filter(|time| ![10, 20, 30].contains(time)).collect::<Vec<i64>>();
    for store in [&erasing, &keeping, &new, &backup] {
        assert_eq!(read(store, 1, seq(4)).unwrap().iter().map(|row| row.time).collect::<Vec<_>>(), expected);
        assert_eq!(store.digest(ID, CommitSeq(seq(4))).unwrap(), erasing.digest(ID, CommitSeq(seq(4))).unwrap());
    }
}

/// Each hour of four days overwrites a few rows all over a table. Returns the table's bytes, and those of all later segments.
fn steady_upserts(has_purges: bool) -> (u64, u64) {
    const ROWS_COUNT: u64 = 16_000;
    let (vfs, dice) = (SimVfs::new(1), Dice::new(1));
    let (store, clock) = store_and_clock(&vfs, StoreOptions { segment_bytes_max: 128 << 10, ..options() });
    let reading = |key: u64| row(key as i64, "host", dice.below(1_000_000) as f64 / 100.0, key as i64);
    let mut seen = BTreeSet::new();
    let mut new_bytes = || {
        let manifest = Manifest::load(&vfs, Path::new(DIR)).unwrap().unwrap();
        manifest.chunks[&ID].segments.iter().filter(|it| seen.insert(it.number)).map(|it| it.bytes).sum::<u64>()
    };
    for part in 0..4 {
        let rows = (part * ROWS_COUNT / 4..(part + 1) * ROWS_COUNT / 4).map(reading).collect::<Vec<_>>();
        insert(&store, part + 1, part + 1, 1, &rows).unwrap();
        store.seal(ID).unwrap();
    }
    let (table_bytes, mut written_bytes, mut due) = (new_bytes(), 0, 0);
    for hour in 1..=96 {
        let seq = 4 + hour;
        let rows = (0..8).map(|part| reading(part * ROWS_COUNT / 8 + dice.below(ROWS_COUNT / 8))).collect::<Vec<_>>();
        super::upserts::upsert(&store, seq, seq - 1, &rows).unwrap();
        store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
        store.advance_horizon(CommitSeq(seq), CommitSeq(seq)).unwrap();
        clock.set_elapsed_secs(hour * 3600);
        store.seal_due().unwrap();
        written_bytes += new_bytes();
        store.merge_due().unwrap();
        written_bytes += new_bytes();
        // As the leader's rounds with the default `--purge-within`.
        if has_purges && hour % 8 == 0 {
            purge(&store, due, seq).unwrap();
            assert!(remains(&store, &[]).first_local.is_none_or(|first| first.0 > due));
            (written_bytes, due) = (written_bytes + new_bytes(), seq);
        }
    }
    (table_bytes, written_bytes)
}

#[test]
fn under_steady_upserts_purges_write_a_table_three_times_in_two_days() {
    let [(table_bytes, without), (_, with)] = [false, true].map(steady_upserts);
    println!("a table of {table_bytes} bytes: {without} bytes written without purges, and {with} with them");
    // The upserts add a twentieth to the table's rows.
    assert!(with - without <= 6 * table_bytes * 11 / 10);
}
