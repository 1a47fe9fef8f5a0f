//! Statements that change only the speed or the storage of PostgreSQL. They are read in full, so that a mistake is still an error.

use crate::ast::{DdlStmt, ObjectType, QualifiedName, TuningStmt};
use crate::parser::Parser;
use proto::Result;

const STATISTICS: &str = "The planner uses the statistics of segments.";
const BUILT_IN: &str = "Extensions and collations are built in, and are upgraded with the server.";

/// No such objects can exist, so IF EXISTS leaves nothing to do.
const DROPS: [&str; 4] = ["DROP RULE", "DROP EVENT TRIGGER", "DROP FOREIGN TABLE", "DROP SUBSCRIPTION"];

impl Parser<'_> {
    /// It begins at the verb. `None`: it is another statement.
    pub(super) fn tuning(&mut self) -> Result<Option<DdlStmt>> {
        let (tag, reason, object) = match () {
            () if self.eat("CREATE STATISTICS") => {
                ("CREATE STATISTICS", STATISTICS, Some((ObjectType::Table, self.statistics()?)))
            }
            () if self.eat_any(&["ALTER STATISTICS IF EXISTS", "ALTER STATISTICS"]) => {
                self.object_name()?;
                if self.object_change()?.is_none() {
                    self.expect("SET STATISTICS", Self::signed_number)?;
                }
                ("ALTER STATISTICS", STATISTICS, None)
            }
            () if self.eat_any(&["DROP STATISTICS IF EXISTS", "DROP STATISTICS"]) => {
                self.list(Self::object_name)?;
                self.cascade();
                ("DROP STATISTICS", STATISTICS, None)
            }
            () if self.eat("COMMENT ON STATISTICS") => {
                self.object_name()?;
                self.comment_text()?;
                ("COMMENT", STATISTICS, None)
            }
            () if let Some(name) = self.name_between("ALTER EXTENSION", "UPDATE")? => {
                self.after("TO", Self::ident)?;
                ("ALTER EXTENSION", BUILT_IN, Some((ObjectType::Extension, name)))
            }
            () if let Some(name) = self.name_between("ALTER DATABASE", "REFRESH COLLATION VERSION")? => {
                ("ALTER DATABASE", BUILT_IN, Some((ObjectType::Database, name)))
            }
            () if self.name_between("ALTER COLLATION", "REFRESH VERSION")?.is_some() => {
                ("ALTER COLLATION", BUILT_IN, None)
            }
            () if let Some(tag) = DROPS.into_iter().find(|tag| self.eat(&format!("{tag} IF EXISTS"))) => {
                match tag {
                    "DROP RULE" => self.ident().and_then(|_| self.expect("ON", Self::object_name)).map(drop)?,
                    _ => self.list(Self::object_name).map(drop)?,
                }
                self.cascade();
                (tag, "There are no objects of this kind.", None)
            }
            () => return Ok(None),
        };
        Ok(Some(DdlStmt::Tuning(TuningStmt { tag, reason, object, if_exists: false })))
    }

    /// It reads nothing unless both phrases are there.
    fn name_between(&mut self, before: &str, after: &str) -> Result<Option<QualifiedName>> {
        let start = self.next;
        let name = self.after(before, Self::qualified_name)?.filter(|_| self.eat(after));
        if name.is_none() {
            self.next = start;
        }
        Ok(name)
    }

    /// Returns the table.
    fn statistics(&mut self) -> Result<QualifiedName> {
        if self.eat("IF NOT EXISTS") || !self.sees_any(&["(", "ON"]) {
            self.object_name()?;
        }
        self.enclosed_if_any(Self::ident)?;
        self.expect("ON", |parser| parser.list(Self::expr))?;
        self.expect("FROM", Self::object_name)
    }

    /// What follows the name of the index.
    pub(super) fn tune_index(&mut self, name: QualifiedName, if_exists: bool) -> Result<DdlStmt> {
        self.list(|parser| match () {
            () if parser.eat("SET TABLESPACE") => parser.require("pg_default"),
            () if parser.eat_any(&["SET", "RESET"]) => parser.enclosed(Self::relation_option).map(drop),
            () if parser.eat_any(&["ALTER COLUMN", "ALTER"]) => {
                parser.option_value()?;
                parser.expect("SET STATISTICS", Self::signed_number).map(drop)
            }
            () => parser.stop(),
        })?;
        let (reason, object) = ("An index has no settings.", Some((ObjectType::Index, name)));
        Ok(DdlStmt::Tuning(TuningStmt { tag: "ALTER INDEX", reason, object, if_exists }))
    }
}
