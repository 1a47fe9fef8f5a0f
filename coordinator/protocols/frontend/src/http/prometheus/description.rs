//! How a request appears in `pg_stat_activity` and `pg_stat_statements`, among the slow queries and in the log.

use chrono::{DateTime, SecondsFormat};
use promql::{Matcher, When};
use samples::{Listing, Request};
use std::ops::RangeInclusive;

const TEXT_BYTES_MAX: usize = 8 << 10;

pub(super) fn text(request: &Request) -> String {
    let (what, when) = match request {
        Request::Evaluate { query, when, .. } => (query.clone(), steps(*when)),
        Request::List { listing, selectors, times_ms, .. } => {
            let listed = match listing {
                Listing::Series => "series".to_owned(),
                Listing::Names => "labels".to_owned(),
                Listing::Values(name) => format!("values of {name}"),
            };
            let selectors = selectors.iter().map(|matchers| selector(matchers)).collect::<Vec<_>>();
            (format!("{listed} in {}", selectors.join(" or ")), range(times_ms))
        }
        Request::Read { matchers, times_ms } => (format!("remote read of {}", selector(matchers)), range(times_ms)),
    };
    service::statistics::promql_text(&what[..what.floor_char_boundary(TEXT_BYTES_MAX)].replace('\0', " "), &when)
}

fn selector(matchers: &[Matcher]) -> String {
    format!("{{{}}}", matchers.iter().map(Matcher::to_string).collect::<Vec<_>>().join(", "))
}

fn steps(when: When) -> String {
    match when {
        When::Instant(ms) => format!("at {}", time(ms)),
        When::Range(grid) => {
            format!("{} steps of {}s from {}", grid.count, grid.step_ms as f64 / 1000.0, time(grid.start_ms))
        }
    }
}

fn range(times_ms: &RangeInclusive<i64>) -> String {
    format!("from {} to {}", time(*times_ms.start()), time(*times_ms.end()))
}

fn time(ms: i64) -> String {
    match DateTime::from_timestamp_millis(ms) {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::AutoSi, true),
        None if ms < 0 => "-infinity".to_owned(),
        None => "infinity".to_owned(),
    }
}
