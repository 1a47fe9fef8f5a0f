//! Reads the files of the grammar. A rule is `name = pattern`, and may continue over several lines.
//!
//! | Pattern | Matches |
//! |---|---|
//! | `SELECT`, `'('` | That keyword or symbol |
//! | `<name>` | A token of that class; see `lexemes` |
//! | `expr` | That rule |
//! | `a b`, `a \| b`, `(a)` | A sequence, a choice, a group |
//! | `[a]`, `{a}` | `a` at most once, or any number of times |
//! | `a+`, `a,+` | `a` at least once, without or with commas |
//! | `!mark` | No token. The statement uses that feature of `features.txt`. |
//!
//! Rules may be ambiguous, but none may begin with itself.

use super::lexemes::Class;
use std::collections::HashSet;
use std::sync::LazyLock;

pub(crate) static GRAMMAR: LazyLock<Grammar> = LazyLock::new(Grammar::read);

pub(crate) struct Grammar {
    /// The first is that of a statement.
    pub rules: Vec<Pattern>,
    pub features: Vec<Feature>,
    /// All words of the rules. Those in upper case are keywords.
    pub words: HashSet<&'static str>,
}

pub(crate) struct Feature {
    mark: &'static str,
    /// `None`: the statement's words up to the mark name it.
    pub name: Option<&'static str>,
    pub hint: &'static str,
}

#[derive(Clone)]
pub(crate) enum Pattern {
    Text(&'static str),
    Class(Class),
    Rule(usize),
    Feature(usize),
    Sequence(Vec<Pattern>),
    Choice(Vec<Pattern>),
    Repeat(Box<Pattern>),
}

impl Grammar {
    fn read() -> Grammar {
        let features = lines(include_str!("features.txt")).map(feature).collect::<Vec<_>>();
        let text = lines(include_str!("statements.txt")).chain(lines(include_str!("queries.txt")));
        let words = text.flat_map(words).collect::<Vec<_>>();
        let names = words.windows(2).filter(|pair| pair[1] == "=").map(|pair| pair[0]).collect();
        let (mut reader, mut rules) = (Reader { rest: &words, names, features: &features }, Vec::new());
        while let [_, "=", rest @ ..] = reader.rest {
            reader.rest = rest;
            rules.push(reader.choice());
        }
        assert!(reader.rest.is_empty(), "rule {} has an unmatched bracket", reader.names[rules.len() - 1]);
        Grammar { rules, features, words: words.into_iter().collect() }
    }
}

fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn feature(line: &'static str) -> Feature {
    let parts = line.split(" | ").collect::<Vec<_>>();
    let [mark, name, hint] = parts[..] else { panic!("a feature has three parts: {line}") };
    Feature { mark, name: (name != "*").then_some(name), hint }
}

fn words(mut line: &'static str) -> impl Iterator<Item = &'static str> {
    let is_of_word = |c: char| c.is_ascii_alphanumeric() || "_<>!".contains(c);
    std::iter::from_fn(move || {
        line = line.trim_start();
        let length = match line.chars().next()? {
            '\'' => line[1..].find('\'').expect("quotes come in pairs") + 2,
            ',' => 2,
            _ => line.find(|c| !is_of_word(c)).unwrap_or(line.len()).max(1),
        };
        let (word, rest) = line.split_at(length);
        line = rest;
        Some(word)
    })
}

struct Reader<'a> {
    rest: &'a [&'static str],
    names: Vec<&'static str>,
    features: &'a [Feature],
}

impl Reader<'_> {
    fn take(&mut self, word: &str) -> bool {
        let is_next = self.rest.first().is_some_and(|next| *next == word);
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    fn choice(&mut self) -> Pattern {
        let mut choices = vec![self.sequence()];
        while self.take("|") {
            choices.push(self.sequence());
        }
        if choices.len() == 1 { choices.remove(0) } else { Pattern::Choice(choices) }
    }

    fn sequence(&mut self) -> Pattern {
        let mut parts = Vec::new();
        while !matches!(self.rest, [] | ["|" | ")" | "]" | "}", ..] | [_, "=", ..]) {
            let part = self.part();
            parts.push(part.clone());
            if self.take("+") {
                parts.push(Pattern::Repeat(Box::new(part)));
            } else if self.take(",+") {
                parts.push(Pattern::Repeat(Box::new(Pattern::Sequence(vec![Pattern::Text(","), part]))));
            }
        }
        if parts.len() == 1 { parts.remove(0) } else { Pattern::Sequence(parts) }
    }

    fn part(&mut self) -> Pattern {
        let word = self.rest[0];
        self.rest = &self.rest[1..];
        let part = match word.as_bytes()[0] {
            b'(' => self.group(")"),
            b'[' => self.group("]").map(|inner| Pattern::Choice(vec![inner, Pattern::Sequence(Vec::new())])),
            b'{' => self.group("}").map(|inner| Pattern::Repeat(Box::new(inner))),
            b'<' => Class::named(word).map(Pattern::Class),
            b'!' => self.features.iter().position(|feature| feature.mark == &word[1..]).map(Pattern::Feature),
            b'\'' | b'A'..=b'Z' => Some(Pattern::Text(word.trim_matches('\''))),
            _ => self.names.iter().position(|name| *name == word).map(Pattern::Rule),
        };
        part.unwrap_or_else(|| panic!("{word} is not defined or not closed in the grammar"))
    }

    fn group(&mut self, end: &str) -> Option<Pattern> {
        let inner = self.choice();
        self.take(end).then_some(inner)
    }
}
