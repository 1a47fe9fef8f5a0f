//! CREATE and ALTER PUBLICATION, and REPLICA IDENTITY.

use crate::ast::{
    AlterPublicationAction, CreatePublicationStmt, DdlStmt, DefElem, Ident, PublicationAlteration, PublicationObjSpec,
    PublicationTable, ReplicaIdentityStmt,
};
use crate::diagnosis::syntax_error;
use crate::parser::Parser;
use proto::Result;

impl Parser<'_> {
    pub(super) fn create_publication(&mut self) -> Result<DdlStmt> {
        let (name, all_tables) = (self.ident()?, self.eat("FOR ALL TABLES"));
        let objects = if !all_tables && self.eat("FOR") { self.published_objects()? } else { Vec::new() };
        let options = self.after("WITH", Self::publication_options)?.unwrap_or_default();
        Ok(DdlStmt::CreatePublication(CreatePublicationStmt { name, all_tables, objects, options }))
    }

    pub(super) fn alter_publication(&mut self, name: Ident) -> Result<DdlStmt> {
        let change = match self.one_of(AlterPublicationAction::PHRASES)? {
            AlterPublicationAction::Set if self.sees("(") => {
                PublicationAlteration::Options(self.publication_options()?)
            }
            action => PublicationAlteration::Objects(action, self.published_objects()?),
        };
        Ok(DdlStmt::AlterPublication { name, change })
    }

    pub(super) fn replica_identity(&mut self) -> Result<ReplicaIdentityStmt> {
        use ReplicaIdentityStmt as Identity;
        match self.choose([("DEFAULT", Identity::Default), ("FULL", Identity::Full), ("NOTHING", Identity::Nothing)]) {
            Some(identity) => Ok(identity),
            None => self.expect("USING INDEX", Self::ident).map(Identity::Index),
        }
    }

    fn publication_options(&mut self) -> Result<Vec<DefElem>> {
        self.enclosed(Self::relation_option)
    }

    /// An object without keywords is of the same kind as the one before it.
    fn published_objects(&mut self) -> Result<Vec<PublicationObjSpec>> {
        let mut is_table = None;
        self.list(|parser| {
            is_table = parser.choose([("TABLE", true), ("TABLES IN SCHEMA", false)]).or(is_table);
            match is_table {
                Some(true) => parser.published_table().map(PublicationObjSpec::Table),
                Some(false) => parser.published_schema().map(PublicationObjSpec::Schema),
                None if parser.sees("ALL") || !parser.peek().is_name() => parser.stop(),
                None => Err(parser.location().mark(syntax_error("invalid publication object list"))),
            }
        })
    }

    fn published_table(&mut self) -> Result<PublicationTable> {
        Ok(PublicationTable {
            name: self.table_with_descendants()?.name,
            columns: self.enclosed_if_any(Self::ident)?,
            filter: self.after("WHERE", |parser| parser.parenthesized(Self::expr))?.map(Box::new),
        })
    }

    fn published_schema(&mut self) -> Result<Option<Ident>> {
        if self.eat("CURRENT_SCHEMA") {
            return Ok(None);
        }
        let name = self.ident()?;
        let mistake = self.choose([
            ("(", "column specification not allowed for schema"),
            ("WHERE", "WHERE clause not allowed for schema"),
            (".", "invalid schema name"),
        ]);
        match mistake {
            Some(text) => Err(name.location.mark(syntax_error(text))),
            None => Ok(Some(name)),
        }
    }
}
