//! Counts values, shows the progress, and says at the end what was left out.

use crate::terminal::{escaped, shortened};
use anyhow::ensure;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::collections::BTreeMap;
use std::time::Duration;

/// Further reasons are counted together.
const REASONS_MAX: usize = 1000;
const EXAMPLE_CHARS_MAX: usize = 200;
const STEPS: u64 = 1_000_000;

#[derive(Default)]
pub struct Tally {
    pub stored: u64,
    /// The values that were not sent, because earlier runs have stored them.
    pub earlier: u64,
    /// Of all that was sent or compared, in any order.
    pub digest: u64,
    /// For each reason: the number of values, and an example.
    pub left_out: BTreeMap<String, (u64, String)>,
}

pub struct Report {
    pub tally: Tally,
    bar: ProgressBar,
}

impl Tally {
    /// `count` is 0 if the values could not be read.
    pub fn leave_out(&mut self, reason: &str, count: u64, example: &str) {
        let has_room = self.left_out.len() < REASONS_MAX || self.left_out.contains_key(reason);
        let entry = self.left_out.entry(if has_room { reason } else { "other reasons" }.to_owned());
        entry.or_insert_with(|| (0, shortened(example.trim_end(), EXAMPLE_CHARS_MAX))).0 += count;
    }

    pub fn add(&mut self, other: Tally) {
        self.stored += other.stored;
        self.earlier += other.earlier;
        self.digest = self.digest.wrapping_add(other.digest);
        other.left_out.iter().for_each(|(reason, (count, example))| self.leave_out(reason, *count, example));
    }

    pub fn read(&self) -> u64 {
        self.stored + self.left_out.values().map(|(count, _)| count).sum::<u64>()
    }
}

impl Report {
    pub fn new() -> anyhow::Result<Report> {
        let style = ProgressStyle::with_template("[{bar:30}] {percent:>3}%  {msg}")?.progress_chars("#.");
        let bar = ProgressBar::new(STEPS).with_style(style).with_finish(ProgressFinish::AndClear);
        Ok(Report { tally: Tally::default(), bar })
    }

    /// `done` is the share of this run's work, from 0 to 1.
    pub fn advance(&mut self, tally: Tally, done: f64) {
        self.tally.add(tally);
        let left = Duration::from_secs((self.bar.elapsed().as_secs_f64() * (1.0 - done) / done.max(1e-6)) as u64);
        let count = self.tally.earlier + self.tally.stored;
        self.bar.set_message(format!("{count} values, {} left", indicatif::HumanDuration(left)));
        self.bar.set_position((done * STEPS as f64) as u64);
    }

    /// # Errors
    /// That of the `outcome`, and one if anything was left out.
    pub fn finish(self, outcome: anyhow::Result<()>) -> anyhow::Result<()> {
        self.bar.finish_and_clear();
        if self.tally.earlier > 0 {
            say(&format!("{} values were stored by earlier runs; --again copies them again", self.tally.earlier));
        }
        say(&format!("{} values read, {} stored", self.tally.read(), self.tally.stored));
        list_left_out(&self.tally);
        outcome?;
        ensure!(self.tally.left_out.is_empty(), "some values were left out; the same command tries them again");
        Ok(())
    }
}

pub fn list_left_out(tally: &Tally) {
    for (reason, (count, example)) in &tally.left_out {
        match count {
            0 => say(&format!("left out: {reason}")),
            _ => say(&format!("left out {count} values: {reason}; for example {example}")),
        }
    }
}

/// Prints a line, which may have the source's names in it.
pub fn say(text: &str) {
    crate::import::say(&(escaped(text).replace('\n', "\\n") + "\n"));
}
