//! Looking ahead in sqlparser's tokens. A *phrase* is keywords and punctuation with blanks between them: `"ROWS FROM ("`.

use crate::reader::RECURSION_MAX;
use sqlparser::ast::Expr;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;
use std::cell::Cell;

pub(crate) type Read<T> = Result<T, ParserError>;

pub(crate) trait Cursor: Sized {
    /// The tokens that have not been read, without blanks.
    fn ahead(&self) -> impl Iterator<Item = &Token>;
    /// Reads the phrase if it comes next.
    fn eat(&mut self, phrase: &str) -> bool;
    /// Fails at the next token.
    fn stop<T>(&self) -> Read<T>;
    /// The expression after the phrase, if that comes next.
    fn expr_after(&mut self, phrase: &str) -> Read<Option<Expr>>;

    /// Whether the phrase comes after `skipped` tokens.
    fn sees_at(&self, skipped: usize, phrase: &str) -> bool {
        let mut tokens = self.ahead().skip(skipped);
        phrase.split(' ').all(|word| tokens.next().is_some_and(|token| is(token, word)))
    }

    fn sees(&self, phrase: &str) -> bool {
        self.sees_at(0, phrase)
    }

    /// Whether one of these single words comes next.
    fn sees_any(&self, words: &[&str]) -> bool {
        self.ahead().next().is_some_and(|token| is_any(token, words))
    }

    fn is_at_end(&self) -> bool {
        matches!(self.ahead().next(), None | Some(Token::SemiColon))
    }

    fn require(&mut self, phrase: &str) -> Read<()> {
        if self.eat(phrase) { Ok(()) } else { self.stop() }
    }

    /// Reads the first of the phrases that comes next.
    fn choose<T, const N: usize>(&mut self, choices: [(&str, T); N]) -> Option<T> {
        choices.into_iter().find(|(phrase, _)| self.eat(phrase)).map(|(_, value)| value)
    }

    /// One or more, with commas between them.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Empty unless the phrase comes next.
    fn list_after<T>(&mut self, phrase: &str, item: impl FnMut(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        if self.eat(phrase) { self.list(item) } else { Ok(Vec::new()) }
    }

    /// A list in parentheses.
    fn enclosed<T>(&mut self, item: impl FnMut(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        self.require("(")?;
        let items = self.list(item)?;
        self.require(")")?;
        Ok(items)
    }
}

impl Cursor for Parser<'_> {
    fn ahead(&self) -> impl Iterator<Item = &Token> {
        let tokens = (self.index()..).map(move |at| &self.token_at(at).token);
        tokens.take_while(|token| !matches!(token, Token::EOF)).filter(|token| !matches!(token, Token::Whitespace(_)))
    }

    fn eat(&mut self, phrase: &str) -> bool {
        let is_next = self.sees(phrase);
        if is_next {
            phrase.split(' ').for_each(|_| self.advance_token());
        }
        is_next
    }

    fn stop<T>(&self) -> Read<T> {
        self.expected_ref("another token", self.peek_token_ref())
    }

    fn expr_after(&mut self, phrase: &str) -> Read<Option<Expr>> {
        self.eat(phrase).then(|| self.parse_expr()).transpose()
    }
}

pub(super) fn is(token: &Token, wanted: &str) -> bool {
    match token {
        Token::Word(word) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted),
        Token::LParen => wanted == "(",
        Token::RParen => wanted == ")",
        Token::Comma => wanted == ",",
        Token::Period => wanted == ".",
        Token::Eq => wanted == "=",
        Token::Mul => wanted == "*",
        _ => false,
    }
}

pub(super) fn is_any(token: &Token, words: &[&str]) -> bool {
    words.iter().any(|word| is(token, word))
}

/// For an option that may be given only once.
pub(crate) fn set_once<T>(option: &mut Option<T>, value: T) -> Read<()> {
    match option.replace(value) {
        None => Ok(()),
        Some(_) => Err(ParserError::ParserError("conflicting or redundant options".to_owned())),
    }
}

thread_local! {
    /// sqlparser keeps its own count private, and its hooks carry no state.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// One level of the reader's recursion, for as long as it lives.
pub(super) struct Nesting(usize);

impl Nesting {
    pub fn enter() -> Read<Nesting> {
        let outer = Nesting(DEPTH.replace(DEPTH.get() + 1));
        if outer.0 < RECURSION_MAX { Ok(outer) } else { Err(ParserError::RecursionLimitExceeded) }
    }
}

impl Drop for Nesting {
    fn drop(&mut self) {
        DEPTH.set(self.0);
    }
}
