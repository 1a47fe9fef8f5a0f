//! PostgreSQL's "advanced" regular expressions as a tree. What its parser refuses is refused here in its words; the two
//! older syntaxes (`(?b)`, `(?e)`) are not supported.

use super::set::{Set, Sets};
use proto::budget::{Charge, PATTERNS};
use proto::{Error, SqlState};
use std::sync::Arc;

/// Parentheses within parentheses. A reference counts as the group that it stands for.
const DEPTH_MAX: usize = 100;
const REPETITIONS_MAX: u32 = 255;
/// What the tree takes for each byte of the text, without the ranges of its sets.
const NODE_BYTES: usize = 256;

#[derive(Debug, Clone)]
pub enum Node {
    Set(Set),
    Assertion(Assertion),
    Look {
        ahead: bool,
        negated: bool,
        inner: Box<Node>,
    },
    /// Numbered from one.
    Group(usize, Arc<Node>),
    /// The text of a group, which is one that its node matches.
    Reference(usize, Arc<Node>),
    /// Without members it matches the empty text.
    Sequence(Vec<Node>),
    Choice(Vec<Node>),
    Repeat {
        inner: Box<Node>,
        min: u32,
        max: Option<u32>,
        lazy: bool,
        /// `{m}`, which is as greedy as what it repeats; `{m,m}` has a preference of its own.
        fixed: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assertion {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordEdge,
    NoWordEdge,
}

/// Which of several matches is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preference {
    Longest,
    Shortest,
}

#[derive(Debug)]
pub struct Pattern {
    pub root: Node,
    pub groups_count: usize,
    /// It has look-around or references, which no automaton can follow.
    pub is_irregular: bool,
    pub ignores_case: bool,
    _memory: Charge,
}

impl Node {
    /// That of the first part that has one; a choice takes the longest.
    pub fn preference(&self) -> Option<Preference> {
        match self {
            Node::Choice(_) => Some(Preference::Longest),
            Node::Group(_, inner) => inner.preference(),
            Node::Sequence(parts) => parts.iter().find_map(Node::preference),
            Node::Repeat { inner, fixed: true, .. } => inner.preference(),
            Node::Repeat { lazy: true, .. } => Some(Preference::Shortest),
            Node::Repeat { .. } => Some(Preference::Longest),
            Node::Set(_) | Node::Assertion(_) | Node::Look { .. } | Node::Reference(..) => None,
        }
    }

    /// Whether it matters how exactly it matches a text.
    pub fn has_groups(&self) -> bool {
        match self {
            Node::Group(..) | Node::Reference(..) => true,
            Node::Sequence(parts) | Node::Choice(parts) => parts.iter().any(Node::has_groups),
            Node::Repeat { inner, .. } => inner.has_groups(),
            Node::Set(_) | Node::Assertion(_) | Node::Look { .. } => false,
        }
    }
}

pub fn invalid(reason: &str) -> Error {
    Error::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
}

pub const TOO_COMPLEX: &str = "regular expression is too complex";
const PARENTHESES: &str = "parentheses () not balanced";
const OPERAND: &str = "quantifier operand invalid";
const ESCAPE: &str = "invalid escape \\ sequence";
const REPETITION: &str = "invalid repetition count(s)";

/// What the flags of a call or of the pattern itself choose.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    pub ignore_case: bool,
    /// `.` and `[^…]` stop at a newline.
    pub newline_ends_sets: bool,
    /// `^` and `$` match beside a newline.
    pub newline_anchors: bool,
    pub expanded: bool,
    pub literal: bool,
}

impl Options {
    /// # Errors
    /// `None` for a letter that is no option.
    pub fn set(&mut self, letter: char) -> Option<()> {
        let newlines = |options: &mut Options, sets, anchors| {
            (options.newline_ends_sets, options.newline_anchors) = (sets, anchors);
        };
        match letter {
            'i' => self.ignore_case = true,
            'c' => self.ignore_case = false,
            'n' | 'm' => newlines(self, true, true),
            's' => newlines(self, false, false),
            'p' => newlines(self, true, false),
            'w' => newlines(self, false, true),
            'x' => self.expanded = true,
            't' => self.expanded = false,
            'q' => self.literal = true,
            _ => return None,
        }
        Some(())
    }
}

struct Quantifier {
    min: u32,
    max: Option<u32>,
    fixed: bool,
}

struct Parser<'a> {
    rest: &'a str,
    options: Options,
    sets: Sets,
    /// Those that are closed, by number, each with the levels of parentheses that it has.
    groups: Vec<Option<(Arc<Node>, usize)>>,
    is_irregular: bool,
    depth: usize,
    /// The greatest depth so far within the innermost open group.
    deepest: usize,
    memory: Charge,
}

/// # Errors
/// 2201B in PostgreSQL's words; of [`Charge::grow`].
pub fn parse(text: &str, mut options: Options) -> Result<Pattern, Error> {
    let mut rest = text;
    if let Some(literal) = text.strip_prefix("***=") {
        (rest, options.literal) = (literal, true);
    } else if let Some(advanced) = text.strip_prefix("***:") {
        rest = advanced;
    } else if text.starts_with("***") {
        return Err(invalid(OPERAND));
    }
    if !options.literal
        && let Some(letters) = rest.strip_prefix("(?")
        && letters.starts_with(|c: char| c.is_ascii_alphabetic())
    {
        let (letters, after) = letters.split_once(')').ok_or_else(|| invalid("invalid embedded option"))?;
        for letter in letters.chars() {
            match letter {
                'b' | 'e' => {
                    return Err(Error::unsupported("a regular expression in an older syntax")
                        .hint("Write the pattern in the default syntax, without the options b and e."));
                }
                letter => options.set(letter).ok_or_else(|| invalid("invalid embedded option"))?,
            }
        }
        rest = after;
    }
    let sets = Sets { ignore_case: options.ignore_case, newline_ends: options.newline_ends_sets };
    let memory = PATTERNS.charge(rest.len() * NODE_BYTES)?;
    let mut parser =
        Parser { rest, options, sets, groups: Vec::new(), is_irregular: false, depth: 0, deepest: 0, memory };
    let root = match options.literal {
        true => Node::Sequence(rest.chars().map(|c| parser.character(c)).collect::<Result<_, _>>()?),
        false => parser.choice()?,
    };
    match parser.rest.is_empty() || options.literal {
        true => Ok(Pattern {
            root,
            groups_count: parser.groups.len(),
            is_irregular: parser.is_irregular,
            ignores_case: options.ignore_case,
            _memory: parser.memory,
        }),
        false => Err(invalid(PARENTHESES)),
    }
}

impl Parser<'_> {
    fn character(&self, c: char) -> Result<Node, Error> {
        Ok(Node::Set(self.sets.character(c)?))
    }

    fn take(&mut self, prefix: &str) -> bool {
        match self.rest.strip_prefix(prefix) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    /// Comments, and blanks in the expanded syntax.
    fn skip_ignored(&mut self) {
        loop {
            if self.rest.starts_with("(?#") {
                self.rest = self.rest.split_once(')').map_or("", |(_, rest)| rest);
            } else if self.options.expanded && self.rest.starts_with(char::is_whitespace) {
                self.rest = self.rest.trim_start();
            } else if self.options.expanded && self.rest.starts_with('#') {
                self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
            } else {
                return;
            }
        }
    }

    fn reach(&mut self, depth: usize) -> Result<(), Error> {
        self.deepest = self.deepest.max(depth);
        if depth > DEPTH_MAX { Err(invalid(TOO_COMPLEX)) } else { Ok(()) }
    }

    /// Up to a closing parenthesis or the end.
    fn choice(&mut self) -> Result<Node, Error> {
        self.reach(self.depth)?;
        let mut branches = vec![self.sequence()?];
        while self.take("|") {
            branches.push(self.sequence()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Choice(branches) })
    }

    fn sequence(&mut self) -> Result<Node, Error> {
        let mut parts = Vec::new();
        loop {
            self.skip_ignored();
            if self.rest.is_empty() || self.rest.starts_with(['|', ')']) {
                return Ok(if parts.len() == 1 { parts.remove(0) } else { Node::Sequence(parts) });
            }
            let part = self.atom()?;
            if let Node::Set(set) = &part {
                self.memory.grow(set.ranges_bytes())?;
            }
            parts.push(self.quantified(part)?);
        }
    }

    fn quantified(&mut self, atom: Node) -> Result<Node, Error> {
        self.skip_ignored();
        let Some(Quantifier { min, max, fixed }) = self.quantifier()? else { return Ok(atom) };
        if matches!(atom, Node::Assertion(_) | Node::Look { .. }) {
            return Err(invalid(OPERAND));
        }
        let lazy = self.take("?");
        self.skip_ignored();
        match self.quantifier()? {
            None => Ok(Node::Repeat { inner: Box::new(atom), min, max, lazy, fixed }),
            Some(_) => Err(invalid(OPERAND)),
        }
    }

    fn quantifier(&mut self) -> Result<Option<Quantifier>, Error> {
        for (sign, min, max) in [("*", 0, None), ("+", 1, None), ("?", 0, Some(1))] {
            if self.take(sign) {
                return Ok(Some(Quantifier { min, max, fixed: false }));
            }
        }
        let is_bound = self.rest.strip_prefix('{').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        if !is_bound {
            return Ok(None);
        }
        let (bound, rest) = self.rest[1..].split_once('}').ok_or_else(|| invalid("braces {} not balanced"))?;
        self.rest = rest;
        let count = |text: &str| match text.parse::<u32>() {
            Ok(count) if count <= REPETITIONS_MAX && text.bytes().all(|b| b.is_ascii_digit()) => Ok(count),
            _ => Err(invalid(REPETITION)),
        };
        let (min, max) = match bound.split_once(',') {
            None => (count(bound)?, Some(count(bound)?)),
            Some((min, "")) => (count(min)?, None),
            Some((min, max)) => (count(min)?, Some(count(max)?)),
        };
        match max.is_some_and(|max| max < min) {
            true => Err(invalid(REPETITION)),
            false => Ok(Some(Quantifier { min, max, fixed: !bound.contains(',') })),
        }
    }

    fn atom(&mut self) -> Result<Node, Error> {
        let looks = [("(?=", true, false), ("(?!", true, true), ("(?<=", false, false), ("(?<!", false, true)];
        for (sign, ahead, negated) in looks {
            if self.take(sign) {
                self.is_irregular = true;
                let inner = Box::new(self.parenthesised()?);
                return Ok(Node::Look { ahead, negated, inner });
            }
        }
        if self.take("(?:") {
            // A sequence of its own, so that a quantifier is about all of it.
            return Ok(Node::Sequence(vec![self.parenthesised()?]));
        }
        let c = self.next().ok_or_else(|| invalid(OPERAND))?;
        Ok(match c {
            '(' if self.rest.starts_with('?') => return Err(invalid(OPERAND)),
            '(' => {
                self.groups.push(None);
                let number = self.groups.len();
                let outer = std::mem::replace(&mut self.deepest, self.depth);
                let inner = Arc::new(self.parenthesised()?);
                self.groups[number - 1] = Some((Arc::clone(&inner), self.deepest - self.depth));
                self.deepest = self.deepest.max(outer);
                Node::Group(number, inner)
            }
            '*' | '+' | '?' => return Err(invalid(OPERAND)),
            '{' if self.rest.starts_with(|c: char| c.is_ascii_digit()) => return Err(invalid(OPERAND)),
            '^' if self.options.newline_anchors => Node::Assertion(Assertion::LineStart),
            '$' if self.options.newline_anchors => Node::Assertion(Assertion::LineEnd),
            '^' => Node::Assertion(Assertion::TextStart),
            '$' => Node::Assertion(Assertion::TextEnd),
            '.' => Node::Set(self.sets.any()?),
            '[' if self.take("[:<:]]") => Node::Assertion(Assertion::WordStart),
            '[' if self.take("[:>:]]") => Node::Assertion(Assertion::WordEnd),
            '[' => Node::Set(self.sets.bracket(&mut self.rest)?),
            '\\' => self.escape()?,
            c => self.character(c)?,
        })
    }

    fn parenthesised(&mut self) -> Result<Node, Error> {
        self.depth += 1;
        let inner = self.choice()?;
        self.depth -= 1;
        if self.take(")") { Ok(inner) } else { Err(invalid(PARENTHESES)) }
    }

    fn escape(&mut self) -> Result<Node, Error> {
        let letter = self.rest.chars().next().ok_or_else(|| invalid(ESCAPE))?;
        let assertion = match letter {
            'A' => Some(Assertion::TextStart),
            'Z' => Some(Assertion::TextEnd),
            'm' => Some(Assertion::WordStart),
            'M' => Some(Assertion::WordEnd),
            'y' => Some(Assertion::WordEdge),
            'Y' => Some(Assertion::NoWordEdge),
            _ => None,
        };
        if let Some(assertion) = assertion {
            self.next();
            return Ok(Node::Assertion(assertion));
        }
        if let Some(class) = self.sets.shorthand(letter)? {
            self.next();
            return Ok(Node::Set(class));
        }
        if let Some(number) = self.reference()? {
            self.is_irregular = true;
            let group = self.groups.get(number - 1).cloned().flatten();
            let (group, levels) = group.ok_or_else(|| invalid("invalid backreference number"))?;
            self.reach(self.depth + levels)?;
            return Ok(Node::Reference(number, group));
        }
        let c = escaped_character(&mut self.rest)?;
        self.character(c)
    }

    /// `\1`; of several digits only as many as there are groups for, the others are octal.
    fn reference(&mut self) -> Result<Option<usize>, Error> {
        let digits_count = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        if digits_count == 0 || self.rest.starts_with('0') {
            return Ok(None);
        }
        let number = self.rest[..digits_count].parse().unwrap_or(usize::MAX);
        if digits_count > 1 && number > self.groups.len() {
            return Ok(None);
        }
        self.rest = &self.rest[digits_count..];
        Ok(Some(number))
    }
}

/// What stands behind a backslash and means one character.
///
/// # Errors
/// 2201B when it means none.
pub fn escaped_character(rest: &mut &str) -> Result<char, Error> {
    let error = || invalid(ESCAPE);
    let text: &str = rest;
    let letter = text.chars().next().ok_or_else(error)?;
    let after = &text[letter.len_utf8()..];
    let number = |text: &str, digits_min: usize, digits_max: usize, radix: u32| {
        let digits = text.chars().take(digits_max).take_while(|c| c.is_digit(radix)).count();
        let value = u32::from_str_radix(&text[..digits], radix).ok().filter(|_| digits >= digits_min);
        value.and_then(char::from_u32).map(|c| (c, digits)).ok_or_else(error)
    };
    let (c, length) = match letter {
        'a' => ('\x07', 0),
        'b' => ('\x08', 0),
        'B' => ('\\', 0),
        'e' => ('\x1b', 0),
        'f' => ('\x0c', 0),
        'n' => ('\n', 0),
        'r' => ('\r', 0),
        't' => ('\t', 0),
        'v' => ('\x0b', 0),
        'c' => {
            let control = after.chars().next().ok_or_else(error)?;
            (char::from_u32(control as u32 & 31).ok_or_else(error)?, control.len_utf8())
        }
        'u' => number(after, 4, 4, 16)?,
        'U' => number(after, 8, 8, 16)?,
        'x' => number(after, 1, 8, 16)?,
        '0'..='7' => {
            let (c, digits) = number(text, 1, 3, 8)?;
            (c, digits - 1)
        }
        letter if letter.is_alphanumeric() => return Err(error()),
        letter => (letter, 0),
    };
    *rest = &after[length..];
    Ok(c)
}
