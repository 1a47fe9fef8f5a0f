//! ALTER TABLE, and the part of it that views and indexes have too.

use crate::ast::{
    AlterTableCmd, AlterTableStmt, ColumnChange, DdlStmt, DetachMode, ObjectType, PartitionCmd, QualifiedName,
    TriggerFiring,
};
use crate::parser::Parser;
use proto::{Error, Result};

const STORAGE_COMMANDS: &[&str] =
    &["SET LOGGED", "SET UNLOGGED", "SET WITHOUT CLUSTER", "SET WITHOUT OIDS", "SET ACCESS METHOD heap"];

impl Parser<'_> {
    /// What follows the name of the relation.
    pub(super) fn alter_relation(
        &mut self,
        kind: ObjectType,
        name: QualifiedName,
        only: bool,
        if_exists: bool,
    ) -> Result<DdlStmt> {
        if let Some((partition, command)) = self.partition_command(kind)? {
            return Ok(DdlStmt::Partition { parent: name, if_exists, partition, command });
        }
        let commands = match kind {
            ObjectType::Table | ObjectType::MaterializedView => self.list(Self::table_command)?,
            ObjectType::Index => return self.tune_index(name, if_exists),
            ObjectType::View if self.sees_any(&["SET (", "RESET (", "RENAME"]) => vec![self.table_command()?],
            _ => return self.stop(),
        };
        Ok(DdlStmt::AlterTable(AlterTableStmt { kind, name, only, if_exists, commands }))
    }

    fn partition_command(&mut self, kind: ObjectType) -> Result<Option<(QualifiedName, PartitionCmd)>> {
        Ok(Some(match kind {
            ObjectType::Index if self.eat("ATTACH PARTITION") => (self.object_name()?, PartitionCmd::AttachIndex),
            ObjectType::Table if self.eat("ATTACH PARTITION") => {
                (self.object_name()?, PartitionCmd::Attach(self.partition_bound()?))
            }
            ObjectType::Table if self.eat("DETACH PARTITION") => {
                let modes = [("CONCURRENTLY", DetachMode::Concurrently), ("FINALIZE", DetachMode::Finalize)];
                (self.object_name()?, PartitionCmd::Detach(self.choose(modes).unwrap_or(DetachMode::Plain)))
            }
            _ => return Ok(None),
        }))
    }

    fn table_command(&mut self) -> Result<AlterTableCmd> {
        use AlterTableCmd as Cmd;
        Ok(match () {
            () if !self.sees("SET")
                && let Some(change) = self.object_change()? =>
            {
                Cmd::Object(change)
            }
            () if self.eat("ADD") => self.addition()?,
            () if self.eat("ALTER CONSTRAINT") => {
                let (name, attributes) = (self.ident()?, self.constraint_attributes()?);
                if attributes.not_valid || attributes.no_inherit {
                    return Err(Error::unsupported("NOT VALID or NO INHERIT in ALTER CONSTRAINT").hint("Leave it out."));
                }
                Cmd::AlterConstraint { name, attributes }
            }
            () if self.eat("VALIDATE CONSTRAINT") => Cmd::ValidateConstraint(self.ident()?),
            () if self.eat("RENAME CONSTRAINT") => {
                Cmd::RenameConstraint { old: self.ident()?, new: self.expect("TO", Self::ident)? }
            }
            () if self.eat("DROP CONSTRAINT") => {
                Cmd::DropConstraint { if_exists: self.eat("IF EXISTS"), name: self.ident()?, cascade: self.cascade() }
            }
            () if self.eat_any(&["ALTER COLUMN", "ALTER"]) => {
                Cmd::AlterColumn { name: self.ident()?, change: self.column_change()? }
            }
            () if self.eat_any(&["RENAME COLUMN", "RENAME"]) => {
                Cmd::RenameColumn { old: self.ident()?, new: self.expect("TO", Self::ident)? }
            }
            () if self.eat_any(&["DROP COLUMN", "DROP"]) => {
                Cmd::DropColumn { if_exists: self.eat("IF EXISTS"), name: self.ident()?, cascade: self.cascade() }
            }
            () if let Some(firing) = self.choose(TriggerFiring::PHRASES) => {
                Cmd::EnableTrig { name: self.ident()?, firing }
            }
            () if self.eat("ENABLE ROW LEVEL SECURITY") => Cmd::EnableRowSecurity(true),
            () if self.eat("DISABLE ROW LEVEL SECURITY") => Cmd::EnableRowSecurity(false),
            () if self.eat("FORCE ROW LEVEL SECURITY") => Cmd::ForceRowSecurity(true),
            () if self.eat("NO FORCE ROW LEVEL SECURITY") => Cmd::ForceRowSecurity(false),
            () if self.eat_any(STORAGE_COMMANDS) => Cmd::Storage { index: None },
            () if self.eat("REPLICA IDENTITY") => Cmd::ReplicaIdentity(self.replica_identity()?),
            () if self.eat("CLUSTER ON") => Cmd::Storage { index: Some(self.ident()?) },
            () if self.eat("SET TABLESPACE") => Cmd::SetTablespace(self.ident()?),
            () if self.eat_any(&["INHERIT", "NO INHERIT"]) => Cmd::Inherit(self.object_name()?),
            () => Cmd::RelOptions {
                resets: self.one_of([("SET", false), ("RESET", true)])?,
                options: self.enclosed(Self::relation_option)?,
            },
        })
    }

    fn addition(&mut self) -> Result<AlterTableCmd> {
        if self.sees_table_constraint() {
            return self.table_constraint().map(AlterTableCmd::AddConstraint);
        }
        // As an extension, IF NOT EXISTS may come before COLUMN.
        let is_early = self.eat("IF NOT EXISTS");
        self.eat("COLUMN");
        Ok(AlterTableCmd::AddColumn {
            if_not_exists: self.eat("IF NOT EXISTS") || is_early,
            column: self.column_def()?,
        })
    }

    fn column_change(&mut self) -> Result<ColumnChange> {
        Ok(match () {
            () if self.eat("SET DEFAULT") => ColumnChange::SetDefault(self.expr()?),
            () if self.eat("DROP DEFAULT") => ColumnChange::DropDefault,
            () if self.eat("SET NOT NULL") => ColumnChange::SetNotNull,
            () if self.eat("DROP NOT NULL") => ColumnChange::DropNotNull,
            () if self.eat_any(&["TYPE", "SET DATA TYPE"]) => {
                let (type_name, collation) = (self.bare_type_name()?, self.after("COLLATE", Self::qualified_name)?);
                ColumnChange::SetType { type_name, collation, using: self.expr_after("USING")? }
            }
            () if self.eat("ADD GENERATED") => {
                ColumnChange::AddIdentity { always: self.generated_when().ok(), options: self.identity_options()? }
            }
            () if self.eat("DROP IDENTITY") => ColumnChange::DropIdentity { if_exists: self.eat("IF EXISTS") },
            () if self.eat("DROP EXPRESSION") => ColumnChange::DropExpression { if_exists: self.eat("IF EXISTS") },
            () if self.eat("SET STATISTICS") => self.integer::<i64>().map(|_| ColumnChange::Storage)?,
            () if self.eat_any(&["SET STORAGE", "SET COMPRESSION"]) => self.name().map(|_| ColumnChange::Storage)?,
            () if self.sees_at(1, "(") && self.eat_any(&["SET", "RESET"]) => {
                self.skip_parentheses().map(|()| ColumnChange::Storage)?
            }
            () => self.identity_change()?,
        })
    }

    fn identity_change(&mut self) -> Result<ColumnChange> {
        let (start, mut always, mut options) = (self.next, None, Vec::new());
        while self.sees("RESTART") || self.eat("SET") {
            if self.eat("GENERATED") {
                always = Some(self.generated_when()?);
            } else {
                options.push(self.sequence_setting()?);
            }
        }
        if self.next > start { Ok(ColumnChange::SetIdentity { always, options }) } else { self.stop() }
    }
}
