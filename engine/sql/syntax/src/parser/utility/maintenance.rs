//! PostgreSQL's statements of maintenance, and our own for backups.

use crate::ast::{BackupStmt, MaintenanceStmt, ObjectType};
use crate::parser::Parser;
use proto::{ChunkId, CommitSeq, Result, TableId};

impl Parser<'_> {
    /// `None` if no such statement begins here. Of their options, only `FULL` and what decides their locks is kept.
    pub(super) fn maintenance(&mut self) -> Result<Option<MaintenanceStmt>> {
        use ObjectType::{Database, Index, Schema, Table};
        let tag = ["CHECKPOINT", "VACUUM", "ANALYZE", "REINDEX", "CLUSTER"].into_iter().find(|tag| self.eat(tag));
        let Some(tag) = tag.or_else(|| self.eat("ANALYSE").then_some("ANALYZE")) else { return Ok(None) };
        let start = self.next;
        self.skip_parentheses()?;
        let [skip_locked, has_full] = ["SKIP_LOCKED", "FULL"].map(|option| {
            let mut pairs = self.tokens[start..self.next].windows(2);
            pairs.any(|pair| pair[0].is(option) && !pair[1].is_any(&["FALSE", "OFF", "0"]))
        });
        let is_full = (self.eat("FULL") || has_full) && tag == "VACUUM";
        let kinds = [("INDEX", Index), ("SCHEMA", Schema), ("DATABASE", Database), ("SYSTEM", Database)];
        let kind = if tag == "REINDEX" { self.choose(kinds).unwrap_or(Table) } else { Table };
        while self.eat_any(&["FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE", "TABLE", "CONCURRENTLY"]) {}
        if tag == "CLUSTER" && self.sees_at(1, "ON") {
            self.next += 2;
        }
        let mut objects = Vec::new();
        while (objects.is_empty() || self.eat(",")) && self.peek().is_name() {
            objects.push(self.object_name()?);
            self.skip_parentheses()?;
        }
        self.after("USING", Self::ident)?;
        if !self.is_at_end() {
            self.ignored(&format!("the rest of this {tag}"));
            self.next = self.tokens.len();
        }
        Ok(Some(MaintenanceStmt { tag, kind, objects, skip_locked, is_full }))
    }

    /// `None` if no such statement begins here.
    pub(super) fn backup(&mut self) -> Result<Option<BackupStmt>> {
        Ok(Some(match () {
            () if self.eat_any(&["BEGIN AS OF SYSTEM TIME", "BEGIN TRANSACTION AS OF SYSTEM TIME"]) => {
                BackupStmt::AsOf { begins: true, time: self.string()? }
            }
            () if self.eat("SET TRANSACTION AS OF SYSTEM TIME") => {
                BackupStmt::AsOf { begins: false, time: self.string()? }
            }
            () if self.eat("BACKUP CATALOG") => BackupStmt::Catalog,
            () if self.eat("BACKUP SERVERS") => BackupStmt::BackupServers,
            () if self.eat("BACKUP COMPLETE") => BackupStmt::Complete,
            () if self.eat("BACKUP UNCHANGED AFTER") => BackupStmt::Unchanged(CommitSeq(self.integer()?)),
            () if self.eat("BACKUP END") => BackupStmt::EndBackup(self.integer()?),
            () if self.eat("BACKUP CHUNK") => BackupStmt::Chunk {
                chunk: ChunkId(self.integer()?),
                table: TableId(self.expect("OF", Self::integer)?),
                after: CommitSeq(self.expect("AFTER", Self::integer)?),
            },
            () if self.eat("RESTORE CATALOG") => BackupStmt::BeginRestore,
            () if self.eat("RESTORE SEQUENCE") => BackupStmt::Sequence,
            () if self.eat("RESTORE SERVERS") => BackupStmt::RestoreServers,
            () if self.eat("RESTORE SEGMENTS FOR") => {
                BackupStmt::SegmentsFor { pid: self.integer()?, epoch: self.expect("EPOCH", Self::integer)? }
            }
            () if self.eat("RESTORE SEGMENTS") => BackupStmt::Segments,
            () if self.eat("RESTORE ROWS OF") => BackupStmt::Rows(TableId(self.integer()?)),
            () if self.eat("RESTORE STALE OF") => BackupStmt::Stale(TableId(self.integer()?)),
            () if self.eat("RESTORE TIER OF CHUNK") => BackupStmt::Tier(ChunkId(self.integer()?)),
            () if self.eat("RESTORE PART") => BackupStmt::Part,
            () if self.eat("RESTORE NOTES") => BackupStmt::Notes,
            () if self.eat("RESTORE INPUT") => BackupStmt::Input,
            () if self.eat("RESTORE CHUNKS BEGIN") => BackupStmt::BeginChunks,
            () if self.eat("RESTORE CHUNKS OF") => BackupStmt::ChunkRows(TableId(self.integer()?)),
            () if self.eat("RESTORE CHUNKS END") => BackupStmt::EndChunks,
            () if self.eat("RESTORE END") => BackupStmt::EndRestore,
            () => return Ok(None),
        }))
    }
}
