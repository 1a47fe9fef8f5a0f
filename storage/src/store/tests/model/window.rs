//! The changes of a window against the twin.

use super::super::*;
use super::Life;

impl Life {
    /// The window begins at `after`, and may end with a drop of the chunk.
    pub(super) fn check_window(&self, chunk: u32, after: u64) {
        let dice = self.dice.clone();
        let until = after + dice.below(self.seq + 3 - after);
        let found = changes(self.store(), request(chunk, until), &window_after(after));
        let first = match read(self.store(), chunk, after) {
            Ok(rows) => rows,
            Err(error) => return assert_eq!(found.unwrap_err().to_string(), error.to_string()),
        };
        let found = found.unwrap();
        assert_eq!(found, self.differences(chunk, after, until));
        assert_eq!(applied(first, &found), read(self.store(), chunk, until).unwrap());
        if let Some((min, max)) = self.store().time_bounds(ReplicaId(chunk), TIME, CommitSeq(after), None) {
            assert!(found.iter().all(|(.., row)| (min..=max).contains(&row.time)));
        }

        let mut window = window_after(after);
        window.dropped.insert(ReplicaId(chunk), CommitSeq(until + 1));
        let left = self.twin.rows(chunk, until).into_iter().map(|row| (until + 1, false, row));
        let expected = found.into_iter().chain(left).collect::<Vec<_>>();
        assert_eq!(changes(self.store(), request(chunk, until + 1 + dice.below(3)), &window).unwrap(), expected);
    }

    /// Compares each snapshot with the one before.
    fn differences(&self, chunk: u32, after: u64, until: u64) -> Vec<Change> {
        let mut all = Vec::new();
        for seq in after + 1..=until {
            let (old, new) = (self.twin.rows(chunk, seq - 1), self.twin.rows(chunk, seq));
            all.extend(old.iter().filter(|row| !new.contains(row)).map(|row| (seq, false, row.clone())));
            all.extend(new.iter().filter(|row| !old.contains(row)).map(|row| (seq, true, row.clone())));
        }
        all
    }
}

#[test]
fn a_window_reads_only_the_pages_that_it_has_touched() {
    let ((_vfs, store), page) = (new_store(), segment::PAGE_ROWS as i64);
    let rows = (0..6 * page).map(|number| row(number, "a", 1.0, number)).collect::<Vec<_>>();
    let late = row(6 * page, "a", 2.0, -1);
    insert(&store, 1, 1, 1, &rows).unwrap();
    insert(&store, 2, 2, 1, std::slice::from_ref(&late)).unwrap();
    assert!(store.seal(ReplicaId(1)).unwrap());
    let (removed, address) = addressed(&store, request(1, 2)).unwrap().swap_remove(7);
    store.stage(txn(3), SubTxn::FIRST, vec![removal(1, &[address])]).unwrap();
    store.commit(txn(3), CommitSeq(3), CommitMode::OnePhase).unwrap();
    let all = [(2, true, late), (3, false, removed)];
    for (after, rows_max) in [(1, page as u64 + 2), (2, 1), (3, 0)] {
        let request = request(1, 3);
        assert_eq!(changes(&store, request.clone(), &window_after(after)).unwrap(), all[after as usize - 1..]);
        assert!(request.tally.totals().rows_read <= rows_max, "{:?}", request.tally.totals());
    }
}
