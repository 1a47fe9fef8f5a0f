//! A path followed through a document. `lax` takes arrays apart where an accessor wants something else, and passes over what is not
//! there. `predicates` evaluates the conditions.

mod predicates;

use super::Path;
use proto::budget::{Charge, PATTERNS};
use proto::{Error, SqlState};
use std::rc::Rc;
use types::JsonValue;
use types::json_path::{Accessor, Arithmetic, Method, Node};
use types::numeric::Numeric;

/// Values that a path may find, with those it finds on its way.
const FOUND_MAX: usize = 1_000_000;

/// Why a path ended.
#[derive(Debug)]
pub enum Stop {
    /// Of the document: a filter finds it unknown, and `silent` passes over it.
    Soft(Error),
    /// Of the path itself.
    Hard(Error),
}

type Outcome<T> = std::result::Result<T, Stop>;

fn soft<T>(code: SqlState, message: impl Into<String>) -> Outcome<T> {
    Err(Stop::Soft(Error::new(code, message.into())))
}

pub struct Run<'a> {
    path: &'a Path,
    root: &'a JsonValue,
    variables: &'a [(Rc<str>, JsonValue)],
    found: usize,
    /// For the longest list of elements that lax mode has made, and their number.
    unwrapped: (Charge, usize),
}

/// Where an expression stands.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// `@`.
    current: &'a JsonValue,
    /// The last index of the array around.
    last: Option<usize>,
    /// An accessor that does not fit its value finds nothing, and is no error. That holds in lax mode, and after `.**`.
    skips_misfits: bool,
}

impl<'a> Run<'a> {
    pub fn new(path: &'a Path, root: &'a JsonValue, variables: &'a [(Rc<str>, JsonValue)]) -> Run<'a> {
        Run { path, root, variables, found: 0, unwrapped: (PATTERNS.empty_charge(), 0) }
    }

    /// What the path finds; on an error `out` has what came before it.
    pub fn find(&mut self, out: &mut Vec<JsonValue>) -> Outcome<()> {
        let (path, root) = (self.path, self.root);
        self.values(&path.tree.root, Scope { current: root, last: None, skips_misfits: !path.tree.is_strict }, out)
    }

    fn take(&mut self, value: JsonValue, out: &mut Vec<JsonValue>) -> Outcome<()> {
        self.found += 1;
        if self.found > FOUND_MAX {
            let text = format!("a jsonpath cannot find more than {FOUND_MAX} values");
            return Err(Stop::Hard(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)));
        }
        out.push(value);
        Ok(())
    }

    fn values(&mut self, node: &Node, scope: Scope<'_>, out: &mut Vec<JsonValue>) -> Outcome<()> {
        let value = match node {
            Node::Root => self.root.clone(),
            Node::Current => scope.current.clone(),
            Node::Last => JsonValue::Number(Numeric::from_integer(scope.last.unwrap_or(0) as i64)),
            Node::Constant(value) => value.clone(),
            Node::Variable(name) => match self.variables.iter().find(|(other, _)| **other == **name) {
                Some((_, value)) => value.clone(),
                None => {
                    let text = format!("could not find jsonpath variable \"{name}\"");
                    return Err(Stop::Hard(Error::new(SqlState::UNDEFINED_OBJECT, text)));
                }
            },
            Node::Predicate(predicate) => match self.truth(predicate, scope)? {
                Some(truth) => JsonValue::Bool(truth),
                None => JsonValue::Null,
            },
            Node::Chain(start, accessors) => {
                let mut from = Vec::new();
                let ended = self.values(start, scope, &mut from);
                for value in from {
                    self.access(&value, accessors, scope, true, out)?;
                }
                return ended;
            }
            Node::Arithmetic(operator, left, right) => self.arithmetic(*operator, left, right, scope)?,
            Node::Signed(minus, inner) => {
                for value in self.unwrapped(inner, scope)? {
                    let JsonValue::Number(number) = value else {
                        let sign = if *minus { '-' } else { '+' };
                        return soft(
                            SqlState::SQL_JSON_NUMBER_NOT_FOUND,
                            format!("operand of unary jsonpath operator {sign} is not a numeric value"),
                        );
                    };
                    let number = if *minus { number.negated() } else { number };
                    self.take(JsonValue::Number(number), out)?;
                }
                return Ok(());
            }
        };
        self.take(value, out)
    }

    /// The values, where lax mode takes the elements of an array for it.
    fn unwrapped(&mut self, node: &Node, scope: Scope<'_>) -> Outcome<Vec<JsonValue>> {
        let mut values = Vec::new();
        self.values(node, scope, &mut values)?;
        if self.path.tree.is_strict || !values.iter().any(|value| matches!(value, JsonValue::Array(_))) {
            return Ok(values);
        }
        // A path can find one long array many times.
        let length = |value: &JsonValue| if let JsonValue::Array(elements) = value { elements.len() } else { 1 };
        let (memory, counted) = &mut self.unwrapped;
        let more_count = values.iter().map(length).sum::<usize>().saturating_sub(*counted);
        memory.grow(2 * more_count * size_of::<JsonValue>()).map_err(Stop::Hard)?;
        *counted += more_count;
        let elements = values.into_iter().flat_map(|value| match value {
            JsonValue::Array(elements) => elements.to_vec(),
            other => vec![other],
        });
        Ok(elements.collect())
    }

    fn arithmetic(&mut self, operator: Arithmetic, left: &Node, right: &Node, scope: Scope<'_>) -> Outcome<JsonValue> {
        let sign = match operator {
            Arithmetic::Plus => '+',
            Arithmetic::Minus => '-',
            Arithmetic::Times => '*',
            Arithmetic::DividedBy => '/',
            Arithmetic::Modulo => '%',
        };
        let mut operand = |node, side| match self.unwrapped(node, scope)?.as_slice() {
            [JsonValue::Number(number)] => Ok(number.clone()),
            _ => soft(
                SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED,
                format!("{side} operand of jsonpath operator {sign} is not a single numeric value"),
            ),
        };
        let (left, right) = (operand(left, "left")?, operand(right, "right")?);
        let result = match operator {
            Arithmetic::Plus => left.plus(&right),
            Arithmetic::Minus => left.minus(&right),
            Arithmetic::Times => left.times(&right),
            Arithmetic::DividedBy => left.divided_by(&right),
            Arithmetic::Modulo => left.modulo(&right),
        };
        result.map(JsonValue::Number).map_err(Stop::Soft)
    }

    /// Follows the accessors from a value. `may_unwrap`: an element that was taken out of its array is not taken apart again.
    fn access(
        &mut self,
        value: &JsonValue,
        accessors: &[Accessor],
        scope: Scope<'_>,
        may_unwrap: bool,
        out: &mut Vec<JsonValue>,
    ) -> Outcome<()> {
        let Some((accessor, rest)) = accessors.split_first() else { return self.take(value.clone(), out) };
        let is_lax = !self.path.tree.is_strict;
        let takes_apart = match accessor {
            Accessor::Member(_) | Accessor::AllMembers | Accessor::Filter(_) => true,
            Accessor::Method(method) => !matches!(method, Method::Type | Method::Size),
            _ => false,
        };
        if let (JsonValue::Array(elements), true) = (value, is_lax && may_unwrap && takes_apart) {
            return elements.iter().try_for_each(|element| self.access(element, accessors, scope, false, out));
        }
        match accessor {
            Accessor::Member(name) => match value {
                JsonValue::Object(members) => match members.iter().find(|(other, _)| **other == **name) {
                    Some((_, member)) => self.access(member, rest, scope, true, out),
                    None if scope.skips_misfits => Ok(()),
                    None => soft(
                        SqlState::SQL_JSON_MEMBER_NOT_FOUND,
                        format!("JSON object does not contain key \"{name}\""),
                    ),
                },
                _ if scope.skips_misfits => Ok(()),
                _ => soft(
                    SqlState::SQL_JSON_MEMBER_NOT_FOUND,
                    "jsonpath member accessor can only be applied to an object",
                ),
            },
            Accessor::AllMembers => match value {
                JsonValue::Object(members) => {
                    members.iter().try_for_each(|(_, member)| self.access(member, rest, scope, true, out))
                }
                _ if scope.skips_misfits => Ok(()),
                _ => soft(
                    SqlState::SQL_JSON_OBJECT_NOT_FOUND,
                    "jsonpath wildcard member accessor can only be applied to an object",
                ),
            },
            Accessor::AllElements => match value {
                JsonValue::Array(elements) => {
                    elements.iter().try_for_each(|element| self.access(element, rest, scope, true, out))
                }
                _ if is_lax => self.access(value, rest, scope, true, out),
                _ if scope.skips_misfits => Ok(()),
                _ => soft(
                    SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                    "jsonpath wildcard array accessor can only be applied to an array",
                ),
            },
            Accessor::Subscripts(subscripts) => self.subscripts(value, subscripts, rest, scope, out),
            Accessor::Descendants(first, last) => {
                self.descendants(value, (*first, *last), 0, rest, Scope { skips_misfits: true, ..scope }, out)
            }
            Accessor::Filter(predicate) => match self.truth(predicate, Scope { current: value, ..scope })? {
                Some(true) => self.access(value, rest, scope, true, out),
                _ => Ok(()),
            },
            Accessor::Method(method) => {
                for result in self.method(*method, value, scope)? {
                    self.access(&result, rest, scope, true, out)?;
                }
                Ok(())
            }
        }
    }

    fn subscripts(
        &mut self,
        value: &JsonValue,
        subscripts: &[(Node, Option<Node>)],
        rest: &[Accessor],
        scope: Scope<'_>,
        out: &mut Vec<JsonValue>,
    ) -> Outcome<()> {
        let elements = match value {
            JsonValue::Array(elements) => elements.clone(),
            other if !self.path.tree.is_strict => [other.clone()].into(),
            _ if scope.skips_misfits => return Ok(()),
            _ => {
                return soft(
                    SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                    "jsonpath array accessor can only be applied to an array",
                );
            }
        };
        let inside = Scope { last: Some(elements.len().saturating_sub(1)), ..scope };
        for (first, last) in subscripts {
            let mut index = |node: &Node| -> Outcome<i64> {
                let mut found = Vec::new();
                self.values(node, inside, &mut found)?;
                let number = match found.as_slice() {
                    [JsonValue::Number(number)] => number.trunc(0).ok(),
                    _ => {
                        return soft(
                            SqlState::INVALID_SQL_JSON_SUBSCRIPT,
                            "jsonpath array subscript is not a single numeric value",
                        );
                    }
                };
                let number = number.and_then(|number| number.to_i128()).and_then(|number| i32::try_from(number).ok());
                match number {
                    Some(number) => Ok(number.into()),
                    None => {
                        soft(SqlState::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is out of integer range")
                    }
                }
            };
            let first = index(first)?;
            let last = last.as_ref().map_or(Ok(first), index)?;
            let end = elements.len() as i64 - 1;
            if !scope.skips_misfits && (first < 0 || first > last || last > end) {
                return soft(SqlState::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is out of bounds");
            }
            for at in first.max(0)..=last.min(end) {
                self.access(&elements[at as usize], rest, scope, true, out)?;
            }
        }
        Ok(())
    }

    /// The value and all that is in it, between two levels; two times `None` are the inner values that hold no others.
    fn descendants(
        &mut self,
        value: &JsonValue,
        levels: (Option<u32>, Option<u32>),
        level: u32,
        rest: &[Accessor],
        scope: Scope<'_>,
        out: &mut Vec<JsonValue>,
    ) -> Outcome<()> {
        let is_leaf = !matches!(value, JsonValue::Array(_) | JsonValue::Object(_));
        let is_wanted = match levels {
            (None, None) => is_leaf && level > 0,
            (first, last) => first.is_some_and(|first| level >= first) && last.is_none_or(|last| level <= last),
        };
        if is_wanted {
            self.access(value, rest, scope, true, out)?;
        }
        if levels.1.is_some_and(|last| level >= last) {
            return Ok(());
        }
        match value {
            JsonValue::Array(elements) => {
                elements.iter().try_for_each(|inner| self.descendants(inner, levels, level + 1, rest, scope, out))
            }
            JsonValue::Object(members) => {
                members.iter().try_for_each(|(_, inner)| self.descendants(inner, levels, level + 1, rest, scope, out))
            }
            _ => Ok(()),
        }
    }

    fn method(&mut self, method: Method, value: &JsonValue, scope: Scope<'_>) -> Outcome<Vec<JsonValue>> {
        let name = match method {
            Method::Type => return Ok(vec![JsonValue::Text(value.kind().into())]),
            Method::Size => {
                let size = match value {
                    JsonValue::Array(elements) => elements.len(),
                    _ if !self.path.tree.is_strict => 1,
                    _ if scope.skips_misfits => return Ok(Vec::new()),
                    _ => {
                        return soft(
                            SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                            "jsonpath item method .size() can only be applied to an array",
                        );
                    }
                };
                return Ok(vec![JsonValue::Number(Numeric::from_integer(size as i64))]);
            }
            Method::KeyValue => return self.key_values(value),
            Method::Double => return Ok(vec![double(value)?]),
            Method::Ceiling => "ceiling",
            Method::Floor => "floor",
            Method::Abs => "abs",
        };
        let JsonValue::Number(number) = value else {
            return soft(
                SqlState::NON_NUMERIC_SQL_JSON_ITEM,
                format!("jsonpath item method .{name}() can only be applied to a numeric value"),
            );
        };
        let result = match method {
            Method::Ceiling => number.ceil(),
            Method::Floor => number.floor(),
            _ => Ok(number.abs()),
        };
        Ok(vec![JsonValue::Number(result.map_err(Stop::Soft)?)])
    }

    fn key_values(&mut self, value: &JsonValue) -> Outcome<Vec<JsonValue>> {
        let JsonValue::Object(members) = value else {
            return soft(
                SqlState::SQL_JSON_OBJECT_NOT_FOUND,
                "jsonpath item method .keyvalue() can only be applied to an object",
            );
        };
        // PostgreSQL's ids of inner objects are their places in its storage.
        let is_root = matches!(self.root, JsonValue::Object(root) if Rc::ptr_eq(root, members));
        if !is_root && !members.is_empty() {
            let text = "keyvalue() of an object within the document, in a jsonpath";
            return Err(Stop::Hard(
                Error::unsupported(text).hint("Select the object with jsonb_path_query, and pass it to jsonb_each."),
            ));
        }
        let pair = |(name, value): &(Rc<str>, JsonValue)| {
            let id = JsonValue::Number(Numeric::ZERO);
            let members = [("id", id), ("key", JsonValue::Text(name.clone())), ("value", value.clone())];
            JsonValue::Object(members.map(|(name, value)| (name.into(), value)).into())
        };
        Ok(members.iter().map(pair).collect())
    }
}

fn double(value: &JsonValue) -> Outcome<JsonValue> {
    let invalid = |what: &str| {
        let method = "jsonpath item method .double()";
        soft(
            SqlState::NON_NUMERIC_SQL_JSON_ITEM,
            format!("{what} of {method} is not a valid representation of a double precision number"),
        )
    };
    match value {
        JsonValue::Number(number) => match number.to_f64() {
            Ok(double) if double.is_finite() => Ok(value.clone()),
            _ => invalid("numeric argument"),
        },
        JsonValue::Text(text) => match types::parse_float8(text) {
            Ok(double) if double.is_finite() => Ok(JsonValue::Number(Numeric::from_f64(double))),
            _ => invalid("string argument"),
        },
        _ => soft(
            SqlState::NON_NUMERIC_SQL_JSON_ITEM,
            "jsonpath item method .double() can only be applied to a string or numeric value",
        ),
    }
}
