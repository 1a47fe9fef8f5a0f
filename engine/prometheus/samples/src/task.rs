//! What the HTTP API asks of the planner, and what the planner asks of a scan. Both travel as JSON in a parameter, so that one
//! cached plan serves all queries.

use crate::selection::Selection;
use promql::{Leaf, Matcher, NAME, When};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The argument of `promql_request`. Any role can make one up, so its numbers are not checked yet.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Evaluate {
        query: String,
        when: When,
        lookback_ms: i64,
    },
    /// Lists the series that match any of the selectors.
    List {
        listing: Listing,
        selectors: Vec<Vec<Matcher>>,
        times_ms: RangeInclusive<i64>,
    },
    /// Remote read.
    Read {
        matchers: Vec<Matcher>,
        times_ms: RangeInclusive<i64>,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Listing {
    /// Label sets, in their encoded form.
    Series,
    Names,
    Values(String),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Task {
    pub selection: Selection,
    pub goal: Goal,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Goal {
    Leaf(Leaf),
    List(Listing),
    /// The samples as they are stored, a few at a time.
    Samples,
    /// The samples of each series together, for the coordinator to unite them with those of other tables.
    Series,
}

/// The columns that tell which series a row belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Identity {
    Key,
    MetricAndLabels,
}

impl Request {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and strings always encode")
    }

    /// # Errors
    /// `22023` for a text that [`Request::encode`] did not make.
    pub fn decode(text: &str) -> Result<Request> {
        serde_json::from_str(text).map_err(|error| {
            Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid argument of promql_request: {error}"))
                .hint("Only the HTTP API calls this function. Use promql(query, start, end, step).")
        })
    }
}

impl Listing {
    pub(crate) fn is_of_metrics(&self) -> bool {
        matches!(self, Listing::Values(name) if name == NAME)
    }
}

impl Task {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and strings always encode")
    }
}

impl Goal {
    /// Whether the newest row of each series is enough.
    pub fn needs_newest_only(&self) -> bool {
        match self {
            Goal::Leaf(leaf) => leaf.needs_newest_only() && leaf.grid.count == 1,
            Goal::List(_) => true,
            Goal::Samples | Goal::Series => false,
        }
    }
}
