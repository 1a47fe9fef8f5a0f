//! The progress and the figures of one cluster, in a file that is replaced atomically.
//!
//! The cluster may be ahead of the file. So rows after the last noted period are discarded, and an unfinished step begins again.

use crate::answers::Row;
use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};

const FILE: &str = "state.json";

/// They run in this order. The restore comes before the aggregate, so that it has the same rows as the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum Step {
    Load,
    Query,
    Commit,
    Restart,
    Restore,
    Replace,
    Aggregate,
    Add,
    Drop,
}

/// A period that has all its rows.
#[derive(Serialize, Deserialize)]
pub struct Period {
    /// The generator's answer to `Workload::TOTALS`.
    pub totals: Row,
    pub elapsed_s: f64,
    pub used_ms: f64,
}

#[derive(Default, Serialize, Deserialize)]
pub struct State {
    #[serde(skip)]
    pub dir: PathBuf,
    /// The size of the workload.
    pub units: u64,
    pub done: Vec<Step>,
    pub periods: Vec<Period>,
    /// So many of the first periods have been dropped.
    pub dropped_count: u64,
    /// The periods from which the aggregate was built.
    pub aggregated: Option<Range<u64>>,
    /// Only the backup has all rows.
    pub is_restoring: bool,
    pub has_fourth_server: bool,
    pub figures: Vec<(String, f64)>,
}

impl State {
    /// A state that was saved keeps its own size.
    pub fn open(dir: &Path, units: u64) -> Result<State> {
        std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let path = dir.join(FILE);
        let state: State = if path.exists() {
            serde_json::from_slice(&std::fs::read(&path)?).with_context(|| path.display().to_string())?
        } else {
            State { units, ..State::default() }
        };
        Ok(State { dir: dir.to_owned(), ..state })
    }

    pub fn save(&self) -> Result<()> {
        let draft = self.dir.join("state.new");
        std::fs::write(&draft, serde_json::to_vec_pretty(self)?)?;
        File::open(&draft)?.sync_all()?;
        std::fs::rename(&draft, self.dir.join(FILE))?;
        Ok(File::open(&self.dir)?.sync_all()?)
    }

    /// The periods that the table has.
    pub fn kept(&self) -> Range<u64> {
        self.dropped_count..self.periods.len() as u64
    }

    /// NaN stands for one that was not measured.
    pub fn figure(&self, name: &str) -> f64 {
        self.figures.iter().find(|(known, _)| known == name).map_or(f64::NAN, |(_, figure)| *figure)
    }

    pub fn set(&mut self, name: &str, figure: f64) {
        // JSON has only finite numbers.
        if !figure.is_finite() {
            return;
        }
        match self.figures.iter().position(|(known, _)| known == name) {
            Some(at) => self.figures[at].1 = figure,
            None => self.figures.push((name.to_owned(), figure)),
        }
    }

    /// Sets a figure, and prints it at once.
    pub fn record(&mut self, name: &str, figure: f64) {
        println!("  {name}: {figure:.2}");
        self.set(name, figure);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_state_keeps_its_size_and_its_latest_figures() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let mut state = State::open(dir.path(), 7)?;
        for (name, figure) in [("a", 1.0), ("b", f64::NAN), ("a", 2.0)] {
            state.set(name, figure);
        }
        state.save()?;
        let state = State::open(dir.path(), 3)?;
        assert_eq!((state.units, state.figures), (7, vec![("a".to_owned(), 2.0)]));
        Ok(())
    }
}
