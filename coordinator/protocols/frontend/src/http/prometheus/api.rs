//! The endpoints of Prometheus' query API that Grafana and vmalert call.

use super::json::{self, Found};
use super::parameters::{Parameters, refused_parameter};
use super::{QUERY_BYTES_PER_BYTE, cardinality, metadata, rules, source};
use crate::http::answer::{Lines, invalid};
use crate::http::client::Client;
use crate::http::request::Request;
use axum::response::Response;
use promql::{Grid, LOOKBACK_MS, Query, When};
use proto::{Error, Result, SqlState};
use serde_json::json;
use std::time::Duration;
use tokio::task::block_in_place;

/// The timeout of a request that names none. Prometheus has the same default.
const TIMEOUT_MS: i64 = 120_000;
/// Without a start, series are counted over this time, which is about what Prometheus holds in memory.
const COUNTED_MS: i64 = 2 * 3_600_000;
const COUNTS_MAX: i64 = 10_000;
/// The release of Prometheus whose language is implemented. Clients choose features by it.
const VERSION: &str = "3.14.0";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Api {
    Query,
    QueryRange,
    Series,
    Labels,
    LabelValues,
    Metadata,
    Cardinality,
    Build,
    Rules,
    Alerts,
    Exemplars,
}

impl Api {
    /// The paths under `/api/v1/`.
    pub const PATHS: [(&'static str, Api); 11] = [
        ("query", Api::Query),
        ("query_range", Api::QueryRange),
        ("series", Api::Series),
        ("labels", Api::Labels),
        ("label/{name}/values", Api::LabelValues),
        ("metadata", Api::Metadata),
        ("status/tsdb", Api::Cardinality),
        ("status/buildinfo", Api::Build),
        ("rules", Api::Rules),
        ("alerts", Api::Alerts),
        ("query_exemplars", Api::Exemplars),
    ];
}

pub async fn query(
    client: &mut Client,
    api: Api,
    request: &Request,
    body: &[u8],
    now_us: i64,
    ahead: Lines,
) -> Result<Response> {
    client.memory.grow(body.len() * QUERY_BYTES_PER_BYTE)?;
    let parameters = Parameters::read(request, body)?;
    let limit = if api == Api::Metadata { usize::MAX } else { parameters.limit()? };
    let timeout = Duration::from_millis(parameters.duration_ms("timeout", Some(TIMEOUT_MS))?.max(0) as u64);
    let found = tokio::time::timeout(timeout, find(client, api, request, &parameters, now_us.div_euclid(1000))).await;
    let found =
        found.map_err(|_| Error::new(SqlState::QUERY_CANCELED, "query timed out in expression evaluation"))??;
    json::success(found, limit, ahead).await
}

async fn find(client: &mut Client, api: Api, request: &Request, parameters: &Parameters, now_ms: i64) -> Result<Found> {
    let selectors = parameters.selectors()?;
    Ok(match api {
        Api::Query => evaluate(client, parameters, When::Instant(parameters.time_ms("time", Some(now_ms))?)).await?,
        Api::QueryRange => {
            let (start_ms, end_ms) = (parameters.time_ms("start", None)?, parameters.time_ms("end", None)?);
            let grid = Grid::between(start_ms, end_ms, parameters.duration_ms("step", None)?);
            evaluate(client, parameters, When::Range(grid.map_err(|error| invalid(error.message))?)).await?
        }
        Api::Series if selectors.is_empty() => return Err(invalid("no match[] parameter provided")),
        Api::Series => Found::Series(source::series(client, &selectors, parameters.times_ms()?).await?),
        Api::Labels => Found::Texts(source::label_names(client, &selectors, parameters.times_ms()?).await?),
        Api::LabelValues => {
            let written = request.segments().into_iter().nth_back(1).unwrap_or_default();
            let name = unescaped(&written).unwrap_or(written);
            Found::Texts(source::label_values(client, &name, &selectors, parameters.times_ms()?).await?)
        }
        Api::Metadata => {
            let limit = usize::try_from(parameters.integer("limit", -1)?).ok();
            Found::Other(metadata::list(client, parameters.text("metric"), limit).await?)
        }
        Api::Cardinality => {
            let end_ms = parameters.time_ms("end", Some(now_ms))?;
            let start_ms = parameters.time_ms("start", Some(end_ms.saturating_sub(COUNTED_MS)))?;
            let limit = parameters.integer("limit", 10)?.clamp(1, COUNTS_MAX) as usize;
            let series = source::series(client, &selectors, start_ms..=end_ms).await?;
            Found::Other(block_in_place(|| cardinality::statistics(&series, limit, &mut client.memory))?)
        }
        Api::Build => Found::Other(json!({
            "version": VERSION, "revision": concat!("seriatim-", env!("CARGO_PKG_VERSION")),
            "branch": "", "buildUser": "", "buildDate": "", "goVersion": "",
        })),
        Api::Rules => Found::Other(rules::groups(client, parameters, &selectors).await?),
        Api::Alerts => Found::Other(rules::alerts(client).await?),
        // The server stores no exemplars.
        Api::Exemplars => Found::Other(json!([])),
    })
}

async fn evaluate(client: &mut Client, parameters: &Parameters, when: When) -> Result<Found> {
    let text = parameters.text("query").unwrap_or_default();
    let lookback_ms =
        Some(parameters.duration_ms("lookback_delta", Some(0))?).filter(|ms| *ms > 0).unwrap_or(LOOKBACK_MS);
    source::evaluate(client, text, when, lookback_ms).await.map(Found::Answer).map_err(|error| {
        // Clients tell an invalid query from one that failed while it ran.
        match block_in_place(|| Query::with_lookback(text, when, lookback_ms)) {
            Ok(_) => error,
            Err(error) => refused_parameter("query", error),
        }
    })
}

/// Clients write a name such as `http.status_code` in a path as `U__http_2e_status__code`.
fn unescaped(written: &str) -> Option<String> {
    let (mut rest, mut name) = (written.strip_prefix("U__")?, String::new());
    while let Some((plain, escape)) = rest.split_once('_') {
        let (code, after) = escape.split_once('_')?;
        name.push_str(plain);
        name.push(if code.is_empty() { '_' } else { char::from_u32(u32::from_str_radix(code, 16).ok()?)? });
        rest = after;
    }
    Some(name + rest)
}
