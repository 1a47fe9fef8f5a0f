//! Rows that clients fetch here themselves: fragments that a coordinator has left with a ticket, until their time is over.
//! Whoever has the ticket may read them, again and again; each time the same, for they have one snapshot.

use bytes::Bytes;
use exec::client::ClientRows;
use parking_lot::Mutex;
use proto::{Clock, Error, FragmentRequest, Offer, Result, SqlState};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const OFFERS_MAX: usize = 10_000;
/// Of their plans.
const BYTES_MAX: usize = 64 << 20;

pub(crate) struct Offers {
    clock: Arc<dyn Clock>,
    kept: Mutex<HashMap<Bytes, Kept>>,
}

struct Kept {
    until: Duration,
    fragment: FragmentRequest,
    rows: ClientRows,
}

impl Offers {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Offers {
        Offers { clock, kept: Mutex::default() }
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
}
