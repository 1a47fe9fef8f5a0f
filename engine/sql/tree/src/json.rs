//! Trees as the catalog stores them. A tree may be deeper than `serde_json` reads, and than a thread's stack allows, so it is
//! stored as an array of shallow parts. `{"$": n}` stands for the part at position `n`, and the last part is the root.

use crate::derived::{Accumulation, Fold};
use crate::{Expr, Program, StoredQuery, StoredStatement};
use proto::{Error, Result};
use serde_json::{Value, json};

/// Enough for the deepest tree that the parser admits, in a debug build. Only the pages that are touched take memory.
pub(crate) const STACK_BYTES: usize = 128 << 20;

/// Half of what `serde_json` reads, which leaves room for the record around a tree.
const PART_DEPTH_MAX: usize = 64;

const REFERENCE: &str = "$";

/// The root of a tree that is stored or sent. Serde's functions are generic, so every crate that called them would compile the code for
/// all kinds of nodes again. These are compiled once.
pub trait Root: Sized {
    /// # Errors
    /// None for the types of this crate.
    fn to_value(&self) -> serde_json::Result<Value>;

    /// # Errors
    /// If the value is no such tree.
    fn from_value(value: Value) -> serde_json::Result<Self>;
}

macro_rules! roots {
    ($($root:ty),*) => {$(
        impl $crate::json::Root for $root {
            fn to_value(&self) -> serde_json::Result<serde_json::Value> {
                serde_json::to_value(self)
            }

            fn from_value(value: serde_json::Value) -> serde_json::Result<Self> {
                serde_json::from_value(value)
            }
        }
    )*};
}
pub(crate) use roots;

roots!(Expr, StoredQuery, StoredStatement, Program, Fold, Accumulation);

/// # Errors
/// None for the types of this crate.
pub fn encode(tree: &impl Root) -> Result<Value> {
    stacker::grow(STACK_BYTES, || {
        let written = tree.to_value();
        let mut root = written.map_err(|error| Error::internal(format!("a definition cannot be written: {error}")))?;
        let mut parts = Vec::new();
        split(&mut root, 0, &mut parts);
        parts.push(root);
        Ok(Value::Array(parts))
    })
}

/// # Errors
/// Why it is no such tree: it names a function that this build lacks, for example.
pub fn decode<T: Root>(json: &Value) -> Result<T, String> {
    stacker::grow(STACK_BYTES, || {
        let mut parts = json.as_array().cloned().unwrap_or_default();
        let mut root = parts.pop().unwrap_or_default();
        join(&mut root, &mut parts);
        T::from_value(root).map_err(|error| error.to_string())
    })
}

/// The SQL text that formats before 17 have in the place of a tree.
pub fn as_text(json: &Value) -> Option<String> {
    json.as_str().map(str::to_owned)
}

pub(crate) fn members(value: &mut Value) -> Vec<&mut Value> {
    match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(members) => members.values_mut().collect(),
        _ => Vec::new(),
    }
}

fn split(value: &mut Value, depth: usize, parts: &mut Vec<Value>) {
    let is_cut = depth == PART_DEPTH_MAX && (value.is_array() || value.is_object());
    members(value).into_iter().for_each(|member| split(member, if is_cut { 1 } else { depth + 1 }, parts));
    if is_cut {
        let reference = json!({ REFERENCE: parts.len() });
        parts.push(std::mem::replace(value, reference));
    }
}

/// Each part is taken once, so that damaged references cannot form a cycle.
fn join(value: &mut Value, parts: &mut [Value]) {
    if let Some(part) = value.get(REFERENCE).and_then(Value::as_u64).and_then(|at| parts.get_mut(at as usize)) {
        *value = part.take();
    }
    members(value).into_iter().for_each(|member| join(member, parts));
}
