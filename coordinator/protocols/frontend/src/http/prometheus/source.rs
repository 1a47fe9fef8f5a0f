//! Where the endpoints get their data. Each request is one call of a SQL function in a transaction of its own, so privileges,
//! row-level policies, the snapshot, limits and failover are those of any query.

use super::description;
use crate::http::client::Client;
use promql::{Answer, Labels, Matcher, When};
use proto::footprint::bytes_of;
use proto::{Result, boxed};
use samples::{Listing, Part, Request, answer_of, read_parts};
use std::ops::RangeInclusive;

const STATEMENT: &str = "SELECT * FROM pg_catalog.promql_request($1)";
/// What a part takes beside its texts and numbers, which take up to twice as much as their encoding.
const PART_BYTES: usize = 2 * size_of::<Part>();
/// So many are sorted within a millisecond, for which the thread's other tasks need not move.
const QUICK_ITEMS_MAX: usize = 4096;

#[boxed]
pub async fn evaluate(client: &mut Client, text: &str, when: When, lookback_ms: i64) -> Result<Answer> {
    answer_of(parts(client, Request::Evaluate { query: text.to_owned(), when, lookback_ms }).await?)
}

/// The series that match any of the selectors, or all if there is none. This and the other lists are sorted and distinct.
pub async fn series(
    client: &mut Client,
    selectors: &[Vec<Matcher>],
    times_ms: RangeInclusive<i64>,
) -> Result<Vec<Labels>> {
    let items = list(client, Listing::Series, selectors, times_ms).await?;
    items.iter().map(|item| Labels::from_encoded(item)).collect::<Result<Vec<_>>>().map(sorted)
}

pub async fn label_names(
    client: &mut Client,
    selectors: &[Vec<Matcher>],
    times_ms: RangeInclusive<i64>,
) -> Result<Vec<String>> {
    list(client, Listing::Names, selectors, times_ms).await
}

pub async fn label_values(
    client: &mut Client,
    name: &str,
    selectors: &[Vec<Matcher>],
    times_ms: RangeInclusive<i64>,
) -> Result<Vec<String>> {
    list(client, Listing::Values(name.to_owned()), selectors, times_ms).await
}

async fn list(
    client: &mut Client,
    listing: Listing,
    selectors: &[Vec<Matcher>],
    times_ms: RangeInclusive<i64>,
) -> Result<Vec<String>> {
    let selectors = if selectors.is_empty() { vec![Vec::new()] } else { selectors.to_vec() };
    let parts = parts(client, Request::List { listing, selectors, times_ms }).await?;
    let items = parts.into_iter().filter_map(|part| if let Part::Item(item) = part { Some(item) } else { None });
    Ok(sorted(items.collect()))
}

fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    match items.len() <= QUICK_ITEMS_MAX {
        true => items.sort_unstable(),
        false => tokio::task::block_in_place(|| items.sort_unstable()),
    }
    items
}

async fn parts(client: &mut Client, request: Request) -> Result<Vec<Part>> {
    let mut parts = Vec::new();
    let keep = |part| {
        parts.push(part);
        Ok(())
    };
    ask(client, request, keep).await?;
    Ok(parts)
}

/// Hands each part of the answer to `take`. The parts count as the request's memory, because the query's ends before they are sent.
pub(super) async fn ask(
    client: &mut Client,
    request: Request,
    mut take: impl FnMut(Part) -> Result<()> + Send,
) -> Result<()> {
    let mut memory = client.memory.take();
    let done = client
        .query_shown_as(STATEMENT, description::text(&request), vec![request.encode().into()], &mut |rows, _, _| {
            memory.grow(2 * bytes_of(rows) + rows.num_rows() * PART_BYTES)?;
            let parts = read_parts(rows)?;
            memory.grow(parts.iter().map(Part::histogram_bytes).sum())?;
            parts.into_iter().try_for_each(&mut take).map(|()| true)
        })
        .await;
    client.memory = memory;
    client.end(done).await
}
