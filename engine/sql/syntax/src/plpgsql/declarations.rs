//! What DECLARE declares: variables, aliases and cursors.

use super::BlockParser;
use super::sql::read_type;
use super::tree::{DeclKind, DeclStmt, VariableType};
use proto::Result;

impl BlockParser<'_> {
    pub(super) fn declaration(&mut self) -> Result<DeclStmt> {
        let (location, name, scrollable) = (self.cursor.location(), self.name()?, self.scrollable());
        let kind = if scrollable.is_some() || self.cursor.sees("CURSOR") {
            self.expect("CURSOR")?;
            let arguments = self.arguments(|parser| Ok((parser.name()?, parser.type_name()?)))?;
            if !self.cursor.eat("IS") {
                self.expect("FOR")?;
            }
            DeclKind::Cursor { scrollable, arguments, query: self.sql(&[])? }
        } else if self.cursor.eat("ALIAS FOR") {
            DeclKind::Alias { of: self.variable()? }
        } else {
            self.cursor.eat("CONSTANT");
            let (ty, not_null) = (self.type_name()?, self.cursor.eat("NOT NULL"));
            let has_value = self.cursor.eat("DEFAULT") || self.take_assignment();
            let value = if has_value { Some(self.expression(&[])?) } else { None };
            DeclKind::Variable { ty, value, not_null }
        };
        self.expect(";")?;
        Ok(DeclStmt { name, kind, location })
    }

    fn type_name(&mut self) -> Result<VariableType> {
        let ty = self.bare_type_name()?;
        Ok(match self.cursor.eat("COLLATE") {
            true => VariableType::Collated(Box::new(ty), self.cursor.qualified_name()?),
            false => ty,
        })
    }

    fn bare_type_name(&mut self) -> Result<VariableType> {
        let start = self.cursor.next;
        if let Ok(name) = self.variable()
            && self.cursor.eat("%")
        {
            return match self.cursor.eat("ROWTYPE") {
                true => Ok(VariableType::RowOf(name)),
                false => self.expect("TYPE").map(|()| VariableType::Like(name)),
            };
        }
        self.cursor.next = start;
        let text = self.until(&["COLLATE", "DEFAULT", "NOT", ":=", "=", ","])?;
        Ok(if text.eq_ignore_ascii_case("record") {
            VariableType::Record
        } else {
            VariableType::Named(read_type(text))
        })
    }
}
