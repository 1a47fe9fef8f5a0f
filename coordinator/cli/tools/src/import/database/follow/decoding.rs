//! Reads the text of PostgreSQL's plugin `test_decoding`.
//!
//! ```text
//! BEGIN 754
//! table public.t: INSERT: id[integer]:1 "Note"[text]:'it''s' flags[bit varying]:B'101'
//! table public.t: UPDATE: old-key: id[integer]:1 new-tuple: id[integer]:7 "Note"[text]:unchanged-toast-datum flags[bit varying]:null
//! table public.t: DELETE: id[integer]:7
//! table public.t, public.u: TRUNCATE: (no-flags)
//! COMMIT 754 (at 2025-01-06 09:00:00.689365+00)
//! ```

use super::layout::Column;

pub enum Message<'a> {
    Begin { xid: u32 },
    Commit { time: &'a str },
    Change { relations: Vec<&'a str>, action: &'a str },
}

pub enum Change {
    Insert(Vec<Value>),
    /// The old row is sent if the key has changed or is stored out of line, and under `REPLICA IDENTITY FULL`.
    Update(Option<Vec<Value>>, Vec<Value>),
    Delete(Vec<Value>),
}

#[derive(Clone, PartialEq)]
pub enum Value {
    /// In an old row, this also stands for a column that is not sent.
    Null,
    /// A value that is stored out of line, and that the update has kept.
    Unchanged,
    Text(String),
}

impl Value {
    pub fn text(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            Value::Null | Value::Unchanged => None,
        }
    }
}

pub fn message(text: &str) -> Option<Message<'_>> {
    match split_unquoted(text, b' ')? {
        ("BEGIN", xid) => Some(Message::Begin { xid: xid.parse().ok()? }),
        ("COMMIT", rest) => Some(Message::Commit { time: rest.split_once("(at ")?.1.strip_suffix(')')? }),
        ("table", rest) => {
            let ((mut names, action), mut relations) = (split_unquoted(rest, b':')?, Vec::new());
            while let Some((name, others)) = split_unquoted(names, b',') {
                relations.push(name);
                names = others.trim_start();
            }
            relations.push(names);
            Some(Message::Change { relations, action })
        }
        _ => None,
    }
}

/// Returns `None` unless the action is about one row with these columns.
pub fn change(action: &str, columns: &[Column]) -> Option<Change> {
    let (verb, mut rest) = split_unquoted(action, b':')?;
    let change = match (verb, rest.strip_prefix(" old-key:")) {
        (" INSERT", _) => Change::Insert(new_row(&mut rest, columns)?),
        (" DELETE", _) => Change::Delete(old_row(&mut rest, columns)),
        (" UPDATE", None) => Change::Update(None, new_row(&mut rest, columns)?),
        (" UPDATE", Some(mut both)) => {
            let old = old_row(&mut both, columns);
            rest = both.strip_prefix(" new-tuple:")?;
            Change::Update(Some(old), new_row(&mut rest, columns)?)
        }
        _ => return None,
    };
    rest.is_empty().then_some(change)
}

fn new_row(text: &mut &str, columns: &[Column]) -> Option<Vec<Value>> {
    columns.iter().map(|column| field(text, column)).collect()
}

fn old_row(text: &mut &str, columns: &[Column]) -> Vec<Value> {
    columns.iter().map(|column| field(text, column).unwrap_or(Value::Null)).collect()
}

/// Takes the column's value from the start of the text, if it stands there.
fn field(text: &mut &str, column: &Column) -> Option<Value> {
    let typed = text.strip_prefix(' ')?.strip_prefix(column.label.as_str())?.strip_prefix('[')?;
    let (_, rest) = split_unquoted(typed, b':')?;
    let (value, rest) = match rest.as_bytes() {
        [b'\'', ..] => literal(&rest[1..])?,
        [b'B', b'\'', ..] => literal(&rest[2..])?,
        _ => {
            let (word, rest) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
            let value = match word {
                "null" => Value::Null,
                "unchanged-toast-datum" => Value::Unchanged,
                "true" | "false" => Value::Text(word[..1].to_owned()),
                number => Value::Text(number.to_owned()),
            };
            (value, rest)
        }
    };
    *text = rest;
    Some(value)
}

/// The text begins after the opening quote. Backslashes mean nothing in it.
fn literal(mut text: &str) -> Option<(Value, &str)> {
    let mut value = String::new();
    loop {
        let (part, rest) = text.split_once('\'')?;
        value.push_str(part);
        let Some(more) = rest.strip_prefix('\'') else { return Some((Value::Text(value), rest)) };
        value.push('\'');
        text = more;
    }
}

/// Splits at the first separator outside of a quoted name.
fn split_unquoted(text: &str, separator: u8) -> Option<(&str, &str)> {
    let mut is_quoted = false;
    let at = text.as_bytes().iter().position(|byte| {
        is_quoted ^= *byte == b'"';
        *byte == separator && !is_quoted
    })?;
    Some((&text[..at], &text[at + 1..]))
}
