//! All statements, and the nodes of those that neither define objects nor read or write rows.

use super::{
    DdlStmt, DeleteStmt, Expr, FuncCall, Ident, InsertStmt, Location, MergeStmt, ObjectType, QualifiedName, SelectStmt,
    TypeName, UpdateStmt, keywords,
};
use proto::{ChunkId, CommitSeq, TableId};

#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    Select(Box<SelectStmt>),
    Insert(Box<InsertStmt>),
    Update(Box<UpdateStmt>),
    Delete(Box<DeleteStmt>),
    Merge(Box<MergeStmt>),
    Ddl(Box<DdlStmt>),
    Copy(Box<CopyStmt>),
    Call(Box<FuncCall>),
    /// The text of a block of PL/pgSQL.
    Do {
        body: String,
        body_location: Location,
    },
    Explain(ExplainStmt),
    Transaction(TransactionStmt),
    Lock(LockStmt),
    /// `SET CONSTRAINTS`. Without names, it means all.
    ConstraintsSet {
        names: Option<Vec<QualifiedName>>,
        deferred: bool,
    },
    VariableSet {
        change: VariableSetStmt,
        is_local: bool,
    },
    VariableReset(VariableSetStmt),
    /// The name of a setting, or `all`.
    VariableShow(Ident),
    Discard(DiscardMode),
    Prepare(PrepareStmt),
    Execute(ExecuteStmt),
    /// `None` stands for ALL.
    Deallocate(Option<Ident>),
    DeclareCursor(DeclareCursorStmt),
    /// FETCH, or MOVE.
    Fetch {
        cursor: Ident,
        direction: FetchDirection,
        moves: bool,
    },
    /// `None` stands for ALL.
    ClosePortal(Option<Ident>),
    Channel(ChannelStmt),
    Maintenance(MaintenanceStmt),
    Backup(BackupStmt),
}

impl Statement {
    pub fn as_ddl(&self) -> Option<&DdlStmt> {
        if let Statement::Ddl(ddl) = self { Some(ddl) } else { None }
    }
}

impl From<DdlStmt> for Statement {
    fn from(ddl: DdlStmt) -> Statement {
        Statement::Ddl(Box::new(ddl))
    }
}

/// An option, as in `WITH (timescaledb.compress, fillfactor = 70)`.
#[derive(Debug, Clone, PartialEq)]
pub struct DefElem<V = Option<String>> {
    pub name: String,
    pub value: V,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CopyStmt {
    pub source: CopySource,
    pub is_from: bool,
    pub target: CopyTarget,
    /// Those without parentheses have their modern names here.
    pub options: Vec<DefElem<CopyValue>>,
    pub condition: Option<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum CopySource {
    Table {
        name: QualifiedName,
        columns: Vec<Ident>,
    },
    /// A query or a write.
    Query(Statement),
}

#[derive(Debug, Clone, PartialEq)]
pub enum CopyTarget {
    Client,
    File(String),
    Program(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum CopyValue {
    None,
    /// A word, a string or a number.
    Text(String),
    /// `*`
    All,
    Columns(Vec<Ident>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct ExplainStmt {
    pub options: Vec<DefElem>,
    pub statement: Box<Statement>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TransactionStmt {
    Begin(Vec<TransactionMode>),
    Start(Vec<TransactionMode>),
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    Savepoint(Ident),
    Release(Ident),
    RollbackTo(Ident),
    /// `SET TRANSACTION`
    SetModes(Vec<TransactionMode>),
    /// `SET SESSION CHARACTERISTICS AS TRANSACTION`
    SetDefaults(Vec<TransactionMode>),
    SetSnapshot(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionMode {
    Isolation(IsolationLevel),
    ReadOnly(bool),
    Deferrable(bool),
}

keywords!(IsolationLevel {
    ReadUncommitted = "READ UNCOMMITTED",
    ReadCommitted = "READ COMMITTED",
    RepeatableRead = "REPEATABLE READ",
    Serializable = "SERIALIZABLE",
});

#[derive(Debug, Clone, PartialEq)]
pub struct LockStmt {
    pub relations: Vec<QualifiedName>,
    pub mode: LockMode,
    pub nowait: bool,
}

keywords!(LockMode {
    AccessShare = "ACCESS SHARE MODE",
    RowShare = "ROW SHARE MODE",
    RowExclusive = "ROW EXCLUSIVE MODE",
    ShareUpdateExclusive = "SHARE UPDATE EXCLUSIVE MODE",
    Share = "SHARE MODE",
    ShareRowExclusive = "SHARE ROW EXCLUSIVE MODE",
    Exclusive = "EXCLUSIVE MODE",
    AccessExclusive = "ACCESS EXCLUSIVE MODE",
});

/// SET or RESET, of a session, a role, a database or a routine. The name of the setting is in lower case, and includes its dots.
#[derive(Debug, Clone, PartialEq)]
pub enum VariableSetStmt {
    Set { name: Ident, value: String },
    FromCurrent(Ident),
    Reset(Ident),
    ResetAll,
}

keywords!(DiscardMode { All = "ALL", Plans = "PLANS", Sequences = "SEQUENCES", Temp = "TEMP" });

#[derive(Debug, Clone, PartialEq)]
pub struct PrepareStmt {
    pub name: Ident,
    pub types: Vec<TypeName>,
    pub statement: Box<Statement>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ExecuteStmt {
    pub name: Ident,
    pub arguments: Vec<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct DeclareCursorStmt {
    pub name: Ident,
    pub binary: bool,
    pub scroll: Option<bool>,
    pub hold: bool,
    pub query: Box<SelectStmt>,
}

/// Which rows of a cursor are wanted. A count of `u64::MAX` means all, and one of 0 the current row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchDirection {
    Forward(u64),
    Backward(u64),
    /// The row at a position that is counted from 1, or from the end if it is negative.
    Absolute(i64),
    Relative(i64),
}

#[derive(Debug, Clone, PartialEq)]
pub enum ChannelStmt {
    Listen(Ident),
    /// `None` stands for `*`.
    Unlisten(Option<Ident>),
    Notify {
        channel: Ident,
        payload: String,
    },
}

impl ChannelStmt {
    /// The name of a channel is shorter than this.
    pub const NAME_BYTES_MAX: usize = 64;
}

/// CHECKPOINT, VACUUM, ANALYZE, REINDEX or CLUSTER.
#[derive(Debug, Clone, PartialEq)]
pub struct MaintenanceStmt {
    pub tag: &'static str,
    pub kind: ObjectType,
    pub objects: Vec<QualifiedName>,
    pub skip_locked: bool,
    pub is_full: bool,
}

/// Transactions in the past, and what `seriatim backup` and `seriatim restore` send.
#[derive(Debug, Clone, PartialEq)]
pub enum BackupStmt {
    /// `BEGIN AS OF SYSTEM TIME '…'`, or `SET TRANSACTION …` in a block.
    AsOf { begins: bool, time: String },
    /// `BACKUP CATALOG`.
    Catalog,
    /// `BACKUP SERVERS` lists those that can read chunks too, and exports the snapshot for them.
    BackupServers,
    /// `BACKUP CHUNK 7 OF 16384 AFTER 0`.
    Chunk { chunk: ChunkId, table: TableId, after: CommitSeq },
    /// `BACKUP END 123`, after the transaction of the backup with this id.
    EndBackup(u64),
    /// `BACKUP UNCHANGED AFTER 123` lists the chunks without a later commit.
    Unchanged(CommitSeq),
    /// `BACKUP COMPLETE`, when a backup with all chunks is in its destination.
    Complete,
    /// `RESTORE PART` makes its transaction the restore of one table or one database.
    Part,
    /// `RESTORE NOTES`, in that transaction.
    Notes,
    /// `RESTORE INPUT` takes the bytes for one of the next two statements.
    Input,
    /// `RESTORE CHUNKS BEGIN` starts to put chunks back, and lists those whose rows it needs.
    BeginChunks,
    /// `RESTORE CHUNKS OF 16384` stores some of these rows.
    ChunkRows(TableId),
    /// `RESTORE CHUNKS END` completes that, and reports on it.
    EndChunks,
    /// `RESTORE CATALOG`.
    BeginRestore,
    /// `RESTORE SEQUENCE` gives a new commit sequence for restored segments, or nothing if the cluster takes only rows.
    Sequence,
    /// `RESTORE SEGMENTS` fills some chunks, whatever becomes of its transaction.
    Segments,
    /// `RESTORE SERVERS` lists those that can take segments too, and says which chunks they have.
    RestoreServers,
    /// `RESTORE SEGMENTS FOR 123 EPOCH 4` fills chunks on behalf of the session that restores.
    SegmentsFor { pid: i32, epoch: u64 },
    /// `RESTORE ROWS OF 16384`.
    Rows(TableId),
    /// `RESTORE STALE OF 16384` takes the spans in which the finished rows in this table of partials are out of date.
    Stale(TableId),
    /// `RESTORE TIER OF CHUNK 7` queues a chunk that has all its rows for the tier.
    Tier(ChunkId),
    /// `RESTORE END`.
    EndRestore,
}
