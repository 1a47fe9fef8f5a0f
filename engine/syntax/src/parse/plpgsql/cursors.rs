//! OPEN, FETCH and MOVE.

use super::Parser;
use crate::parse::Direction;
use crate::parse::procedure::{CursorCall, Expression, Step};
use proto::{Error, Result, SqlState};
use sqlparser::tokenizer::Token;

impl Parser<'_> {
    pub(super) fn scrollable(&mut self) -> Option<bool> {
        if self.words.take_all(&["NO", "SCROLL"]) { Some(false) } else { self.words.take("SCROLL").then_some(true) }
    }

    /// A list in parentheses, if one stands here.
    pub(super) fn arguments<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if !self.words.take_token(&Token::LParen) {
            return Ok(Vec::new());
        }
        let items = self.list(item)?;
        self.expect_token(&Token::RParen).map(|()| items)
    }

    pub(super) fn cursor_call(&mut self) -> Result<CursorCall> {
        let cursor = self.variable()?;
        let arguments = self.arguments(|parser| {
            let start = parser.words.next;
            let name = parser.words.name().filter(|_| parser.words.take_token(&Token::Assignment));
            if name.is_none() {
                parser.words.next = start;
            }
            Ok((name, parser.item(&[])?))
        })?;
        Ok(CursorCall { cursor, arguments })
    }

    pub(super) fn open(&mut self) -> Result<Step> {
        let call = self.cursor_call()?;
        if !call.arguments.is_empty() || self.words.peek() == Some(&Token::SemiColon) {
            return Ok(Step::Open(call));
        }
        let scrollable = self.scrollable();
        self.expect(&["FOR"])?;
        Ok(Step::OpenFor { cursor: call.cursor, scrollable, query: self.query(&[])? })
    }

    pub(super) fn fetch(&mut self, moves: bool) -> Result<Step> {
        let start = self.words.next;
        self.skip(|parser| parser.is("FROM") || parser.is("IN"));
        let has_direction = self.words.next > start && (self.is("FROM") || self.is("IN"));
        self.words.next = start;
        let (direction, count) = if has_direction { self.direction()? } else { (Direction::Forward(1), None) };
        let _ = self.words.take("FROM") || self.words.take("IN");
        let (cursor, mut into) = (self.variable()?, Vec::new());
        if !moves {
            if matches!(direction, Direction::Forward(u64::MAX) | Direction::Backward(u64::MAX)) {
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "FETCH statement cannot return multiple rows")
                    .hint("Fetch one row at a time in a loop."));
            }
            self.expect(&["INTO"])?;
            into = self.list(Self::variable)?;
        }
        Ok(Step::Fetch { cursor, direction, count, into })
    }

    fn direction(&mut self) -> Result<(Direction, Option<Expression>)> {
        let (direction, has_count) = match () {
            () if self.words.take("NEXT") => (Direction::Forward(1), false),
            () if self.words.take("PRIOR") => (Direction::Backward(1), false),
            () if self.words.take("FIRST") => (Direction::Absolute(1), false),
            () if self.words.take("LAST") => (Direction::Absolute(-1), false),
            () if self.words.take("ABSOLUTE") => (Direction::Absolute(0), true),
            () if self.words.take("RELATIVE") => (Direction::Relative(0), true),
            () => {
                let is_backward = !self.words.take("FORWARD") && self.words.take("BACKWARD");
                let is_one = self.is("FROM") || self.is("IN");
                let count = if is_one { 1 } else { u64::MAX };
                let direction = if is_backward { Direction::Backward(count) } else { Direction::Forward(count) };
                (direction, !is_one && !self.words.take("ALL"))
            }
        };
        Ok((direction, if has_count { Some(self.expression(&["FROM", "IN"])?) } else { None }))
    }
}
