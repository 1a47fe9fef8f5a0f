//! Small commits in the delta: few blocks, whatever their number, and every row where its address says.

use super::*;

fn blocks(store: &Store, chunk: u32) -> usize {
    store.core.state.lock().chunks[&ReplicaId(chunk)].delta.blocks().len()
}

#[test]
fn many_commits_of_one_row_make_few_blocks() {
    let (_vfs, store) = new_store();
    for n in 1..=3000 {
        insert(&store, n, n, 1, &[row(n as i64, "a", 0.5, n as i64)]).unwrap();
        assert!(blocks(&store, 1) <= 24, "{} blocks after {n} commits", blocks(&store, 1));
    }
    let of_snapshot = |snapshot| read(&store, 1, snapshot).unwrap().len() as u64;
    assert_eq!([1, 2, 999, 2999, 3000].map(of_snapshot), [1, 2, 999, 2999, 3000]);
}

#[test]
fn sizes_that_alternate_make_few_blocks_too() {
    let (_vfs, store) = new_store();
    let mut count = 0;
    for n in 1..=600 {
        let rows = (0..[1, 100, 7][n as usize % 3]).map(|i| row(i, "a", 0.5, n as i64)).collect::<Vec<_>>();
        count += rows.len();
        insert(&store, n, n, 1, &rows).unwrap();
    }
    assert!(blocks(&store, 1) <= 40, "{} blocks", blocks(&store, 1));
    assert_eq!(read(&store, 1, 600).unwrap().len(), count);
}

/// Rows are updated by address, at random, while blocks merge and old versions go.
#[test]
fn addresses_stay_true_while_blocks_merge() {
    let (vfs, mut store) = new_store();
    let dice = Dice::new(7);
    let hosts = (0..40).map(|host| row(host, "h", 0.5, 0)).collect::<Vec<_>>();
    insert(&store, 1, 1, 1, &hosts).unwrap();
    let mut model = (0..40).map(|time| (time, 0)).collect::<BTreeMap<_, _>>();
    for n in 2..=1500u64 {
        let time = dice.below(40_i64);
        let all = addressed(&store, request(1, n)).unwrap();
        let at = all.into_iter().find(|(row, _)| row.time == time).unwrap().1;
        let updated = write(1, &[row(time, "h", 0.5, n as i64)]);
        store.stage(txn(n), SubTxn::FIRST, vec![removal(1, &[at]), updated]).unwrap();
        store.commit(txn(n), CommitSeq(n), CommitMode::OnePhase).unwrap();
        model.insert(time, n as i64);
        if n % 100 == 0 {
            store.advance_horizon(CommitSeq(n - 5), CommitSeq(n - 5)).unwrap();
            assert!(blocks(&store, 1) <= 24, "{} blocks", blocks(&store, 1));
        }
        if n == 700 {
            store = after_crash(&vfs, store);
        }
    }
    for sealed in [false, true] {
        let found = read(&store, 1, 1500).unwrap().into_iter().map(|row| (row.time, row.number.unwrap()));
        assert_eq!(found.collect::<BTreeMap<_, _>>(), model, "sealed: {sealed}");
        assert_eq!(read(&store, 1, 1500).unwrap().len(), 40);
        store.seal(ReplicaId(1)).unwrap();
    }
}
