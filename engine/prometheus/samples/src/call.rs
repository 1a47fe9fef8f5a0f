//! A call of `promql` or `promql_request`, from its arguments to its rows.

use crate::account::Account;
use crate::parts::{PartWriter, write_answer};
use crate::reading::{Reading, holding};
use crate::rows::PointRows;
use crate::task::Request;
use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use promql::{Budget, Grid, Query, When, is_quickly_read};
use proto::{Error, Result, SqlState};
use resources::workers::{Rows, move_to_workers};
use std::sync::Arc;

const DAY_MS: i64 = 86_400_000;
/// What a request takes for each byte of its text, once it is decoded and has become the parameters of scans.
const REQUEST_BYTES_PER_BYTE: usize = 16;
/// A longer request is decoded on the query threads.
const QUICK_REQUEST_BYTES_MAX: usize = 1024;

impl Reading {
    /// The parts of the answer to a request, or the points of a query.
    pub fn answer(self: Arc<Self>, arguments: Vec<ScalarValue>) -> BoxFuture<'static, Result<Rows>> {
        Box::pin(async move {
            if let [request] = &arguments[..]
                && let Some(request) = request.try_as_str().flatten()
            {
                let account = Account::new(&self.context);
                account.resize(request.len() * REQUEST_BYTES_PER_BYTE)?;
                if request.len() > QUICK_REQUEST_BYTES_MAX {
                    move_to_workers().await;
                }
                return serve(&self, Request::decode(request)?).await;
            }
            let Some(query) = query_of(&arguments)? else { return Ok(stream::empty().boxed()) };
            let (answer, account) = self.evaluate(&query).await?;
            Ok(holding(stream::iter(PointRows::new(answer.value)?).boxed(), account))
        })
    }

    /// Plans the scans of a query without running them.
    pub fn explain(self, arguments: Vec<ScalarValue>) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let Some(query) = query_of(&arguments)? else { return Ok(()) };
            self.plan(&query).await
        })
    }
}

async fn serve(reading: &Reading, request: Request) -> Result<Rows> {
    let is_quick = match &request {
        Request::Evaluate { query, .. } => is_quickly_read(query),
        Request::List { selectors, .. } => selectors.iter().flatten().all(|matcher| is_quickly_read(&matcher.value)),
        Request::Read { .. } => false,
    };
    if !is_quick {
        move_to_workers().await;
    }
    match request {
        Request::Evaluate { query, mut when, lookback_ms } => {
            if let When::Range(Grid { start_ms, step_ms, count, rest_ms }) = when {
                let length_ms =
                    step_ms.saturating_mul(i64::try_from(count).unwrap_or(i64::MAX) - 1).saturating_add(rest_ms);
                when = When::Range(Grid::between(start_ms, start_ms.saturating_add(length_ms), step_ms)?);
            }
            let (mut answer, account) = reading.evaluate(&Query::with_lookback(&query, when, lookback_ms)?).await?;
            if matches!(reading.tables.samples(), Ok(Some(table)) if table.lacks_constraint) {
                let constraint = crate::constraint::definition();
                answer
                    .infos
                    .push(format!("PromQL info: queries are much faster if the table of samples has {constraint}"));
            }
            Ok(holding(stream::iter(write_answer(answer).map(Ok)).boxed(), account))
        }
        Request::List { listing, selectors, times_ms } => {
            let (items, account) = reading.list(listing, selectors, times_ms).await?;
            Ok(holding(stream::iter(PartWriter(items.into_parts()).map(Ok)).boxed(), account))
        }
        Request::Read { matchers, times_ms } => reading.read(matchers, times_ms).await,
    }
}

/// The query that the arguments of `promql` describe. `None` if one of them is NULL.
fn query_of(arguments: &[ScalarValue]) -> Result<Option<Query>> {
    use ScalarValue::{IntervalMonthDayNano as Interval, TimestampMicrosecond as Time};
    let when = match arguments {
        [_, Time(Some(time_us), _)] => When::Instant(time_us.div_euclid(1000)),
        [_, Time(Some(start_us), _), Time(Some(end_us), _), Interval(Some(step))] => {
            if step.months != 0 {
                let error =
                    Error::new(SqlState::INVALID_PARAMETER_VALUE, "the step of promql cannot have months or years");
                return Err(error.hint("Give the step in days."));
            }
            let step_ms = i64::from(step.days) * DAY_MS + step.nanoseconds / 1_000_000;
            When::Range(Grid::between(start_us.div_euclid(1000), end_us.div_euclid(1000), step_ms)?)
        }
        _ => return Ok(None),
    };
    arguments[0].try_as_str().flatten().map(|text| Query::parse(text, when)).transpose()
}
