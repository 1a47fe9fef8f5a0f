//! A cursor over the significant tokens of a statement.

use super::fold;
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub(super) struct Words<'a> {
    pub tokens: &'a [&'a TokenWithSpan],
    pub next: usize,
}

impl Words<'_> {
    pub fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next).map(|token| &token.token)
    }

    pub fn take(&mut self, keyword: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Word(word)) if word.quote_style.is_none()
            && word.value.eq_ignore_ascii_case(keyword));
        self.next += usize::from(found);
        found
    }

    pub fn take_all(&mut self, keywords: &[&str]) -> bool {
        let start = self.next;
        let all = keywords.iter().all(|keyword| self.take(keyword));
        if !all {
            self.next = start;
        }
        all
    }

    pub fn name(&mut self) -> Option<String> {
        let name = match self.peek()? {
            Token::Word(word) => fold(&Ident {
                value: word.value.clone(),
                quote_style: word.quote_style,
                span: self.tokens[self.next].span,
            }),
            _ => return None,
        };
        self.next += 1;
        Some(name)
    }

    /// `t` or `schema.t`. A database before them is dropped; `names::databases` finds it.
    pub fn relation(&mut self) -> Option<(Option<String>, String)> {
        let (mut schema, mut name) = (None, self.name()?);
        for _ in 0..2 {
            if self.take_token(&Token::Period) {
                schema = Some(std::mem::replace(&mut name, self.name()?));
            }
        }
        Some((schema, name))
    }

    /// Past what stands in parentheses here, if anything does.
    pub fn skip_parentheses(&mut self) {
        let mut depth = 0;
        while let Some(token) = self.peek() {
            depth += i32::from(*token == Token::LParen) - i32::from(*token == Token::RParen);
            if depth == 0 && *token != Token::RParen {
                return;
            }
            self.next += 1;
            if depth == 0 {
                return;
            }
        }
    }

    /// A whole number, which may have a sign.
    pub fn integer(&mut self) -> Option<i64> {
        let start = self.next;
        let negative = self.take_token(&Token::Minus);
        let _ = !negative && self.take_token(&Token::Plus);
        let number = match self.peek() {
            Some(Token::Number(digits, false)) => digits.parse::<i64>().ok(),
            _ => None,
        };
        match number {
            Some(_) => self.next += 1,
            None => self.next = start,
        }
        number.map(|number| if negative { -number } else { number })
    }

    pub fn names(&mut self) -> Option<Vec<String>> {
        self.list(Words::name)
    }

    /// One or more, with commas between them.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take_token(&Token::Comma) {
            items.push(item(self)?);
        }
        Some(items)
    }

    pub fn take_token(&mut self, token: &Token) -> bool {
        let found = self.peek() == Some(token);
        self.next += usize::from(found);
        found
    }

    pub fn is_done(&self) -> bool {
        self.next == self.tokens.len()
    }
}
