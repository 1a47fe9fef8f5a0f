//! What the binder asks about stored objects.

use crate::{Domains, Environment, Routine, RoutineBody};
use proto::{Error, Result};
use std::sync::Arc;
use tree::{BodyRole, Column, ColumnRef, DomainRef, Expr, FromEntry, Query, RelationName};
use types::{Collation, PgType};

/// One snapshot of the catalog, as one session sees it.
pub trait Catalog {
    /// # Errors
    /// When the relation exists and cannot be read.
    fn relation(&self, name: &RelationName) -> Result<Option<Relation>>;

    /// Those of the columns of a relation that exists, in their order. `None` and missing entries mean the default.
    fn collations(&self, _: &RelationName) -> Vec<Option<Collation>> {
        Vec::new()
    }

    /// As [`Catalog::collations`], for the row type of a relation, which the statement need not read, or for a composite type.
    fn field_collations(&self, _relation: proto::TableId) -> Vec<Option<Collation>> {
        Vec::new()
    }

    /// That of the texts that have none of their own. Without one, they sort by their bytes.
    fn default_collation(&self) -> Option<Collation> {
        None
    }

    /// A user-defined type. It is not asked for under the name of a built-in one. A domain is its base type.
    ///
    /// # Errors
    /// `0A000` for a domain with constraints, which the caller would not check.
    fn user_type(&self, schema: Option<&str>, name: &str) -> Result<Option<PgType>>;

    /// The domain that the name of a type means, if it means one.
    ///
    /// # Errors
    /// When the schema may not be used.
    fn domain(&self, _schema: Option<&str>, _name: &str) -> Result<Option<Domain>> {
        Ok(None)
    }

    fn domain_by_oid(&self, _oid: u32) -> Option<Domain> {
        None
    }

    /// `None` if the database has no domains.
    fn domain_trace(&self) -> Option<Box<dyn DomainTrace + '_>> {
        None
    }

    /// What a definition stores for a relation, with all its columns in the order of [`Catalog::relation`]. `None` leaves it
    /// stored under the name that was written.
    fn stored_relation(&self, _: &RelationName) -> Option<tree::StoredRelation> {
        None
    }

    /// False for a table whose rows are all in its partitions or chunks, so that ONLY finds none.
    fn has_own_rows(&self, _: &RelationName) -> bool {
        true
    }

    /// Whether the relation is a chunk of a hypertable, which can only be read.
    fn is_chunk(&self, _: &RelationName) -> bool {
        false
    }

    fn is_continuous_aggregate(&self, _view: proto::TableId) -> bool {
        false
    }

    /// A type with the name, the labels and the fields that it has now.
    fn type_by_oid(&self, _oid: u32) -> Option<types::UserType> {
        None
    }

    /// The oid of the object that a literal of `regclass`, or of another object identifier type `ty`, names.
    ///
    /// # Errors
    /// When there is no such object.
    fn object(&self, ty: &PgType, name: &str) -> Result<u32> {
        let kind = if *ty == PgType::Regtype { "type" } else { "object" };
        Err(Error::new(proto::SqlState::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist")))
    }

    /// The table or view that a statement writes to.
    ///
    /// # Errors
    /// When the relation exists and cannot be written.
    fn writable(&self, _: &RelationName) -> Result<Option<crate::Writable>> {
        Ok(None)
    }

    /// The routines that a name may mean, each with the position of its schema in the search path.
    ///
    /// # Errors
    /// When the schema does not exist, or may not be used.
    fn routines(&self, _schema: Option<&str>, _name: &str) -> Result<Vec<(usize, Arc<Routine>)>> {
        Ok(Vec::new())
    }

    /// Whether the database has created the extension in this schema, or else in one of the search path.
    fn has_extension(&self, _schema: Option<&str>, _: types::Extension) -> bool {
        false
    }

    /// Whether the database has created any extension in this schema.
    fn holds_extensions(&self, _schema: &str) -> bool {
        false
    }

    /// Tells the client something about its statement.
    fn notice(&self, _message: &str) {}

    /// As [`Catalog::routines`], for users' operators.
    ///
    /// # Errors
    /// When the schema may not be used.
    fn operators(&self, _schema: Option<&str>, _symbol: &str) -> Result<Vec<(usize, Arc<Routine>)>> {
        Ok(Vec::new())
    }

    /// All casts that users have defined.
    fn casts(&self) -> Vec<Arc<Routine>> {
        Vec::new()
    }

    /// Whether the current role is a superuser, and the routine belongs to a role that it does not trust.
    fn would_escalate(&self, _routine: u32) -> bool {
        false
    }

    /// Whether the current role trusts the owner of the routine.
    fn trusts_owner(&self, _routine: u32) -> bool {
        false
    }

    /// The table or view whose rows a function is declared to return.
    fn returned_relation(&self, _routine: u32) -> Option<proto::TableId> {
        None
    }

    /// For a relation that is read without the statement naming it.
    ///
    /// # Errors
    /// `42501` if it exists, and the current role does not trust its owner.
    fn check_trusted(&self, _: &RelationName) -> Result<()> {
        Ok(())
    }

    /// # Errors
    /// As `check_trusted`, and also if the role may read none of its columns.
    fn check_readable_source(&self, _: &RelationName) -> Result<()> {
        Ok(())
    }

    /// Whether PromQL may meet a policy on a measurement of line protocol that calls a function of the session.
    fn measurements_call_session(&self) -> bool {
        false
    }

    /// A routine that is about to be executed.
    ///
    /// # Errors
    /// `42501` without the right to do that.
    fn routine(&self, oid: u32) -> Result<Arc<Routine>> {
        Err(Error::new(proto::SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist")))
    }

    /// What it is depends only on what [`Catalog::routine`] tells, and on what is looked up in `environment`.
    ///
    /// # Errors
    /// Those of reading the body.
    fn routine_body(&self, _: &Routine, _environment: &Environment) -> Result<RoutineBody> {
        Ok(RoutineBody::Statements)
    }

    /// Calls `bind` with the catalog as the body of the routine sees it: with its role and its search path. The only relations there
    /// are [`Catalog::open_table`]s. Returns false if there is no such catalog, or if it was asked something that it cannot answer.
    /// What `bind` has made is void then.
    fn inside(&self, _routine: u32, _bind: &mut dyn FnMut(&dyn Catalog, BodyRole)) -> bool {
        false
    }

    /// The table that a name means, if the current role may read all its rows and columns. The question does not count as a read.
    fn open_table(&self, _: &RelationName) -> Option<proto::TableId> {
        None
    }

    /// Whether the query that is being planned defines a continuous aggregate.
    fn defines_aggregate(&self) -> bool {
        false
    }

    /// A volatile function whose body has become part of the statement reads this table or view.
    fn note_volatile_read(&self, _: proto::TableId) {}

    /// A view that [`Catalog::writable`] has found.
    ///
    /// # Errors
    /// When its definition cannot be read.
    fn view(&self, _: proto::TableId) -> Result<crate::View> {
        Err(Error::internal("this catalog has no views"))
    }

    /// # Errors
    /// When the statement is no longer wanted.
    fn check_interrupt(&self) -> Result<()> {
        Ok(())
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Domain {
    pub oid: u32,
    /// The domain of its elements, if it is over an array of one.
    pub elements: Option<DomainRef>,
    pub name: String,
    pub ty: PgType,
    pub collation: Option<Collation>,
    pub nullable: bool,
    /// Names and conditions, in the order in which they are tested.
    pub checks: Vec<(String, tree::Stored)>,
}

/// A table or a view.
#[derive(Debug, Clone)]
pub struct Relation {
    /// Where it was found, if that is known.
    pub schema: Option<String>,
    pub columns: Vec<RelationColumn>,
    /// Positions in `columns`.
    pub primary_key: Vec<usize>,
    /// It can be read as [`RelationName::WithCtid`].
    pub has_ctid: bool,
}

#[derive(Debug, Clone)]
pub struct RelationColumn {
    pub name: String,
    pub ty: PgType,
    /// It can be named, but is not part of `*` or of the whole row.
    pub hidden: bool,
}

/// The columns whose new values have their domains already. These may be older than a constraint, and are not checked again.
#[derive(Debug, Clone, Default)]
pub struct PassedColumns {
    pub inserted: Vec<proto::ColumnId>,
    pub updated: Vec<proto::ColumnId>,
}

/// Follows values back to the columns, variables, casts and functions that are declared with domains.
pub trait DomainTrace {
    /// As [`crate::Variables::domains`].
    fn note_parameters(&mut self, domains: &[Domains]);

    /// A column of a table that need not be in the catalog yet.
    fn note_column(&mut self, column: ColumnRef, domain: DomainRef);

    fn note_query(&mut self, query: &Query);

    /// `read` are the columns of its query, if it has one.
    fn note_source(&mut self, source: &FromEntry, read: &[Column]);

    fn domain(&self, value: &Expr) -> Option<DomainRef>;

    /// Whether the value is certain to have passed the constraints of `domain` and of its fields' domains, as they were then.
    fn has_passed(&self, value: &Expr, domain: Option<DomainRef>) -> bool;

    /// As [`crate::BoundWrite::passed`].
    fn passed_columns(&mut self, write: &tree::Write) -> PassedColumns;

    /// One for each column of a table or a view.
    fn of_relation(&self, name: &RelationName) -> Vec<Option<DomainRef>>;
}
