//! The statements of an interleaving, and their SQL. Every table has the same two integer columns, the key `k` and the value `v`.

use super::family::Kind;
use std::fmt::{self, Display, Formatter};

/// The first chunk of the hypertable, and the first partition, have the keys below this one.
pub const KEY_BOUNDARY: i64 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    Plain,
    Keyless,
    /// On PostgreSQL it is a plain table.
    Hyper,
    Parted,
    Parent,
    /// This table and the next two refer to `Parent`.
    Child,
    Cascading,
    Deferring,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Constraint {
    Unique,
    Check,
    Reference,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TableLock {
    RowExclusive,
    Share,
    Exclusive,
    AccessExclusive,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowLock {
    pub strength: Strength,
    pub is_nowait: bool,
    pub is_nested: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Row {
    pub k: i64,
    pub v: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filter {
    All,
    Key(i64),
    From(i64),
    Odd,
    /// The first row that nobody has locked, as a worker takes it from a queue.
    FirstFree,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnConflict {
    Nothing,
    Overwrite,
    Add,
    AddIfOdd,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Insert(Vec<Row>, Option<OnConflict>),
    /// Inserts this value under the highest key plus one.
    Append(i64),
    CopyFrom(Table, Filter),
    Add(Filter, i64),
    /// Sets values to the sum of those of a table.
    SetToSum(Filter, Table),
    ChangeKey {
        from: i64,
        to: i64,
    },
    Delete(Filter),
    /// Adds to an odd value, deletes a row with an even one, or inserts.
    Merge(Row),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    pub table: Table,
    pub action: Action,
    pub returns_rows: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    Begin(Level),
    Commit,
    Rollback,
    Savepoint,
    RollbackTo,
    Release,
    Lock(Table, TableLock),
    Select(Table, Filter, Option<RowLock>),
    Write(Write),
    /// The first write is a part of the second.
    With(Write, Write),
    /// Inserts what a `DELETE` returns.
    Move {
        from: Table,
        filter: Filter,
        to: Table,
    },
    Truncate(Table),
    /// Drops the table and creates it again.
    Replace(Table),
    AddConstraint(Table, Constraint),
    DropConstraint(Table, Constraint),
    /// A line of a family. It changes no row of the tables above.
    Other(Kind, String),
}

impl Table {
    /// The constraint that it is created with.
    pub fn constraint(self) -> Option<Constraint> {
        match self {
            Table::Plain | Table::Hyper | Table::Parted | Table::Parent => Some(Constraint::Unique),
            Table::Child | Table::Cascading | Table::Deferring => Some(Constraint::Reference),
            Table::Keyless => None,
        }
    }

    pub fn has_key(self) -> bool {
        self.constraint() == Some(Constraint::Unique)
    }

    pub fn definition(self) -> String {
        let constraint = match self {
            Table::Plain | Table::Hyper | Table::Parted | Table::Parent => "PRIMARY KEY",
            Table::Keyless => "NOT NULL",
            Table::Child => "REFERENCES parent",
            Table::Cascading => "REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE",
            Table::Deferring => "REFERENCES parent DEFERRABLE INITIALLY DEFERRED",
        };
        let create = format!("CREATE TABLE {self} (k int {constraint}, v int)");
        match self {
            Table::Hyper => {
                format!("{create}; SELECT create_hypertable('hyper', 'k', chunk_time_interval => {KEY_BOUNDARY})")
            }
            Table::Parted => format!(
                "{create} PARTITION BY RANGE (k); \
                 CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO ({KEY_BOUNDARY}); \
                 CREATE TABLE high PARTITION OF parted FOR VALUES FROM ({KEY_BOUNDARY}) TO (100)"
            ),
            _ => create,
        }
    }
}

impl Filter {
    fn clause(self, table: Table) -> String {
        match self {
            Filter::All => String::new(),
            Filter::Key(k) => format!(" WHERE k = {k}"),
            Filter::From(k) => format!(" WHERE k >= {k}"),
            Filter::Odd => " WHERE v % 2 = 1".to_owned(),
            Filter::FirstFree => {
                format!(" WHERE k = (SELECT k FROM {table} ORDER BY k LIMIT 1 FOR UPDATE SKIP LOCKED)")
            }
        }
    }
}

impl Write {
    pub fn new(table: Table, action: Action) -> Write {
        Write { table, action, returns_rows: false }
    }

    /// What selects the rows that it changes. `None` for an `INSERT`.
    pub fn filter(&self) -> Option<Filter> {
        match self.action {
            Action::Add(filter, _) | Action::SetToSum(filter, _) | Action::Delete(filter) => Some(filter),
            Action::ChangeKey { from: k, .. } | Action::Merge(Row { k, .. }) => Some(Filter::Key(k)),
            Action::Insert(..) | Action::Append(_) | Action::CopyFrom(..) => None,
        }
    }

    /// The table that its query or subquery reads.
    pub fn source(&self) -> Option<Table> {
        match self.action {
            Action::CopyFrom(table, _) | Action::SetToSum(_, table) => Some(table),
            Action::Append(_) => Some(self.table),
            _ => None,
        }
    }
}

impl Statement {
    /// The last of them gives the statement's result.
    pub fn writes(&self) -> Vec<Write> {
        match self {
            Statement::Write(write) => vec![write.clone()],
            Statement::With(part, main) => vec![part.clone(), main.clone()],
            &Statement::Move { from, filter, to } => {
                vec![Write::new(from, Action::Delete(filter)), Write::new(to, Action::CopyFrom(from, filter))]
            }
            _ => Vec::new(),
        }
    }

    /// The SQL of a query or a write with parameters for its keys and values, and those.
    pub fn parameterized(&self) -> Option<(String, Vec<Option<String>>)> {
        if self.writes().is_empty() && !matches!(self, Statement::Select(..)) {
            return None;
        }
        let (text, mut sql, mut values) = (self.to_string(), String::new(), Vec::new());
        for piece in text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
            let piece = String::from_utf8_lossy(piece);
            if piece.parse::<u32>().is_err() || ["% ", "% 2 = ", "LIMIT "].iter().any(|before| sql.ends_with(before)) {
                sql += &piece;
            } else {
                values.push(Some(piece.into_owned()));
                sql += &format!("${}{}", values.len(), if sql.ends_with("SELECT ") { "::int" } else { "" });
            }
        }
        Some((sql, values))
    }

    pub fn skips_locked_rows(&self) -> bool {
        self.writes().iter().any(|write| write.filter() == Some(Filter::FirstFree))
    }

    pub fn is_ddl(&self) -> bool {
        match self {
            Statement::Truncate(_) | Statement::Replace(_) => true,
            Statement::AddConstraint(..) | Statement::DropConstraint(..) => true,
            Statement::Other(kind, _) => matches!(kind, Kind::Change | Kind::OtherLocks),
            _ => false,
        }
    }
}

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = |table: &Table, constraint: &Constraint| format!("{table}_{constraint:?}").to_lowercase();
        match self {
            Statement::Begin(level) => write!(f, "BEGIN ISOLATION LEVEL {}", keywords(level)),
            Statement::Commit | Statement::Rollback => f.write_str(&keywords(self)),
            Statement::Savepoint | Statement::RollbackTo | Statement::Release => write!(f, "{} s", keywords(self)),
            Statement::Lock(table, mode) => write!(f, "LOCK {table} IN {} MODE", keywords(mode)),
            Statement::Select(table, filter, lock) => {
                let query = format!("SELECT k, v FROM {table}{}", filter.clause(*table));
                let Some(lock) = lock else { return f.write_str(&query) };
                let nowait = if lock.is_nowait { " NOWAIT" } else { "" };
                let query = format!("{query} FOR {}{nowait}", keywords(lock.strength));
                if lock.is_nested { write!(f, "WITH locked AS ({query}) TABLE locked") } else { f.write_str(&query) }
            }
            Statement::Write(write) => write.fmt(f),
            Statement::With(part, main) => write!(f, "WITH part AS ({part}) {main}"),
            Statement::Move { from, filter, to } => {
                let delete = Write { table: *from, action: Action::Delete(*filter), returns_rows: true };
                write!(f, "WITH moved AS ({delete}) INSERT INTO {to} (k, v) TABLE moved")
            }
            Statement::Truncate(table) => write!(f, "TRUNCATE {table} CASCADE"),
            Statement::Replace(table) => {
                let create = table.definition().replace("SELECT", "PERFORM");
                write!(f, "DO $$ BEGIN DROP TABLE {table}; {create}; END $$")
            }
            Statement::AddConstraint(table, constraint) => {
                let rule = match constraint {
                    Constraint::Unique => "UNIQUE (k)",
                    Constraint::Check => "CHECK (v % 4 <> 0)",
                    Constraint::Reference => "FOREIGN KEY (k) REFERENCES parent",
                };
                write!(f, "ALTER TABLE {table} ADD CONSTRAINT {} {rule}", name(table, constraint))
            }
            Statement::DropConstraint(table, constraint) => {
                write!(f, "ALTER TABLE {table} DROP CONSTRAINT {}", name(table, constraint))
            }
            Statement::Other(_, sql) => f.write_str(sql),
        }
    }
}

impl Display for Write {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let table = self.table;
        let insert = format!("INSERT INTO {table} (k, v)");
        let filter = self.filter().map(|filter| filter.clause(table)).unwrap_or_default();
        match &self.action {
            Action::Insert(rows, on_conflict) => {
                let rows = rows.iter().map(|Row { k, v }| format!("({k}, {v})")).collect::<Vec<_>>();
                write!(f, "{insert} VALUES {}", rows.join(", "))?;
                let update = " ON CONFLICT (k) DO UPDATE SET v = excluded.v";
                match on_conflict {
                    None => Ok(()),
                    Some(OnConflict::Nothing) => f.write_str(" ON CONFLICT DO NOTHING"),
                    Some(OnConflict::Overwrite) => f.write_str(update),
                    Some(OnConflict::Add) => write!(f, "{update} + {table}.v"),
                    Some(OnConflict::AddIfOdd) => write!(f, "{update} + {table}.v WHERE {table}.v % 2 = 1"),
                }
            }
            Action::Append(v) => write!(f, "{insert} SELECT coalesce(max(k), 0) + 1, {v} FROM {table}"),
            Action::CopyFrom(source, filter) => write!(f, "{insert} {}", Statement::Select(*source, *filter, None)),
            Action::Add(_, amount) => write!(f, "UPDATE {table} SET v = v + {amount}{filter}"),
            Action::SetToSum(_, source) => {
                write!(f, "UPDATE {table} SET v = (SELECT coalesce(sum(v), 0) % 1000 FROM {source}){filter}")
            }
            Action::ChangeKey { to, .. } => write!(f, "UPDATE {table} SET k = {to}{filter}"),
            Action::Delete(_) => write!(f, "DELETE FROM {table}{filter}"),
            Action::Merge(Row { k, v }) => write!(
                f,
                "MERGE INTO {table} USING (SELECT {k} AS id) AS s ON k = id \
                 WHEN MATCHED AND v % 2 = 1 THEN UPDATE SET v = v + {v} WHEN MATCHED THEN DELETE \
                 WHEN NOT MATCHED THEN INSERT (k, v) VALUES (id, {v})"
            ),
        }?;
        f.write_str(if self.returns_rows { " RETURNING k, v" } else { "" })
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Spells a variant such as `ReadCommitted` as `READ COMMITTED`.
pub fn keywords(variant: impl fmt::Debug) -> String {
    let mut words = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(letter.to_ascii_uppercase());
    }
    words
}
