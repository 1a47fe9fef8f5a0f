//! Writes a JSON path as PostgreSQL does. An operator gets parentheses at the top, and within one that binds at least as tightly.

use super::{Accessor, Arithmetic, Comparison, Node, Path, Pattern, Predicate};
use crate::JsonValue;
use std::fmt;

/// How tightly something binds.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Level {
    Delimited,
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Primary,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_strict { "strict " } else { "" }, node(&self.root, Level::Primary))
    }
}

fn quoted(text: &str) -> JsonValue {
    JsonValue::Text(text.into())
}

fn enclosed(text: String, own: Level, outer: Level) -> String {
    if own <= outer { format!("({text})") } else { text }
}

fn node(value: &Node, outer: Level) -> String {
    match value {
        Node::Root => "$".to_owned(),
        Node::Current => "@".to_owned(),
        Node::Last => "last".to_owned(),
        Node::Variable(name) => format!("${}", quoted(name)),
        Node::Constant(constant) => constant.to_string(),
        Node::Chain(first, accessors) => {
            let text = node(first, Level::Delimited);
            let is_open =
                is_number(first) || matches!(**first, Node::Arithmetic(..) | Node::Signed(..) | Node::Predicate(_));
            accessors.iter().fold(if is_open { format!("({text})") } else { text }, |text, next| text + &accessor(next))
        }
        Node::Arithmetic(operator, left, right) => {
            let (sign, own) = match operator {
                Arithmetic::Plus => ('+', Level::Sum),
                Arithmetic::Minus => ('-', Level::Sum),
                Arithmetic::Times => ('*', Level::Product),
                Arithmetic::DividedBy => ('/', Level::Product),
                Arithmetic::Modulo => ('%', Level::Product),
            };
            enclosed(format!("{} {sign} {}", node(left, own), node(right, own)), own, outer)
        }
        Node::Signed(is_minus, inner) => {
            let text = format!("{}{}", if *is_minus { '-' } else { '+' }, node(inner, Level::Sign));
            match is_number(inner) {
                true => text.trim_start_matches('+').trim_start_matches("--").to_owned(),
                false => enclosed(text, Level::Sign, outer),
            }
        }
        Node::Predicate(inner) => predicate(inner, outer),
    }
}

fn is_number(value: &Node) -> bool {
    if let Node::Signed(_, inner) = value {
        is_number(inner)
    } else {
        matches!(value, Node::Constant(JsonValue::Number(_)))
    }
}

fn accessor(accessor: &Accessor) -> String {
    let depth = |depth: &Option<u32>| depth.map_or("last".to_owned(), |depth| depth.to_string());
    match accessor {
        Accessor::Member(name) => format!(".{}", quoted(name)),
        Accessor::AllMembers => ".*".to_owned(),
        Accessor::AllElements => "[*]".to_owned(),
        Accessor::Subscripts(all) => {
            let ranges = all.iter().map(|(first, last)| {
                [first].into_iter().chain(last).map(|end| node(end, Level::Delimited)).collect::<Vec<_>>().join(" to ")
            });
            format!("[{}]", ranges.collect::<Vec<_>>().join(","))
        }
        Accessor::Descendants(Some(0), None) => ".**".to_owned(),
        Accessor::Descendants(first, last) if first == last => format!(".**{{{}}}", depth(first)),
        Accessor::Descendants(first, last) => format!(".**{{{} to {}}}", depth(first), depth(last)),
        Accessor::Filter(condition) => format!("?({})", predicate(condition, Level::Delimited)),
        Accessor::Method(method) => format!(".{method:?}()").to_lowercase(),
    }
}

fn predicate(condition: &Predicate, outer: Level) -> String {
    let compared = |left, sign, right| {
        let own = Level::Comparison;
        enclosed(format!("{} {sign} {}", node(left, own), node(right, own)), own, outer)
    };
    let joined = |left, sign, right, own| {
        enclosed(format!("{} {sign} {}", predicate(left, own), predicate(right, own)), own, outer)
    };
    match condition {
        Predicate::Compare(Comparison::Equal, left, right) => compared(left, "==", right),
        Predicate::Compare(Comparison::NotEqual, left, right) => compared(left, "!=", right),
        Predicate::Compare(Comparison::Less, left, right) => compared(left, "<", right),
        Predicate::Compare(Comparison::LessOrEqual, left, right) => compared(left, "<=", right),
        Predicate::Compare(Comparison::Greater, left, right) => compared(left, ">", right),
        Predicate::Compare(Comparison::GreaterOrEqual, left, right) => compared(left, ">=", right),
        Predicate::StartsWith(left, right) => compared(left, "starts with", right),
        Predicate::And(left, right) => joined(left, "&&", right, Level::And),
        Predicate::Or(left, right) => joined(left, "||", right, Level::Or),
        Predicate::Not(inner) => format!("!({})", predicate(inner, Level::Delimited)),
        Predicate::IsUnknown(inner) => format!("({}) is unknown", predicate(inner, Level::Delimited)),
        Predicate::Exists(inner) => format!("exists ({})", node(inner, Level::Delimited)),
        Predicate::Like(value, Pattern { text, flags, .. }) => {
            let flags = if flags.is_empty() { String::new() } else { format!(" flag \"{flags}\"") };
            enclosed(
                format!("{} like_regex {}{flags}", node(value, Level::Primary), quoted(text)),
                Level::Primary,
                outer,
            )
        }
    }
}
