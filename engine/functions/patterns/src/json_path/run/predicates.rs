//! The predicates of a path, which are true, false or unknown.

use super::{Outcome, Run, Scope, Stop};
use crate::regexp::Steps;
use proto::Result;
use types::JsonValue;
use types::json_path::{Comparison, Node, Predicate};

impl Run<'_> {
    /// `None` is unknown.
    pub(super) fn truth(&mut self, predicate: &Predicate, scope: Scope<'_>) -> Outcome<Option<bool>> {
        Ok(match predicate {
            Predicate::And(left, right) => match self.truth(left, scope)? {
                Some(false) => Some(false),
                left => match self.truth(right, scope)? {
                    Some(true) => left,
                    right => right.filter(|_| left.is_some() || right == Some(false)),
                },
            },
            Predicate::Or(left, right) => match self.truth(left, scope)? {
                Some(true) => Some(true),
                left => match self.truth(right, scope)? {
                    Some(false) => left,
                    right => right,
                },
            },
            Predicate::Not(inner) => self.truth(inner, scope)?.map(|truth| !truth),
            Predicate::IsUnknown(inner) => Some(self.truth(inner, scope)?.is_none()),
            Predicate::Exists(node) => {
                let mut found = Vec::new();
                match self.values(node, scope, &mut found) {
                    Ok(()) => Some(!found.is_empty()),
                    Err(Stop::Soft(_)) if !self.path.tree.is_strict && !found.is_empty() => Some(true),
                    Err(Stop::Soft(_)) => None,
                    Err(hard) => return Err(hard),
                }
            }
            Predicate::Compare(comparison, left, right) => {
                let Some(right) = self.operand(right, scope)? else { return Ok(None) };
                self.any(left, scope, |value| {
                    right.iter().map(|other| Ok(compared(*comparison, value, other))).collect()
                })?
            }
            Predicate::StartsWith(left, prefix) => {
                let mut prefixes = Vec::new();
                self.values(prefix, scope, &mut prefixes)?;
                self.any(left, scope, |value| {
                    let starts = |prefix: &JsonValue| match (value, prefix) {
                        (JsonValue::Text(text), JsonValue::Text(prefix)) => Some(text.starts_with(&**prefix)),
                        _ => None,
                    };
                    Ok(prefixes.iter().map(starts).collect())
                })?
            }
            Predicate::Like(left, pattern) => self.any(left, scope, |value| match value {
                JsonValue::Text(text) => {
                    Ok(vec![Some(self.path.regexes[pattern.number].is_match(text, &mut Steps::new(text.len()))?)])
                }
                _ => Ok(vec![None]),
            })?,
        })
    }

    /// The values of an operand; `None` when they cannot be told.
    fn operand(&mut self, node: &Node, scope: Scope<'_>) -> Outcome<Option<Vec<JsonValue>>> {
        match self.unwrapped(node, scope) {
            Ok(values) => Ok(Some(values)),
            Err(Stop::Soft(_)) => Ok(None),
            Err(hard) => Err(hard),
        }
    }

    /// Whether it holds for one of the values. Strict mode looks at all of them, and knows nothing if one is unknown.
    fn any(
        &mut self,
        node: &Node,
        scope: Scope<'_>,
        holds: impl Fn(&JsonValue) -> Result<Vec<Option<bool>>>,
    ) -> Outcome<Option<bool>> {
        let Some(values) = self.operand(node, scope)? else { return Ok(None) };
        let (mut found, mut unknown) = (false, false);
        for value in &values {
            for truth in holds(value).map_err(Stop::Hard)? {
                match truth {
                    None if self.path.tree.is_strict => return Ok(None),
                    None => unknown = true,
                    Some(true) if !self.path.tree.is_strict => return Ok(Some(true)),
                    Some(truth) => found |= truth,
                }
            }
        }
        Ok(if found || !unknown { Some(found) } else { None })
    }
}

/// Null differs from every other value. Apart from that, values of different types, arrays and objects give `None`, for unknown.
fn compared(comparison: Comparison, left: &JsonValue, right: &JsonValue) -> Option<bool> {
    use std::cmp::Ordering;
    let order = match (left, right) {
        (JsonValue::Null, JsonValue::Null) => Ordering::Equal,
        (JsonValue::Null, _) | (_, JsonValue::Null) => return Some(comparison == Comparison::NotEqual),
        (JsonValue::Bool(left), JsonValue::Bool(right)) => left.cmp(right),
        (JsonValue::Number(left), JsonValue::Number(right)) => left.cmp(right),
        (JsonValue::Text(left), JsonValue::Text(right)) => left.cmp(right),
        _ => return None,
    };
    Some(match comparison {
        Comparison::Equal => order.is_eq(),
        Comparison::NotEqual => order.is_ne(),
        Comparison::Less => order.is_lt(),
        Comparison::LessOrEqual => order.is_le(),
        Comparison::Greater => order.is_gt(),
        Comparison::GreaterOrEqual => order.is_ge(),
    })
}
