//! Definitions, and the nodes of those that are not about tables or access.

use super::{
    AlterDefaultPrivilegesStmt, AlterTableStmt, Constraint, CreatePublicationStmt, CreateRoleStmt, CreateStmt,
    CreateTrigStmt, DefElem, Expr, GrantStmt, Ident, IndexStmt, Location, PartitionCmd, PolicyCommand, PolicyStmt,
    PublicationAlteration, QualifiedName, RoleOptions, SelectStmt, TruncateStmt, TypeName, VariableSetStmt, keywords,
};
use types::PgType;

/// In `Createdb`, an option without a value says DEFAULT.
/// In `AlterGroup`, `ALTER GROUP g ADD USER u` grants the role, and `DROP USER` revokes it.
#[derive(Debug, Clone, PartialEq)]
pub enum DdlStmt {
    CreateTable(CreateStmt),
    AlterTable(AlterTableStmt),
    Partition { parent: QualifiedName, if_exists: bool, partition: QualifiedName, command: PartitionCmd },
    Truncate(TruncateStmt),
    Index(IndexStmt),
    CreateTrig(CreateTrigStmt),
    RenameTrigger { table: QualifiedName, old: Ident, new: Ident },
    View(ViewStmt),
    RefreshMatView { name: QualifiedName, concurrently: bool, with_data: bool },
    CreateSeq { name: QualifiedName, temporary: bool, if_not_exists: bool, options: SeqOptions },
    AlterSeq { name: QualifiedName, if_exists: bool, options: SeqOptions },
    CreateEnum { name: QualifiedName, labels: Vec<String> },
    CreateRange { name: QualifiedName, options: Vec<DefElem<TypeName>> },
    AlterEnum { name: QualifiedName, change: EnumChange },
    CompositeType { name: QualifiedName, attributes: Vec<(Ident, AttributeType)> },
    AlterCompositeType { name: QualifiedName, changes: Vec<AttributeChange> },
    CreateDomain(CreateDomainStmt),
    AlterDomain { name: QualifiedName, change: DomainChange },
    CreateFunction(CreateFunctionStmt),
    CreateAggregate(CreateAggregateStmt),
    CreateOperator { name: QualifiedName, options: Vec<DefElem<DefArg>> },
    AlterOperator { operator: ObjectWithArgs, options: Vec<DefElem<DefArg>> },
    CreateCast { cast: ObjectWithArgs, method: CastMethod, context: Option<CastContext> },
    AlterFunction { routine: ObjectWithArgs, options: Vec<FunctionOption> },
    CreateSchema(CreateSchemaStmt),
    Createdb { name: Ident, if_not_exists: bool, options: Vec<DefElem> },
    AlterDatabaseSet { name: Ident, change: VariableSetStmt },
    AlterSystem(VariableSetStmt),
    CreateExtension(CreateExtensionStmt),
    CreateRole(CreateRoleStmt),
    AlterRole { name: Ident, options: RoleOptions },
    AlterRoleSet { name: Ident, database: Option<Ident>, change: VariableSetStmt },
    AlterGroup(GrantStmt),
    Grant(GrantStmt),
    AlterDefaultPrivileges(AlterDefaultPrivilegesStmt),
    ReassignOwned { roles: Vec<Ident>, to: Ident },
    DropOwned { roles: Vec<Ident>, cascade: bool },
    CreatePolicy { policy: PolicyStmt, command: PolicyCommand, permissive: bool },
    AlterPolicy { policy: PolicyStmt, new_name: Option<Ident> },
    CreatePublication(CreatePublicationStmt),
    AlterPublication { name: Ident, change: PublicationAlteration },
    AlterObject(AlterObjectStmt),
    Comment(CommentStmt),
    SecLabel { provider: Option<String>, relation: QualifiedName, label: String },
    Drop(DropStmt),
    Tuning(TuningStmt),
}

/// A statement that changes only the speed or the storage of PostgreSQL.
#[derive(Debug, Clone, PartialEq)]
pub struct TuningStmt {
    pub tag: &'static str,
    /// Why there is nothing to do, as a sentence.
    pub reason: &'static str,
    /// The table, index, extension or database that must exist.
    pub object: Option<(ObjectType, QualifiedName)>,
    pub if_exists: bool,
}

keywords!(ObjectType {
    Table = "TABLE",
    View = "VIEW",
    MaterializedView = "MATERIALIZED VIEW",
    Index = "INDEX",
    Sequence = "SEQUENCE",
    Column = "COLUMN",
    Constraint = "CONSTRAINT",
    Trigger = "TRIGGER",
    Policy = "POLICY",
    Publication = "PUBLICATION",
    Type = "TYPE",
    Domain = "DOMAIN",
    Function = "FUNCTION",
    Procedure = "PROCEDURE",
    Routine = "ROUTINE",
    Aggregate = "AGGREGATE",
    Operator = "OPERATOR",
    Cast = "CAST",
    Schema = "SCHEMA",
    Database = "DATABASE",
    Extension = "EXTENSION",
    Tablespace = "TABLESPACE",
    Role = "ROLE",
});

impl ObjectType {
    /// Whether the types of its parameters are part of its name.
    pub fn is_routine(self) -> bool {
        use ObjectType::{Aggregate, Cast, Function, Operator, Procedure, Routine};
        matches!(self, Function | Procedure | Routine | Aggregate | Operator | Cast)
    }
}

/// The name of an object. That of a routine may have its parameters. Those of a cast are its source and its target.
#[derive(Debug, Clone, PartialEq)]
pub struct ObjectWithArgs {
    pub name: QualifiedName,
    pub args: Option<Vec<FunctionParameter>>,
}

/// PostgreSQL's `RenameStmt`, `AlterObjectSchemaStmt` and `AlterOwnerStmt`.
#[derive(Debug, Clone, PartialEq)]
pub struct AlterObjectStmt {
    pub kind: ObjectType,
    pub object: ObjectWithArgs,
    pub if_exists: bool,
    pub change: ObjectChange,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ObjectChange {
    /// As an extension, the new name may repeat the schema.
    Rename(QualifiedName),
    SetSchema(Ident),
    SetOwner(Ident),
}

#[derive(Debug, Clone, PartialEq)]
pub struct CommentStmt {
    /// It is about a constraint, and `table` names a domain.
    pub is_of_domain: bool,
    pub kind: ObjectType,
    pub object: ObjectWithArgs,
    /// That of a column, a constraint, a trigger or a policy.
    pub table: Option<QualifiedName>,
    pub if_exists: bool,
    pub text: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct DropStmt {
    pub kind: ObjectType,
    pub objects: Vec<ObjectWithArgs>,
    /// The table of a trigger or a policy. As an extension, an index may name its table too.
    pub table: Option<QualifiedName>,
    pub if_exists: bool,
    pub concurrently: bool,
    /// For a database, it stands for FORCE.
    pub cascade: bool,
}

/// CREATE VIEW, or CREATE MATERIALIZED VIEW.
#[derive(Debug, Clone, PartialEq)]
pub struct ViewStmt {
    pub name: QualifiedName,
    pub or_replace: bool,
    pub temporary: bool,
    pub materialized: bool,
    pub if_not_exists: bool,
    pub columns: Vec<Ident>,
    /// `WITH CHECK OPTION` is given as `check_option`.
    pub options: Vec<DefElem>,
    pub query: Box<SelectStmt>,
    pub with_data: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct SeqOptions {
    pub settings: Vec<SeqOptElem>,
    /// A column, or `none`.
    pub owned_by: Option<QualifiedName>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SeqOptElem {
    As(PgType),
    Increment(i64),
    /// `None` stands for NO MINVALUE.
    Min(Option<i64>),
    Max(Option<i64>),
    Start(i64),
    Restart(Option<i64>),
    Cache(i64),
    Cycle(bool),
    /// `SEQUENCE NAME` of an identity column.
    Name(QualifiedName),
}

/// The neighbor comes with whether the new label goes after it.
#[derive(Debug, Clone, PartialEq)]
pub enum EnumChange {
    Add { label: String, if_not_exists: bool, neighbor: Option<(String, bool)> },
    Rename { old: String, new: String },
}

#[derive(Debug, Clone, PartialEq)]
pub struct AttributeType {
    pub type_name: TypeName,
    pub collation: Option<QualifiedName>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum AttributeChange {
    Add(Ident, AttributeType),
    Drop { name: Ident, if_exists: bool },
    SetType(Ident, AttributeType),
    Rename { old: Ident, new: Ident },
}

#[derive(Debug, Clone, PartialEq)]
pub enum DomainChange {
    Default(Option<Box<Expr>>),
    NotNull(bool),
    AddConstraint(Box<Constraint>),
    DropConstraint { name: Ident, if_exists: bool },
    ValidateConstraint(Ident),
    RenameConstraint { old: Ident, new: Ident },
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateDomainStmt {
    pub name: QualifiedName,
    pub type_name: TypeName,
    pub collation: Option<QualifiedName>,
    pub constraints: Vec<Constraint>,
}

/// CREATE FUNCTION, or CREATE PROCEDURE.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateFunctionStmt {
    pub name: QualifiedName,
    pub is_procedure: bool,
    pub or_replace: bool,
    pub parameters: Vec<FunctionParameter>,
    pub returns: Option<FuncReturn>,
    pub language: Option<Ident>,
    /// `RETURN x` is given as `SELECT x`.
    pub body: Option<String>,
    /// Where the body begins, if the statement has it without any escapes.
    pub body_location: Location,
    pub body_form: BodyForm,
    pub options: Vec<FunctionOption>,
}

/// How the body of a routine is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyForm {
    Quoted,
    Return,
    /// `BEGIN ATOMIC … END`
    Atomic,
}

#[derive(Debug, Clone, PartialEq)]
pub struct FunctionParameter {
    pub name: Option<Ident>,
    pub mode: ArgClass,
    pub type_name: TypeName,
    pub default: Option<Expr>,
}

impl FunctionParameter {
    pub fn unnamed(type_name: TypeName) -> FunctionParameter {
        FunctionParameter { name: None, mode: ArgClass::In, type_name, default: None }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateAggregateStmt {
    pub aggregate: ObjectWithArgs,
    /// For an ordered-set aggregate, how many of the parameters stand before ORDER BY.
    pub direct_count: Option<usize>,
    pub or_replace: bool,
    pub options: Vec<DefElem<DefArg>>,
}

/// The value of an option of an aggregate or an operator.
#[derive(Debug, Clone, PartialEq)]
pub enum DefArg {
    None,
    /// A type, a function or a keyword.
    Name(TypeName),
    Operator(QualifiedName),
    /// A string or a number.
    Text(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum CastMethod {
    Function(ObjectWithArgs),
    Binary,
    InOut,
}

keywords!(CastContext { Implicit = "AS IMPLICIT", Assignment = "AS ASSIGNMENT" });

keywords!(ArgClass { In = "IN", Out = "OUT", InOut = "INOUT", Variadic = "VARIADIC" });

#[derive(Debug, Clone, PartialEq)]
pub enum FuncReturn {
    Value(TypeName),
    SetOf(TypeName),
    Table(Vec<(Ident, TypeName)>),
}

#[derive(Debug, Clone, PartialEq)]
pub enum FunctionOption {
    /// The letter of `pg_proc.provolatile`.
    Volatility(char),
    Strict(bool),
    SecurityDefiner(bool),
    Set(VariableSetStmt),
    /// PARALLEL, COST, ROWS or LEAKPROOF, which only PostgreSQL's planner reads.
    ForPlanner,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateSchemaStmt {
    pub name: Ident,
    pub owner: Option<Ident>,
    pub if_not_exists: bool,
    pub elements: Vec<DdlStmt>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateExtensionStmt {
    pub name: Ident,
    pub if_not_exists: bool,
    pub schema: Option<Ident>,
    pub version: Option<Ident>,
    pub cascade: bool,
}
