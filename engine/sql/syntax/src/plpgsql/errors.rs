//! The statements of PL/pgSQL that report: RAISE in its forms, and ASSERT.

use super::BlockParser;
use super::sql::constant;
use super::tree::{Expression, Stmt, StmtKind};
use crate::ast::{Const, Location};
use crate::lexer::Kind;
use proto::{Error, Result, SqlState};

/// An error with this code. `text` is its message unless an expression gives one.
pub(super) fn failure(code: SqlState, message: Option<Expression>, text: &str, location: Location) -> Stmt {
    let (level, format, code) = ("EXCEPTION".to_owned(), "%".to_owned(), Some(code.to_string()));
    let message = message.unwrap_or_else(|| constant(Const::String(text.to_owned())));
    Stmt { kind: StmtKind::Raise { level, format, args: vec![message], code, options: Vec::new() }, location }
}

impl BlockParser<'_> {
    pub(super) fn assertion(&mut self) -> Result<StmtKind> {
        let (location, condition) = (self.cursor.location(), self.item(&[])?);
        let message = if self.cursor.eat(",") { Some(self.item(&[])?) } else { None };
        let failed = failure(SqlState::ASSERT_FAILURE, message, "assertion failed", location);
        Ok(StmtKind::If(vec![(Some(condition), Vec::new()), (None, vec![failed])]))
    }

    pub(super) fn raise(&mut self) -> Result<StmtKind> {
        if self.cursor.sees(";") {
            return Ok(StmtKind::RaiseAgain);
        }
        let levels = ["DEBUG", "LOG", "INFO", "NOTICE", "WARNING", "EXCEPTION"];
        let level = levels.iter().find(|level| self.cursor.eat(level)).map_or("EXCEPTION", |level| *level).to_owned();
        let (mut format, mut args, mut code, mut options) = (self.constant(), Vec::new(), None, Vec::new());
        if format.is_none() && !self.cursor.sees("USING") {
            let condition = if self.cursor.eat("SQLSTATE") { self.constant() } else { self.optional_name() };
            code = Some(condition.ok_or_else(|| self.unexpected())?);
        }
        while self.cursor.eat(",") {
            args.push(self.item(&["USING"])?);
        }
        let mut has_option = self.cursor.eat("USING");
        while has_option {
            let option = self.name()?;
            if !self.take_assignment() {
                return Err(self.unexpected());
            }
            let (start, value) = (self.cursor.next, self.item(&[])?);
            let text = self.text_at(start).filter(|_| self.cursor.next == start + 1);
            match option.as_str() {
                "errcode" if text.is_some() => code = text,
                "message" if format.is_none() => (format, args) = (Some("%".to_owned()), vec![value]),
                "errcode" | "detail" | "hint" | "schema" | "table" | "column" | "constraint" => {
                    options.push((option, value));
                }
                _ => {
                    return Err(Error::unsupported(format!("the option {} of this RAISE", option.to_uppercase()))
                        .hint("Give MESSAGE only once, and put further facts into DETAIL or HINT."));
                }
            }
            has_option = self.cursor.eat(",");
        }
        let format = format.or_else(|| code.clone()).unwrap_or_else(|| SqlState::RAISE_EXCEPTION.to_string());
        Ok(StmtKind::Raise { level, format, args, code, options })
    }

    pub(super) fn constant(&mut self) -> Option<String> {
        let text = self.text_at(self.cursor.next)?;
        self.cursor.next += 1;
        Some(text)
    }

    fn text_at(&self, at: usize) -> Option<String> {
        self.cursor.tokens.get(at).filter(|token| token.kind == Kind::String)?.value().ok()
    }
}
