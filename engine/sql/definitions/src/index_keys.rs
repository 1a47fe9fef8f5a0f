//! Which Bloom filters the nodes keep for a table's indexes and unique keys.
//!
//! Each column of an index gets filters of its own, over all rows, so indexes that share a column share its files. The time column
//! and a hypertable's declared first sort column need none, because the smallest and largest value of each page find their rows. A
//! unique key has filters even if the rows are sorted by it: absent keys need them, and so do segments from before the key.
//!
//! A table of Prometheus samples has an index of labels, which nobody creates or drops.

use crate::{IndexDef, IndexItem, KeyDef, TableDef};
use proto::{ColumnId, IndexKey, IndexTerms};
use std::collections::BTreeSet;
use tree::{Constant, Expr, ExprKind, Stored};
use types::PgType;

impl TableDef {
    /// The keys of the index with this oid, or of all indexes.
    pub fn index_keys(&self, oid: Option<u32>) -> Vec<IndexKey> {
        let is_wanted = |own: u32| oid.is_none_or(|oid| oid == own);
        let unique = self.keys.iter().filter(|key| is_wanted(key.oid));
        let computed = unique.clone().filter_map(KeyDef::index).collect::<Vec<_>>();
        let columns = unique.clone().flat_map(|key| &key.columns);
        let mut keys = columns.filter_map(|column| self.value_key(*column)).collect::<BTreeSet<_>>();
        let folded = unique.flat_map(|key| key.columns.iter().filter_map(|column| key.folded_form(*column)));
        keys.extend(folded.map(|column| IndexKey { column, terms: IndexTerms::Value }));
        for index in self.indexes.iter().filter(|index| is_wanted(index.oid)).chain(&computed) {
            keys.extend(index.items.iter().filter_map(|item| self.item_key(index, item)));
        }
        let series = self.series_key().filter(|_| oid.is_none());
        keys.extend(series.map(|series| IndexKey { column: series.key, terms: IndexTerms::Labels }));
        keys.into_iter().collect()
    }

    /// Whether scans can skip pages by an item of the index, with Bloom filters or with the ranges that all segments have.
    pub fn serves(&self, index: &IndexDef) -> bool {
        let has_ranges = |item: &IndexItem| match item {
            IndexItem::Column { column, .. } => self.column_by_id(*column).is_some_and(|column| {
                use PgType::{Date, Float4, Float8, Time, Timestamp, Timestamptz};
                column.ty.has_bloom_filters()
                    || matches!(column.ty.unlimited(), Date | Float4 | Float8 | Time | Timestamp | Timestamptz)
            }),
            IndexItem::Expression(_) => false,
        };
        let compares = matches!(index.method.as_str(), "btree" | "hash" | "brin");
        index.items.iter().any(|item| (compares && has_ranges(item)) || self.item_key(index, item).is_some())
    }

    fn item_key(&self, index: &IndexDef, item: &IndexItem) -> Option<IndexKey> {
        match (index.method.as_str(), item) {
            _ if index.trigram_items.iter().any(|at| index.items[*at] == *item) => {
                let column = match item {
                    IndexItem::Column { column, .. } => *column,
                    IndexItem::Expression(stored) => column_in_some_case(stored, stored.expr().ok()?)?,
                };
                matches!(
                    self.column_by_id(column)?.ty,
                    PgType::Text | PgType::Varchar(_) | PgType::Citext | PgType::Json | PgType::Jsonb | PgType::Uuid
                )
                .then_some(IndexKey { column, terms: IndexTerms::Trigrams })
            }
            ("gin" | "gist", IndexItem::Column { column, .. })
                if self.column_by_id(*column)?.ty == PgType::TsVector =>
            {
                Some(IndexKey { column: *column, terms: IndexTerms::Lexemes(None) })
            }
            ("gin" | "gist", IndexItem::Expression(stored)) => lexemes_key(stored),
            ("gin", IndexItem::Column { column, .. }) => self.jsonb_key(*column, IndexTerms::Scalars),
            ("btree" | "hash" | "bloom", IndexItem::Column { column, .. }) => self.value_key(*column),
            ("btree" | "hash" | "bloom", IndexItem::Expression(stored)) => {
                let (column, path) = member(stored, stored.expr().ok()?, "jsonb_get_text")?;
                self.jsonb_key(column, IndexTerms::Member(path))
            }
            _ => None,
        }
    }

    fn value_key(&self, column: ColumnId) -> Option<IndexKey> {
        if self.column_by_id(column)?.ty == PgType::Citext {
            return Some(IndexKey { column, terms: IndexTerms::Caseless });
        }
        let is_declared = self
            .hypertable
            .as_ref()
            .is_some_and(|own| own.space.is_some() || own.compression.is_some() || own.time_column == column);
        let is_sorted =
            self.stored_time() == Some(column) || (is_declared && self.layout().sort.first() == Some(&column));
        (!is_sorted && self.column_by_id(column)?.ty.has_bloom_filters())
            .then_some(IndexKey { column, terms: IndexTerms::Value })
    }

    fn jsonb_key(&self, column: ColumnId, terms: IndexTerms) -> Option<IndexKey> {
        (self.column_by_id(column)?.ty == PgType::Jsonb).then_some(IndexKey { column, terms })
    }
}

/// That of `to_tsvector('english', column)`, also with `coalesce` around the column.
fn lexemes_key(stored: &Stored) -> Option<IndexKey> {
    let ExprKind::Call(call) = &stored.expr().ok()?.kind else { return None };
    let ("to_tsvector", [configuration, text]) = (call.function.implementation, &call.args[..]) else { return None };
    let ExprKind::Constant(Constant::Text(name)) = &configuration.kind else { return None };
    Some(IndexKey { column: text_column(stored, text)?, terms: IndexTerms::Lexemes(Some(name.clone())) })
}

fn text_column(stored: &Stored, expr: &Expr) -> Option<ColumnId> {
    match &expr.kind {
        _ if !matches!(expr.ty, PgType::Text | PgType::Varchar(_)) => None,
        ExprKind::Parameter(at) => Some(stored.columns().get(*at)?.id),
        ExprKind::Cast(value, _) => text_column(stored, value),
        ExprKind::Call(call) if call.function.implementation == "coalesce" => text_column(stored, call.args.first()?),
        _ => None,
    }
}

/// The column of `lower(column::text)` and the like.
fn column_in_some_case(stored: &Stored, expr: &Expr) -> Option<ColumnId> {
    match &expr.kind {
        ExprKind::Parameter(at) => Some(stored.columns().get(*at)?.id),
        ExprKind::Cast(value, _) => column_in_some_case(stored, value),
        ExprKind::Call(call) if matches!(call.function.implementation, "lower" | "upper") => {
            column_in_some_case(stored, call.args.first()?)
        }
        _ => None,
    }
}

/// The column and the names of `column -> 'a' ->> 'b'`. `function` implements the last operator.
fn member(stored: &Stored, expr: &Expr, function: &str) -> Option<(ColumnId, Vec<String>)> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    let [whole, Expr { kind: ExprKind::Constant(Constant::Text(name)), ty: PgType::Text, .. }] = &call.args[..] else {
        return None;
    };
    let (column, mut path) = match &whole.kind {
        _ if call.function.implementation != function => return None,
        ExprKind::Parameter(at) => (stored.columns().get(*at)?.id, Vec::new()),
        _ => member(stored, whole, "jsonb_get")?,
    };
    path.push(name.clone());
    Some((column, path))
}
