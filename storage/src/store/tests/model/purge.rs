//! Purges beside open transactions, with power cuts within them.

use super::super::purging::purge;
use super::*;
use vfs::Fault;

impl Life {
    /// As `VACUUM FULL`, it may go beyond the store's own horizon.
    pub(super) fn purge(&mut self) {
        let horizon = if self.dice.below(2) == 0 { self.seq } else { self.dice.below(self.seq + 1) };
        self.twin.floor = self.twin.floor.max(horizon);
        let is_cut = self.dice.below(4) == 0;
        if is_cut {
            self.vfs.set_fault(Fault::Crash(self.dice.below(60)));
        }
        let log_end = self.store().core.log.end();
        let purged = purge(self.store(), horizon, horizon);
        if is_cut {
            if self.vfs.crashed() {
                self.counts.add("power cut within a purge");
            }
            self.vfs.restart();
            self.store = None;
            self.come_back();
        } else {
            purged.unwrap();
        }
        // A transaction that has voted keeps the log, and the rows that it removes.
        if !is_cut && self.twin.prepared.is_empty() {
            assert!(self.store().core.log.start() >= log_end);
            if horizon == self.seq {
                self.check_only_live_rows();
            }
        }
        (0..CHUNKS as u32).for_each(|chunk| self.check(chunk));
    }

    fn check_only_live_rows(&mut self) {
        let manifest = Manifest::load(&self.vfs, Path::new(DIR)).unwrap().unwrap();
        for (id, chunk) in manifest.chunks.iter().filter(|(_, it)| it.segments.iter().all(|it| it.place.is_local())) {
            let stored_count = chunk.segments.iter().map(|segment| segment.rows).sum::<u64>();
            assert_eq!(stored_count, self.twin.rows(id.0, self.seq).len() as u64, "chunk {id}");
        }
        self.check_files();
        self.counts.add("complete purge");
    }
}
