//! The attributes of a resource, a scope or a data point, as labels.

use super::message::{Field, Node};
use super::names;
use crate::http::answer::invalid;
use proto::Result;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Of arrays and maps within a value.
const DEPTH_MAX: usize = 16;

pub type Attributes<'a> = BTreeMap<Cow<'a, str>, Cow<'a, str>>;
pub type Labels = BTreeMap<String, String>;

/// The attributes in this field of a message, with each value as a text.
pub fn read(message: Node<'_>, field: Field) -> Result<Attributes<'_>> {
    pairs(message, field, 0)
}

/// The values of keys that get the same name are joined by semicolons. `None` if one cannot be a label.
pub fn labels(attributes: &Attributes<'_>) -> Option<Labels> {
    let mut labels = Labels::new();
    for (key, value) in attributes {
        let joined = labels.entry(names::label(key).filter(|_| !value.contains('\0'))?).or_default();
        if !joined.is_empty() {
            joined.push(';');
        }
        joined.push_str(value);
    }
    Some(labels)
}

/// The labels that identify the instrumentation scope of a `ScopeMetrics`. `None` if one cannot be a label.
pub fn scope_labels(message: Node<'_>) -> Result<Option<Labels>> {
    let scope = message.get((1, "scope"))?.unwrap_or(Node::Json("{}"));
    let prefixed = |key: &str| format!("otel_scope_{key}");
    let mut all = Attributes::new();
    for (key, value) in read(scope, (3, "attributes"))? {
        all.insert(Cow::Owned(prefixed(&key)), value);
    }
    let Some(mut found) = labels(&all) else { return Ok(None) };
    // The specification drops the attributes that would get the names of these labels.
    for (key, value) in [
        ("name", scope.read((1, "name"), Node::text)?),
        ("version", scope.read((2, "version"), Node::text)?),
        ("schema_url", message.read((3, "schemaUrl"), Node::text)?),
    ] {
        found.insert(prefixed(key), value.into_owned());
    }
    found.retain(|_, value| !value.is_empty());
    let is_valid = found.values().all(|value| !value.contains('\0'));
    Ok(is_valid.then_some(found))
}

fn pairs(message: Node<'_>, field: Field, depth: usize) -> Result<Attributes<'_>> {
    let mut pairs = Attributes::new();
    message.each(field, |pair| {
        let value = pair.get((2, "value"))?.unwrap_or(Node::Json("{}"));
        pairs.insert(pair.read((1, "key"), Node::text)?, shown(value, depth)?);
        Ok(())
    })?;
    Ok(pairs)
}

/// An `AnyValue`. Arrays, maps and what they contain are JSON.
fn shown<'a>(value: Node<'a>, depth: usize) -> Result<Cow<'a, str>> {
    if depth > DEPTH_MAX {
        return Err(invalid(format!("an attribute has more than {DEPTH_MAX} levels")));
    }
    let string = |text: Cow<'a, str>| if depth == 0 { text } else { Cow::Owned(quoted(&text)) };
    Ok(if let Some(text) = value.get((1, "stringValue"))? {
        string(text.text()?)
    } else if let Some(flag) = value.get((2, "boolValue"))? {
        (flag.integer()? != 0).to_string().into()
    } else if let Some(number) = value.get((3, "intValue"))? {
        number.integer()?.cast_signed().to_string().into()
    } else if let Some(number) = value.get((4, "doubleValue"))? {
        double(number.double()?).into()
    } else if let Some(array) = value.get((5, "arrayValue"))? {
        let mut elements = String::new();
        array.each((1, "values"), |element| shown(element, depth + 1).map(|text| elements.extend([",", &*text])))?;
        format!("[{}]", elements.trim_start_matches(',')).into()
    } else if let Some(map) = value.get((6, "kvlistValue"))? {
        let members = pairs(map, (1, "values"), depth + 1)?;
        let members = members.iter().map(|(key, value)| format!("{}:{value}", quoted(key))).collect::<Vec<_>>();
        format!("{{{}}}", members.join(",")).into()
    } else if let Some(bytes) = value.get((7, "bytesValue"))? {
        string(bytes.base64()?)
    } else {
        Cow::Borrowed(if depth == 0 { "" } else { "null" })
    })
}

fn quoted(text: &str) -> String {
    let mut quoted = String::new();
    types::json_quoted(text, &mut quoted);
    quoted
}

/// As JavaScript prints it.
fn double(number: f64) -> String {
    match number.abs() {
        size if size >= 1e21 => format!("{number:e}").replace('e', "e+").replace("inf", "Infinity"),
        size if size > 0.0 && size < 1e-6 => format!("{number:e}"),
        _ => number.to_string(),
    }
}
