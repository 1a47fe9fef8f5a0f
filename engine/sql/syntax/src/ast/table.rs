//! The definitions of tables, and of their constraints, partitions, indexes and triggers.

use super::{
    DefElem, Expr, Ident, Location, ObjectChange, ObjectType, QualifiedName, RangeVar, ReplicaIdentityStmt, SeqOptElem,
    SortBy, Statement, TypeName, keywords,
};

/// CREATE TABLE in all its forms, and `SELECT … INTO`.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateStmt {
    pub name: QualifiedName,
    pub temporary: bool,
    pub if_not_exists: bool,
    pub elements: Vec<TableElement>,
    pub constraints: Vec<Constraint>,
    pub inherits: Vec<QualifiedName>,
    pub partition_of: Option<(QualifiedName, PartitionBoundSpec)>,
    pub partition_by: Option<PartitionSpec>,
    pub options: Vec<DefElem>,
    pub on_commit: Option<OnCommitAction>,
    /// The query, write or EXECUTE after AS.
    pub query: Option<Statement>,
    pub with_data: bool,
}

impl CreateStmt {
    pub(crate) fn new(name: QualifiedName, temporary: bool) -> CreateStmt {
        CreateStmt {
            name,
            temporary,
            if_not_exists: false,
            elements: Vec::new(),
            constraints: Vec::new(),
            inherits: Vec::new(),
            partition_of: None,
            partition_by: None,
            options: Vec::new(),
            on_commit: None,
            query: None,
            with_data: true,
        }
    }

    /// The columns that it names, each with its own constraints.
    pub fn columns(&self) -> Vec<(&Ident, &[Constraint])> {
        let columns = self.elements.iter().filter_map(|element| match element {
            TableElement::Column(ColumnDef { name, constraints, .. })
            | TableElement::ColumnOptions { name, constraints } => Some((name, &constraints[..])),
            TableElement::Like(_) => None,
        });
        columns.collect()
    }
}

keywords!(OnCommitAction { Drop = "DROP", DeleteRows = "DELETE ROWS", PreserveRows = "PRESERVE ROWS" });

#[derive(Debug, Clone, PartialEq)]
pub enum TableElement {
    Column(ColumnDef),
    /// A column that has its type from a partitioned table or from a query.
    ColumnOptions {
        name: Ident,
        constraints: Vec<Constraint>,
    },
    Like(TableLikeClause),
}

#[derive(Debug, Clone, PartialEq)]
pub struct ColumnDef {
    pub name: Ident,
    pub type_name: TypeName,
    pub collation: Option<QualifiedName>,
    pub constraints: Vec<Constraint>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct TableLikeClause {
    pub source: QualifiedName,
    pub including: Vec<TableLikeOption>,
}

keywords!(TableLikeOption {
    Comments = "COMMENTS",
    Compression = "COMPRESSION",
    Constraints = "CONSTRAINTS",
    Defaults = "DEFAULTS",
    Generated = "GENERATED",
    Identity = "IDENTITY",
    Indexes = "INDEXES",
    Statistics = "STATISTICS",
    Storage = "STORAGE",
});

/// A key that is written after a column lists that column, as a table's constraint would.
#[derive(Debug, Clone, PartialEq)]
pub struct Constraint {
    pub name: Option<Ident>,
    pub kind: ConstrType,
    pub attributes: ConstraintAttributes,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ConstrType {
    Null,
    /// With its column.
    NotNull(Ident),
    Default(Expr),
    Identity {
        always: bool,
        options: Vec<SeqOptElem>,
    },
    Generated(Expr),
    Check(Expr),
    Key {
        is_primary: bool,
        columns: Vec<Ident>,
        nulls_distinct: bool,
    },
    KeyUsingIndex {
        is_primary: bool,
        index: Ident,
    },
    Foreign(ForeignKey),
    Exclusion(Exclusion),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConstraintAttributes {
    pub deferrable: bool,
    pub initially_deferred: bool,
    pub not_valid: bool,
    pub no_inherit: bool,
}

impl ConstraintAttributes {
    pub fn may_be_deferred(self) -> bool {
        self.deferrable || self.initially_deferred
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct ForeignKey {
    pub columns: Vec<Ident>,
    pub table: QualifiedName,
    pub referred_columns: Vec<Ident>,
    pub match_kind: Option<KeyMatch>,
    pub on_delete: Option<KeyAction>,
    /// The list after `ON DELETE SET NULL` or `SET DEFAULT`.
    pub set_on_delete: Vec<Ident>,
    pub on_update: Option<KeyAction>,
}

keywords!(KeyMatch { Full = "FULL", Partial = "PARTIAL", Simple = "SIMPLE" });
keywords!(KeyAction {
    NoAction = "NO ACTION",
    Restrict = "RESTRICT",
    Cascade = "CASCADE",
    SetNull = "SET NULL",
    SetDefault = "SET DEFAULT",
});

#[derive(Debug, Clone, PartialEq)]
pub struct Exclusion {
    pub method: Option<Ident>,
    /// Each has its operator.
    pub elements: Vec<(SortBy, String)>,
    pub include: Vec<Ident>,
    pub predicate: Option<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PartitionSpec {
    pub strategy: Ident,
    pub keys: Vec<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PartitionBoundSpec {
    pub values: ForValues,
    /// That of DEFAULT, or of the word after FOR VALUES.
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ForValues {
    Default,
    List(Vec<Expr>),
    Range { from: Vec<PartitionRangeDatum>, to: Vec<PartitionRangeDatum> },
    Hash { modulus: u64, remainder: u64 },
}

#[derive(Debug, Clone, PartialEq)]
pub enum PartitionRangeDatum {
    MinValue(Location),
    Value(Expr),
    MaxValue(Location),
}

impl PartitionRangeDatum {
    pub fn location(&self) -> Location {
        let (Self::MinValue(location) | Self::Value(Expr { location, .. }) | Self::MaxValue(location)) = self;
        *location
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum PartitionCmd {
    Attach(PartitionBoundSpec),
    AttachIndex,
    Detach(DetachMode),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetachMode {
    Plain,
    Concurrently,
    Finalize,
}

/// ALTER TABLE, ALTER VIEW or ALTER MATERIALIZED VIEW.
#[derive(Debug, Clone, PartialEq)]
pub struct AlterTableStmt {
    pub kind: ObjectType,
    pub name: QualifiedName,
    pub only: bool,
    pub if_exists: bool,
    pub commands: Vec<AlterTableCmd>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum AlterTableCmd {
    /// Another name or owner.
    Object(ObjectChange),
    AddColumn {
        column: ColumnDef,
        if_not_exists: bool,
    },
    AlterColumn {
        name: Ident,
        change: ColumnChange,
    },
    RenameColumn {
        old: Ident,
        new: Ident,
    },
    DropColumn {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    AddConstraint(Constraint),
    AlterConstraint {
        name: Ident,
        attributes: ConstraintAttributes,
    },
    ValidateConstraint(Ident),
    RenameConstraint {
        old: Ident,
        new: Ident,
    },
    DropConstraint {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    /// The name may be ALL or USER.
    EnableTrig {
        name: Ident,
        firing: TriggerFiring,
    },
    EnableRowSecurity(bool),
    ForceRowSecurity(bool),
    ReplicaIdentity(ReplicaIdentityStmt),
    /// `SET (…)`, or `RESET (…)`.
    RelOptions {
        options: Vec<DefElem>,
        resets: bool,
    },
    SetTablespace(Ident),
    /// `SET LOGGED`, `CLUSTER ON` and the other commands about PostgreSQL's files.
    Storage {
        index: Option<Ident>,
    },
    /// `[NO] INHERIT`
    Inherit(QualifiedName),
}

#[derive(Debug, Clone, PartialEq)]
pub enum ColumnChange {
    SetDefault(Expr),
    DropDefault,
    SetNotNull,
    DropNotNull,
    SetType {
        type_name: TypeName,
        collation: Option<QualifiedName>,
        using: Option<Expr>,
    },
    /// As an extension, it may say neither ALWAYS nor BY DEFAULT. The column then becomes a `serial`.
    AddIdentity {
        always: Option<bool>,
        options: Vec<SeqOptElem>,
    },
    SetIdentity {
        always: Option<bool>,
        options: Vec<SeqOptElem>,
    },
    DropIdentity {
        if_exists: bool,
    },
    DropExpression {
        if_exists: bool,
    },
    /// `SET STATISTICS` and the other changes to PostgreSQL's files and estimates.
    Storage,
}

keywords!(TriggerFiring {
    Origin = "ENABLE TRIGGER",
    Replica = "ENABLE REPLICA TRIGGER",
    Always = "ENABLE ALWAYS TRIGGER",
    Disabled = "DISABLE TRIGGER",
});

#[derive(Debug, Clone, PartialEq)]
pub struct TruncateStmt {
    pub relations: Vec<RangeVar>,
    pub if_exists: bool,
    pub restarts_identity: bool,
    pub cascade: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct IndexStmt {
    pub name: Option<Ident>,
    pub table: QualifiedName,
    pub only: bool,
    pub unique: bool,
    pub concurrently: bool,
    pub if_not_exists: bool,
    pub method: Option<Ident>,
    pub elements: Vec<SortBy>,
    /// The operator class of each element.
    pub classes: Vec<Option<QualifiedName>>,
    pub include: Vec<Ident>,
    pub nulls_distinct: bool,
    pub predicate: Option<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateTrigStmt {
    pub name: Ident,
    pub or_replace: bool,
    pub timing: TriggerActionTime,
    pub events: Vec<TriggerEvent>,
    pub table: QualifiedName,
    pub transitions: Vec<(TriggerTransition, Ident)>,
    pub each_row: bool,
    /// Those of a constraint trigger.
    pub constraint: Option<ConstraintAttributes>,
    pub condition: Option<Expr>,
    pub function: QualifiedName,
    pub arguments: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TriggerEvent {
    Insert,
    Update(Vec<Ident>),
    Delete,
    Truncate,
}

keywords!(TriggerActionTime { Before = "BEFORE", After = "AFTER", InsteadOf = "INSTEAD OF" });
keywords!(TriggerTransition { Old = "OLD TABLE", New = "NEW TABLE" });
