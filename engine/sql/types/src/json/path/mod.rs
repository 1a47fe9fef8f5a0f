//! JSON paths, such as `strict $.readings[*] ? (@.value > $limit).time`. `tokens` and `parse` read one, and `print` gives its canonical
//! text. The crate `patterns` runs it.

mod parse;
mod print;
mod tokens;

pub use parse::parse;

use crate::JsonValue;
use proto::budget::Charge;

pub struct Path {
    pub is_strict: bool,
    pub root: Node,
    pub patterns: Vec<Pattern>,
    _memory: Charge,
}

pub enum Node {
    /// `$`.
    Root,
    /// `@`.
    Current,
    /// Of the array whose subscript it stands in.
    Last,
    Variable(String),
    Constant(JsonValue),
    /// What the first gives, then each accessor.
    Chain(Box<Node>, Vec<Accessor>),
    Arithmetic(Arithmetic, Box<Node>, Box<Node>),
    /// Whether it is a minus.
    Signed(bool, Box<Node>),
    Predicate(Box<Predicate>),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Arithmetic {
    Plus,
    Minus,
    Times,
    DividedBy,
    Modulo,
}

pub enum Accessor {
    Member(String),
    AllMembers,
    AllElements,
    Subscripts(Vec<(Node, Option<Node>)>),
    /// `.**{first to last}`; `None` is as deep as there is something.
    Descendants(Option<u32>, Option<u32>),
    Filter(Predicate),
    Method(Method),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Method {
    Type,
    Size,
    Double,
    Ceiling,
    Floor,
    Abs,
    KeyValue,
}

pub enum Predicate {
    Compare(Comparison, Node, Node),
    And(Box<Predicate>, Box<Predicate>),
    Or(Box<Predicate>, Box<Predicate>),
    Not(Box<Predicate>),
    IsUnknown(Box<Predicate>),
    Exists(Node),
    StartsWith(Node, Node),
    Like(Node, Pattern),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The regular expression of a `like_regex`.
#[derive(Clone)]
pub struct Pattern {
    /// Its place in [`Path::patterns`].
    pub number: usize,
    pub text: String,
    /// Some of `ismxq`, in this order.
    pub flags: String,
}
