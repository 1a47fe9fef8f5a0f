//! Deduplication of agents that scrape the same targets. Their series name a `cluster` and a `__replica__`, and only those of one
//! replica of each cluster are stored, without that label.
//!
//! `labels` takes the label out of a request. `choice` has the rules by which a replica is chosen, and `table` makes all servers agree
//! on it. The rest of remote write then reads a request that has only the series to be stored.
//!
//! A request must ask for this in its URL. Without that, the two labels mean nothing, and no sample is discarded for them.

mod choice;
mod labels;
mod table;

use super::parameters::Parameters;
use super::version::{Counts, Version};
use crate::http::answer::invalid;
use crate::http::client::Client;
use crate::http::points::WriteContext;
use choice::{Sender, TIMEOUTS, Verdict};
use foldhash::quality::RandomState;
use labels::Run;
use parking_lot::Mutex;
use proto::Result;
use proto::metrics::METRICS;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::sync::{Arc, Weak};
use std::time::Duration;

const PARAMETER: &str = "failover_after";
/// A server that has heard of more senders reads their verdicts again.
const REMEMBERED_MAX: usize = 100_000;

/// A request without the series that are not to be stored.
#[derive(Default)]
pub(super) struct Deduplicated {
    pub body: Vec<u8>,
    /// What replicas have sent that are not chosen. `None` if there is none in the request.
    pub discarded: Option<Counts>,
    /// The samples of senders that cannot be chosen, by the reason.
    pub rejected: BTreeMap<&'static str, usize>,
}

/// The verdict on each sender, by a hash of the sender and its role.
#[derive(Default)]
pub struct RecentVerdicts {
    hasher: RandomState,
    known: Mutex<HashMap<u64, Known>>,
    /// One request of a sender asks the table at a time. Otherwise all shards of an agent would contend for its row.
    turns: Mutex<HashMap<u64, Weak<Turn>>>,
}

type Turn = tokio::sync::Mutex<()>;

struct Known {
    verdict: Verdict,
    /// When the table has to be asked again.
    due: Duration,
    /// Until then, other requests do not wait for the one that asks.
    expires: Duration,
}

impl RecentVerdicts {
    fn hash(&self, context: &WriteContext<'_>, sender: Sender<'_>) -> u64 {
        self.hasher.hash_one((context.database, context.role, sender))
    }

    /// Moves the senders from `open` to `verdicts` whose verdict holds `until` a time that is still to come.
    fn recall<'a>(
        &self,
        context: &WriteContext<'_>,
        open: &mut Vec<Sender<'a>>,
        verdicts: &mut BTreeMap<Sender<'a>, Verdict>,
        until: fn(&Known) -> Duration,
    ) {
        let now = context.clock.elapsed();
        open.retain(|&sender| {
            let hash = self.hash(context, sender);
            let known = self.known.lock().get(&hash).filter(|known| now < until(known)).map(|known| known.verdict);
            let verdict = sender.refusal().or(known);
            verdicts.extend(verdict.map(|verdict| (sender, verdict)));
            verdict.is_none()
        });
    }

    fn remember(&self, hash: u64, new: Known) {
        let mut known = self.known.lock();
        if known.len() >= REMEMBERED_MAX {
            known.clear();
        }
        known.insert(hash, new);
    }

    fn turn(&self, hash: u64) -> Arc<Turn> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(&hash).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(hash, Arc::downgrade(&turn));
        turn
    }
}

/// `None` unless the request asks for deduplication.
///
/// # Errors
/// `22P02` for a bad parameter or a malformed request; of memory; of reading and writing the table of senders.
pub(super) async fn deduplicate(
    client: &mut Client,
    context: &WriteContext<'_>,
    version: Version,
    body: &[u8],
) -> Result<Option<Deduplicated>> {
    if context.request.parameter(PARAMETER).is_none() {
        return Ok(None);
    }
    let timeout_ms = Parameters::read(context.request, &[])?.duration_ms(PARAMETER, None)?;
    let timeout = Duration::from_millis(timeout_ms.try_into().unwrap_or_default());
    if !TIMEOUTS.contains(&timeout) {
        return Err(invalid(format!("invalid parameter \"{PARAMETER}\": it must be between 1s and 1h")));
    }
    if body.is_empty() {
        // This is how the owner of the samples prepares for agents that have other roles.
        table::define(client).await?;
    }
    let (stripped, runs) = tokio::task::block_in_place(|| labels::strip(version, body, &mut client.memory))?;
    let verdicts = verdicts(client, context, &runs, timeout).await?;

    let (mut left, mut copied) = (Deduplicated::default(), 0);
    for Run { sender, bytes, counts } in runs {
        match verdicts[&sender] {
            Verdict::Chosen => continue,
            Verdict::Standby => {
                METRICS.deduplicated_samples.add((counts.samples + counts.histograms) as u64);
                *left.discarded.get_or_insert_default() += counts;
            }
            Verdict::Refused(why) => *left.rejected.entry(why).or_default() += counts.samples + counts.histograms,
        }
        left.body.extend_from_slice(&stripped[copied..bytes.start]);
        copied = bytes.end;
    }
    left.body.extend_from_slice(&stripped[copied..]);
    Ok(Some(left))
}

/// Asks the table only about senders whose verdict is due.
async fn verdicts<'a>(
    client: &mut Client,
    context: &WriteContext<'_>,
    runs: &[Run<'a>],
    timeout: Duration,
) -> Result<BTreeMap<Sender<'a>, Verdict>> {
    let (recent, mut verdicts) = (&context.state.senders, BTreeMap::new());
    let mut open = runs.iter().map(|run| run.sender).collect::<Vec<_>>();
    open.sort_unstable();
    open.dedup();
    recent.recall(context, &mut open, &mut verdicts, |known| known.due);
    let Some(&first) = open.first() else { return Ok(verdicts) };
    let turn = recent.turn(recent.hash(context, first));
    let mut held = turn.try_lock().ok();
    if held.is_none() {
        recent.recall(context, &mut open, &mut verdicts, |known| known.expires);
        if !open.is_empty() {
            held = Some(turn.lock().await);
            recent.recall(context, &mut open, &mut verdicts, |known| known.expires);
        }
        if open.is_empty() {
            return Ok(verdicts);
        }
    }
    // Validity counts from before the table is read, so that a slow answer cannot prolong it.
    let now = context.clock.elapsed();
    let choices = table::consult(client, &open, timeout).await?;
    for sender in open {
        let (verdict, validity) = choices.verdict(sender, timeout);
        // A standby must not go on discarding samples while it may be taking over.
        let grace = if verdict == Verdict::Chosen { timeout / 2 } else { Duration::ZERO };
        let known = Known { verdict, due: now + validity, expires: now + validity + grace };
        recent.remember(recent.hash(context, sender), known);
        verdicts.insert(sender, verdict);
    }
    drop(held);
    Ok(verdicts)
}
