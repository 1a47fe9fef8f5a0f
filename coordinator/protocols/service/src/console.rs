//! What the console needs of a session beyond SQL, and the samples that servers keep for its graphs.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::Result;
use std::collections::{BTreeMap, VecDeque};

/// An object with a time and the figures of one interval.
pub type Sample = serde_json::Value;

/// They belong to the process, like the metrics that they are taken from.
pub static SAMPLES: Samples = Samples(Mutex::new(VecDeque::new()));
const SAMPLES_MAX: usize = 720;

pub trait ConsoleSession: Send {
    /// From now on, whatever could have an effect outside of this session fails with `25006`. That is stricter than a read-only
    /// transaction, which may still end other sessions or take locks, and no statement can undo it.
    fn forbid_effects(&mut self);

    /// The definitions that the login role has saved in this database, by name.
    fn saved_queries(&mut self) -> BoxFuture<'_, Result<BTreeMap<String, String>>>;

    /// Replaces or removes one of them in the session's transaction, even if that is read-only.
    ///
    /// # Errors
    /// `54000` for too many queries or bytes; `55000` during a restore or an upgrade.
    fn save_query(&mut self, name: String, definition: Option<String>) -> BoxFuture<'_, Result<()>>;

    /// [`Samples::latest`] of all servers that answer.
    fn samples(&mut self, count: usize) -> BoxFuture<'_, Result<Vec<Sample>>>;

    /// How far back the past of all tables can be read.
    fn history_seconds(&mut self) -> BoxFuture<'_, Result<Option<f64>>>;
}

pub struct Samples(Mutex<VecDeque<Sample>>);

impl Samples {
    pub fn add(&self, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// Up to `count` samples, each marked with the number of this `server`. The oldest comes first.
    pub fn latest(&self, count: usize, server: u64) -> Vec<Sample> {
        let samples = self.0.lock();
        let mut latest = samples.range(samples.len().saturating_sub(count)..).cloned().collect::<Vec<_>>();
        latest.iter_mut().for_each(|sample| sample["server"] = server.into());
        latest
    }
}
