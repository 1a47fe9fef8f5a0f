//! Indexes as a node knows them: without names, and without SQL. A store reads the values of plain columns itself, and asks a
//! [`KeyMaker`] for all others.

use crate::{ColumnId, PredicateKind, ReplicaId};
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What an index sorts the rows of each segment by.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "SentKey", into = "SentKey")]
pub struct IndexKey {
    /// The most significant comes first. [`KeyPart::Terms`] and [`KeyPart::Labels`] stand alone.
    pub parts: Vec<KeyPart>,
    /// Writes look for their own values in its only part, and mostly find none. Its files then have a Bloom filter too.
    pub is_probed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum KeyPart {
    /// The stored value, in the order of its [`crate::Scalar`].
    Column(ColumnId),
    /// The value that the [`KeyMaker`] of this recipe gives a row. Only the engine reads recipes.
    Value(Arc<str>),
    /// Each element of the list that such a maker gives a row.
    Terms(Arc<str>),
    /// Each label in the [key of a series](crate::series_key), with its value.
    Labels(ColumnId),
}

/// Computes one part of a key. It is also given removed rows, and must give equal rows equal values.
pub trait KeyMaker: Send + Sync {
    /// It changes whenever a row may get other values, as with another version of Unicode. Files of other versions are built again.
    fn version(&self) -> String;

    /// What it reads, in the types that it wants.
    fn columns(&self) -> Vec<(ColumnId, DataType)>;

    /// A value for each row, or a list of them for [`KeyPart::Terms`]. Their type is one that has a [`crate::Scalar`]. Every search
    /// finds a row whose list has a NULL, and all these rows if the answer is `None`.
    fn values(&self, columns: &[ArrayRef]) -> Option<ArrayRef>;
}

/// Gives the maker of a recipe, or `None` if this build cannot follow it.
pub type KeyMakers<'a> = &'a dyn Fn(&str) -> Option<Arc<dyn KeyMaker>>;

/// What every qualifying row satisfies, in terms that indexes can look up.
#[derive(Debug, Clone, PartialEq)]
pub enum IndexCondition {
    /// The value, or one of the terms, lies in a `Range` or is `OneOf` some keys. Other kinds say nothing.
    Is(KeyPart, PredicateKind),
    IsNull(KeyPart),
    All(Vec<IndexCondition>),
    Any(Vec<IndexCondition>),
}

/// An [`IndexKey`] on the wire. Version 25 knows only the first two fields, and makes Bloom filters for them.
#[derive(Serialize, Deserialize)]
struct SentKey {
    column: ColumnId,
    terms: serde_json::Value,
    #[serde(default)]
    parts: Option<Vec<KeyPart>>,
    #[serde(default)]
    is_probed: bool,
}

impl From<IndexKey> for SentKey {
    fn from(IndexKey { parts, is_probed }: IndexKey) -> SentKey {
        let (column, terms) = match parts.first() {
            Some(KeyPart::Column(column)) => (*column, "Value"),
            Some(KeyPart::Labels(column)) => (*column, "Labels"),
            // No segment has this column, so its files are empty.
            _ => (ColumnId::ROW, "Value"),
        };
        SentKey { column, terms: terms.into(), parts: Some(parts), is_probed }
    }
}

impl From<SentKey> for IndexKey {
    /// A key without parts gets no files.
    fn from(SentKey { column, terms, parts, is_probed }: SentKey) -> IndexKey {
        match (parts, terms.as_str()) {
            (Some(parts), _) => IndexKey { parts, is_probed },
            (None, Some("Value")) => IndexKey { parts: vec![KeyPart::Column(column)], is_probed: true },
            (None, Some("Labels")) => IndexKey { parts: vec![KeyPart::Labels(column)], is_probed: false },
            (None, _) => IndexKey { parts: Vec::new(), is_probed: false },
        }
    }
}

/// The indexes that a node is to have, and the order of its rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexList {
    /// The leader's epoch, and a number that grows within it. A node ignores a list that is older than the one it has.
    pub version: (u64, u64),
    /// The keys of each table, and its replicas on the node.
    pub tables: Vec<(Vec<IndexKey>, Vec<ReplicaId>)>,
    /// The same for the sort columns of each hypertable. Version 24 ignores them.
    #[serde(default)]
    pub orders: Vec<(Vec<ColumnId>, Vec<ReplicaId>)>,
    /// Replicas that it does not name keep their indexes and their order. It is sent only after a complete list.
    #[serde(default)]
    pub is_partial: bool,
}

/// The size of a replica's files for one key, and their use. Several entries for one key add up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexSize {
    pub replica: ReplicaId,
    pub key: IndexKey,
    pub bytes: u64,
    /// The scans that it has served since the node started.
    #[serde(default)]
    pub scans: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_travel_to_and_from_version_25() {
        #[derive(Debug, PartialEq, Deserialize)]
        enum FormerTerms {
            Value,
            Labels,
        }
        #[derive(Deserialize)]
        struct FormerKey {
            column: ColumnId,
            terms: FormerTerms,
        }
        let (id, computed) = (ColumnId(3), KeyPart::Value("recipe".into()));
        for (parts, expected) in [
            (vec![KeyPart::Column(id), computed.clone()], (id, FormerTerms::Value)),
            (vec![KeyPart::Labels(id)], (id, FormerTerms::Labels)),
            (vec![computed], (ColumnId::ROW, FormerTerms::Value)),
        ] {
            let key = IndexKey { parts, is_probed: false };
            let json = serde_json::to_vec(&key).unwrap();
            let former = serde_json::from_slice::<FormerKey>(&json).unwrap();
            assert_eq!((former.column, former.terms), expected);
            assert_eq!(serde_json::from_slice::<IndexKey>(&json).unwrap(), key);
        }
        let parts = |json: &str| serde_json::from_slice::<IndexKey>(json.as_bytes()).unwrap().parts;
        assert_eq!(parts(r#"{"column":3,"terms":"Value"}"#), [KeyPart::Column(id)]);
        assert!(parts(r#"{"column":3,"terms":{"Member":["a"]}}"#).is_empty());
    }
}
