//! What a statement is read as: sqlparser's tree, or one of our own for what that cannot hold.

use super::spelling::RelationName;
use super::{
    BackupCommand, Commented, CopySetting, DatabaseOption, DefaultPrivileges, Granting, RelationChange, RelationKind,
    SequenceCommand, SequenceSetting, TableAction, ViewChange,
};
use sqlparser::ast::{CreateFunction, CreateTable, DropFunction, Expr, Owner, Statement};

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "nearly every command is a statement, and each is kept behind one Arc")]
pub enum Command {
    Partition(super::PartitionCommand),
    Sql(Statement),
    Grant(Granting),
    /// `ALTER GROUP g ADD USER u`.
    Members(Granting),
    /// `SET CONSTRAINTS`; without names, of all.
    Constraints {
        names: Option<Vec<RelationName>>,
        deferred: bool,
    },
    TableAction {
        table: (Option<String>, String),
        if_exists: bool,
        action: TableAction,
    },
    DropTablespace {
        name: String,
        if_exists: bool,
    },
    /// `ALTER TABLE t SET (name = value, …)`, whose names may have a dot.
    TableOptions {
        table: (Option<String>, String),
        if_exists: bool,
        options: Vec<TableOption>,
        /// It is `RESET (name, …)`.
        resets: bool,
    },
    /// `ALTER TABLE t ALTER c SET STATISTICS 100` and its like: settings of files and estimates that there are none of.
    ColumnStorage {
        table: (Option<String>, String),
        if_exists: bool,
        columns: Vec<String>,
    },
    /// `CREATE MATERIALIZED VIEW v AS … [WITH [NO] DATA]`, whose statement is a CREATE VIEW.
    MaterializedView {
        create: Statement,
        /// TimescaleDB's.
        options: Vec<TableOption>,
        with_data: bool,
    },
    /// `ALTER MATERIALIZED VIEW v` with `ADD COLUMN` or `RENAME COLUMN`, whose statement is an ALTER TABLE.
    MaterializedColumns(Box<Statement>),
    /// `ALTER MATERIALIZED VIEW v SET (…)`.
    AggregateOptions {
        view: (Option<String>, String),
        if_exists: bool,
        options: Vec<TableOption>,
    },
    /// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] v [WITH [NO] DATA]`.
    Refresh {
        view: (Option<String>, String),
        concurrently: bool,
        with_data: bool,
    },
    /// `SECURITY LABEL [FOR provider] ON TABLE t IS 'label'`.
    Label {
        provider: Option<String>,
        table: (Option<String>, String),
        label: String,
    },
    /// `ALTER TABLE t ALTER c RESTART`, and the like.
    Identity {
        table: (Option<String>, String),
        if_exists: bool,
        column: String,
        changes: Vec<IdentityChange>,
    },
    /// COMMENT, without a text to take one away.
    Comment {
        object: Commented,
        text: Option<String>,
    },
    CreateDatabase {
        name: String,
        if_not_exists: bool,
        options: Vec<DatabaseOption>,
    },
    /// `ALTER DATABASE d OWNER TO r`.
    DatabaseOwner {
        name: String,
        owner: Owner,
    },
    /// `ALTER DATABASE d SET …` and `RESET …`.
    DatabaseSetting {
        name: String,
        change: super::SettingChange,
    },
    /// `CREATE TABLE t AS EXECUTE name(arguments)`. `create` has no query.
    TableAsExecute {
        create: Box<CreateTable>,
        name: String,
        arguments: Vec<Expr>,
    },
    /// Definitions that run as one statement. If the first creates a schema, the others are its elements.
    Compound(Vec<super::Parsed>),
    /// CREATE DOMAIN, read as a table with one column.
    Domain(Box<CreateTable>),
    /// CREATE PROCEDURE, read as a function.
    Procedure(Box<CreateFunction>),
    /// `DO $$ … $$`.
    Do {
        block: String,
    },
    /// CREATE and ALTER SEQUENCE.
    Sequence {
        name: (Option<String>, String),
        command: SequenceCommand,
    },
    /// `ALTER VIEW v RENAME TO w`, also for indexes; `ALTER TABLE t SET SCHEMA s`.
    AlterView {
        name: (Option<String>, String),
        if_exists: bool,
        change: ViewChange,
    },
    AlterRelation {
        kind: RelationKind,
        name: (Option<String>, String),
        if_exists: bool,
        change: RelationChange,
    },
    /// DROP ROUTINE, which drops functions and procedures alike.
    DropRoutine(DropFunction),
    /// `COPY` without what is in `setting_statements` and `condition`.
    Copy {
        statement: Statement,
        settings: Vec<CopySetting>,
        condition: Option<Expr>,
    },
    /// `FETCH`, or `MOVE`, which only passes rows.
    Fetch {
        cursor: String,
        direction: Direction,
        moves: bool,
    },
    /// LISTEN, UNLISTEN, NOTIFY.
    Channel(ChannelCommand),
    /// Nothing to do here: CHECKPOINT, VACUUM, REINDEX, … with the tag PostgreSQL answers.
    Maintenance {
        tag: &'static str,
        /// What the names are: `table`, `index`, `schema` or `database`.
        kind: &'static str,
        relations: Vec<RelationName>,
    },
    DefaultPrivileges(DefaultPrivileges),
    Backup(BackupCommand),
    /// REASSIGN OWNED; without `to` DROP OWNED.
    Owned {
        roles: Vec<String>,
        to: Option<String>,
        cascade: bool,
    },
    /// `PREPARE TRANSACTION`, …: known, and not served.
    Refused {
        what: &'static str,
    },
}

/// To the column that is an identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityChange {
    Sequence(Vec<SequenceSetting>),
    /// Or BY DEFAULT.
    Always(bool),
    Drop {
        if_exists: bool,
    },
}

/// Which rows of a cursor are wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// So many more; `u64::MAX` is all. 0 is the row it stands on.
    Forward(u64),
    /// The one at a place counted from 1, or from the end.
    Absolute(i64),
    /// The one so many rows away.
    Relative(i64),
    /// So many that were passed, the last one first.
    Backward(u64),
}

/// `timescaledb.compress_segmentby = 'device'`; without a value it is switched on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableOption {
    pub name: String,
    pub value: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChannelCommand {
    Listen(String),
    /// `None`: all.
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
}

impl ChannelCommand {
    /// A name is shorter.
    pub const NAME_BYTES_MAX: usize = 64;
}
