//! Databases, schemas and extensions.

use crate::ast::{CreateExtensionStmt, CreateSchemaStmt, DdlStmt, DefElem};
use crate::parser::Parser;
use proto::Result;

impl Parser<'_> {
    pub(super) fn create_database(&mut self) -> Result<DdlStmt> {
        let (if_not_exists, name) = (self.eat("IF NOT EXISTS"), self.unqualified_name()?);
        self.eat("WITH");
        let mut options = Vec::new();
        while !self.is_at_end() {
            let location = self.location();
            let name = if self.eat("CONNECTION LIMIT") { "connection_limit".to_owned() } else { self.name()? };
            self.eat("=");
            let value = if self.eat("DEFAULT") { None } else { Some(self.option_value()?) };
            options.push(DefElem { name, value, location });
        }
        Ok(DdlStmt::Createdb { name, if_not_exists, options })
    }

    pub(super) fn create_schema(&mut self) -> Result<DdlStmt> {
        let if_not_exists = self.eat("IF NOT EXISTS");
        let (name, owner) = match self.after("AUTHORIZATION", Self::ident)? {
            Some(owner) => (owner.clone(), Some(owner)),
            None => (self.schema_name()?, self.after("AUTHORIZATION", Self::ident)?),
        };
        self.refuse_clause(&["CLONE"], "Copy each table with CREATE TABLE … AS.")?;
        let mut elements = Vec::new();
        while self.sees_schema_element() {
            let element = self.nested(Self::ddl)?;
            match &element {
                DdlStmt::CreateTable(table) if table.query.is_none() => {}
                DdlStmt::View(view) if !view.materialized => {}
                DdlStmt::CreateSeq { .. } | DdlStmt::Index(_) | DdlStmt::CreateTrig(_) | DdlStmt::Grant(_) => {}
                _ => return self.stop(),
            }
            elements.push(element);
        }
        Ok(DdlStmt::CreateSchema(CreateSchemaStmt { name, owner, if_not_exists, elements }))
    }

    pub(super) fn sees_schema_element(&self) -> bool {
        self.sees_any(&["CREATE", "GRANT"])
    }

    pub(super) fn create_extension(&mut self) -> Result<DdlStmt> {
        let (if_not_exists, name) = (self.eat("IF NOT EXISTS"), self.ident()?);
        let (mut schema, mut version, mut cascade) = (None, None, false);
        self.eat("WITH");
        loop {
            match () {
                () if schema.is_none() && self.eat("SCHEMA") => schema = Some(self.ident()?),
                () if version.is_none() && self.eat("VERSION") => version = Some(self.ident()?),
                () if !cascade && self.eat("CASCADE") => cascade = true,
                () => {
                    return Ok(DdlStmt::CreateExtension(CreateExtensionStmt {
                        name,
                        if_not_exists,
                        schema,
                        version,
                        cascade,
                    }));
                }
            }
        }
    }

    /// `[TRUSTED] [PROCEDURAL] LANGUAGE name`. As in PostgreSQL, a language without a handler is an extension.
    pub(super) fn create_language(&mut self, if_not_exists: bool) -> Result<DdlStmt> {
        self.eat("TRUSTED");
        self.eat("PROCEDURAL");
        let name = self.expect("LANGUAGE", Self::ident)?;
        Ok(DdlStmt::CreateExtension(CreateExtensionStmt {
            name,
            if_not_exists,
            schema: None,
            version: None,
            cascade: false,
        }))
    }
}
