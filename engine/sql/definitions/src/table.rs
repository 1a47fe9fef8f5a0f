//! Tables as the planner, the catalog and the ingest path see them: columns and keys. Plain descriptions;
//! who may change them is the catalog's business.

use crate::computed_key::ComputedKey;
use crate::{CheckDef, ColumnDomain, Hypertable, IndexDef, Sorting, TriggerDef};
use arrow::array::ArrayRef;
use arrow::datatypes::{Field, Schema, SchemaRef};
use proto::data_node::FIELD_ID;
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use tree::Stored;
use types::{Collation, ColumnBuilder, PgType, TimeContext};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ColumnDef {
    pub id: ColumnId,
    pub name: String,
    pub ty: PgType,
    pub nullable: bool,
    /// The name of its `NOT NULL` constraint, unless that has the usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_null_name: Option<String>,
    /// It has the column's type.
    pub default: Option<Stored>,
    /// What rows written before `ADD COLUMN … DEFAULT constant` hold, in the type's text form.
    pub missing: Option<String>,
    pub comment: Option<String>,
    #[serde(default)]
    pub source: ColumnSource,
    #[serde(default, skip_serializing_if = "ColumnDomain::is_unrecorded")]
    pub domain: ColumnDomain,
    /// `None` is the default. A column of a domain has a copy of the domain's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<Collation>,
}

/// Who says what is in a column.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnSource {
    /// Whoever writes, or the default.
    #[default]
    Given,
    /// `GENERATED … AS IDENTITY`: the default is the next number of a sequence; `always`, whatever is asked.
    Identity { always: bool },
    /// `GENERATED ALWAYS AS (…) STORED`: an expression over the row's other columns, in the column's type.
    Computed(Stored),
}

impl ColumnDef {
    /// Whether its default is a copy of its domain's.
    pub fn inherits_default(&self) -> bool {
        self.domain.get().and(self.default.as_ref()).is_some_and(crate::column_domain::is_inherited)
    }

    /// Whether a domain may forbid a value, or a field of it.
    pub fn has_domain_checks(&self) -> bool {
        matches!(self.domain, ColumnDomain::Of { revision: Some(_), .. }) || self.ty.has_domains()
    }

    /// A nullable column without a default.
    pub fn new(id: ColumnId, name: impl Into<String>, ty: PgType) -> ColumnDef {
        ColumnDef {
            id,
            name: name.into(),
            ty,
            nullable: true,
            not_null_name: None,
            default: None,
            missing: None,
            comment: None,
            source: ColumnSource::Given,
            domain: Default::default(),
            collation: None,
        }
    }

    /// What a row gets that says nothing of the column: its default, or the expression that generates it.
    pub fn expression(&self) -> Option<&Stored> {
        if let ColumnSource::Computed(expression) = &self.source { Some(expression) } else { self.default.as_ref() }
    }

    /// `missing` as an array of one value.
    ///
    /// # Errors
    /// For a text that is none of the column's type.
    pub fn missing_value(&self) -> proto::Result<Option<ArrayRef>> {
        let Some(text) = &self.missing else { return Ok(None) };
        let mut builder = ColumnBuilder::new(&self.ty, TimeContext::UTC, 1);
        builder.append_text(text.as_bytes())?;
        Ok(Some(builder.finish()))
    }

    /// The Arrow field under which the column is stored and scanned: carries the column's id and Postgres type.
    pub fn field(&self) -> Field {
        let field = self.ty.field(&self.name, self.nullable);
        let mut metadata = field.metadata().clone();
        metadata.insert(FIELD_ID.to_owned(), self.id.to_string());
        field.with_metadata(metadata)
    }
}

/// No two rows may be equal in all of its columns. On a hypertable these contain the partitioning columns.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct KeyDef {
    /// Of its index.
    pub oid: u32,
    /// Of the index and, where it is one, of the constraint.
    pub name: String,
    pub kind: KeyKind,
    /// The table's, and those that `computed` stores.
    pub columns: Vec<ColumnId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub computed: Option<ComputedKey>,
    /// For each column of a unique index: whether it descends, and whether NULLs come first. Only the system catalogs read
    /// this. It is empty if all columns have the default order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<(bool, bool)>,
    /// As [`IndexDef::sorting`], for a unique index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sorting: Vec<Sorting>,
    /// `NULLS NOT DISTINCT`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_equal_nulls: bool,
}

impl KeyDef {
    /// Whether its value depends on the column.
    pub fn reads(&self, column: ColumnId) -> bool {
        self.columns.contains(&column) || self.computed.as_ref().is_some_and(|key| key.reads.contains(&column))
    }

    /// What one with an expression or a condition was asked to be.
    pub fn index(&self) -> Option<IndexDef> {
        let ComputedKey { items, condition, .. } = self.computed.clone().filter(|_| !self.is_over_columns())?;
        Some(IndexDef {
            condition,
            has_equal_nulls: self.has_equal_nulls,
            sorting: self.sorting.clone(),
            ..IndexDef::new(self.oid, self.name.clone(), items)
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyKind {
    /// `PRIMARY KEY`: its columns are NOT NULL.
    Primary,
    /// `UNIQUE`.
    Unique,
    /// `CREATE UNIQUE INDEX`: no constraint.
    Index,
}

/// `FOREIGN KEY`: what a row says in these columns is a key of another table, or NULL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKeyDef {
    pub oid: u32,
    pub name: String,
    pub columns: Vec<ColumnId>,
    pub references: TableId,
    /// In the order of `columns`.
    pub referenced: Vec<ColumnId>,
    pub on_delete: ReferenceAction,
    /// The columns that `ON DELETE SET NULL` or `SET DEFAULT` sets. Without any, it sets all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_on_delete: Vec<ColumnId>,
    pub on_update: ReferenceAction,
    /// `INITIALLY DEFERRED`: looked after when the transaction commits.
    pub deferred: bool,
    /// `DEFERRABLE` was said; `is_deferrable` knows better.
    #[serde(default)]
    pub deferrable: bool,
    /// `NOT VALID`: rows that are older than the constraint may violate it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unvalidated: bool,
}

impl ForeignKeyDef {
    /// Whether `SET CONSTRAINTS` has a say.
    pub fn is_deferrable(&self) -> bool {
        self.deferrable || self.deferred
    }
}

/// What becomes of rows that refer to a key which goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReferenceAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TableDef {
    pub id: TableId,
    pub database: String,
    pub schema: String,
    pub name: String,
    pub owner: String,
    /// In the order users see; dropped columns are gone.
    pub columns: Vec<ColumnDef>,
    pub next_column: ColumnId,
    /// How many fields the oldest stored values of its row type have, if columns were added since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields_min: Option<usize>,
    /// `None` for a plain table, which is one chunk without bounds.
    pub hypertable: Option<Hypertable>,
    /// In the order of their definition.
    #[serde(default)]
    pub keys: Vec<KeyDef>,
    #[serde(default)]
    pub checks: Vec<CheckDef>,
    #[serde(default)]
    pub triggers: Vec<TriggerDef>,
    #[serde(default)]
    pub indexes: Vec<IndexDef>,
    #[serde(default)]
    pub foreign_keys: Vec<ForeignKeyDef>,
    /// The tables whose foreign keys refer to this one.
    #[serde(default)]
    pub referenced_by: BTreeSet<TableId>,
    /// The oids of the foreign keys, from it or to it, that `DISABLE TRIGGER ALL` has turned off for writes to this table.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub disabled_keys: BTreeSet<u32>,
    /// `None` unless it is a materialized view.
    #[serde(default)]
    pub query: Option<crate::view::Materialized>,
    #[serde(default)]
    pub security: crate::policy::RowSecurity,
    #[serde(default, skip_serializing_if = "crate::partition::PartitionDef::is_empty")]
    pub partition: crate::partition::PartitionDef,
    #[serde(default, skip_serializing_if = "crate::Publishing::is_default")]
    pub publishing: crate::Publishing,
    pub comment: Option<String>,
    #[serde(skip)]
    pub known_schema: KnownSchema,
}

/// The schema of the columns that a table had when it was first asked for it. Each row that is written asks.
#[derive(Debug, Default)]
pub struct KnownSchema(OnceLock<(Vec<ColumnDef>, SchemaRef)>);

impl Clone for KnownSchema {
    /// Who clones a table is about to change it.
    fn clone(&self) -> KnownSchema {
        KnownSchema::default()
    }
}

impl PartialEq for KnownSchema {
    fn eq(&self, _: &KnownSchema) -> bool {
        true
    }
}

impl TableDef {
    /// Whether it describes a view whose triggers take the rows that are written.
    pub fn has_instead_triggers(&self) -> bool {
        self.triggers.iter().any(|trigger| trigger.instead)
    }

    /// A plain table without columns.
    pub fn new(id: TableId, database: &str, schema: &str, name: &str, owner: &str) -> TableDef {
        TableDef {
            id,
            database: database.to_owned(),
            schema: schema.to_owned(),
            name: name.to_owned(),
            owner: owner.to_owned(),
            columns: Vec::new(),
            next_column: ColumnId(1),
            hypertable: None,
            keys: Vec::new(),
            checks: Vec::new(),
            triggers: Vec::new(),
            indexes: Vec::new(),
            foreign_keys: Vec::new(),
            referenced_by: Default::default(),
            disabled_keys: Default::default(),
            query: None,
            comment: None,
            security: Default::default(),
            partition: Default::default(),
            publishing: Default::default(),
            fields_min: None,
            known_schema: Default::default(),
        }
    }

    pub fn column(&self, name: &str) -> Option<&ColumnDef> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub fn column_by_id(&self, id: ColumnId) -> Option<&ColumnDef> {
        self.columns.iter().find(|column| column.id == id)
    }

    /// The position of a column among `columns`.
    pub fn position(&self, id: ColumnId) -> Option<usize> {
        self.columns.iter().position(|column| column.id == id)
    }

    /// Of a hypertable: its position, and itself.
    pub fn time_column(&self) -> Option<(usize, &ColumnDef)> {
        let id = self.hypertable.as_ref()?.time_column;
        self.columns.iter().enumerate().find(|(_, column)| column.id == id)
    }

    pub fn schema(&self) -> SchemaRef {
        let schema = || Arc::new(Schema::new(self.columns.iter().map(ColumnDef::field).collect::<Vec<_>>()));
        let (columns, known) = self.known_schema.0.get_or_init(|| (self.columns.clone(), schema()));
        if *columns == self.columns { Arc::clone(known) } else { schema() }
    }

    pub fn key(&self, name: &str) -> Option<&KeyDef> {
        self.keys.iter().find(|key| key.name == name)
    }

    /// With the oids of their indexes.
    pub fn computed_keys(&self) -> impl Iterator<Item = (u32, &ComputedKey)> {
        self.keys.iter().filter_map(|key| Some((key.oid, key.computed.as_ref()?)))
    }

    /// The columns of a primary key become NOT NULL; the ids of those that a key stores are taken.
    pub fn add_key(&mut self, key: KeyDef) {
        if key.kind == KeyKind::Primary {
            let of_key = self.columns.iter_mut().filter(|column| key.columns.contains(&column.id));
            of_key.for_each(|column| column.nullable = false);
        }
        self.next_column = key.compared_columns().map(|id| ColumnId(id.0 + 1)).fold(self.next_column, Ord::max);
        self.keys.push(key);
    }

    pub fn primary_key(&self) -> Option<&KeyDef> {
        self.keys.iter().find(|key| key.kind == KeyKind::Primary)
    }

    /// The name and the columns of each index that a hypertable implies. The last column is the time, in descending order. An index
    /// with the same name takes its place, and so does a constraint with the same columns.
    pub fn default_indexes(&self) -> Vec<(String, Vec<ColumnId>)> {
        let Some(hypertable) = self.hypertable.as_ref().filter(|own| own.default_indexes) else { return Vec::new() };
        let by_space = hypertable.space.as_ref().map(|space| vec![space.column, hypertable.time_column]);
        let named = by_space.into_iter().chain([vec![hypertable.time_column]]).map(|ids| {
            let names = ids.iter().filter_map(|id| self.column_by_id(*id)).map(|column| column.name.as_str());
            (format!("{}_{}_idx", self.name, names.collect::<Vec<_>>().join("_")), ids)
        });
        let is_needed = |(name, ids): &(String, Vec<ColumnId>)| {
            self.keys.iter().all(|key| key.name != *name && (key.kind == KeyKind::Index || key.columns != *ids))
                && self.indexes.iter().all(|index| index.name != *name)
        };
        named.filter(is_needed).collect()
    }

    /// The time column, if nodes keep it as numbers. To them a UUID is a text like any other.
    pub fn stored_time(&self) -> Option<ColumnId> {
        self.time_column().filter(|(_, time)| time.ty != PgType::Uuid).map(|(_, time)| time.id)
    }

    /// The number of the chunk time interval that has this time, or 0 for a plain table.
    pub fn interval_at(&self, time: i64) -> i64 {
        self.hypertable.as_ref().map_or(0, |hypertable| time.div_euclid(hypertable.slicing.width()))
    }

    pub fn space_column(&self) -> Option<ColumnId> {
        Some(self.hypertable.as_ref()?.space.as_ref()?.column)
    }
}
