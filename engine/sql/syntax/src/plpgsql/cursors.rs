//! OPEN, FETCH and MOVE.

use super::BlockParser;
use super::tree::{CursorCall, Expression, StmtKind};
use crate::ast::FetchDirection;
use proto::{Error, Result, SqlState};

impl BlockParser<'_> {
    pub(super) fn scrollable(&mut self) -> Option<bool> {
        if self.cursor.eat("NO SCROLL") { Some(false) } else { self.cursor.eat("SCROLL").then_some(true) }
    }

    /// A list in parentheses, if one stands here.
    pub(super) fn arguments<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if !self.cursor.eat("(") {
            return Ok(Vec::new());
        }
        let items = self.list(item)?;
        self.expect(")").map(|()| items)
    }

    pub(super) fn cursor_call(&mut self) -> Result<CursorCall> {
        let cursor = self.variable()?;
        let arguments = self.arguments(|parser| {
            let start = parser.cursor.next;
            let name = parser.optional_name().filter(|_| parser.cursor.eat(":="));
            if name.is_none() {
                parser.cursor.next = start;
            }
            Ok((name, parser.item(&[])?))
        })?;
        Ok(CursorCall { cursor, arguments })
    }

    pub(super) fn open(&mut self) -> Result<StmtKind> {
        let call = self.cursor_call()?;
        if !call.arguments.is_empty() || self.cursor.sees(";") {
            return Ok(StmtKind::Open(call));
        }
        let scrollable = self.scrollable();
        self.expect("FOR")?;
        Ok(StmtKind::OpenFor { cursor: call.cursor, scrollable, query: self.query(&[])? })
    }

    pub(super) fn fetch(&mut self, moves: bool) -> Result<StmtKind> {
        let start = self.cursor.next;
        self.skip(|parser| parser.cursor.sees_any(&["FROM", "IN"]));
        let has_direction = self.cursor.next > start && self.cursor.sees_any(&["FROM", "IN"]);
        self.cursor.next = start;
        let (direction, count) = if has_direction { self.direction()? } else { (FetchDirection::Forward(1), None) };
        let _ = self.cursor.eat("FROM") || self.cursor.eat("IN");
        let (cursor, mut into) = (self.variable()?, Vec::new());
        if !moves {
            if matches!(direction, FetchDirection::Forward(u64::MAX) | FetchDirection::Backward(u64::MAX)) {
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "FETCH statement cannot return multiple rows")
                    .hint("Fetch one row at a time in a loop."));
            }
            self.expect("INTO")?;
            into = self.list(Self::variable)?;
        }
        Ok(StmtKind::Fetch { cursor, direction, count, into })
    }

    fn direction(&mut self) -> Result<(FetchDirection, Option<Expression>)> {
        let (direction, has_count) = match () {
            () if self.cursor.eat("NEXT") => (FetchDirection::Forward(1), false),
            () if self.cursor.eat("PRIOR") => (FetchDirection::Backward(1), false),
            () if self.cursor.eat("FIRST") => (FetchDirection::Absolute(1), false),
            () if self.cursor.eat("LAST") => (FetchDirection::Absolute(-1), false),
            () if self.cursor.eat("ABSOLUTE") => (FetchDirection::Absolute(0), true),
            () if self.cursor.eat("RELATIVE") => (FetchDirection::Relative(0), true),
            () => {
                let is_backward = !self.cursor.eat("FORWARD") && self.cursor.eat("BACKWARD");
                let is_one = self.cursor.sees_any(&["FROM", "IN"]);
                let count = if is_one { 1 } else { u64::MAX };
                let direction =
                    if is_backward { FetchDirection::Backward(count) } else { FetchDirection::Forward(count) };
                (direction, !is_one && !self.cursor.eat("ALL"))
            }
        };
        Ok((direction, if has_count { Some(self.expression(&["FROM", "IN"])?) } else { None }))
    }
}
