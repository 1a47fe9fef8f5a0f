//! Builds continuous aggregates while the source is followed, so that `--finish` fills only the buckets that may have changed since.
//!
//! Only an aggregate that runs no code of the source's users is built, because their roles and functions are not here yet. It belongs to
//! the importer, and has neither privileges nor policies, until `--finish`. Its buckets are *outdated*, and are filled again:
//!
//! - where the audit has found changed rows, or the aggregate below has been filled again,
//! - where a *mark*, which is a digest of what the source has stored for a period, has changed,
//! - where the source's next refresh will still change something, because time can then change the decision.

use super::super::aggregates::{self, Aggregate};
use super::super::history::History;
use super::super::source::SourceDatabase;
use super::super::target::{Applied, Attempt, Target};
use super::super::{printable, steps, strangers};
use super::layout::Layout;
use super::ledger::{Entry, Ledger};
use super::lock;
use crate::import::connection::Connection;
use crate::import::say;
use anyhow::{Context, ensure};
use proto::TimeRanges;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

#[derive(Clone, Copy, PartialEq)]
pub enum Round {
    Following,
    /// An aggregate that cannot be filled is dropped, and arrives like those that were never built.
    Last,
}

/// Returns the aggregates that now show what they must at the source's snapshot. All rows must have their proofs and their audit.
pub async fn update(
    source: &SourceDatabase,
    target: &mut Target,
    layout: &Layout,
    ledger: &mut Ledger,
    round: Round,
) -> anyhow::Result<Vec<Aggregate>> {
    let mut wanted = Vec::<Aggregate>::new();
    for aggregate in aggregates::list(source, &[]).await? {
        let is_followed = layout.tables.get(&aggregate.source).is_some_and(|table| table.range_column.is_some());
        if aggregate.is_plain() && (is_followed || wanted.iter().any(|lower| lower.name == aggregate.source)) {
            wanted.push(aggregate);
        }
    }
    for (name, version) in ledger.aggregates() {
        let is_wanted = wanted.iter().any(|it| it.name == name && Some(xxh3_64(it.definition().as_bytes())) == version);
        if !is_wanted || !target.has_relation(&name).await? {
            remove(target, ledger, &name).await?;
        }
    }
    let (mut filled, unchanged) = (Vec::<Aggregate>::new(), History::default());
    for mut aggregate in wanted {
        let lower = filled.iter().find(|lower| lower.name == aggregate.source).map(Aggregate::history);
        let outcome = match lower.or(layout.tables.contains_key(&aggregate.source).then_some(&unchanged)) {
            Some(lower) => build(source, target, ledger, &mut aggregate, lower, round).await,
            None => Ok(false),
        };
        match outcome {
            Ok(true) => filled.push(aggregate),
            Err(error) if error.is::<lock::Replaced>() => return Err(error),
            outcome => {
                source.recover().await?;
                target.recover().await?;
                if let Err(error) = outcome {
                    let why = printable(&format!("{error:#}"));
                    say(&format!("{}: not built yet: {why}\n", printable(&aggregate.name)));
                }
                if round == Round::Last {
                    remove(target, ledger, &aggregate.name).await?;
                }
            }
        }
    }
    Ok(filled)
}

/// Fails if the source, at a newer snapshot, has compressed stored buckets. That has hidden them from the older one.
pub async fn check_still(source: &SourceDatabase, ledger: &Ledger, aggregates: &[Aggregate]) -> anyhow::Result<()> {
    for aggregate in aggregates {
        let marks = marks(source, aggregate, false).await?;
        ensure!(
            marks.iter().all(|(entry, digest)| ledger.number(entry) == Some(*digest)),
            "the chunks of {} are still being changed at the source; pause its jobs first",
            printable(&aggregate.name)
        );
    }
    Ok(())
}

/// Drops an aggregate if a follower has built it, after those that read it.
pub async fn remove(target: &mut Target, ledger: &mut Ledger, name: &str) -> anyhow::Result<()> {
    for upper in ledger.aggregates_of(name) {
        Box::pin(remove(target, ledger, &upper)).await?;
    }
    if ledger.aggregates().iter().any(|(own, _)| own == name) {
        (&target.client).run("BEGIN").await?;
        target.run_each([format!("DROP MATERIALIZED VIEW IF EXISTS {name}")]).await?;
        target.forget(&format!("view {name}")).await?;
        target.forget(&aggregates::first_history_of(name)).await?;
        ledger.remove(|entry| entry.aggregate().is_some_and(|own| own == name));
        ledger.commit(target).await?;
        target.read_notes().await?;
    }
    Ok(())
}

/// Returns `false` for an aggregate that is left to `--finish`.
async fn build(
    source: &SourceDatabase,
    target: &Target,
    ledger: &mut Ledger,
    aggregate: &mut Aggregate,
    lower: &History,
    round: Round,
) -> anyhow::Result<bool> {
    let name = aggregate.name.clone();
    let entry = Entry::Aggregate { name: name.clone(), input: aggregate.source.clone() };
    if !ledger.has(&entry) {
        // Somebody else has created one that is here already.
        if round == Round::Last || target.has_relation(&name).await? {
            return Ok(false);
        }
        ledger.set(entry, Some(xxh3_64(aggregate.definition().as_bytes())));
        ledger.set_outdated(&name, &TimeRanges::all());
        ledger.save(target).await?;
        if let Err(error) = create(source, target, &name).await {
            // The user may now create it by hand, and that one must stay.
            ledger.remove(|entry| entry.aggregate() == Some(&name));
            return ledger.save(target).await.and(Err(error));
        }
    }
    let marks = marks(source, aggregate, true).await?;
    let known = ledger.entries().filter(|entry| matches!(entry, Entry::Mark { aggregate, .. } if *aggregate == name));
    let changed = known.chain(marks.keys()).filter(|entry| ledger.number(entry) != marks.get(*entry).copied());
    let changed = changed.cloned().collect::<BTreeSet<_>>();
    let ranges =
        changed.iter().filter_map(|entry| if let Entry::Mark { range, .. } = entry { Some(*range) } else { None });
    let outdated = ledger.outdated(&name).union(&ranges.collect());
    let windows = aggregate.windows(source, &outdated).await?;
    ledger.remove(|entry| changed.contains(entry));
    for (entry, digest) in marks {
        ledger.set(entry, Some(digest));
    }
    ledger.set_outdated(&name, &outdated);
    ledger.outdate_aggregates_of(&name, &windows.iter().map(|window| window.range).collect());
    ledger.save(target).await?;

    let mut count = 0;
    for window in &windows {
        lock::check(target).await?;
        count += aggregate.refill(source, target, lower, window).await?;
    }
    ledger.set_outdated(&name, &aggregate.history().unsettled());
    ledger.save(target).await?;
    if round == Round::Last || outdated == TimeRanges::all() {
        for remark in aggregate.remarks() {
            say(&format!("{}: {}\n", printable(&name), printable(&remark)));
        }
        say(&format!("{}: filled; rows copied: {count}\n", printable(&name)));
    }
    Ok(true)
}

/// Takes the step that `--finish` would take.
async fn create(source: &SourceDatabase, target: &Target, name: &str) -> anyhow::Result<()> {
    let (steps, what) = (steps::read(source, steps::DEFINITIONS).await?, format!("view {name}"));
    let step = steps.iter().find(|step| step.what == what).context("the source has lost it")?;
    strangers::check(&target.client, &[step]).await?;
    let applied = target.apply(step, Attempt::Final).await?.map_err(anyhow::Error::msg)?;
    ensure!(matches!(applied, Applied::Now), "its name is taken");
    Ok(())
}

async fn marks(
    source: &SourceDatabase,
    aggregate: &Aggregate,
    reads_rows: bool,
) -> anyhow::Result<BTreeMap<Entry, u64>> {
    let marks =
        aggregate.marks(source, reads_rows).await?.into_iter().map(|(range, is_chunk, digest)| {
            (Entry::Mark { aggregate: aggregate.name.clone(), range, is_chunk }, digest)
        });
    Ok(marks.collect())
}
