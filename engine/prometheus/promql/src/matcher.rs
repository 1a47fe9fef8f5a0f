//! Label matchers: as they are written and sent, and compiled into a filter of series.

use crate::labels::Labels;
use crate::pattern::{self, Pattern, VALUE_BYTES};
use patterns::automaton::Refusal;
use proto::budget::{Charge, PATTERNS};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::fmt;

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

impl Matcher {
    /// A text that all matching values begin with. It may be empty.
    pub fn prefix(&self) -> String {
        match self.comparison {
            Comparison::Equal => self.value.clone(),
            Comparison::Matching => pattern::prefix(&self.value).unwrap_or_default(),
            Comparison::Unequal | Comparison::NotMatching => String::new(),
        }
    }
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
pub struct Filter {
    conditions: Vec<Condition>,
    _memory: Charge,
}

#[derive(Debug)]
struct Condition {
    name: String,
    pattern: Pattern,
    is_negated: bool,
}

impl Filter {
    /// # Errors
    /// A pattern is invalid or too large, or other patterns hold the memory.
    pub fn new(matchers: &[Matcher]) -> Result<Filter> {
        let mut memory = PATTERNS.empty_charge();
        let compile = |Matcher { name, comparison, value }: &Matcher| -> Result<Condition> {
            memory.grow(size_of::<Condition>() + name.len() + value.len() + 2 * VALUE_BYTES)?;
            let pattern = match comparison {
                Comparison::Equal | Comparison::Unequal => Ok(Pattern::equal_to(value)),
                Comparison::Matching | Comparison::NotMatching => Pattern::parse(value, &mut memory),
            };
            let pattern = pattern.map_err(|refusal| match refusal {
                Refusal::Invalid(why) => Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid pattern for label \"{name}\": {why}"),
                ),
                Refusal::Memory(error) => error,
            })?;
            let is_negated = matches!(comparison, Comparison::Unequal | Comparison::NotMatching);
            Ok(Condition { name: name.clone(), pattern, is_negated })
        };
        let conditions = matchers.iter().map(compile).collect::<Result<Vec<_>>>()?;
        Ok(Filter { conditions, _memory: memory })
    }

    pub fn matches(&self, labels: &Labels) -> bool {
        self.matches_with(|name| labels.get(name))
    }

    /// `value_of` returns an empty value for a label that the series lacks.
    pub fn matches_with<V: AsRef<str>>(&self, mut value_of: impl FnMut(&str) -> V) -> bool {
        self.conditions
            .iter()
            .all(|condition| condition.pattern.matches(value_of(&condition.name).as_ref()) != condition.is_negated)
    }

    /// The sorted values to which a matcher such as `="a"` or `=~"a|b"` confines a label. An empty value may be among them.
    pub fn values_of(&self, name: &str) -> Option<Vec<&str>> {
        let mut conditions = self.conditions.iter().filter(|condition| condition.name == name && !condition.is_negated);
        let mut values = conditions.find_map(|condition| match &condition.pattern {
            Pattern::Values(values) => Some(values.iter().map(String::as_str).collect::<Vec<_>>()),
            Pattern::Dotted(_) | Pattern::Regex(_) => None,
        })?;
        values.sort_unstable();
        Some(values)
    }
}
