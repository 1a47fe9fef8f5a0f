//! The parameters of the query API, from the URL and from a form in the body.

use crate::http::answer::{invalid, too_large};
use crate::http::request::Request;
use chrono::DateTime;
use promql::{Matcher, is_quickly_read, parse_duration_ms, parse_selector};
use proto::{Error, Result, SqlState};
use std::fmt::Display;
use std::ops::RangeInclusive;

const PARAMETERS_MAX: usize = 120;
/// VictoriaMetrics narrows a query by these, and proxies add them to keep tenants apart.
const FILTERS: [&str; 3] = ["extra_label", "extra_filters", "extra_filters[]"];
/// Prometheus' client for Go sends these for a range without a start or an end.
const EARLIEST: &str = "-292273086-05-16T16:47:06Z";
const LATEST: &str = "292277025-08-18T07:12:54.999999999Z";

/// An empty parameter counts as a missing one. Those of the body take precedence.
pub(super) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(super) fn read(request: &Request, body: &[u8]) -> Result<Parameters> {
        let in_url = request.0.uri.query().unwrap_or_default().as_bytes();
        let pairs = form_urlencoded::parse(body).into_owned().chain(form_urlencoded::parse(in_url).into_owned());
        let pairs = pairs.filter(|(_, value)| !value.is_empty()).take(PARAMETERS_MAX + 1).collect::<Vec<_>>();
        if let Some((name, _)) = pairs.iter().find(|(name, _)| FILTERS.contains(&name.as_str())) {
            return Err(invalid_parameter(name, "it is not supported, so put its matchers into the selectors"));
        }
        if pairs.len() > PARAMETERS_MAX { Err(too_large(PARAMETERS_MAX, "parameters")) } else { Ok(Parameters(pairs)) }
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|pair| pair.0 == name).map(|pair| pair.1.as_str())
    }

    pub(super) fn texts<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |pair| pair.0 == name).map(|pair| pair.1.as_str())
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        match self.text(name).map(str::to_lowercase).as_deref() {
            None | Some("false" | "f" | "0") => Ok(false),
            Some("true" | "t" | "1") => Ok(true),
            Some(_) => Err(invalid_parameter(name, "it must be true or false")),
        }
    }

    /// Seconds since 1970, or RFC 3339. Without a default, the parameter is required.
    pub(super) fn time_ms(&self, name: &str, default_ms: Option<i64>) -> Result<i64> {
        self.parsed(name, "timestamp", default_ms, |text| match text {
            EARLIEST => Some(i64::MIN),
            LATEST => Some(i64::MAX),
            _ => from_seconds(text).or_else(|| Some(DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis())),
        })
    }

    /// Seconds, or a duration such as `1m30s`.
    pub(super) fn duration_ms(&self, name: &str, default_ms: Option<i64>) -> Result<i64> {
        self.parsed(name, "duration", default_ms, |text| from_seconds(text).or_else(|| parse_duration_ms(text)))
    }

    pub(super) fn integer(&self, name: &str, default: i64) -> Result<i64> {
        self.parsed(name, "number", Some(default), |text| text.parse().ok())
    }

    /// The most entries that the client wants.
    pub(super) fn limit(&self) -> Result<usize> {
        match self.integer("limit", 0)? {
            0 => Ok(usize::MAX),
            limit => usize::try_from(limit).map_err(|_| invalid_parameter("limit", "limit must be non-negative")),
        }
    }

    pub(super) fn times_ms(&self) -> Result<RangeInclusive<i64>> {
        Ok(self.time_ms("start", Some(i64::MIN))?..=self.time_ms("end", Some(i64::MAX))?)
    }

    pub(super) fn selectors(&self) -> Result<Vec<Vec<Matcher>>> {
        let texts = self.texts("match[]").collect::<Vec<&str>>();
        let parse = || texts.iter().copied().map(parse_selector).collect::<Result<Vec<_>>>();
        let is_quick = texts.len() <= 1 && texts.iter().copied().all(is_quickly_read);
        let selectors = if is_quick { parse() } else { tokio::task::block_in_place(parse) };
        selectors.map_err(|error| refused_parameter("match[]", error))
    }

    fn parsed(&self, name: &str, kind: &str, default: Option<i64>, parse: impl Fn(&str) -> Option<i64>) -> Result<i64> {
        let text = self.text(name);
        text.map_or(default, parse).ok_or_else(|| {
            invalid_parameter(name, format!("cannot parse {:?} to a valid {kind}", text.unwrap_or_default()))
        })
    }
}

/// A parameter is not invalid because other requests hold the memory for its patterns.
pub(super) fn refused_parameter(name: &str, error: Error) -> Error {
    if error.code == SqlState::OUT_OF_MEMORY { error } else { invalid_parameter(name, error.message) }
}

pub(super) fn invalid_parameter(name: &str, why: impl Display) -> Error {
    invalid(format!("invalid parameter \"{name}\": {why}"))
}

fn from_seconds(text: &str) -> Option<i64> {
    text.parse::<f64>().ok().filter(|seconds| seconds.is_finite()).map(|seconds| (seconds * 1000.0).round() as i64)
}
