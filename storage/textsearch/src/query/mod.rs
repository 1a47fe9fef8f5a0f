//! `tsquery`: a condition on the lexemes of a document. `parse` has the four syntaxes, and `binary` the binary form.

mod binary;
mod parse;

use crate::forms::{too_large, write_quoted};
use crate::vector::{Occurrence, Vector, Weight};
use proto::{Error, Result, SqlState};
use std::fmt;

/// For operators in a row or within each other. All work on a query is recursive.
const DEPTH_MAX: usize = 1000;
const NODES_MAX: usize = 32_767;
const DISTANCE_MAX: u16 = 1 << 14;

/// The default one is empty, and matches nothing.
#[derive(Debug, Clone, Default)]
pub struct Query {
    pub(crate) root: Option<Node>,
    depth: usize,
    nodes_count: usize,
}

#[derive(Debug, Clone)]
pub(crate) enum Node {
    Term(Term),
    Not(Box<Node>),
    Both(Operator, Box<[Node; 2]>),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Term {
    pub lexeme: String,
    pub is_prefix: bool,
    /// A bit for each [`Weight`] that counts. Without any, all do.
    weights: u8,
}

/// What each document has that a query matches.
pub enum Requirement<'a> {
    Lexeme(&'a str),
    /// A lexeme that starts with this.
    Prefix(&'a str),
    All(Vec<Requirement<'a>>),
    Any(Vec<Requirement<'a>>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    Or,
    And,
    /// With the distance.
    FollowedBy(u16),
}

impl Operator {
    /// # Errors
    /// `22023`.
    pub fn followed_by(distance: impl TryInto<u16>) -> Result<Operator> {
        distance.try_into().ok().filter(|it| *it <= DISTANCE_MAX).map(Operator::FollowedBy).ok_or_else(|| {
            let range = format!("between zero and {DISTANCE_MAX} inclusive");
            let message = format!("distance in phrase operator must be an integer value {range}");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }

    fn precedence(self) -> u8 {
        match self {
            Operator::Or => 1,
            Operator::And => 2,
            Operator::FollowedBy(_) => 3,
        }
    }
}

const NOT_PRECEDENCE: u8 = 4;

impl Query {
    fn of(term: Term) -> Query {
        Query { root: Some(Node::Term(term)), depth: 0, nodes_count: 1 }
    }

    fn checked(root: Node, depth: usize, nodes_count: usize) -> Result<Query> {
        check_depth(depth)?;
        if nodes_count > NODES_MAX {
            return Err(too_large(format!("a tsquery can have at most {NODES_MAX} lexemes and operators")));
        }
        Ok(Query { root: Some(root), depth, nodes_count })
    }

    /// # Errors
    /// `54001` and `54000` if it would be too deep or too large. This holds for every way to make a query.
    pub fn joined(self, operator: Operator, other: Query) -> Result<Query> {
        let (depth, nodes_count) = (self.depth.max(other.depth), self.nodes_count + other.nodes_count);
        match (self.root, other.root) {
            (Some(left), Some(right)) => {
                Query::checked(Node::Both(operator, Box::new([left, right])), depth + 1, nodes_count + 1)
            }
            (left, right) => Ok(Query { root: left.or(right), depth, nodes_count }),
        }
    }

    pub fn negated(self) -> Result<Query> {
        let Some(root) = self.root else { return Ok(self) };
        Query::checked(Node::Not(Box::new(root)), self.depth + 1, self.nodes_count + 1)
    }

    pub fn nodes_count(&self) -> usize {
        self.nodes_count
    }

    /// `None` if a matching document need not have any lexeme.
    pub fn requirement(&self) -> Option<Requirement<'_>> {
        self.root.as_ref().map_or(Some(Requirement::Any(Vec::new())), Node::requirement)
    }

    /// Each operator comes before its right operand, and that before the left one.
    fn nodes(&self) -> impl Iterator<Item = &Node> {
        let mut open = Vec::from_iter(&self.root);
        std::iter::from_fn(move || {
            let node = open.pop()?;
            match node {
                Node::Term(_) => {}
                Node::Not(inner) => open.push(inner),
                Node::Both(_, both) => open.extend(both.iter()),
            }
            Some(node)
        })
    }

    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        self.nodes().filter_map(|node| if let Node::Term(term) = node { Some(term) } else { None })
    }
}

fn check_depth(depth: usize) -> Result<()> {
    if depth <= DEPTH_MAX {
        return Ok(());
    }
    let message = format!("a tsquery can have at most {DEPTH_MAX} operators in a row or within each other");
    Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message))
}

impl Node {
    fn requirement(&self) -> Option<Requirement<'_>> {
        let (operator, left, right) = match self {
            Node::Term(term) if term.is_prefix => return Some(Requirement::Prefix(&term.lexeme)),
            Node::Term(term) => return Some(Requirement::Lexeme(&term.lexeme)),
            Node::Not(_) => return None,
            Node::Both(operator, both) => (operator, both[0].requirement(), both[1].requirement()),
        };
        // A chain of one operator becomes one list.
        Some(match (operator, left, right) {
            (Operator::Or, Some(Requirement::Any(any)), right) => {
                Requirement::Any(any.into_iter().chain([right?]).collect())
            }
            (Operator::Or, left, right) => Requirement::Any(vec![left?, right?]),
            (_, Some(Requirement::All(all)), right) => Requirement::All(all.into_iter().chain(right).collect()),
            (_, Some(left), Some(right)) => Requirement::All(vec![left, right]),
            (_, left, right) => left.or(right)?,
        })
    }

    /// It gets parentheses if it binds less tightly than `precedence`.
    fn write(&self, precedence: u8, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Node::Term(term) => write!(f, "{term}"),
            Node::Not(inner) => f.write_str("!").and_then(|()| inner.write(NOT_PRECEDENCE, f)),
            Node::Both(operator, both) => {
                let own = operator.precedence();
                f.write_str(if own < precedence { "( " } else { "" })?;
                both[0].write(own, f)?;
                write!(f, " {operator} ")?;
                both[1].write(own + u8::from(matches!(operator, Operator::FollowedBy(_))), f)?;
                f.write_str(if own < precedence { " )" } else { "" })
            }
        }
    }
}

impl Term {
    pub fn names(&self, lexeme: &str) -> bool {
        if self.is_prefix { lexeme.starts_with(&self.lexeme) } else { lexeme == self.lexeme }
    }

    pub fn takes(&self, weight: Weight) -> bool {
        self.weights == 0 || self.weights & (1 << weight as u8) != 0
    }

    /// Whatever their weights are.
    pub fn entries_in<'a>(&'a self, vector: &'a Vector) -> impl Iterator<Item = (&'a str, &'a [Occurrence])> {
        vector.entries_from(&self.lexeme).take_while(|(lexeme, _)| self.names(lexeme))
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.as_ref().map_or(Ok(()), |root| root.write(0, f))
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Operator::Or => f.write_str("|"),
            Operator::And => f.write_str("&"),
            Operator::FollowedBy(1) => f.write_str("<->"),
            Operator::FollowedBy(distance) => write!(f, "<{distance}>"),
        }
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_quoted(&self.lexeme, f)?;
        f.write_str(if self.is_prefix || self.weights != 0 { ":" } else { "" })?;
        f.write_str(if self.is_prefix { "*" } else { "" })?;
        let mut named = Weight::ALL.into_iter().rev().filter(|weight| self.weights != 0 && self.takes(*weight));
        named.try_for_each(|weight| write!(f, "{weight:?}"))
    }
}
