//! `--follow`, `--finish` and `--abandon`: an import during which the source's writers go on.
//!
//! The source's `layout` divides its tables into slices, and the `ledger` says which of them are stale. At first all are. The source
//! has a `slot`, and one more on each of its data `nodes`. The `follower` holds the `lock`, and repeats this round:
//!
//! 1. It takes a `snapshot` with a position in the stream of each slot, and prepares the `tables` for its layout. A slice that is
//!    new, gone or of another version becomes stale.
//! 2. An `applier` applies each `stream` exactly up to that position. `decoding` reads the changes, and a `batch` has their net
//!    effect. A change that cannot be applied makes its slice stale, and the changes of stale slices are ignored.
//! 3. It copies the stale slices at the snapshot.
//! 4. It compares the rows that have no `proofs`, and fills the outdated `buckets` of continuous aggregates.
//! 5. It applies the streams further and shows the `lag`, until a slice is stale, the layout has changed, or new rows have waited for
//!    their proofs long enough.
//!
//! So every slice that is not stale has the source's rows at the ledger's positions, whenever the process is killed, and `--finish` is
//! one more round. The price is that the streams wait during steps 3 and 4. DDL is noticed late, and may spoil a slice until then, but
//! it also changes that slice's version.
//!
//! The plugin is `test_decoding`, because a publication would make the source refuse updates of tables without a key.

mod applier;
mod batch;
mod buckets;
mod decoding;
mod follower;
mod lag;
mod layout;
mod ledger;
mod lock;
mod nodes;
mod proofs;
mod slot;
mod snapshot;
mod stream;
mod tables;

use super::omissions::Omissions;
use super::printable;
use super::source::SourceDatabase;
use super::target::Target;
use crate::import::connection::Connection;
use crate::import::{Import, say};
use anyhow::{Context, bail, ensure};
use follower::Follower;
use ledger::{Entry, Ledger};
use proto::{Rng, SystemRng};
use slot::Slot;

/// The source forgets what has been confirmed, so commits must be durable. A newcomer waits for its lock however long it takes. A
/// notice that an aggregate does not count a change would mislead, because the follower fills those buckets again.
const SETTINGS: &str = "SET synchronous_commit = on; SET lock_timeout = 0; \
    SET default_transaction_isolation = 'read committed'; SET client_min_messages = warning";

/// Fails if the source cannot be followed.
pub async fn check(source: &SourceDatabase, args: &Import) -> anyhow::Result<()> {
    let nodes = nodes::connect(source, args).await?;
    for slot in slot::all(0, source, &nodes) {
        slot.check().await?;
    }
    Ok(())
}

pub async fn is_under_way(target: &Target) -> anyhow::Result<bool> {
    let ledger = Ledger::read(target).await?;
    Ok(ledger.has(&Entry::Slot) && !ledger.has(&Entry::Finished))
}

/// Goes on until another process takes over, or until an error.
pub async fn follow(source: &SourceDatabase, mut target: Target, args: &Import) -> anyhow::Result<()> {
    let mut ledger = take_over(source, &mut target).await?;
    ensure!(!ledger.has(&Entry::Finished), "--finish has ended this import, and it cannot follow the source again");
    let number = ledger.number(&Entry::Slot).unwrap_or_else(|| SystemRng.next_u64());
    let nodes = nodes::connect(source, args).await?;
    let slots = slot::all(number, source, &nodes);
    ledger.set(Entry::Slot, Some(number));
    for slot in &slots {
        if !is_intact(slot, &ledger).await? {
            // A new slot has missed nothing, because no slice has been copied from its server.
            if ledger.number(&slot.entry()).is_some() {
                say(&format!("the slot is lost at {}, so all rows are copied again\n", slot.place()));
                ledger.mark_stale(|_, _| true);
            }
            ledger.set(slot.entry(), None);
            ledger.save(&target).await?;
            slot.remove().await?;
            ledger.set(slot.entry(), Some(slot.create().await?));
            ledger.save(&target).await?;
        }
    }
    say(&format!("{}\n", warning(&slots)));
    let outcome = Follower::open(&slots, target, &args.read.skip, ledger).await?.follow().await;
    match &outcome {
        Err(error) if error.is::<lock::Replaced>() => {
            say(&format!("{error}\n"));
            Ok(())
        }
        _ => outcome.inspect_err(|_| say(&format!("stopped; the same command continues, and {}\n", warning(&slots)))),
    }
}

pub async fn finish(source: &SourceDatabase, mut target: Target, args: &Import) -> anyhow::Result<()> {
    let ledger = take_over(source, &mut target).await?;
    let number = recorded_number(&ledger)?;
    if ledger.has(&Entry::Finished) {
        remove_slots(source, &ledger, args).await?;
        source.renew().await?;
        return Box::pin(super::import(source, &mut target, args)).await;
    }
    let nodes = nodes::connect(source, args).await?;
    let slots = slot::all(number, source, &nodes);
    for slot in &slots {
        ensure!(is_intact(slot, &ledger).await?, "the slot is lost at {}; run --follow again", slot.place());
    }
    let mut follower = Follower::open(&slots, target, &args.read.skip, ledger).await?;
    let completed = follower.complete().await;
    completed.inspect_err(|_| say(&format!("stopped; --follow continues, and {}\n", warning(&slots))))?;
    let remainder = Box::pin(super::complete(source, &mut follower.target, args, Omissions::default())).await;
    let written = follower.later_write().await?;
    snapshot::end(&slots).await?;
    let (target, ledger) = follower.close();
    remove_slots(source, &ledger, args).await?;
    if let Some(table) = written {
        bail!("{table} was changed at the source after its last rows were copied, and that change is missing here");
    }
    remainder?.conclude(&target).await
}

/// Drops the slots and the unfinished aggregates, and leaves the rows as they are.
pub async fn abandon(source: &SourceDatabase, mut target: Target, args: &Import) -> anyhow::Result<()> {
    let mut ledger = take_over(source, &mut target).await?;
    remove_slots(source, &ledger, args).await?;
    for (name, _) in ledger.aggregates() {
        buckets::remove(&mut target, &mut ledger, &name).await?;
    }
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

/// The number in the names of the slots.
fn recorded_number(ledger: &Ledger) -> anyhow::Result<u64> {
    let number = ledger.number(&Entry::Slot);
    number.context("this database does not follow that source; spell its host, port and database as for --follow")
}

async fn is_intact(slot: &Slot<'_>, ledger: &Ledger) -> anyhow::Result<bool> {
    match ledger.number(&slot.entry()) {
        Some(position) => slot.reaches(position).await,
        None => Ok(false),
    }
}

/// A data node that is down or has left the source must not keep the import from ending, so its slot is only named.
async fn remove_slots(source: &SourceDatabase, ledger: &Ledger, args: &Import) -> anyhow::Result<()> {
    let (number, nodes) = (recorded_number(ledger)?, nodes::list(source).await?);
    for entry in ledger.entries() {
        let Entry::NodePosition(name) = entry else { continue };
        let removed = async {
            let node = nodes.iter().find(|node| node.name == *name).context("the source no longer has it")?;
            let server = node.open(source, args).await?;
            Slot::new(number, &server, Some(node)).remove().await
        };
        let (slot, name) = (slot::name(number, Some(name)), printable(name));
        say(&match removed.await {
            Ok(()) => format!("the slot {slot} on the data node {name} is dropped\n"),
            Err(error) => format!(
                "note: the data node {name} may keep its WAL until you run SELECT pg_catalog.pg_drop_replication_slot('{slot}') there: {}\n",
                printable(&format!("{error:#}"))
            ),
        });
    }
    let slot = Slot::new(number, source, None);
    slot.remove().await?;
    say(&format!("the slot {} is dropped\n", slot.name));
    Ok(())
}

fn warning(slots: &[Slot<'_>]) -> String {
    let others = if slots.len() > 1 { ", and so does one on each data node" } else { "" };
    format!("the slot {} keeps the source's unread WAL on its disk until --finish or --abandon{others}", slots[0].name)
}
