//! A `jsonb` taken apart, for those that compute with its values.

use super::{Json, Parser, json_quoted};
use crate::numeric::Numeric;
use proto::Result;
use std::fmt;
use std::rc::Rc;

#[derive(Debug, Clone, PartialEq)]
pub enum JsonValue {
    Null,
    Bool(bool),
    Number(Numeric),
    Text(Rc<str>),
    Array(Rc<[JsonValue]>),
    /// In the order of `jsonb`.
    Object(Rc<[(Rc<str>, JsonValue)]>),
}

impl JsonValue {
    /// # Errors
    /// 22P02 for a text that is no JSON.
    pub fn parse(text: &str) -> Result<JsonValue> {
        JsonValue::of(&Parser::new(text).document()?)
    }

    fn of(value: &Json<'_>) -> Result<JsonValue> {
        Ok(match value {
            Json::Word("null") => JsonValue::Null,
            Json::Word(word) => JsonValue::Bool(*word == "true"),
            Json::Number(digits) => JsonValue::Number(Numeric::parse(digits)?),
            Json::Text(text) => JsonValue::Text(text.as_str().into()),
            Json::Array(elements) => JsonValue::Array(elements.iter().map(JsonValue::of).collect::<Result<_>>()?),
            Json::Object(_) => {
                let member = |(name, value): &(String, Json<'_>)| Ok((name.as_str().into(), JsonValue::of(value)?));
                JsonValue::Object(value.members().into_iter().map(member).collect::<Result<_>>()?)
            }
        })
    }

    /// As `jsonb_typeof` calls it.
    pub fn kind(&self) -> &'static str {
        match self {
            JsonValue::Null => "null",
            JsonValue::Bool(_) => "boolean",
            JsonValue::Number(_) => "number",
            JsonValue::Text(_) => "string",
            JsonValue::Array(_) => "array",
            JsonValue::Object(_) => "object",
        }
    }
}

/// As `jsonb` prints it.
impl fmt::Display for JsonValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| {
            let mut out = String::with_capacity(text.len() + 2);
            json_quoted(text, &mut out);
            out
        };
        match self {
            JsonValue::Null => f.write_str("null"),
            JsonValue::Bool(value) => write!(f, "{value}"),
            JsonValue::Number(number) => write!(f, "{number}"),
            JsonValue::Text(text) => f.write_str(&quoted(text)),
            JsonValue::Array(elements) => {
                f.write_str("[")?;
                for (place, element) in elements.iter().enumerate() {
                    write!(f, "{}{element}", if place > 0 { ", " } else { "" })?;
                }
                f.write_str("]")
            }
            JsonValue::Object(members) => {
                f.write_str("{")?;
                for (place, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{}: {value}", if place > 0 { ", " } else { "" }, quoted(name))?;
                }
                f.write_str("}")
            }
        }
    }
}
