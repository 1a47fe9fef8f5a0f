//! Rows that clients fetch here themselves: fragments that a coordinator has left with a ticket, until their time is over.
//! Whoever has the ticket may read them, again and again; each time the same, for they have one snapshot.

use crate::queries::Queries;
use arrow_clients::ClientRows;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{Clock, Error, FragmentMessage, FragmentRequest, Offer, Result, SqlState};
use resources::queue::{Meter, Profile, Query, Queue};
use resources::workers::Rows;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

const OFFERS_MAX: usize = 10_000;
/// Of their plans.
const BYTES_MAX: usize = 64 << 20;

pub(crate) struct Offers {
    clock: Arc<dyn Clock>,
    kept: Mutex<HashMap<Bytes, Kept>>,
    /// No coordinator sees these queries run, so they wait here.
    queue: Arc<Queue>,
}

struct Kept {
    until: Duration,
    fragment: FragmentRequest,
    rows: ClientRows,
}

impl Offers {
    pub(crate) fn new(query_memory_bytes: usize, clock: Arc<dyn Clock>) -> Offers {
        Offers { queue: Queue::new(query_memory_bytes, Arc::clone(&clock)), clock, kept: Mutex::default() }
    }

    /// # Errors
    /// `53400` when there are too many.
    pub(crate) fn keep(&self, offer: Offer) -> Result<()> {
        let rows = ClientRows::decode(&offer.columns)?;
        let now = self.clock.elapsed();
        let mut kept = self.kept.lock();
        kept.retain(|_, offer| offer.until > now);
        let bytes = kept.values().map(|offer| offer.fragment.plan.len()).sum::<usize>() + offer.fragment.plan.len();
        if kept.len() >= OFFERS_MAX || bytes > proto::budget::share(32, 0..=BYTES_MAX) {
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "too many results wait to be fetched"));
        }
        kept.insert(offer.ticket, Kept { until: now + offer.lifetime, fragment: offer.fragment, rows });
        Ok(())
    }

    /// # Errors
    /// `34000` for a ticket that is not known, or not any more.
    pub(crate) fn find(&self, ticket: &Bytes) -> Result<(FragmentRequest, ClientRows)> {
        let kept = self.kept.lock();
        let found = kept.get(ticket).filter(|offer| offer.until > self.clock.elapsed());
        let found = found.map(|offer| (offer.fragment.clone(), offer.rows.clone()));
        found.ok_or_else(|| {
            Error::new(SqlState::INVALID_CURSOR_NAME, "these rows are not kept here, or nobody came in time")
                .hint("Run the query again.")
        })
    }

    /// The rows of a fragment that was found, once its turn has come.
    pub(crate) fn run(&self, queries: &Arc<Queries>, fragment: FragmentRequest, columns: ClientRows) -> Result<Rows> {
        let meter = self.queue.meter();
        let query = Redeemed { queries: Arc::clone(queries), fragment, columns, meter: Arc::clone(&meter) };
        let rows = query.rows()?;
        Ok(self.queue.admit(query, rows, &meter, false))
    }
}

#[derive(Clone)]
struct Redeemed {
    queries: Arc<Queries>,
    fragment: FragmentRequest,
    columns: ClientRows,
    meter: Arc<Meter>,
}

impl Redeemed {
    fn rows(&self) -> Result<Rows> {
        let Redeemed { queries, fragment, columns, meter } = self.clone();
        let messages = stream::once(async move { queries.start(fragment) }).flatten().inspect_ok(move |message| {
            if let FragmentMessage::Memory(share) = message {
                meter.note(*share);
            }
        });
        columns.of_fragment(&self.fragment, messages.boxed())
    }
}

impl Query for Redeemed {
    fn profile(&self) -> Profile {
        let hash = |bytes: &Bytes| BuildHasherDefault::<DefaultHasher>::default().hash_one(bytes);
        Profile { shape: hash(&self.fragment.plan), values: hash(&self.fragment.values), is_repeatable: true }
    }

    async fn restart(&mut self) -> Result<Rows> {
        self.rows()
    }
}
