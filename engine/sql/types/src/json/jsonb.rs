//! What `jsonb` does beyond its text: PostgreSQL's order of documents, `||` and `-`.

use super::access::Step;
use super::{Json, Parser, write};
use proto::budget::allowance;
use proto::{Error, Result, SqlState};

/// Tags in the order of PostgreSQL's types. Every array and object is above every scalar.
const NULL: u8 = 1;
const STRING: u8 = 2;
const NUMBER: u8 = 3;
const BOOL: u8 = 4;
const ARRAY: u8 = 5;
const OBJECT: u8 = 6;

/// Bytes that are equal where two documents are (`1` and `1.0` are), and sorted as PostgreSQL sorts them: by type, then by the
/// count of members, then member by member.
///
/// # Errors
/// 22P02 for a text that is no JSON.
pub fn jsonb_key(text: &str) -> Result<Vec<u8>> {
    let mut key = Vec::with_capacity(text.len() + 8);
    match Parser::new(text).document()? {
        // PostgreSQL keeps a document that is a scalar as an array of one element, before a real one of that length. So
        // the empty array is the least of all.
        Json::Array(elements) => array(&elements, &mut key),
        object @ Json::Object(_) => append(&object, &mut key),
        scalar => {
            key.push(ARRAY);
            key.extend_from_slice(&1_u32.to_be_bytes());
            key.push(0);
            append(&scalar, &mut key);
        }
    }
    Ok(key)
}

fn array(elements: &[Json<'_>], key: &mut Vec<u8>) {
    key.push(ARRAY);
    key.extend_from_slice(&(elements.len() as u32).to_be_bytes());
    key.push(1);
    elements.iter().for_each(|element| append(element, key));
}

fn append(value: &Json<'_>, key: &mut Vec<u8>) {
    match value {
        Json::Word("null") => key.push(NULL),
        Json::Word(word) => key.extend([BOOL, u8::from(*word == "true")]),
        Json::Text(text) => {
            key.push(STRING);
            string(text, key);
        }
        Json::Number(digits) => {
            key.push(NUMBER);
            number(digits, key);
        }
        Json::Array(elements) => array(elements, key),
        Json::Object(_) => {
            let members = value.members();
            key.push(OBJECT);
            key.extend_from_slice(&(members.len() as u32).to_be_bytes());
            for (name, member) in members {
                string(name, key);
                append(member, key);
            }
        }
    }
}

/// No text of a `jsonb` has a zero byte.
fn string(text: &str, key: &mut Vec<u8>) {
    key.extend_from_slice(text.as_bytes());
    key.push(0);
}

/// ```text
/// sign u8: 0 below zero, 1 zero, 2 above | decimal exponent, with its sign bit turned, u32 | digits from the first that is not 0, each + 1 | 0
/// ```
/// All but the sign is inverted below zero.
fn number(text: &str, key: &mut Vec<u8>) {
    let (negative, body) = match text.strip_prefix('-') {
        Some(body) => (true, body),
        None => (false, text),
    };
    let (mantissa, exponent) = body.split_once(['e', 'E']).unwrap_or((body, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = || whole.bytes().chain(fraction.bytes());
    let Some(first) = digits().position(|digit| digit != b'0') else { return key.push(1) };
    let last = whole.len() + fraction.len() - digits().rev().take_while(|digit| *digit == b'0').count();
    // Stored documents have no exponent, and `numeric` has no room for one that does not fit here.
    let exponent = exponent.parse::<i32>().unwrap_or(0).saturating_add(whole.len() as i32 - first as i32);
    key.push(if negative { 0 } else { 2 });
    let start = key.len();
    key.extend_from_slice(&(exponent.cast_unsigned() ^ 1 << 31).to_be_bytes());
    key.extend(digits().take(last).skip(first).map(|digit| digit - b'0' + 1));
    key.push(0);
    if negative {
        key[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

/// `left || right`: the members of two objects, of equal names the right one's; else the elements of both, where what is no
/// array is one element.
///
/// # Errors
/// 22P02 for a text that is no JSON.
pub fn jsonb_concat(left: &str, right: &str) -> Result<String> {
    let (left, right) = (Parser::new(left).document()?, Parser::new(right).document()?);
    let joined = match (left, right) {
        (Json::Object(mut members), Json::Object(others)) => {
            members.extend(others);
            Json::Object(members)
        }
        (left, right) => {
            let mut elements = left.into_elements();
            elements.extend(right.into_elements());
            Json::Array(elements)
        }
    };
    let mut text = String::new();
    write(&joined, &mut text)?;
    Ok(text)
}

/// `document - name`, `- names`, `- index`.
///
/// # Errors
/// 22023 where there is nothing of that kind to delete from; 22P02 for a text that is no JSON.
pub fn jsonb_delete(document: &str, steps: &[Step<'_>]) -> Result<String> {
    let refused = |what: &str| Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("cannot delete from {what}"));
    let mut document = Parser::new(document).document()?;
    for step in steps {
        allowance::checkpoint();
        match (&mut document, step) {
            (Json::Object(members), Step::Name(name)) => members.retain(|(key, _)| key != name),
            (Json::Array(elements), Step::Name(name)) => {
                elements.retain(|element| !matches!(element, Json::Text(text) if text == name));
            }
            (Json::Array(elements), Step::Index(index)) => {
                let from_end = if *index < 0 { elements.len() as i64 } else { 0 };
                if let Some(index) = index.checked_add(from_end).and_then(|index| usize::try_from(index).ok())
                    && index < elements.len()
                {
                    elements.remove(index);
                }
            }
            (Json::Object(_), Step::Index(_)) => return Err(refused("object using integer index")),
            _ => return Err(refused("scalar")),
        }
    }
    let mut text = String::new();
    write(&document, &mut text)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In the order in which PostgreSQL 15 sorts them.
    #[test]
    fn documents_are_sorted_as_postgres_sorts_them() {
        let sorted = [
            "[]",
            "null",
            "\"\"",
            "\"a\"",
            "\"b\"",
            "-10",
            "-1.5",
            "-1",
            "0",
            "0.05",
            "0.5",
            "1",
            "1.5",
            "10",
            "false",
            "true",
            "[\"x\"]",
            "[1]",
            "[[]]",
            "[0, 1]",
            "{}",
            "{\"a\": 2}",
            "{\"aa\": 1}",
            "{\"b\": 1}",
            "{\"a\": 1, \"b\": 1}",
        ];
        let keys = sorted.map(|text| jsonb_key(text).unwrap());
        for (index, pair) in keys.windows(2).enumerate() {
            assert!(pair[0] < pair[1], "{} < {}", sorted[index], sorted[index + 1]);
        }
    }

    #[test]
    fn equal_documents_may_be_written_differently() {
        for (left, right) in
            [("1", "1.00"), ("{\"b\":1,\"a\":2}", "{\"a\": 2.0, \"b\": 1}"), ("[0]", "[-0.0]"), ("100", "1e2")]
        {
            assert_eq!(jsonb_key(left).unwrap(), jsonb_key(right).unwrap(), "{left} = {right}");
        }
    }

    /// Right-hand sides printed by PostgreSQL 15.
    #[test]
    fn documents_are_joined_as_postgres_joins_them() {
        for (left, right, joined) in [
            ("{\"a\": 1, \"b\": 1}", "{\"b\": 2}", "{\"a\": 1, \"b\": 2}"),
            ("1", "{\"a\":1}", "[1, {\"a\": 1}]"),
            ("{}", "[]", "[{}]"),
            ("[1]", "[2]", "[1, 2]"),
            ("\"a\"", "[]", "[\"a\"]"),
        ] {
            assert_eq!(jsonb_concat(left, right).unwrap(), joined);
        }
    }
}
