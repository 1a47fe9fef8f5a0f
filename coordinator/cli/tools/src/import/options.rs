//! The flags that say what becomes of rows that the table has already.

use anyhow::Context;
use serde::{Deserialize, Serialize};
use sniffer::plain_name;

#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args, Serialize, Deserialize)]
pub struct LoadOptions {
    /// The columns that identify a row, as in `time,sensor` [default: the table's key, or all columns]
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    pub key: Vec<String>,

    /// What to do with rows whose key the table has already [default: skip equal rows, and stop in doubt]
    #[arg(long, value_name = "ACTION")]
    pub duplicates: Option<Action>,

    /// Loads a file although it was loaded before
    #[arg(long)]
    pub again: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
pub enum Action {
    Skip,
    Replace,
    Add,
}

impl LoadOptions {
    /// `None` leaves the choice to the import. `--again` by itself asks for a second copy.
    pub fn action(&self) -> Option<Action> {
        self.duplicates.or((self.again && self.key.is_empty()).then_some(Action::Add))
    }

    /// The places of the columns of `--key`, which may spell them as the file or the report does.
    pub fn key_in(&self, names: &[String]) -> anyhow::Result<Option<Vec<usize>>> {
        let place = |given: &String| {
            let similar = || names.iter().position(|name| plain_name(name) == plain_name(given));
            let found = names.iter().position(|name| name == given).or_else(similar);
            found
                .with_context(|| format!("--key: there is no column \"{given}\"; the columns are {}", names.join(", ")))
        };
        (!self.key.is_empty()).then(|| self.key.iter().map(place).collect()).transpose()
    }
}
