//! An external merge sort of records that are a few numbers each.

use anyhow::{Context, ensure};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use tokio::task::block_in_place;

/// The records in memory: those of one run while sorting, and those of all runs together while merging.
const MEMORY_RECORDS: usize = if cfg!(test) { 16 } else { 1 << 18 };

pub struct Sorter<const N: usize> {
    recent: Vec<[u128; N]>,
    /// Sorted runs of `MEMORY_RECORDS` each.
    file: Option<Arc<File>>,
    runs_count: usize,
    file_bytes_max: usize,
}

pub struct Sorted<const N: usize> {
    file: Option<Arc<File>>,
    runs: Vec<Run<N>>,
    /// The next record of each run.
    heads: BinaryHeap<Reverse<([u128; N], usize)>>,
}

struct Run<const N: usize> {
    read: std::vec::IntoIter<[u128; N]>,
    /// Numbers of records in the file.
    unread: Range<usize>,
}

impl<const N: usize> Sorter<N> {
    pub fn new(file_bytes_max: usize) -> Sorter<N> {
        Sorter { recent: Vec::new(), file: None, runs_count: 0, file_bytes_max }
    }

    pub fn push(&mut self, record: [u128; N]) -> anyhow::Result<()> {
        if self.recent.len() == MEMORY_RECORDS {
            let has_room = (self.runs_count + 1) * size_of_val(&self.recent[..]) <= self.file_bytes_max;
            ensure!(has_room, "there are too many rows to compare here; load the file with seriatim import");
            block_in_place(|| self.spill()).context("cannot write a temporary file; TMPDIR names their folder")?;
        }
        self.recent.push(record);
        Ok(())
    }

    fn spill(&mut self) -> std::io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(tempfile::tempfile()?)),
        };
        let mut out = BufWriter::new(&**file);
        self.recent.sort_unstable();
        self.recent.drain(..).flatten().try_for_each(|number| out.write_all(&number.to_le_bytes()))?;
        self.runs_count += 1;
        out.flush()
    }

    /// All records so far, in ascending order.
    pub fn sorted(&mut self) -> std::io::Result<Sorted<N>> {
        self.recent.sort_unstable();
        let spilled = (0..self.runs_count).map(|run| (Vec::new(), run * MEMORY_RECORDS..(run + 1) * MEMORY_RECORDS));
        let runs =
            spilled.chain([(self.recent.clone(), 0..0)]).map(|(read, unread)| Run { read: read.into_iter(), unread });
        let mut sorted = Sorted { file: self.file.clone(), runs: runs.collect(), heads: BinaryHeap::new() };
        (0..=self.runs_count).try_for_each(|run| sorted.advance(run))?;
        Ok(sorted)
    }
}

impl<const N: usize> Sorted<N> {
    pub fn peek(&self) -> Option<[u128; N]> {
        self.heads.peek().map(|Reverse((record, _))| *record)
    }

    /// Takes the next record, if it is wanted.
    pub fn next_if(&mut self, is_wanted: impl FnOnce(&[u128; N]) -> bool) -> std::io::Result<Option<[u128; N]>> {
        let next = self.peek().filter(is_wanted).and_then(|_| self.heads.pop());
        next.map(|Reverse((record, run))| self.advance(run).map(|()| record)).transpose()
    }

    fn advance(&mut self, number: usize) -> std::io::Result<()> {
        let (share, record_bytes) = (MEMORY_RECORDS.div_ceil(self.runs.len()), size_of::<[u128; N]>());
        let run = &mut self.runs[number];
        if let (Some(file), []) = (&self.file, run.read.as_slice()) {
            let count = share.min(run.unread.len());
            let mut bytes = vec![[[0; size_of::<u128>()]; N]; count];
            file.read_exact_at(bytes.as_flattened_mut().as_flattened_mut(), (run.unread.start * record_bytes) as u64)?;
            run.unread.start += count;
            run.read = Vec::from_iter(bytes.into_iter().map(|record| record.map(u128::from_le_bytes))).into_iter();
        }
        self.heads.extend(run.read.next().map(|record| Reverse((record, number))));
        Ok(())
    }
}
