//! The parser: recursive descent over the tokens of one statement, with precedence climbing for operators. This file has the cursor.
//! `statement` chooses by the first words among `query`, `ddl` and `utility`. All of them use `names` and `expr`.
//!
//! A *phrase* is keywords and symbols with single blanks between them, such as `"ROWS FROM ("`.
//!
//! The parser reads only what Seriatim can run, and calls [`Parser::stop`] at anything else. `diagnosis` then decides whether the
//! text is wrong or unsupported. It accepts more than PostgreSQL does; above all, most reserved words can be names.

mod call;
mod ddl;
mod expr;
mod former;
mod json;
mod names;
mod operand;
mod query;
mod statement;
mod utility;

pub(crate) use expr::Precedence;
pub(crate) use query::values::{LeadingRows, constant_rows};

use crate::ast::Location;
use crate::depth::{HEIGHT_MAX, NESTING_MAX, too_deep};
use crate::diagnosis::near;
use crate::lexer::{Kind, Token};
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;

/// Its errors have a `location`, which [`crate::diagnosis::positioned`] turns into a position.
pub(crate) struct Parser<'a> {
    pub sql: &'a str,
    pub tokens: &'a [Token<'a>],
    /// The number of tokens that have been read.
    pub next: usize,
    /// See [`crate::Parsed`].
    pub databases: Vec<String>,
    pub warnings: Vec<Error>,
    /// The text is a view that an early release has stored. Its names may be longer than 63 bytes.
    pub is_former_view: bool,
    /// If this is set, joins may lack a condition, and it gets the offsets at which they end. Only `former_spellings` sets it.
    pub open_joins: Option<BTreeSet<usize>>,
    pub leading_rows: LeadingRows,
    end: Token<'a>,
    /// Within the DEFAULT of a column, NOT NULL and COLLATE begin the next constraint.
    is_in_default: bool,
    /// How many calls of [`Parser::nested`] are open.
    nesting: usize,
    /// An upper bound of the height of the trees that the innermost of them has read.
    height: usize,
}

impl<'a> Parser<'a> {
    /// `tokens` point into `sql`.
    pub fn new(sql: &'a str, tokens: &'a [Token<'a>]) -> Parser<'a> {
        Parser {
            sql,
            tokens,
            next: 0,
            databases: Vec::new(),
            warnings: Vec::new(),
            is_former_view: false,
            open_joins: None,
            leading_rows: LeadingRows::new(),
            end: Token { kind: Kind::End, text: "", start: sql.len() },
            is_in_default: false,
            nesting: 0,
            height: 0,
        }
    }

    /// Fails unless `read` takes all remaining tokens.
    pub fn all<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let node = read(self)?;
        if self.peek().kind == Kind::End { Ok(node) } else { self.stop() }
    }

    pub fn peek(&self) -> &Token<'a> {
        self.peek_at(0)
    }

    pub fn peek_at(&self, skipped: usize) -> &Token<'a> {
        self.tokens.get(self.next + skipped).unwrap_or(&self.end)
    }

    pub fn advance(&mut self) -> Token<'a> {
        let token = *self.peek();
        self.next += usize::from(token.kind != Kind::End);
        token
    }

    /// That of the next token.
    pub fn location(&self) -> Location {
        Location::at(self.peek().start)
    }

    pub fn is_at_end(&self) -> bool {
        self.peek().kind == Kind::End || self.sees(";")
    }

    /// The text of the tokens that have been read since `next` was `first`.
    pub fn text_since(&self, first: usize) -> &'a str {
        let read = &self.tokens[first..self.next];
        read.first()
            .zip(read.last())
            .and_then(|(first, last)| self.sql.get(first.start..last.end()))
            .unwrap_or_default()
    }

    /// The number of tokens up to the end of the phrase, if that comes after `skipped` tokens.
    #[inline]
    fn phrase_end(&self, mut skipped: usize, phrase: &str) -> Option<usize> {
        let mut rest = phrase.as_bytes();
        loop {
            let text = self.tokens.get(self.next + skipped)?.text.as_bytes();
            skipped += 1;
            match rest.split_at_checked(text.len())? {
                (word, []) if word.eq_ignore_ascii_case(text) => return Some(skipped),
                (word, [b' ', more @ ..]) if word.eq_ignore_ascii_case(text) => rest = more,
                _ => return None,
            }
        }
    }

    pub fn sees(&self, phrase: &str) -> bool {
        self.sees_at(0, phrase)
    }

    pub fn sees_at(&self, skipped: usize, phrase: &str) -> bool {
        self.phrase_end(skipped, phrase).is_some()
    }

    pub fn sees_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.sees(phrase))
    }

    /// Reads the phrase if it comes next.
    #[inline]
    pub fn eat(&mut self, phrase: &str) -> bool {
        self.phrase_end(0, phrase).inspect(|count| self.next += count).is_some()
    }

    /// Reads the first of the phrases that comes next.
    pub fn eat_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.eat(phrase))
    }

    /// Reads the first of the phrases that comes next, and returns its value.
    pub fn choose<T, const N: usize>(&mut self, choices: [(&str, T); N]) -> Option<T> {
        choices.into_iter().find(|(phrase, _)| self.eat(phrase)).map(|(_, value)| value)
    }

    pub fn require(&mut self, phrase: &str) -> Result<()> {
        if self.eat(phrase) { Ok(()) } else { self.stop() }
    }

    /// Fails at the next token.
    pub fn stop<T>(&self) -> Result<T> {
        Err(near(self.sql, self.peek()))
    }

    /// What follows the phrase, if that comes next.
    pub fn after<T>(&mut self, phrase: &str, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.eat(phrase) { read(self).map(Some) } else { Ok(None) }
    }

    /// What follows the phrase, which must come next.
    pub fn expect<T>(&mut self, phrase: &str, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.require(phrase)?;
        read(self)
    }

    pub fn parenthesized<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let inner = self.expect("(", read)?;
        self.require(")").map(|()| inner)
    }

    /// One or more items, with commas between them.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// The list is empty unless the phrase comes next.
    pub fn list_after<T>(&mut self, phrase: &str, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.eat(phrase) { self.list(item) } else { Ok(Vec::new()) }
    }

    /// A list in parentheses.
    pub fn enclosed<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.parenthesized(|parser| parser.list(item))
    }

    /// The list is empty unless a parenthesis comes next.
    pub fn enclosed_if_any<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.sees("(") { self.enclosed(item) } else { Ok(Vec::new()) }
    }

    /// Fails with PostgreSQL's syntax error if one of the phrases comes next, and adds the way round.
    fn refuse_clause(&self, phrases: &[&str], hint: &str) -> Result<()> {
        if self.sees_any(phrases) { self.stop().map_err(|error| error.hint(hint)) } else { Ok(()) }
    }

    /// Warns of a clause that is accepted, and whose absence cannot change a result.
    pub fn ignored(&mut self, clause: &str) {
        let warning = Error::new(SqlState::WARNING, format!("{clause} is ignored"));
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Every recursion of the parser passes through here, so that its stack is bounded.
    pub fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.nesting == NESTING_MAX {
            return Err(too_deep());
        }
        let siblings_height = std::mem::take(&mut self.height);
        self.nesting += 1;
        let node = read(self);
        self.nesting -= 1;
        self.height = siblings_height.max(self.height + 1);
        node
    }

    /// A loop that puts a node above what it has read calls this, so that the stack of whoever walks the tree is bounded too.
    fn grow(&mut self) -> Result<()> {
        self.height += 1;
        if self.height > HEIGHT_MAX { Err(too_deep()) } else { Ok(()) }
    }
}
