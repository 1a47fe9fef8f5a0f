//! Reads workloads that are written as data.
//!
//! Each is a paragraph of lines like `field: value`, and an indented line continues the one before it. Its first line has a heading and
//! a title instead. A paragraph that begins with `#` is a comment.

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// `heading` names the field for the heading. `defaults` is an object with the fields that a paragraph may leave out.
pub fn parse<T: DeserializeOwned>(text: &str, heading: &str, defaults: &Value) -> Result<Vec<T>> {
    let parse_one = |paragraph: &str| anyhow::Ok(serde_json::from_value::<T>(fields(paragraph, heading, defaults)?)?);
    let paragraphs = text.split("\n\n").filter(|paragraph| !paragraph.starts_with('#'));
    paragraphs.map(|paragraph| parse_one(paragraph).with_context(|| paragraph.to_owned())).collect()
}

fn fields(paragraph: &str, heading: &str, defaults: &Value) -> Result<Value> {
    // A tab stands for the line break before an indented line.
    let unfolded = paragraph.replace("\n ", "\t");
    let mut lines = unfolded.lines().map(|line| line.split_once(": ").context("a line has no colon"));
    let (name, title) = lines.next().context("a paragraph is empty")??;
    let mut fields = defaults.clone();
    fields[heading] = name.into();
    fields["title"] = title.into();
    for line in lines {
        let (name, value) = line?;
        fields[name] = match (value.parse::<u32>(), value.parse::<bool>()) {
            (Ok(number), _) => number.into(),
            (_, Ok(flag)) => flag.into(),
            _ => value.replace('\t', "\n").into(),
        };
    }
    Ok(fields)
}
