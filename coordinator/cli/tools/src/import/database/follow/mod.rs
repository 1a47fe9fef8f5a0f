//! `--follow`, `--finish` and `--abandon`: an import during which the source's writers go on.
//!
//! The source's `layout` divides its tables into slices, and the `ledger` says which of them are stale. At first all are. The
//! `follower` holds the `lock`, and repeats this:
//!
//! 1. It takes a snapshot with a position in the stream of the `slot`, and prepares the `tables` for its layout. A slice that is
//!    new, gone or of another version becomes stale.
//! 2. The `applier` applies the `stream` exactly up to that position. `decoding` reads the changes, and a `batch` has their net
//!    effect. A change that cannot be applied makes its slice stale, and the changes of stale slices are ignored.
//! 3. It copies the stale slices at the snapshot.
//! 4. It applies the stream further and shows the `lag`, until a slice is stale or the layout has changed.
//!
//! So every slice that is not stale has the source's rows at the ledger's one position, whenever the process is killed. The price is
//! that the stream waits during a copy. DDL is noticed late, and may spoil a slice until then, but it also changes that slice's version.
//!
//! The plugin is `test_decoding`, because a publication would make the source refuse updates of tables without a key.

mod applier;
mod batch;
mod decoding;
mod follower;
mod lag;
mod layout;
mod ledger;
mod lock;
mod slot;
mod stream;
mod tables;

use super::omissions::Omissions;
use super::source::SourceDatabase;
use super::target::Target;
use crate::import::connection::Connection;
use crate::import::{Import, say};
use anyhow::{Context, bail, ensure};
use follower::Follower;
use ledger::{Entry, Ledger};
use proto::{Rng, SystemRng};
use slot::Slot;

pub use slot::check;

/// The source forgets what has been confirmed, so commits must be durable. A newcomer waits for its lock however long it takes.
const SETTINGS: &str =
    "SET synchronous_commit = on; SET lock_timeout = 0; SET default_transaction_isolation = 'read committed'";

pub async fn is_under_way(target: &Target) -> anyhow::Result<bool> {
    let ledger = Ledger::read(target).await?;
    Ok(ledger.has(&Entry::Slot) && !ledger.has(&Entry::Finished))
}

/// Goes on until another process takes over, or until an error.
pub async fn follow(source: &SourceDatabase, mut target: Target, args: &Import) -> anyhow::Result<()> {
    let mut ledger = take_over(source, &mut target).await?;
    ensure!(!ledger.has(&Entry::Finished), "--finish has ended this import, and it cannot follow the source again");
    let number = ledger.number(&Entry::Slot).unwrap_or_else(|| SystemRng.next_u64());
    let slot = Slot::numbered(number);
    if !is_intact(source, &slot, &ledger).await? {
        if ledger.has(&Entry::Position) {
            say("the slot is lost, so all rows are copied again\n");
        }
        ledger.mark_stale(|_, _| true);
        ledger.remove(|entry| *entry == Entry::Position);
        ledger.set(Entry::Slot, Some(number));
        ledger.save(&target).await?;
        slot.remove(source).await?;
        ledger.set(Entry::Position, Some(slot.create(source).await?));
        ledger.save(&target).await?;
    }
    say(&format!("{}\n", warning(&slot)));
    let outcome = Follower::open(source, target, &slot, &args.read.skip, ledger).await?.follow().await;
    match &outcome {
        Err(error) if error.is::<lock::Replaced>() => {
            say(&format!("{error}\n"));
            Ok(())
        }
        _ => outcome.inspect_err(|_| say(&format!("stopped; the same command continues, and {}\n", warning(&slot)))),
    }
}

pub async fn finish(source: &SourceDatabase, mut target: Target, args: &Import) -> anyhow::Result<()> {
    let ledger = take_over(source, &mut target).await?;
    let slot = recorded_slot(&ledger)?;
    if ledger.has(&Entry::Finished) {
        slot.remove(source).await?;
        source.begin(None).await?;
        return Box::pin(super::import(source, &mut target, args)).await;
    }
    ensure!(is_intact(source, &slot, &ledger).await?, "the slot is lost; --follow copies all rows again");
    let mut follower = Follower::open(source, target, &slot, &args.read.skip, ledger).await?;
    let completed = follower.complete().await;
    completed.inspect_err(|_| say(&format!("stopped; --follow continues, and {}\n", warning(&slot))))?;
    let outcome = Box::pin(super::complete(source, &mut follower.target, args, Omissions::default())).await;
    let written = follower.later_write().await?;
    drop(follower);
    remove(source, &slot).await?;
    if let Some(table) = written {
        bail!("{table} was changed at the source after its last rows were copied, and that change is missing here");
    }
    outcome
}

/// Drops the slot, and leaves the rows as they are.
pub async fn abandon(source: &SourceDatabase, mut target: Target) -> anyhow::Result<()> {
    let mut ledger = take_over(source, &mut target).await?;
    remove(source, &recorded_slot(&ledger)?).await?;
    ledger.remove(|entry| !matches!(entry, Entry::Finished | Entry::Step { .. }));
    ledger.save(&target).await
}

async fn take_over(source: &SourceDatabase, target: &mut Target) -> anyhow::Result<Ledger> {
    source.end().await?;
    (&target.client).run(SETTINGS).await?;
    lock::acquire(target).await?;
    target.read_notes().await?;
    Ledger::read(target).await
}

fn recorded_slot(ledger: &Ledger) -> anyhow::Result<Slot> {
    let slot = ledger.number(&Entry::Slot).map(Slot::numbered);
    slot.context("this database does not follow that source; spell its host, port and database as for --follow")
}

async fn is_intact(source: &SourceDatabase, slot: &Slot, ledger: &Ledger) -> anyhow::Result<bool> {
    match ledger.number(&Entry::Position) {
        Some(position) => slot.reaches(source, position).await,
        None => Ok(false),
    }
}

async fn remove(source: &SourceDatabase, slot: &Slot) -> anyhow::Result<()> {
    slot.remove(source).await?;
    say(&format!("the slot {} is dropped\n", slot.name));
    Ok(())
}

fn warning(slot: &Slot) -> String {
    format!("the slot {} keeps the source's unread WAL on its disk until --finish or --abandon", slot.name)
}
