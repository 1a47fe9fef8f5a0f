//! The nodes of publications and replica identities.

use super::{DefElem, Expr, Ident, QualifiedName, keywords};

#[derive(Debug, Clone, PartialEq)]
pub struct CreatePublicationStmt {
    pub name: Ident,
    pub all_tables: bool,
    pub objects: Vec<PublicationObjSpec>,
    pub options: Vec<DefElem>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PublicationAlteration {
    Options(Vec<DefElem>),
    Objects(AlterPublicationAction, Vec<PublicationObjSpec>),
}

keywords!(AlterPublicationAction { Add = "ADD", Set = "SET", Drop = "DROP" });

#[derive(Debug, Clone, PartialEq)]
pub enum PublicationObjSpec {
    Table(PublicationTable),
    /// `None` stands for `CURRENT_SCHEMA`.
    Schema(Option<Ident>),
}

/// `ONLY` is not kept, because it does not leave out partitions or chunks.
#[derive(Debug, Clone, PartialEq)]
pub struct PublicationTable {
    pub name: QualifiedName,
    pub columns: Vec<Ident>,
    pub filter: Option<Box<Expr>>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ReplicaIdentityStmt {
    Default,
    Full,
    Nothing,
    Index(Ident),
}
