//! Finds the selectors of a rule that have never matched a series. Such a rule is silent for a reason that its author may not
//! intend, such as a misspelled name.

use frontend::http::OwnSession;
use promql::{Comparison, LOOKBACK_MS, Matcher, NAME, Query, When};
use proto::Result;
use std::collections::BTreeSet;

/// How far the first check of a leadership looks back.
const PAST_MS: i64 = 86_400_000;
/// Selectors are tried again after so many ticks, but within the time for which PromQL looks back.
const TICKS_COUNT: i64 = 5;

pub(crate) struct Selector {
    text: String,
    matchers: Vec<Matcher>,
}

#[derive(Clone, Copy)]
pub(crate) struct Check {
    pub time_ms: i64,
    /// Whether the rule's result was empty.
    pub is_empty: bool,
}

impl Check {
    /// A change of the result suggests that samples have arrived.
    pub fn is_due(self, last: Option<Check>, interval_ms: i64) -> bool {
        let period_ms = (TICKS_COUNT * interval_ms).min(LOOKBACK_MS);
        last.is_none_or(|last| last.is_empty != self.is_empty || (self.time_ms - last.time_ms).abs() >= period_ms)
    }
}

/// Each once. An expression that cannot be read has none, and fails when it runs.
pub(crate) fn of(expr: &str) -> Vec<Selector> {
    let Ok(query) = Query::parse(expr, When::Instant(0)) else { return Vec::new() };
    let all =
        query.leaves().iter().map(|leaf| Selector { text: text_of(&leaf.matchers), matchers: leaf.matchers.clone() });
    let mut seen = BTreeSet::new();
    all.filter(|selector| seen.insert(selector.text.clone())).collect()
}

fn text_of(matchers: &[Matcher]) -> String {
    let name = matchers.iter().find(|matcher| matcher.name == NAME && matcher.comparison == Comparison::Equal);
    let others = matchers.iter().filter(|matcher| Some(*matcher) != name).map(Matcher::to_string).collect::<Vec<_>>();
    let name = name.map_or("", |matcher| matcher.value.as_str());
    if others.is_empty() { name.to_owned() } else { format!("{name}{{{}}}", others.join(", ")) }
}

/// Adds those to `matched` that have had a series since the `last` check.
pub(crate) async fn try_unmatched(
    session: &mut OwnSession,
    selectors: &[Selector],
    matched: &mut BTreeSet<String>,
    (last, now): (Option<Check>, Check),
) -> Result<()> {
    matched.retain(|text| selectors.iter().any(|selector| selector.text == *text));
    let recent_ms = last.map_or(now.time_ms, |last| last.time_ms.min(now.time_ms)) - LOOKBACK_MS;
    for Selector { text, matchers } in selectors {
        // Most match, and then a short look is enough.
        let has_series = matched.contains(text)
            || session.has_series(matchers, recent_ms..=now.time_ms).await?
            || (last.is_none() && session.has_series(matchers, now.time_ms - PAST_MS..=recent_ms).await?);
        if has_series {
            matched.insert(text.clone());
        }
    }
    Ok(())
}

pub(crate) fn warning(selectors: &[Selector], matched: &BTreeSet<String>) -> Option<String> {
    let unmatched = selectors.iter().map(|selector| selector.text.as_str()).filter(|text| !matched.contains(*text));
    let unmatched = unmatched.collect::<Vec<_>>();
    (!unmatched.is_empty()).then(|| format!("no series has ever matched {}", unmatched.join(" or ")))
}
