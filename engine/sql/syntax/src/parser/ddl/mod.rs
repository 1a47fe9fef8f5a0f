//! Definitions. This file chooses by the verb and the kind of object, and reads what all kinds share: DROP, COMMENT, and changes of
//! the name, the schema and the owner. Unless a function says otherwise, the words by which it was chosen have been read.

mod access;
mod alter_table;
mod constraint;
mod database;
mod derived;
mod publication;
mod routine;
mod table;
mod tuning;
mod types;
mod view;

use super::Parser;
use crate::ast::{
    AlterObjectStmt, CommentStmt, DdlStmt, DropStmt, ObjectChange, ObjectType, ObjectWithArgs, QualifiedName,
};
use proto::{Error, Result};

impl Parser<'_> {
    pub(super) fn ddl(&mut self) -> Result<DdlStmt> {
        match () {
            () if let Some(tuning) = self.tuning()? => Ok(tuning),
            () if self.eat("CREATE") => self.create(),
            () if self.eat("ALTER SYSTEM") => self.set_or_reset().map(DdlStmt::AlterSystem),
            () if self.eat("ALTER TRIGGER") => Ok(DdlStmt::RenameTrigger {
                old: self.ident()?,
                table: self.expect("ON", Self::object_name)?,
                new: self.expect("RENAME TO", Self::ident)?,
            }),
            () if self.eat("ALTER DEFAULT PRIVILEGES") => self.default_privileges(),
            () if self.eat("ALTER") => self.alter(),
            () if self.eat("DROP OWNED BY") => {
                Ok(DdlStmt::DropOwned { roles: self.list(Self::role_spec)?, cascade: self.cascade() })
            }
            () if self.eat("REASSIGN OWNED BY") => {
                let (roles, to) = (self.list(Self::role_spec)?, self.expect("TO", Self::role_spec)?);
                self.cascade();
                Ok(DdlStmt::ReassignOwned { roles, to })
            }
            () if self.eat("DROP") => self.drop_objects().map(DdlStmt::Drop),
            () if self.eat("TRUNCATE") => self.truncate().map(DdlStmt::Truncate),
            () if self.eat("GRANT") => self.grant(true).map(DdlStmt::Grant),
            () if self.eat("REVOKE") => self.grant(false).map(DdlStmt::Grant),
            () if self.eat("COMMENT") => self.comment().map(DdlStmt::Comment),
            () if self.eat("SECURITY LABEL") => self.security_label(),
            () if self.eat("REFRESH MATERIALIZED VIEW") => Ok(DdlStmt::RefreshMatView {
                concurrently: self.eat("CONCURRENTLY"),
                name: self.object_name()?,
                with_data: self.with_data(),
            }),
            () => self.stop(),
        }
    }

    fn create(&mut self) -> Result<DdlStmt> {
        let or_replace = self.eat("OR REPLACE");
        let temporary = self.persistence()?;
        match () {
            () if temporary && self.sees_any(&["FUNCTION", "PROCEDURE"]) => {
                Err(Error::unsupported("CREATE TEMPORARY FUNCTION").hint("Create the function in the schema pg_temp."))
            }
            () if temporary && !self.sees_any(&["TABLE", "VIEW", "RECURSIVE", "SEQUENCE"]) => self.stop(),
            () if self.sees_any(&["VIEW", "MATERIALIZED", "RECURSIVE"]) => self.create_view(or_replace, temporary),
            () if self.eat("FUNCTION") => self.create_routine(or_replace, false),
            () if self.eat("PROCEDURE") => self.create_routine(or_replace, true),
            () if self.eat("AGGREGATE") => self.create_aggregate(or_replace),
            () if self.eat("TRIGGER") => self.create_trigger(or_replace, false).map(DdlStmt::CreateTrig),
            () if self.sees_any(&["TRUSTED", "PROCEDURAL", "LANGUAGE"]) => self.create_language(or_replace),
            () if or_replace => self.stop(),
            () if self.eat("TABLE") => self.create_table(temporary).map(DdlStmt::CreateTable),
            () if self.eat("SCHEMA") => self.create_schema(),
            () if self.eat("POLICY") => self.create_policy(),
            () if self.eat("CONSTRAINT TRIGGER") => self.create_trigger(false, true).map(DdlStmt::CreateTrig),
            () if self.eat("INDEX") => self.create_index(false).map(DdlStmt::Index),
            () if self.eat("UNIQUE INDEX") => self.create_index(true).map(DdlStmt::Index),
            () if self.eat("SEQUENCE") => Ok(DdlStmt::CreateSeq {
                temporary,
                if_not_exists: self.eat("IF NOT EXISTS"),
                name: self.object_name()?,
                options: self.sequence_options()?,
            }),
            () if self.eat("TYPE") => self.create_type(),
            () if self.eat("OPERATOR") => self.create_operator(),
            () if self.eat("CAST") => self.create_cast(),
            () if self.eat("DOMAIN") => self.create_domain(),
            () if self.eat("DATABASE") => self.create_database(),
            () if self.eat("EXTENSION") => self.create_extension(),
            () if self.eat("PUBLICATION") => self.create_publication(),
            () if self.eat("USER") => self.create_role(true),
            () if self.eat_any(&["ROLE", "GROUP"]) => self.create_role(false),
            () => self.stop(),
        }
    }

    /// Reads the words before the kind of a new object, and returns whether it is temporary. Everything else is logged.
    fn persistence(&mut self) -> Result<bool> {
        let has_scope = self.eat_any(&["LOCAL", "GLOBAL"]);
        let temporary = self.eat_any(&["TEMP", "TEMPORARY"]);
        if has_scope && !temporary {
            return self.stop();
        }
        self.refuse_clause(&["SQL SECURITY"], "Create the view WITH (security_invoker).")?;
        self.next += usize::from(self.sees_any(&["UNLOGGED TABLE", "UNLOGGED SEQUENCE"]));
        Ok(temporary)
    }

    fn alter(&mut self) -> Result<DdlStmt> {
        use ObjectType::{Cast, Column, Constraint, Tablespace, Trigger};
        if self.sees("GROUP") && self.peek_at(2).is_any(&["ADD", "DROP"]) {
            return self.expect("GROUP", Self::alter_group);
        }
        let kind = match self.object_type(&[Cast, Column, Constraint, Tablespace, Trigger])? {
            ObjectType::Role => return self.alter_role(),
            ObjectType::Policy => return self.alter_policy(),
            kind => kind,
        };
        let if_exists = !kind.is_routine()
            && !matches!(kind, ObjectType::Database | ObjectType::Extension | ObjectType::Publication)
            && self.eat("IF EXISTS");
        let only = kind == ObjectType::Table && self.eat("ONLY");
        let object = self.object(kind)?;
        self.next += usize::from(kind == ObjectType::Table && !only && self.sees("*"));
        let may_change = match kind {
            // The other changes of a table may stand in a list of commands.
            ObjectType::Table | ObjectType::Extension => self.sees("SET SCHEMA"),
            ObjectType::Database => self.sees("OWNER"),
            ObjectType::Schema | ObjectType::Publication => !self.sees("SET"),
            ObjectType::Operator => !self.sees("RENAME"),
            _ => true,
        };
        if may_change && let Some(change) = self.object_change()? {
            return Ok(DdlStmt::AlterObject(AlterObjectStmt { kind, object, if_exists, change }));
        }
        match kind {
            ObjectType::Table | ObjectType::View | ObjectType::MaterializedView | ObjectType::Index => {
                self.alter_relation(kind, object.name, only, if_exists)
            }
            ObjectType::Sequence => self.alter_sequence(object.name, if_exists),
            ObjectType::Publication => self.alter_publication(object.name.last().clone()),
            ObjectType::Type if !if_exists => self.alter_type(object.name),
            ObjectType::Domain if !if_exists => {
                Ok(DdlStmt::AlterDomain { name: object.name, change: self.domain_change()? })
            }
            ObjectType::Database => {
                Ok(DdlStmt::AlterDatabaseSet { name: object.name.last().clone(), change: self.set_or_reset()? })
            }
            ObjectType::Function | ObjectType::Procedure | ObjectType::Routine => self.alter_routine(object),
            ObjectType::Operator if !if_exists => self.alter_operator(object),
            _ => self.stop(),
        }
    }

    fn object_change(&mut self) -> Result<Option<ObjectChange>> {
        Ok(Some(match () {
            () if self.eat_any(&["RENAME TO", "RENAME AS"]) => ObjectChange::Rename(self.object_name()?),
            () if self.eat("SET SCHEMA") => ObjectChange::SetSchema(self.schema_name()?),
            () if self.eat("OWNER TO") => ObjectChange::SetOwner(self.ident()?),
            () => return Ok(None),
        }))
    }

    fn drop_objects(&mut self) -> Result<DropStmt> {
        let kind = self.object_type(&[ObjectType::Column, ObjectType::Constraint])?;
        let (concurrently, if_exists) = (kind == ObjectType::Index && self.eat("CONCURRENTLY"), self.eat("IF EXISTS"));
        let (objects, mut table) = match kind {
            ObjectType::Trigger | ObjectType::Policy => {
                (vec![self.object(kind)?], Some(self.expect("ON", Self::object_name)?))
            }
            _ => (self.list(|parser| parser.object(kind))?, None),
        };
        let mut cascade = kind != ObjectType::Role && self.cascade();
        if kind == ObjectType::Database {
            cascade = self.eat_any(&["WITH ( FORCE )", "( FORCE )"]);
        }
        if kind == ObjectType::Index {
            table = self.after("ON", Self::object_name)?;
        }
        Ok(DropStmt { kind, objects, table, if_exists, concurrently, cascade })
    }

    fn comment(&mut self) -> Result<CommentStmt> {
        let if_exists = self.eat("IF EXISTS");
        self.require("ON")?;
        let kind = self.object_type(&[ObjectType::Tablespace])?;
        let is_of_domain =
            kind == ObjectType::Constraint && self.sees_at(2, "DOMAIN") && !self.peek_at(3).is_any(&["IS", "."]);
        let (object, table) = match kind {
            ObjectType::Column => {
                let mut table = self.column_name()?;
                let name = QualifiedName(table.0.split_off(table.0.len() - 1));
                (ObjectWithArgs { name, args: None }, (!table.0.is_empty()).then_some(table))
            }
            ObjectType::Trigger | ObjectType::Constraint | ObjectType::Policy => (
                self.object(kind)?,
                Some(self.expect(if is_of_domain { "ON DOMAIN" } else { "ON" }, Self::object_name)?),
            ),
            _ => (self.object(kind)?, None),
        };
        Ok(CommentStmt { is_of_domain, kind, object, table, if_exists, text: self.comment_text()? })
    }

    fn comment_text(&mut self) -> Result<Option<String>> {
        if self.eat("IS NULL") { Ok(None) } else { self.expect("IS", Self::text).map(Some) }
    }

    fn security_label(&mut self) -> Result<DdlStmt> {
        let provider = self.after("FOR", Self::name)?;
        if !self.eat("ON VIEW") && !self.eat("ON SCHEMA") {
            self.require("ON TABLE")?;
        }
        Ok(DdlStmt::SecLabel { provider, relation: self.object_name()?, label: self.expect("IS", Self::string)? })
    }

    fn object_type(&mut self, except: &[ObjectType]) -> Result<ObjectType> {
        if self.eat_any(&["USER", "GROUP"]) {
            return Ok(ObjectType::Role);
        }
        let found = ObjectType::PHRASES.into_iter().find(|(phrase, kind)| !except.contains(kind) && self.eat(phrase));
        found.map_or_else(|| self.stop(), |(_, kind)| Ok(kind))
    }

    fn object(&mut self, kind: ObjectType) -> Result<ObjectWithArgs> {
        let name = match kind {
            ObjectType::Operator => return self.operator_signature(),
            ObjectType::Cast => return self.cast_types(),
            ObjectType::Publication | ObjectType::Database => QualifiedName(vec![self.ident()?]),
            ObjectType::Schema => QualifiedName(vec![self.schema_name()?]),
            _ => self.object_name()?,
        };
        let args = match kind {
            ObjectType::Aggregate => Some(self.aggregate_parameters()?.0),
            _ => (kind.is_routine() && self.sees("(")).then(|| self.routine_parameters()).transpose()?,
        };
        Ok(ObjectWithArgs { name, args })
    }

    /// The name of a column, after that of its table.
    fn column_name(&mut self) -> Result<QualifiedName> {
        self.qualified_name().inspect(|name| self.note_database(&name.0[..name.0.len() - 1]))
    }
}
