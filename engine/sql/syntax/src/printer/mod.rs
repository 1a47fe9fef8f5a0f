//! Queries, writes and expressions as SQL, through `Display`. Definitions are printed from the catalog instead.

mod expr;
mod query;

use crate::ast::Statement;
use std::fmt::{self, Display};

/// `None` unless it is a query or a write.
pub fn print(statement: &Statement) -> Option<String> {
    printable(statement).map(ToString::to_string)
}

/// A string literal with exactly this value.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn printable(statement: &Statement) -> Option<&dyn Display> {
    Some(match statement {
        Statement::Select(query) => query,
        Statement::Insert(insert) => insert,
        Statement::Update(update) => update,
        Statement::Delete(delete) => delete,
        Statement::Merge(merge) => merge,
        _ => return None,
    })
}

pub(crate) fn separated(items: impl IntoIterator<Item: Display> + Clone, separator: &str) -> impl Display {
    fmt::from_fn(move |f| {
        items.clone().into_iter().enumerate().try_for_each(|(at, item)| write!(f, "{}{item}", word(at > 0, separator)))
    })
}

pub(crate) fn list(items: impl IntoIterator<Item: Display> + Clone) -> impl Display {
    separated(items, ", ")
}

/// A list or an optional value between two texts. Nothing is written if there is no item.
pub(crate) fn around(before: &str, items: impl IntoIterator<Item: Display> + Clone, after: &str) -> impl Display {
    fmt::from_fn(move |f| match items.clone().into_iter().next() {
        Some(_) => write!(f, "{before}{}{after}", list(items.clone())),
        None => Ok(()),
    })
}

pub(crate) fn clause(keywords: &str, items: impl IntoIterator<Item: Display> + Clone) -> impl Display {
    around(keywords, items, "")
}

pub(crate) fn word(is_written: bool, text: &str) -> &str {
    if is_written { text } else { "" }
}

/// Implements `Display` with a function of the node and the formatter.
macro_rules! display {
    ($node:ty, $write:expr) => {
        impl std::fmt::Display for $node {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let write: fn(&$node, &mut std::fmt::Formatter<'_>) -> std::fmt::Result = $write;
                write(self, f)
            }
        }
    };
}

pub(crate) use display;
