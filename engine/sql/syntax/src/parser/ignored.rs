//! The clauses of other databases that definitions and utility statements accept, and skip with a warning. Earlier releases
//! accepted them, so they must keep working. The lists are not meant to grow.
//!
//! A clause that narrows or redirects a statement is never skipped, because the statement would then change more than it says.

use super::Parser;
use proto::Result;

/// What follows the phrase that begins a clause.
#[derive(Clone, Copy)]
pub(super) enum Argument {
    None,
    /// A dotted name, a string or a number, perhaps after `=`.
    Value,
    /// A value, perhaps with a list after it.
    Call,
    /// Anything in parentheses.
    List,
    Expression,
}

pub(super) type Clauses = &'static [(Argument, &'static [&'static str])];

pub(super) const AFTER_CREATE: Clauses = &[
    (Argument::None, &["OR ALTER", "MULTISET", "SET", "TRANSIENT", "VOLATILE", "SECURE", "SQL SECURITY DEFINER"]),
    (Argument::Value, &["ALGORITHM", "DEFINER"]),
];
pub(super) const ON_CLUSTER: Clauses = &[(Argument::Value, &["ON CLUSTER"])];
/// MySQL's ENCRYPTION, PASSWORD, CONNECTION and UNION are missing, because they promise protection or rows from elsewhere.
pub(super) const OF_TABLE: Clauses = &[
    (Argument::None, &["WITHOUT ROWID", "STRICT", "BACKUP YES", "BACKUP NO", "START TRANSACTION"]),
    (Argument::Expression, &["ORDER BY", "DISTKEY", "SORTKEY"]),
    (Argument::List, &["TBLPROPERTIES"]),
    (Argument::Call, &["ENGINE"]),
    (Argument::Value, &["COMMENT", "DISTSTYLE", "STORED AS", "TABLESPACE", "STORAGE", "COMPRESSION"]),
    (Argument::Value, &["CHARSET", "CHARACTER SET", "COLLATE", "DEFAULT CHARSET", "DEFAULT CHARACTER SET"]),
    (Argument::Value, &["DEFAULT COLLATE", "DATA DIRECTORY", "INDEX DIRECTORY", "KEY_BLOCK_SIZE", "ROW_FORMAT"]),
    (Argument::Value, &["PACK_KEYS", "STATS_AUTO_RECALC", "STATS_PERSISTENT", "STATS_SAMPLE_PAGES", "CHECKSUM"]),
    (Argument::Value, &["DELAY_KEY_WRITE", "MAX_ROWS", "MIN_ROWS", "AUTOEXTEND_SIZE", "AVG_ROW_LENGTH"]),
    (Argument::Value, &["ENGINE_ATTRIBUTE", "SECONDARY_ENGINE_ATTRIBUTE", "INSERT_METHOD", "AUTO_INCREMENT"]),
    (Argument::Value, &["ROW FORMAT SERDE", "FIELDS TERMINATED BY", "ESCAPED BY", "LINES TERMINATED BY"]),
    (Argument::Value, &["COLLECTION ITEMS TERMINATED BY", "MAP KEYS TERMINATED BY", "NULL DEFINED AS"]),
    (Argument::None, &["ROW FORMAT DELIMITED", "ROW FORMAT"]),
];
pub(super) const AFTER_TABLE_AS: Clauses = &[(Argument::None, &["AND STATISTICS", "AND NO STATISTICS"])];
pub(super) const AFTER_COLUMN: Clauses =
    &[(Argument::None, &["AUTO_INCREMENT", "AUTOINCREMENT", "ASC", "DESC", "ON UPDATE", "SRID", "IDENTITY"])];
pub(super) const AFTER_ALTER_TABLE: Clauses = &[(Argument::Value, &["LOCATION", "SET LOCATION"])];
pub(super) const OF_INDEX: Clauses = &[(Argument::Value, &["USING", "COMMENT", "ALGORITHM", "LOCK"])];
pub(super) const OF_VIEW: Clauses = &[(Argument::None, &["COPY GRANTS"]), (Argument::Expression, &["CLUSTER BY"])];
pub(super) const OF_SCHEMA: Clauses =
    &[(Argument::Value, &["DEFAULT COLLATE"]), (Argument::List, &["WITH", "OPTIONS"])];
pub(super) const AFTER_DROP: Clauses = &[(Argument::None, &["PURGE"])];

impl Parser<'_> {
    /// Reads the phrase if it comes next, and warns that it is ignored.
    pub(super) fn skip_ignored(&mut self, phrase: &str) -> bool {
        let is_next = self.eat(phrase);
        if is_next {
            self.ignored(phrase);
        }
        is_next
    }

    /// Fails with PostgreSQL's syntax error if one of the phrases comes next, and adds the way round.
    pub(super) fn refuse_clause(&self, phrases: &[&str], hint: &str) -> Result<()> {
        if self.sees_any(phrases) { self.stop().map_err(|error| error.hint(hint)) } else { Ok(()) }
    }

    pub(super) fn refuse_partition_list(&self) -> Result<()> {
        let hint = "Name the partition in the place of its table, or choose the rows with WHERE.";
        self.refuse_clause(&["PARTITION (", "SUBPARTITION ("], hint)
    }

    /// Skips any number of the clauses, in any order.
    pub(super) fn skip_clauses(&mut self, clauses: Clauses) -> Result<()> {
        while self.skip_clause(clauses)? {}
        Ok(())
    }

    /// Skips one of the clauses, and returns whether there was one.
    pub(super) fn skip_clause(&mut self, clauses: Clauses) -> Result<bool> {
        let found = clauses.iter().find(|(_, phrases)| phrases.iter().any(|phrase| self.skip_ignored(phrase)));
        let Some((argument, _)) = found else { return Ok(false) };
        match argument {
            Argument::None => {}
            Argument::Value => self.skip_value()?,
            Argument::Call => self.skip_value().and_then(|()| self.skip_parentheses())?,
            Argument::List if self.sees("(") => self.skip_parentheses()?,
            Argument::List => return self.stop(),
            Argument::Expression if self.eat("( )") => {}
            Argument::Expression => drop(self.expr()?),
        }
        Ok(true)
    }

    fn skip_value(&mut self) -> Result<()> {
        self.eat("=");
        if self.sees_number() { self.signed_number().map(drop) } else { self.qualified_name().map(drop) }
    }
}
