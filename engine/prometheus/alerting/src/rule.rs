//! Groups and rules, as a checked file defines them.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Rules that run in order at one interval. The defaults of the file format are filled in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// No other group of the file has this name.
    pub name: String,
    pub language: Language,
    /// The time between two ticks. It is positive.
    pub interval_ms: i64,
    /// How long before its tick an expression is evaluated, and its samples are dated.
    pub query_offset_ms: i64,
    /// How many alerts or series each rule may yield, or 0 if the file sets no limit.
    pub limit: usize,
    pub rules: Vec<Rule>,
}

/// The language of a group's expressions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Language {
    Promql,
    Sql,
}

/// Several rules of a group may have the same name, and even the same labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    pub kind: Kind,
    /// The name of the alert, or of the recorded metric.
    pub name: String,
    pub expr: String,
    /// The line of `expr` in the file, from 1, for errors that only the caller can find.
    pub line: usize,
    /// How long an alert is pending before it fires.
    pub for_ms: i64,
    /// How long an alert goes on firing after the expression has stopped returning it.
    pub keep_firing_for_ms: i64,
    /// The group's labels, overridden by the rule's own. In an alerting rule, the values are templates.
    pub labels: BTreeMap<String, String>,
    /// The values are templates.
    pub annotations: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Alerting,
    /// Only PromQL groups have such rules.
    Recording,
}
