//! The statements of PL/pgSQL that report: RAISE in its forms, and ASSERT.

use super::plpgsql::Parser;
use super::procedure::Step;
use proto::{Error, Result};
use sqlparser::tokenizer::Token;

/// An error with this code, whose message is the value of an expression.
pub(super) fn failure(code: &str, message: String) -> Step {
    let (level, format, code) = ("EXCEPTION".to_owned(), "%".to_owned(), Some(code.to_owned()));
    Step::Raise { level, format, args: vec![message], code, options: Vec::new() }
}

impl Parser<'_> {
    pub(super) fn assertion(&mut self) -> Result<Step> {
        let condition = format!("({}) IS NOT TRUE", self.part(&[])?);
        let message =
            if self.words.take_token(&Token::Comma) { self.part(&[])? } else { "'assertion failed'".to_owned() };
        Ok(Step::If(vec![(condition, vec![failure("P0004", message)])]))
    }

    pub(super) fn raise(&mut self) -> Result<Step> {
        if self.words.peek() == Some(&Token::SemiColon) {
            return Ok(Step::RaiseAgain);
        }
        let levels = ["DEBUG", "LOG", "INFO", "NOTICE", "WARNING", "EXCEPTION"];
        let level = levels.iter().find(|level| self.words.take(level)).map_or("EXCEPTION", |level| *level).to_owned();
        let (mut format, mut args, mut code, mut options) = (self.constant(), Vec::new(), None, Vec::new());
        if format.is_none() && !self.is("USING") {
            let condition = if self.words.take("SQLSTATE") { self.constant() } else { self.words.name() };
            code = Some(condition.ok_or_else(|| self.unexpected())?);
        }
        while self.words.take_token(&Token::Comma) {
            args.push(self.part(&["USING"])?);
        }
        let mut has_option = self.words.take("USING");
        while has_option {
            let option = self.name()?;
            if !(self.words.take_token(&Token::Eq) || self.words.take_token(&Token::Assignment)) {
                return Err(self.unexpected());
            }
            let (start, value) = (self.words.next, self.part(&[])?);
            let is_constant = self.words.next == start + 1 && value.starts_with('\'');
            match option.as_str() {
                "errcode" if is_constant => code = Some(value.trim_matches('\'').to_owned()),
                "message" if format.is_none() => (format, args) = (Some("%".to_owned()), vec![value]),
                "errcode" | "detail" | "hint" => options.push((option, value)),
                _ => return Err(Error::unsupported(format!("the option {} of this RAISE", option.to_uppercase()))),
            }
            has_option = self.words.take_token(&Token::Comma);
        }
        let format = format.or_else(|| code.clone()).unwrap_or_else(|| "P0001".to_owned());
        Ok(Step::Raise { level, format, args, code, options })
    }

    fn constant(&mut self) -> Option<String> {
        let (Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) = self.words.peek()?.clone() else {
            return None;
        };
        self.words.next += 1;
        Some(text)
    }
}
