//! Everything that can happen to a catalog. Stored as JSON in the two-phase log: a variant may be added, never changed.

mod alterations;
mod assumption;
mod tier;

pub use alterations::{
    ColumnAlteration, CommentTarget, NodeAlteration, Part, PartitionChange, PublicationChange, ReplicaChange, Restored,
    RoleAlteration, ServerChange, SettingScope,
};
pub(crate) use assumption::{Aspect, Fact};
pub use assumption::{Assumption, Subject};
pub use tier::{ChunkMove, TierChange};

use crate::{
    BackupId, CatalogState, ChunkKey, Database, DefaultGrant, DomainDef, Extension, FunctionDef, Grant, Grantee, Job,
    JobRun, JobRuns, NodeDef, Privilege, Restorable, Restorer, Right, Role, Schema, Securable, SequenceDef,
    SequencePosition, TypeDef, ViewDef,
};
use definitions::continuous::{ContinuousDef, Coverage};
use definitions::policy::PolicyDef;
use definitions::view::ViewQuery;
use definitions::{
    CheckDef, ChunkDef, ColumnDef, ColumnSource, Compression, ForeignKeyDef, Hypertable, IndexDef, KeyDef, TableDef,
    TriggerDef,
};
use proto::{ChunkId, ColumnId, NodeName, ReplicaId, TableId, TimeSlicing};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tree::Stored;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum CatalogChange {
    CreateDatabase(Database),
    /// Its tables go with it.
    DropDatabase(String),
    SetDatabaseOwner {
        name: String,
        owner: String,
    },
    /// On a database, or on one of its schemas: whether the grantee has it.
    SetRight {
        database: String,
        schema: Option<String>,
        grantee: Grantee,
        right: Right,
        held: bool,
    },
    /// Whether relations that are made from now on are granted so.
    SetDefaultGrant {
        database: String,
        grant: DefaultGrant,
        held: bool,
    },
    CreateExtension {
        database: String,
        name: String,
        extension: Extension,
    },
    DropExtension {
        database: String,
        name: String,
    },
    CreateSchema {
        database: String,
        name: String,
        schema: Schema,
    },
    /// With all that is in it.
    RenameSchema {
        database: String,
        name: String,
        to: String,
    },
    SetSchemaOwner {
        database: String,
        name: String,
        owner: String,
    },
    /// Refused unless empty: what `CASCADE` drops comes in changes of its own before it.
    DropSchema {
        database: String,
        name: String,
    },
    /// `value: None` is `RESET`.
    SetSetting {
        scope: SettingScope,
        name: String,
        value: Option<String>,
    },

    CreateRole(Role),
    AlterRole {
        name: String,
        alteration: RoleAlteration,
    },
    DropRole(String),
    GrantRole {
        role: String,
        member: String,
    },
    RevokeRole {
        role: String,
        member: String,
    },

    AddNode(NodeDef),
    AlterNode {
        name: NodeName,
        alteration: NodeAlteration,
    },
    DropNode(NodeName),
    GrantNode {
        name: NodeName,
        grantee: Grantee,
    },
    RevokeNode {
        name: NodeName,
        grantee: Grantee,
    },

    CreateTable(TableDef),
    /// Whether a materialized view has rows to be read.
    MarkPopulated {
        table: TableId,
        is_populated: bool,
    },
    /// Its chunks become garbage.
    DropTable(TableId),
    /// All its chunks become garbage.
    Truncate(TableId),
    AddColumn {
        table: TableId,
        column: ColumnDef,
    },
    DropColumn {
        table: TableId,
        column: ColumnId,
    },
    RenameColumn {
        table: TableId,
        column: ColumnId,
        name: String,
    },
    AlterColumn {
        table: TableId,
        column: ColumnId,
        alteration: ColumnAlteration,
    },
    /// Whoever adds it has looked whether the rows keep it, and lets nobody write until this is committed.
    AddKey {
        table: TableId,
        key: KeyDef,
    },
    /// By name.
    DropKey {
        table: TableId,
        key: String,
    },
    AddForeignKey {
        table: TableId,
        key: ForeignKeyDef,
    },
    /// By name.
    DropForeignKey {
        table: TableId,
        key: String,
    },
    AddIndex {
        table: TableId,
        index: IndexDef,
    },
    /// By name.
    DropIndex {
        table: TableId,
        index: String,
    },
    AddCheck {
        table: TableId,
        check: CheckDef,
    },
    /// By name.
    DropCheck {
        table: TableId,
        check: String,
    },
    /// In the place of one of its name, if there is one.
    AddTrigger {
        table: TableId,
        trigger: TriggerDef,
    },
    /// By name.
    DropTrigger {
        table: TableId,
        trigger: String,
    },
    /// Replaces [`TableDef::disabled_keys`].
    SetDisabledKeys {
        table: TableId,
        keys: Vec<u32>,
    },
    SetColumnSource {
        table: TableId,
        column: ColumnId,
        source: ColumnSource,
    },
    MakeHypertable {
        table: TableId,
        hypertable: Hypertable,
    },
    SetSlicing {
        table: TableId,
        slicing: TimeSlicing,
    },
    #[serde(rename = "SetPartitions")]
    SetHashSlices {
        table: TableId,
        #[serde(rename = "partitions")]
        hash_slices: u16,
    },
    /// Adds one to `Hypertable::further`, or changes the one of its column there.
    SetFurtherDimension {
        table: TableId,
        dimension: definitions::Dimension,
    },
    SetDataNodes {
        table: TableId,
        nodes: Vec<NodeName>,
    },
    /// `None` switches it off.
    SetCompression {
        table: TableId,
        compression: Option<Compression>,
    },

    CreateSequence(SequenceDef),
    /// All of it anew but its position, under its id.
    AlterSequence(SequenceDef),
    /// Numbers up to here may be given. Does nothing when the sequence is gone.
    MoveSequence {
        sequence: TableId,
        position: SequencePosition,
    },
    DropSequence(TableId),

    /// This and the next two are also the changes of range types.
    CreateEnum(TypeDef),
    /// All of it anew, under its oid; also in the columns that have it.
    AlterEnum(TypeDef),
    DropEnum(u32),

    /// New, or all of it anew under its oid.
    PutDomain(DomainDef),
    DropDomain(u32),

    CreateFunction(FunctionDef),
    /// All of it anew, under its oid.
    AlterFunction(FunctionDef),
    DropFunction(u32),

    AddJob(Job),
    /// All of it anew, under its id.
    AlterJob(Job),
    DropJob(u32),
    /// Does nothing when the job is gone, or more of its runs are known.
    RecordRuns {
        job: u32,
        runs: JobRuns,
    },

    CreateView(ViewDef),
    /// `CREATE OR REPLACE VIEW` of one that exists, under its id.
    ReplaceView(ViewDef),
    DropView(TableId),

    /// Of a table, a view or a sequence, as the following ones.
    RenameRelation {
        relation: TableId,
        name: String,
    },
    SetSchema {
        relation: TableId,
        schema: String,
    },
    SetOwner {
        relation: TableId,
        owner: String,
    },
    Grant {
        relation: TableId,
        grantee: Grantee,
        privilege: Privilege,
    },
    Revoke {
        relation: TableId,
        grantee: Grantee,
        privilege: Privilege,
    },
    SetComment {
        target: CommentTarget,
        text: Option<String>,
    },

    /// Does nothing when the same chunk is there: transactions that share a new chunk all carry it.
    AddChunk(Arc<ChunkDef>),
    DropChunk {
        table: TableId,
        chunk: ChunkId,
    },
    /// Drops a chunk whose rows the same commit writes into other chunks.
    RetireChunk {
        table: TableId,
        chunk: ChunkId,
    },
    /// The same commit puts back the rows of a chunk that was dropped here.
    CloseGap {
        table: TableId,
        chunk: ChunkId,
        time: proto::TimeRange,
        slots: proto::SlotSet,
    },
    /// The hypertable no longer implies its default indexes.
    ForgetDefaultIndexes(TableId),
    MarkChunk {
        table: TableId,
        chunk: ChunkId,
        compressed: bool,
    },
    /// The node has removed them.
    ForgetGarbage {
        node: NodeName,
        chunks: Vec<ReplicaId>,
    },
    ChangeReplica {
        chunk: ChunkKey,
        replica: ReplicaId,
        change: ReplicaChange,
    },
    SetReplicationFactor {
        /// `None`: the cluster's default.
        table: Option<TableId>,
        factor: u16,
    },
    /// An empty data directory takes the place of a lost one. Refused while a replica counts on the lost one.
    RenewNode {
        name: NodeName,
        incarnation: u64,
    },
    /// Finalizes an upgrade.
    RaiseClusterVersion(u32),
    /// The snapshot of this backup is older than this commit.
    NoteBackup(BackupId),
    /// No later backup needs to build on this one.
    ForgetBackup(BackupId),
    /// A backup with all chunks was completed at this time.
    SetLastBackup(i64),
    /// Of the backup policy with this job. Does nothing when the job is gone.
    SetRestorable(u32, Option<Restorable>),
    SetMockSecret([u8; 32]),
    /// All definitions become those of a backup, as `CatalogState::fitted` made them.
    BeginRestore(Box<CatalogState>),
    /// Changes nothing, but is refused unless this session's restore is under way. It is part of each later commit of a restore.
    ContinueRestore(Restorer),
    EndRestore,
    /// Relations out of a backup, beside those that are there.
    AddRestored(Box<Restored>),
    /// Makes a view a continuous aggregate, with version 0 of its coverage; or defines one anew, with the next version.
    PutAggregate {
        aggregate: Box<ContinuousDef>,
        partials: TableDef,
        /// Of its hypertable: they must still be there.
        chunks: Vec<ChunkKey>,
    },
    /// Refused unless the aggregate has its version. It gets the next.
    SetCoverage {
        view: TableId,
        coverage: Coverage,
    },
    /// Makes this commit the refresh point of an aggregate with finished rows, so that the rows which it has only rewritten or restored
    /// count as no change. Any span that has changed must be stale already, or be among these.
    RenewRefreshPoint {
        view: TableId,
        stale: proto::TimeRanges,
        /// Those among them that are `Coverage::doubtful`.
        #[serde(default, skip_serializing_if = "proto::TimeRanges::is_empty")]
        doubtful: proto::TimeRanges,
    },
    SetIntegerNow {
        table: TableId,
        function: (String, String),
    },
    /// Refused when that run has ended already. Does nothing when the job is gone.
    EndRun {
        job: u32,
        run: JobRun,
        runs: JobRuns,
    },
    /// In the place of `Grant`, which earlier logs have.
    AddGrant {
        object: Securable,
        grant: Grant,
    },
    /// In the place of `Revoke`. With `is_grantable` only the option goes.
    RemoveGrant {
        object: Securable,
        grant: Grant,
        cascade: bool,
    },
    SetAdminOption {
        role: String,
        member: String,
        held: bool,
    },
    /// In the place of the one with its oid, if there is one.
    PutPolicy {
        table: TableId,
        policy: PolicyDef,
    },
    /// By oid.
    DropPolicy {
        table: TableId,
        policy: u32,
    },
    /// `None` leaves it as it is.
    SetRowSecurity {
        table: TableId,
        is_enabled: Option<bool>,
        is_forced: Option<bool>,
    },
    /// Refused unless the part has the `former` expression.
    ReplaceExpression {
        table: TableId,
        part: Part,
        former: Stored,
        expression: Stored,
    },
    /// Of a materialized view.
    SetQuery {
        table: TableId,
        query: ViewQuery,
    },
    Partition(TableId, PartitionChange),
    Server(ServerChange),
    /// Refused unless they hold. It comes first in a request to commit, and is not logged.
    Assume(Vec<Assumption>),
    /// Replaces the role's query of this name. `None` removes it.
    SaveQuery {
        role: String,
        database: String,
        name: String,
        definition: Option<String>,
    },
    Publication(PublicationChange),
    /// Changes nothing. It tells streams of changes that this commit writes the table's rows again, and that they must skip them.
    MarkRewrite {
        table: TableId,
        /// The transaction also writes to the table. That is refused if the table is published.
        has_writes: bool,
    },
    Tier(TierChange),
    /// Changes nothing. It tells streams of changes what this commit has done to the table, where the rows' keys would mislead them.
    MarkActions {
        table: TableId,
        reading: Reading,
    },
    /// Changes nothing. This commit reverts what the one at that position has done to the table.
    MarkRevert {
        table: TableId,
        position: proto::Lsn,
    },
    /// Changes nothing. A single replica has the rows that this commit may have inserted into the table and deleted again.
    MarkTransientRows(TableId),
    /// All rows keep the check or the foreign key with this oid.
    MarkValid {
        table: TableId,
        constraint: u32,
    },
}

/// How a stream is to read the rows that a commit has added to a table and removed from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reading {
    /// All of them count as updates, whatever their keys.
    AllUpdates,
    /// A removed and an added row are a delete and an insert, even if they have the same key.
    NoUpdates,
}
