//! The functions that Prometheus adds to templates.

use super::context::Context;
use super::format::four_digits;
use super::functions::escape_for_url;
use super::time;
use super::value::{Output, Result, Value, wrong_arguments};
use promql::parse_duration_ms;
use std::net::IpAddr;
use std::rc::Rc;

pub(super) const NAMES: &[&str] = &[
    "args",
    "externalURL",
    "first",
    "graphLink",
    "humanize",
    "humanize1024",
    "humanizeDuration",
    "humanizePercentage",
    "humanizeTimestamp",
    "label",
    "match",
    "now",
    "parseDuration",
    "pathPrefix",
    "query",
    "reReplaceAll",
    "safeHtml",
    "sortByLabel",
    "stripDomain",
    "stripPort",
    "strvalue",
    "tableLink",
    "title",
    "toDuration",
    "toLower",
    "toTime",
    "toUpper",
    "urlQueryEscape",
    "value",
];

/// A search takes about so many times as long as a copy of the text.
const SEARCH_COST: usize = 4;

pub(super) fn call(name: &str, arguments: &[Value], context: &mut Context<'_>) -> Result<Value> {
    Ok(match (name, arguments) {
        ("query", [Value::Text(text)]) => context.query(text)?,
        ("first", [Value::Samples(samples)]) => {
            Value::Sample(samples.first().ok_or("first needs a result with at least one sample")?.clone())
        }
        ("label", [Value::Text(label), Value::Sample(sample)]) => Value::text(sample.labels.get(label)),
        ("value", [Value::Sample(sample)]) => Value::measured(sample),
        ("strvalue", [Value::Sample(sample)]) => Value::text(sample.labels.get("__value__")),
        ("sortByLabel", [Value::Text(label), Value::Samples(samples)]) => {
            context.spend(samples.len())?;
            let mut sorted = samples.iter().map(|sample| (sample.labels.get(label), sample)).collect::<Vec<_>>();
            sorted.sort_by_key(|pair| pair.0);
            Value::Samples(sorted.into_iter().map(|pair| pair.1.clone()).collect())
        }

        ("humanize", [value]) => Value::text(humanize(number(value)?)),
        ("humanize1024", [value]) => {
            Value::text(scaled_down(number(value)?, 1024.0, ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"]))
        }
        ("humanizeDuration", [value]) => Value::text(humanize_duration(number(value)?)),
        ("humanizePercentage", [value]) => Value::text(four_digits(number(value)? * 100.0) + "%"),
        ("humanizeTimestamp", [value]) => match number(value)? {
            seconds if seconds.is_finite() => Value::text(time::time_text(time_ns(seconds)?)),
            other => Value::text(four_digits(other)),
        },
        ("toTime", [value]) => Value::Time(time_ns(number(value)?)?),
        ("toDuration", [value]) => Value::Duration((number(value)? * 1e9) as i64),
        ("parseDuration", [Value::Text(text)]) => Value::Float(duration_seconds(text)?),
        ("now", []) => Value::Float(context.time_ms as f64 / 1000.0),

        ("title", [Value::Text(text)]) => Value::text(title(text)),
        ("toUpper", [Value::Text(text)]) => Value::text(text.chars().map(upper).collect::<String>()),
        ("toLower", [Value::Text(text)]) => {
            Value::text(text.chars().filter_map(|letter| letter.to_lowercase().next()).collect::<String>())
        }
        ("stripPort", [Value::Text(text)]) => Value::text(host_and_port(text).map_or(&**text, |parts| parts.0)),
        ("stripDomain", [Value::Text(text)]) => Value::text(strip_domain(text)),
        ("match", [Value::Text(pattern), Value::Text(text)]) => {
            context.spend_on(SEARCH_COST * text.len())?;
            Value::Bool(context.pattern(pattern)?.is_match(text))
        }
        ("reReplaceAll", [Value::Text(pattern), Value::Text(replacement), Value::Text(text)]) => {
            Value::text(replace_all(pattern, replacement, text, context)?)
        }
        ("urlQueryEscape", [Value::Text(text)]) => Value::text(escape_for_url(text)?),
        ("graphLink" | "tableLink", [Value::Text(query)]) => {
            Value::text(format!("/graph?g0.expr={}&g0.tab={}", escape_for_url(query)?, u8::from(name == "tableLink")))
        }
        ("safeHtml", [text @ Value::Text(_)]) => text.clone(),

        ("externalURL", []) => Value::text(&context.external.url),
        ("pathPrefix", []) => Value::text(path_of(&context.external.url)),
        ("args", _) if !arguments.iter().any(|argument| matches!(argument, Value::Arguments(_))) => {
            let named = arguments.iter().enumerate().map(|(at, argument)| (format!("arg{at}"), argument.clone()));
            Value::Arguments(Rc::new(named.collect()))
        }
        _ => return Err(wrong_arguments(name, arguments)),
    })
}

fn number(value: &Value) -> Result<f64> {
    match value {
        Value::Float(number) => Ok(*number),
        Value::Int(number) => Ok(*number as f64),
        Value::Text(text) => text.parse::<f64>().map_err(|_| format!("{text:?} is not a number")),
        other => Err(format!("a {} is not a number", other.type_name())),
    }
}

fn humanize(mut number: f64) -> String {
    if number == 0.0 || number.is_nan() || number.abs() >= 1.0 {
        return scaled_down(number, 1000.0, ["k", "M", "G", "T", "P", "E", "Z", "Y"]);
    }
    let prefix = ["m", "u", "n", "p", "f", "a", "z", "y"].into_iter().find(|_| {
        number *= 1000.0;
        number.abs() >= 1.0
    });
    four_digits(number) + prefix.unwrap_or("y")
}

fn scaled_down(mut number: f64, base: f64, prefixes: [&str; 8]) -> String {
    let mut count = 0;
    while number.is_finite() && number.abs() >= base && count < prefixes.len() {
        number /= base;
        count += 1;
    }
    four_digits(number) + prefixes[..count].last().copied().unwrap_or("")
}

fn humanize_duration(seconds: f64) -> String {
    if !seconds.is_finite() {
        return four_digits(seconds);
    }
    if seconds.abs() < 60.0 {
        return humanize(seconds) + "s";
    }
    let whole = seconds.abs() as u128;
    let parts = [(whole / 86_400, 'd'), (whole / 3600 % 24, 'h'), (whole / 60 % 60, 'm'), (whole % 60, 's')];
    let shown = parts.into_iter().skip_while(|part| part.0 == 0).map(|(count, unit)| format!("{count}{unit}"));
    format!("{}{}", if seconds < 0.0 { "-" } else { "" }, shown.collect::<Vec<_>>().join(" "))
}

/// Prometheus keeps whole milliseconds of a time.
fn time_ns(seconds: f64) -> Result<i64> {
    let time_ns = seconds * 1e9;
    if time_ns.abs() < i64::MAX as f64 {
        Ok(time_ns as i64 / 1_000_000 * 1_000_000)
    } else {
        Err(format!("{} is out of range for a time", four_digits(seconds)))
    }
}

fn duration_seconds(text: &str) -> Result<f64> {
    let (sign, unsigned) = text.strip_prefix('-').map_or((1, text), |unsigned| (-1, unsigned));
    let duration_ms = if unsigned == "0" { Some(0) } else { parse_duration_ms(unsigned) };
    duration_ms
        .map(|duration_ms| (sign * duration_ms) as f64 / 1000.0)
        .ok_or_else(|| format!("{text:?} is not a duration"))
}

/// Go leaves a letter alone if its capital is more than one character.
fn upper(letter: char) -> char {
    let mut capitals = letter.to_uppercase();
    if capitals.len() == 1 { capitals.next().unwrap_or(letter) } else { letter }
}

/// Digits, underscores and a single apostrophe, point or colon do not end a word.
fn title(text: &str) -> String {
    let (mut titled, mut is_in_word, mut follows_mark) = (String::new(), false, false);
    for character in text.chars() {
        let is_mark = "'’.:".contains(character);
        titled.push(if is_in_word { character } else { upper(character) });
        let continues = character.is_numeric() || character == '_' || (is_mark && !follows_mark);
        is_in_word = character.is_lowercase() || character.is_uppercase() || (is_in_word && continues);
        follows_mark = is_mark;
    }
    titled
}

/// Splits `host:port` or `[host]:port`.
fn host_and_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = bracketed.or((!host.contains(':')).then_some(host))?;
    (!host.contains(['[', ']']) && !port.contains(['[', ']'])).then_some((host, port))
}

fn strip_domain(address: &str) -> String {
    let (host, port) = host_and_port(address).unwrap_or((address, ""));
    let name = host.split('.').next().unwrap_or(host);
    match port {
        _ if host.parse::<IpAddr>().is_ok() => address.to_owned(),
        "" => name.to_owned(),
        _ if name.contains(':') => format!("[{name}]:{port}"),
        _ => format!("{name}:{port}"),
    }
}

fn path_of(url: &str) -> &str {
    let after_scheme = url.split_once("://").map_or(url, |parts| parts.1);
    let before_query = after_scheme.split(['?', '#']).next().unwrap_or_default();
    before_query.find('/').map_or("", |at| &before_query[at..])
}

/// Each search may pass over the whole rest of the text, and each `$` may repeat the whole match. Both are paid for first.
fn replace_all(pattern: &str, replacement: &str, text: &str, context: &mut Context<'_>) -> Result<String> {
    let (pattern, references_count) = (context.pattern(pattern)?, replacement.matches('$').count());
    let (mut output, mut end) = (Output::default(), 0);
    context.spend_on(SEARCH_COST * text.len())?;
    for captures in pattern.captures_iter(text) {
        let (found, mut replaced) = (captures.get(0).expect("group 0 is the match"), String::new());
        context.spend_on(replacement.len() + references_count * found.len() + text.len() - found.end())?;
        captures.expand(replacement, &mut replaced);
        output.push(&text[end..found.start()])?;
        output.push(&replaced)?;
        end = found.end();
    }
    output.push(&text[end..])?;
    Ok(output.finish())
}
