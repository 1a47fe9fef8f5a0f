//! `seriatim backup --verify`: puts every chunk of every backup together as a restore does, without a cluster.

use super::gaps::described;
use super::key::Key;
use super::layer::Damaged;
use super::manifest::Entry;
use super::repository::Repository;
use super::scratch::Scratch;
use anyhow::{Context, ensure};
use proto::{CommitSeq, ReplicaId, boxed};
use std::collections::BTreeMap;
use std::io::Write;

/// # Errors
/// When there is no backup, or one of them cannot be restored.
#[boxed]
pub async fn run(place: &str, key: Option<Key>) -> anyhow::Result<()> {
    let repository = Repository::open(place, key)?;
    let entries = repository.entries().await?;
    ensure!(!entries.is_empty(), "{place} has no backup");
    let mut verifier = Verifier { repository, scratch: Scratch::new()?, checked: BTreeMap::new(), replicas_count: 0 };
    let mut damaged_count = 0;
    // The newest first: its layers include those of the backups that it builds on.
    for entry in entries.iter().rev() {
        let problems = verifier.problems(entry).await.with_context(|| format!("cannot verify backup {entry}"))?;
        if problems.is_empty() {
            writeln!(std::io::stdout(), "backup {entry}: ok")?;
        } else {
            damaged_count += 1;
        }
        for problem in problems {
            writeln!(std::io::stdout(), "backup {entry}: {problem}")?;
        }
    }
    ensure!(damaged_count == 0, "{damaged_count} of {} backups are damaged", entries.len());
    Ok(())
}

struct Verifier {
    repository: Repository,
    scratch: Scratch,
    /// By the last layer of a chunk, which determines those before it: what is wrong with them, if anything.
    checked: BTreeMap<String, Option<String>>,
    replicas_count: u32,
}

impl Verifier {
    async fn problems(&mut self, entry: &Entry) -> anyhow::Result<Vec<String>> {
        let manifest = match Damaged::apart(self.repository.manifest(entry).await)? {
            Ok(manifest) => manifest,
            Err(damage) => return Ok(vec![damage.0]),
        };
        let (catalog, mut problems) = (manifest.decoded()?.catalog, Vec::new());
        for chunk in catalog.all_chunks() {
            if manifest.left_out.contains(&chunk.id) {
                writeln!(std::io::stdout(), "backup {entry}: left out {}", described(&catalog, chunk))?;
            } else {
                ensure!(manifest.layers.contains_key(&chunk.id), "the manifest lacks a chunk");
            }
        }
        if let Some(past) = &manifest.past
            && let Err(error) = past.decoded()?.catalog_at(CommitSeq::MAX)
        {
            problems.push(format!("the definitions before it cannot be rebuilt: {error}"));
        }
        for layers in manifest.layers.values() {
            let Some(last) = layers.last() else { continue };
            if !self.checked.contains_key(last) {
                self.replicas_count += 1;
                let id = ReplicaId(self.replicas_count);
                match Damaged::apart(self.scratch.assemble(&self.repository, &manifest, layers, id).await)? {
                    Ok(()) => self.checked.extend(layers.iter().map(|layer| (layer.clone(), None))),
                    Err(damage) => self.checked.extend([(last.clone(), Some(damage.0))]),
                }
                self.scratch.store.drop_chunks(&[id])?;
            }
            problems.extend(self.checked[last].clone());
        }
        Ok(problems)
    }
}
