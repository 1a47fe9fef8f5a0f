//! Backups with `--as-of` are attempts to find a moment before a mistake, so a later attempt is often older. Among those that are
//! newer than every other backup, a restore takes the last attempt.

use super::layer::Damaged;
use super::manifest::Entry;
use super::repository::Repository;

/// It reads at most so many manifests, because a script may make all of its backups with `--as-of`.
const ATTEMPTS_MAX: usize = 32;

/// The number of the last attempt, and its position in `entries`. `None` if the newest backup is no attempt.
pub async fn last_attempt(repository: &Repository, entries: &[Entry]) -> anyhow::Result<Option<(u64, usize)>> {
    let mut last = None;
    for (position, entry) in entries.iter().enumerate().rev().take(ATTEMPTS_MAX) {
        let manifest = Damaged::apart(repository.manifest(entry).await)?;
        let Some(number) = manifest.ok().and_then(|manifest| manifest.attempt) else { break };
        last = last.max(Some((number, position)));
    }
    Ok(last)
}
