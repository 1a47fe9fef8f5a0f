//! Label matchers: as they are written and sent, and compiled into a filter of series.

use crate::labels::Labels;
use crate::pattern::Pattern;
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The compiled patterns of one filter, or of one query, have equal shares of this memory.
pub(crate) const PATTERNS_BYTES_MAX: usize = 200 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Comparison {
    Equal,
    Unequal,
    Matching,
    NotMatching,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Matcher {
    pub name: String,
    pub comparison: Comparison,
    pub value: String,
}

impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = match self.comparison {
            Comparison::Equal => "=",
            Comparison::Unequal => "!=",
            Comparison::Matching => "=~",
            Comparison::NotMatching => "!~",
        };
        write!(f, "{}{operator}{:?}", self.name, self.value)
    }
}

/// Compiled matchers, all of which a series must satisfy.
#[derive(Debug)]
pub struct Filter(Vec<Condition>);

#[derive(Debug)]
struct Condition {
    name: String,
    pattern: Pattern,
    is_negated: bool,
}

impl Filter {
    /// # Errors
    /// A pattern is invalid or too large.
    pub fn new(matchers: &[Matcher]) -> Result<Filter> {
        Filter::within(matchers, PATTERNS_BYTES_MAX / matchers.len().max(1))
    }

    pub(crate) fn within(matchers: &[Matcher], pattern_bytes_max: usize) -> Result<Filter> {
        let compile = |Matcher { name, comparison, value }: &Matcher| -> Result<Condition> {
            let pattern = match comparison {
                Comparison::Equal | Comparison::Unequal => Ok(Pattern::equal_to(value)),
                Comparison::Matching | Comparison::NotMatching => Pattern::parse(value, pattern_bytes_max),
            };
            let pattern = pattern.map_err(|why| {
                Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid pattern for label \"{name}\": {why}"))
            })?;
            let is_negated = matches!(comparison, Comparison::Unequal | Comparison::NotMatching);
            Ok(Condition { name: name.clone(), pattern, is_negated })
        };
        matchers.iter().map(compile).collect::<Result<_>>().map(Filter)
    }

    pub fn matches(&self, labels: &Labels) -> bool {
        self.matches_with(|name| labels.get(name))
    }

    /// `value_of` returns an empty value for a label that the series lacks.
    pub fn matches_with<V: AsRef<str>>(&self, mut value_of: impl FnMut(&str) -> V) -> bool {
        self.0
            .iter()
            .all(|condition| condition.pattern.matches(value_of(&condition.name).as_ref()) != condition.is_negated)
    }

    /// The sorted values to which a matcher such as `="a"` or `=~"a|b"` confines a label. An empty value may be among them.
    pub fn values_of(&self, name: &str) -> Option<Vec<&str>> {
        let mut conditions = self.0.iter().filter(|condition| condition.name == name && !condition.is_negated);
        let mut values = conditions.find_map(|condition| match &condition.pattern {
            Pattern::Values(values) => Some(values.iter().map(String::as_str).collect::<Vec<_>>()),
            Pattern::Regex(_) => None,
        })?;
        values.sort_unstable();
        Some(values)
    }
}
