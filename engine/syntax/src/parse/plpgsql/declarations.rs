//! What DECLARE declares: variables, aliases and cursors.

use super::Parser;
use super::sql::read_type;
use crate::parse::procedure::{Declaration, TypeName};
use proto::Result;
use sqlparser::tokenizer::Token;

impl Parser<'_> {
    pub(super) fn declaration(&mut self) -> Result<Declaration> {
        let (name, scrollable) = (self.name()?, self.scrollable());
        let declaration = if scrollable.is_some() || self.is("CURSOR") {
            self.expect(&["CURSOR"])?;
            let arguments = self.arguments(|parser| Ok((parser.name()?, parser.type_name()?)))?;
            if !self.words.take("IS") {
                self.expect(&["FOR"])?;
            }
            Declaration::Cursor { name, scrollable, arguments, query: self.sql(&[])? }
        } else if self.words.take_all(&["ALIAS", "FOR"]) {
            Declaration::Alias { name, of: self.variable()? }
        } else {
            self.words.take("CONSTANT");
            let (ty, not_null) = (self.type_name()?, self.words.take_all(&["NOT", "NULL"]));
            let has_value = self.words.take("DEFAULT") || self.take_assignment();
            let value = if has_value { Some(self.expression(&[])?) } else { None };
            Declaration::Variable { name, ty, value, not_null }
        };
        self.end()?;
        Ok(declaration)
    }

    fn type_name(&mut self) -> Result<TypeName> {
        let start = self.words.next;
        if let Ok(name) = self.variable()
            && self.words.take_token(&Token::Mod)
        {
            return match self.words.take("ROWTYPE") {
                true => Ok(TypeName::RowOf(name)),
                false => self.expect(&["TYPE"]).map(|()| TypeName::Like(name)),
            };
        }
        self.words.next = start;
        let text = self.until(&["DEFAULT", "NOT"], &[Token::Assignment, Token::Eq, Token::Comma])?;
        Ok(if text.eq_ignore_ascii_case("record") { TypeName::Record } else { TypeName::Named(read_type(&text)) })
    }
}
