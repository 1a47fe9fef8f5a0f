//! Documents that are changed: a value set, inserted or deleted at a path, members that are `null` left out; and the form with
//! one member on a line.

use super::{Json, Parser, json_quoted, write};
use proto::{Error, Result, SqlState};

/// What happens to the value at the end of a path.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Edit {
    /// `create`: also where there is none yet.
    Set {
        create: bool,
    },
    Insert {
        after: bool,
    },
    Delete,
}

impl Edit {
    fn creates(self) -> bool {
        matches!(self, Edit::Set { create: true } | Edit::Insert { .. })
    }
}

fn refused(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// `document` with `new` at the end of `path`, whose steps are names or, in an array, indexes.
///
/// # Errors
/// 22023 for a scalar and for a member that an insertion would replace, 22004 for a step that is NULL, 22P02 for one that is no
/// index and for a text that is no JSON.
pub fn jsonb_edited(document: &str, path: &[Option<String>], new: &str, edit: Edit) -> Result<String> {
    let mut document = Parser::new(document).document()?;
    let is_empty = match &document {
        Json::Array(elements) => elements.is_empty(),
        Json::Object(members) => members.is_empty(),
        _ if edit == Edit::Delete => return Err(refused("cannot delete path in scalar")),
        _ => return Err(refused("cannot set path in scalar")),
    };
    if !path.is_empty() && (edit.creates() || !is_empty) {
        let new = Parser::new(new).document()?;
        change(&mut document, path, 0, new, edit)?;
    }
    let mut text = String::new();
    write(&document, &mut text)?;
    Ok(text)
}

fn change<'a>(value: &mut Json<'a>, path: &[Option<String>], level: usize, new: Json<'a>, edit: Edit) -> Result<()> {
    let Some(step) = &path[level] else {
        let message = format!("path element at position {} is null", level + 1);
        return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    };
    let is_last = level + 1 == path.len();
    match value {
        Json::Object(members) => {
            let found = members.iter().rposition(|(name, _)| name == step);
            match (found, edit) {
                (Some(at), _) if !is_last => change(&mut members[at].1, path, level + 1, new, edit)?,
                (Some(at), Edit::Set { .. }) => members[at].1 = new,
                (Some(_), Edit::Insert { .. }) => {
                    let hint = "Try using the function jsonb_set to replace key value.";
                    return Err(refused("cannot replace existing key").hint(hint));
                }
                (Some(at), Edit::Delete) => {
                    members.remove(at);
                }
                (None, _) if is_last && edit.creates() => members.push((step.clone(), new)),
                (None, _) => {}
            }
        }
        Json::Array(elements) => {
            let (index, count) = (index(step, level)?, elements.len());
            // `None` is before the first.
            let at = match usize::try_from(index) {
                Ok(at) => Some(at.min(count)),
                Err(_) => count.checked_sub(index.unsigned_abs() as usize),
            };
            match (at.filter(|at| *at < count), edit) {
                (Some(at), _) if !is_last => change(&mut elements[at], path, level + 1, new, edit)?,
                (Some(at), Edit::Set { .. }) => elements[at] = new,
                (Some(at), Edit::Insert { after }) => elements.insert(at + usize::from(after), new),
                (Some(at), Edit::Delete) => {
                    elements.remove(at);
                }
                (None, _) if is_last && edit.creates() => elements.insert(at.unwrap_or(0), new),
                (None, _) => {}
            }
        }
        _ => {}
    }
    Ok(())
}

/// No assignment makes an array longer.
const ELEMENTS_MAX: usize = 1 << 20;

/// `SET document['a'][1] = new`: what is missing on the way is made, an array where the next step is a whole number.
///
/// # Errors
/// 22023 for a scalar in the way and for an index before the first element, 22P02 for one that is no number.
pub fn jsonb_assigned(document: &str, path: &[&str], new: &str) -> Result<String> {
    let mut document = Parser::new(document).document()?;
    let mut place = &mut document;
    for (level, step) in path.iter().enumerate() {
        let missing = match path.get(level + 1).map(|next| next.trim_start().parse::<i32>()) {
            Some(Ok(_)) => Json::Array(Vec::new()),
            _ => Json::Object(Vec::new()),
        };
        place = match place {
            Json::Object(members) => {
                let at = members.iter().rposition(|(name, _)| name == step).unwrap_or_else(|| {
                    members.push(((*step).to_owned(), missing));
                    members.len() - 1
                });
                &mut members[at].1
            }
            Json::Array(elements) => {
                let index = index(step, level)?;
                let at =
                    usize::try_from(index).ok().or_else(|| elements.len().checked_sub(index.unsigned_abs() as usize));
                let at = at.filter(|at| *at < ELEMENTS_MAX.max(elements.len()));
                let beyond = || refused(format!("path element at position {} is out of range: {index}", level + 1));
                let at = at.ok_or_else(beyond)?;
                if at >= elements.len() {
                    elements.resize_with(at, || Json::Word("null"));
                    elements.push(missing);
                }
                &mut elements[at]
            }
            _ => {
                let detail = "The path assumes key is a composite object, but it is a scalar value.";
                return Err(refused("cannot replace existing key").detail(detail));
            }
        };
    }
    *place = Parser::new(new).document()?;
    let mut text = String::new();
    write(&document, &mut text)?;
    Ok(text)
}

fn index(step: &str, level: usize) -> Result<i32> {
    step.trim_start().parse().map_err(|_| {
        let message = format!("path element at position {} is not an integer: \"{step}\"", level + 1);
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })
}

/// Without the members that are `null`; elements of arrays stay. As compact as `json` has it, or as `jsonb` is written.
///
/// # Errors
/// 22P02 for a text that is no JSON.
pub fn json_without_nulls(text: &str, is_jsonb: bool) -> Result<String> {
    let mut document = Parser::new(text).document()?;
    strip(&mut document);
    let mut out = String::with_capacity(text.len());
    match is_jsonb {
        true => write(&document, &mut out)?,
        false => write_compact(&document, &mut out),
    }
    Ok(out)
}

fn strip(value: &mut Json<'_>) {
    match value {
        Json::Object(members) => {
            members.retain(|(_, member)| *member != Json::Word("null"));
            members.iter_mut().for_each(|(_, member)| strip(member));
        }
        Json::Array(elements) => elements.iter_mut().for_each(strip),
        _ => {}
    }
}

fn write_compact(value: &Json<'_>, out: &mut String) {
    match value {
        Json::Word(token) | Json::Number(token) => out.push_str(token),
        Json::Text(text) => json_quoted(text, out),
        Json::Array(elements) => {
            out.push('[');
            for (index, element) in elements.iter().enumerate() {
                out.push_str(if index > 0 { "," } else { "" });
                write_compact(element, out);
            }
            out.push(']');
        }
        Json::Object(members) => {
            out.push('{');
            for (index, (name, member)) in members.iter().enumerate() {
                out.push_str(if index > 0 { "," } else { "" });
                json_quoted(name, out);
                out.push(':');
                write_compact(member, out);
            }
            out.push('}');
        }
    }
}

/// Gives the document to `put` piece by piece, each member on a line of its own: deep documents become very long so.
///
/// # Errors
/// 22P02 for a text that is no JSON.
pub fn jsonb_indented(text: &str, put: &mut impl FnMut(&str)) -> Result<()> {
    indent(&Parser::new(text).document()?, 0, put)
}

fn indent(value: &Json<'_>, level: usize, put: &mut impl FnMut(&str)) -> Result<()> {
    let line = |level: usize, put: &mut dyn FnMut(&str)| {
        put("\n");
        (0..level).for_each(|_| put("    "));
    };
    match value {
        Json::Array(elements) => {
            put("[");
            for (index, element) in elements.iter().enumerate() {
                put(if index > 0 { "," } else { "" });
                line(level + 1, put);
                indent(element, level + 1, put)?;
            }
            line(level, put);
            put("]");
        }
        Json::Object(_) => {
            put("{");
            for (index, (name, member)) in value.members().into_iter().enumerate() {
                put(if index > 0 { "," } else { "" });
                line(level + 1, put);
                let mut quoted = String::new();
                json_quoted(name, &mut quoted);
                put(&quoted);
                put(": ");
                indent(member, level + 1, put)?;
            }
            line(level, put);
            put("}");
        }
        scalar => {
            let mut text = String::new();
            write(scalar, &mut text)?;
            put(&text);
        }
    }
    Ok(())
}
