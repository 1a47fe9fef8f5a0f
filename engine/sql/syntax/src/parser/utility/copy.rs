//! COPY, with both spellings of its options.

use crate::ast::{CopySource, CopyStmt, CopyTarget, CopyValue, DefElem};
use crate::parser::Parser;
use proto::Result;

impl Parser<'_> {
    pub(super) fn copy(&mut self) -> Result<CopyStmt> {
        let source = match self.sees("(") {
            true => CopySource::Query(self.parenthesized(Self::preparable)?),
            false => CopySource::Table { name: self.object_name()?, columns: self.enclosed_if_any(Self::ident)? },
        };
        let is_from = matches!(source, CopySource::Table { .. }) && self.eat("FROM");
        if !is_from {
            self.require("TO")?;
        }
        let target = match () {
            () if self.eat_any(&["STDIN", "STDOUT"]) => CopyTarget::Client,
            () if self.eat("PROGRAM") => CopyTarget::Program(self.text()?),
            () => CopyTarget::File(self.text()?),
        };
        // As an extension, the two spellings may be mixed.
        let mut options = Vec::new();
        while !self.is_at_end() && !self.sees("WHERE") {
            if self.sees("(") {
                options.extend(self.enclosed(Self::copy_option)?);
            } else if !self.eat("WITH") {
                options.push(self.old_copy_option()?);
            }
        }
        Ok(CopyStmt { source, is_from, target, options, condition: self.expr_after("WHERE")? })
    }

    fn copy_option(&mut self) -> Result<DefElem<CopyValue>> {
        let (location, name) = (self.location(), self.name()?.to_ascii_lowercase());
        let value = match () {
            () if self.sees_any(&[",", ")"]) => CopyValue::None,
            () if self.eat("*") => CopyValue::All,
            () if self.sees("(") => CopyValue::Columns(self.enclosed(Self::ident)?),
            () if self.sees_number() => CopyValue::Text(self.signed_number()?),
            () => CopyValue::Text(self.text()?),
        };
        Ok(DefElem { name, value, location })
    }

    /// The spelling from before PostgreSQL 9.0.
    fn old_copy_option(&mut self) -> Result<DefElem<CopyValue>> {
        let location = self.location();
        let forced =
            [("FORCE QUOTE", "force_quote"), ("FORCE NOT NULL", "force_not_null"), ("FORCE NULL", "force_null")];
        // These words are an extension.
        self.eat_any(&["FORMAT AS", "FORMAT"]);
        let (name, value) = match () {
            () if self.sees_any(&["BINARY", "CSV"]) => ("format".to_owned(), CopyValue::Text(self.name()?)),
            () if self.sees_any(&["HEADER", "FREEZE"]) => (self.name()?, CopyValue::None),
            () if self.sees_any(&["DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING"]) => {
                let name = self.name()?;
                self.eat("AS");
                (name, CopyValue::Text(self.text()?))
            }
            () if self.eat_any(&["USING DELIMITERS", "DELIMITERS"]) => {
                ("delimiter".to_owned(), CopyValue::Text(self.text()?))
            }
            () if self.eat("FORCE QUOTE *") => ("force_quote".to_owned(), CopyValue::All),
            () => (self.one_of(forced)?.to_owned(), CopyValue::Columns(self.list(Self::ident)?)),
        };
        Ok(DefElem { name, value, location })
    }
}
