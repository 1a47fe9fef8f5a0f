//! Rows that a client may fetch from the data nodes itself.

use super::RowStream;
use arrow_clients::ClientRows;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// What a front end wants to offer.
pub struct OfferRequest {
    /// Of the result that the last statement gave.
    pub rows: ClientRows,
    /// Nobody can guess it; the parts' tickets begin with it.
    pub ticket: String,
    pub lifetime: Duration,
    /// Whether the client is known to read all parts, and not just the first.
    pub reads_all_parts: bool,
}

/// A part of a result, which can be read again and again.
pub struct OfferedRows {
    pub ticket: Bytes,
    /// The data node that gives these rows for the ticket, as `host:port`; `None`: they are to be had here only.
    pub node: Option<String>,
    /// The same rows, read here.
    pub rows: Arc<dyn Fn() -> RowStream + Send + Sync>,
}
