//! Reads and checks a rule file.
//!
//! Prometheus reads only the first YAML document of a file. Here all of them count, and each may be a Kubernetes manifest.

pub(crate) mod yaml;

use crate::rule::{Group, Kind, Language, Rule};
use crate::template::Template;
use promql::{Grid, NAME, Query, When, parse_duration_ms};
use proto::{Error, Result};
use std::collections::BTreeMap;
use yaml::{Node, mistake};

pub const FILE_BYTES_MAX: usize = 4 << 20;
const GROUPS_MAX: usize = 1_000;
const RULES_MAX: usize = 10_000;
/// Each rule gets a copy of its group's labels.
const GROUP_LABELS_MAX: usize = 32;
const GROUP_LABELS_BYTES_MAX: usize = 4 << 10;
const INTERVAL_MS: i64 = 60_000;
/// Agents push their samples, so these arrive later than in a Prometheus that scrapes them.
const PROMQL_OFFSET_MS: i64 = 30_000;

const GROUP_KEYS: &[&str] = &["name", "type", "interval", "query_offset", "limit", "labels", "rules"];
const RULE_KEYS: &[&str] = &["alert", "record", "expr", "for", "keep_firing_for", "labels", "annotations"];

/// The groups of a rule file, in order. PromQL expressions and templates are checked; SQL is left to the caller.
///
/// # Errors
/// The first mistake in the file. Its message starts with `line N: `.
pub fn parse_file(text: &str) -> Result<Vec<Group>> {
    if text.len() > FILE_BYTES_MAX {
        return Err(mistake(1, format!("the file is larger than {} MiB", FILE_BYTES_MAX >> 20)).hint("Split it."));
    }
    let (documents, mut nodes) = (yaml::documents(text)?, Vec::new());
    for document in &documents {
        find_groups(document, &mut nodes)?;
    }
    let (mut groups, mut lines, mut rules_count) = (Vec::new(), BTreeMap::new(), 0);
    for node in nodes {
        rules_count += list(node, "rules")?.len();
        if groups.len() == GROUPS_MAX || rules_count > RULES_MAX {
            let message = format!("the file has more than {GROUPS_MAX} groups or {RULES_MAX} rules");
            return Err(mistake(node.line, message).hint("Split it."));
        }
        let group = group(node)?;
        if let Some(first) = lines.insert(group.name.clone(), node.line) {
            return Err(mistake(node.line, format!("the group {:?} is already defined in line {first}", group.name)));
        }
        groups.push(group);
    }
    Ok(groups)
}

fn find_groups<'a>(document: &'a Node, groups: &mut Vec<&'a Node>) -> Result<()> {
    let holder = match text(document, "kind")? {
        "" => document,
        "PrometheusRule" => {
            document.get("spec").ok_or_else(|| mistake(document.line, "the manifest has no \"spec\""))?
        }
        "List" | "PrometheusRuleList" => {
            return list(document, "items")?.iter().try_for_each(|item| find_groups(item, groups));
        }
        kind => {
            let message = format!("a Kubernetes manifest must be a PrometheusRule, and this is a {kind:?}");
            return Err(mistake(line_of(document, "kind"), message));
        }
    };
    check_keys(holder, "a rule file", &["groups"])?;
    groups.extend(list(holder, "groups")?);
    Ok(())
}

fn group(node: &Node) -> Result<Group> {
    check_keys(node, "a group", GROUP_KEYS)?;
    let name = text(node, "name")?;
    if name.is_empty() {
        return Err(mistake(node.line, "a group needs a name"));
    }
    let (language, offset_ms) = match text(node, "type")? {
        "" | "prometheus" => (Language::Promql, PROMQL_OFFSET_MS),
        "sql" => (Language::Sql, 0),
        other => {
            let message = format!("the type of a group must be \"prometheus\" or \"sql\", not {other:?}");
            return Err(mistake(line_of(node, "type"), message));
        }
    };
    let limit = match text(node, "limit")? {
        "" => 0,
        limit => limit
            .parse::<i64>()
            .map_err(|_| mistake(line_of(node, "limit"), format!("the limit must be an integer, not {limit:?}")))?,
    };
    let labels = pairs(node, "labels", false)?;
    let labels_bytes = labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    if labels.len() > GROUP_LABELS_MAX || labels_bytes > GROUP_LABELS_BYTES_MAX {
        let message = format!("a group may have {GROUP_LABELS_MAX} labels with {GROUP_LABELS_BYTES_MAX} bytes in all");
        return Err(mistake(line_of(node, "labels"), message));
    }
    Ok(Group {
        name: name.to_owned(),
        language,
        interval_ms: duration_ms(node, "interval")?.filter(|interval_ms| *interval_ms > 0).unwrap_or(INTERVAL_MS),
        query_offset_ms: duration_ms(node, "query_offset")?.unwrap_or(offset_ms),
        limit: usize::try_from(limit).unwrap_or(0),
        rules: list(node, "rules")?.iter().map(|item| rule(item, node, language)).collect::<Result<_>>()?,
    })
}

fn rule(node: &Node, group: &Node, language: Language) -> Result<Rule> {
    check_keys(node, "a rule", RULE_KEYS)?;
    let (kind, name) = match (text(node, "alert")?, text(node, "record")?) {
        ("", "") => return Err(mistake(node.line, "a rule needs a name in \"alert\" or in \"record\"")),
        (name, "") => (Kind::Alerting, name),
        ("", name) => (Kind::Recording, name),
        _ => return Err(mistake(node.line, "a rule cannot have both \"alert\" and \"record\"")),
    };
    let mut labels = pairs(group, "labels", kind == Kind::Alerting)?;
    labels.extend(pairs(node, "labels", kind == Kind::Alerting)?);
    let rule = Rule {
        kind,
        name: name.to_owned(),
        expr: text(node, "expr")?.to_owned(),
        line: line_of(node, "expr"),
        for_ms: duration_ms(node, "for")?.unwrap_or(0),
        keep_firing_for_ms: duration_ms(node, "keep_firing_for")?.unwrap_or(0),
        labels,
        annotations: pairs(node, "annotations", true)?,
    };
    if kind == Kind::Recording {
        check_recording(&rule, node, language)?;
    }
    if rule.expr.trim().is_empty() {
        return Err(mistake(rule.line, format!("the rule {name:?} needs an expression in \"expr\"")));
    }
    if language == Language::Promql {
        check_promql(&rule)?;
    }
    Ok(rule)
}

fn check_recording(rule: &Rule, node: &Node, language: Language) -> Result<()> {
    let line = line_of(node, "record");
    if language == Language::Sql {
        return Err(mistake(line, "a SQL group cannot have recording rules").hint("Use a continuous aggregate."));
    }
    if rule.name.contains(['{', '}']) {
        return Err(mistake(line, format!("the name of the metric {:?} contains braces", rule.name))
            .hint("Put labels into \"labels\", and selectors into \"expr\"."));
    }
    let of_alerts = [
        ("for", rule.for_ms > 0),
        ("keep_firing_for", rule.keep_firing_for_ms > 0),
        ("annotations", !rule.annotations.is_empty()),
    ];
    match of_alerts.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => Err(mistake(line_of(node, key), format!("a recording rule cannot have {key:?}"))),
        None => Ok(()),
    }
}

/// A rule needs a scalar or an instant vector, as a range query does.
fn check_promql(rule: &Rule) -> Result<()> {
    if Query::parse(&rule.expr, When::Range(Grid::between(0, 0, INTERVAL_MS)?)).is_ok() {
        return Ok(());
    }
    let place = format!("the expression of {:?}", rule.name);
    Err(match Query::parse(&rule.expr, When::Instant(0)) {
        Ok(_) => mistake(rule.line, format!("{place} must return an instant vector or a scalar")),
        Err(error) => Error { message: mistake(rule.line, format!("{place}: {}", error.message)).message, ..error },
    })
}

fn check_keys(node: &Node, what: &str, known: &[&str]) -> Result<()> {
    match node.entries(what)?.iter().find(|(key, _)| !known.contains(&&**key)) {
        Some((key, value)) => Err(mistake(value.line, format!("{what} cannot have the key {key:?}"))
            .hint(format!("Check its spelling and indentation. Valid keys: {}.", known.join(", ")))),
        None => Ok(()),
    }
}

/// The labels or annotations under `key`.
fn pairs(node: &Node, key: &str, are_templates: bool) -> Result<BTreeMap<String, String>> {
    let mut pairs = BTreeMap::new();
    let Some(mapping) = node.get(key) else { return Ok(pairs) };
    for (name, value) in mapping.entries(&format!("{key:?}"))? {
        let what = format!("the {} {name:?}", key.trim_end_matches('s'));
        if name.is_empty() || (key == "labels" && &**name == NAME) {
            return Err(mistake(value.line, format!("{what} has a name that is not allowed")));
        }
        let text = value.text(&what)?;
        if are_templates {
            Template::parse(text).map_err(|why| mistake(value.line, format!("{what} is no valid template: {why}")))?;
        }
        pairs.insert(name.to_string(), text.to_owned());
    }
    Ok(pairs)
}

fn duration_ms(node: &Node, key: &str) -> Result<Option<i64>> {
    match text(node, key)? {
        "" => Ok(None),
        "0" => Ok(Some(0)),
        duration => parse_duration_ms(duration).map(Some).ok_or_else(|| {
            mistake(line_of(node, key), format!("{key:?} must be a duration, not {duration:?}"))
                .hint("Write whole numbers with units, such as 30s, 5m or 1h30m.")
        }),
    }
}

fn text<'a>(node: &'a Node, key: &str) -> Result<&'a str> {
    node.get(key).map_or(Ok(""), |value| value.text(&format!("{key:?}")))
}

fn list<'a>(node: &'a Node, key: &str) -> Result<&'a [Node]> {
    match node.get(key) {
        Some(value) => value.list(&format!("{key:?}")),
        None => Ok(&[]),
    }
}

fn line_of(node: &Node, key: &str) -> usize {
    node.get(key).unwrap_or(node).line
}
