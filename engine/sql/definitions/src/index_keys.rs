//! The keys by which the nodes sort the rows of each segment for a table's indexes and unique keys. All keys cover all rows, so
//! indexes that agree in a key share its files.
//!
//! - A B-tree has a key of all its items, which serves equalities. An item that sorts otherwise than by its bytes, as in a language,
//!   gets one more key, which ends with it.
//! - A later item also gets a key of its own if it could be an id, so that a condition on it alone reads no more than its rows.
//! - A unique key has a probed key for each such column, for the checks of writes.
//! - Nothing is built for a key that only repeats the order of the rows, or that begins with the time of a hypertable.
//!
//! A table of Prometheus samples has an index of labels, which nobody creates or drops.

use crate::index_recipe::{IndexRecipe, RecipeForm};
use crate::{IndexDef, IndexItem, KeyDef, TableDef};
use proto::{ColumnId, IndexKey, KeyPart};
use std::collections::BTreeMap;
use tree::{Constant, Expr, ExprKind, Stored, StoredColumn};
use types::{Collation, PgType};

/// One way in which an index finds rows.
struct Access {
    parts: Vec<KeyPart>,
    /// Otherwise the order of the rows does the work, and `parts` has only the first column.
    is_built: bool,
    is_probed: bool,
    /// It is that of a later item alone.
    is_extra: bool,
}

impl Access {
    fn of(parts: Vec<KeyPart>) -> Access {
        Access { parts, is_built: true, is_probed: false, is_extra: false }
    }
}

/// In all of these, `default` is the collation of the database's texts, unless they sort by bytes.
impl TableDef {
    /// What the nodes build for the index with this oid, or for all indexes.
    pub fn index_keys(&self, oid: Option<u32>, default: Option<Collation>) -> Vec<IndexKey> {
        let mut keys = BTreeMap::<Vec<KeyPart>, bool>::new();
        for (index, key) in self.all_indexes().filter(|(index, _)| oid.is_none_or(|oid| oid == index.oid)) {
            for access in self.accesses(&index, key, default).into_iter().filter(|access| access.is_built) {
                *keys.entry(access.parts).or_default() |= access.is_probed;
            }
        }
        let series = self.series_key().filter(|_| oid.is_none());
        keys.extend(series.map(|series| (vec![KeyPart::Labels(series.key)], false)));
        keys.into_iter().map(|(parts, is_probed)| IndexKey { parts, is_probed }).collect()
    }

    /// The name of the index that each key stands for. Of several, it is the one with the fewest items. The order of the rows is a
    /// key of its first column.
    pub fn index_names(&self, default: Option<Collation>) -> BTreeMap<Vec<KeyPart>, String> {
        let mut all = Vec::new();
        for (index, key) in self.all_indexes() {
            let accesses = self.accesses(&index, key, default).into_iter();
            all.extend(accesses.map(|access| (access.is_extra, index.items.len(), index.name.clone(), access.parts)));
        }
        all.sort();
        all.into_iter().rev().map(|(_, _, name, parts)| (parts, name)).collect()
    }

    /// Whether any query can skip rows by the index. A BRIN index stands for the ranges that all pages have.
    pub fn serves(&self, index: &IndexDef) -> bool {
        let has_ranges = |item: &IndexItem| self.stored_column(item).is_some();
        (index.method == "brin" && index.items.iter().any(has_ranges)) || !self.accesses(index, None, None).is_empty()
    }

    /// Each with the unique key that it belongs to.
    fn all_indexes(&self) -> impl Iterator<Item = (IndexDef, Option<&KeyDef>)> {
        let over_columns = |key: &KeyDef| {
            let item = |column: &ColumnId| IndexItem::Column { column: *column, descending: false, nulls_first: false };
            let index = IndexDef::new(key.oid, key.name.clone(), key.columns.iter().map(item).collect());
            IndexDef { sorting: key.sorting.clone(), ..index }
        };
        let unique = self.keys.iter().map(move |key| (key.index().unwrap_or_else(|| over_columns(key)), Some(key)));
        unique.chain(self.indexes.iter().map(|index| (index.clone(), None)))
    }

    fn accesses(&self, index: &IndexDef, key: Option<&KeyDef>, default: Option<Collation>) -> Vec<Access> {
        let mut found = Vec::new();
        let is_btree = index.method == "btree";
        for (at, item) in index.items.iter().enumerate() {
            let is_id = self.item_type(item).is_some_and(|ty| ty.has_bloom_filters() || *ty == PgType::Citext);
            let terms = self.terms_part(index, at);
            let stands_alone = match index.method.as_str() {
                "btree" => is_id && at > 0,
                "hash" | "bloom" => true,
                "gin" | "gist" => is_id && terms.is_none(),
                _ => false,
            };
            let alone = stands_alone.then(|| self.equal_part(item)).flatten();
            found.extend(alone.map(|part| Access { is_extra: is_btree, ..self.access_by(vec![part]) }));
            found.extend(terms.map(|part| Access::of(vec![part])));
        }
        if is_btree {
            // The unique key of a hypertable has further columns because it must, and each key slows loading down.
            let is_padded = key.is_some_and(KeyDef::is_over_columns) && self.hypertable.is_some();
            let items_count = if is_padded { 1 } else { index.items.len() };
            found.extend(self.sorted_keys(index, items_count, default).into_iter().map(|parts| self.access_by(parts)));
        }
        for (at, column) in key.iter().flat_map(|key| key.columns.iter().enumerate()) {
            let is_id = self.column_by_id(*column).is_some_and(|column| column.ty.has_bloom_filters());
            let own = (is_id && !self.is_always_sorted_by(*column)).then_some(*column);
            let probed = own.into_iter().chain(key.and_then(|key| key.folded_form(*column)));
            found.extend(probed.map(|column| Access {
                is_probed: true,
                is_extra: at > 0,
                ..Access::of(vec![KeyPart::Column(column)])
            }));
        }
        found
    }

    /// The keys of the first items of a B-tree, up to one that nodes cannot compute.
    fn sorted_keys(&self, index: &IndexDef, items_count: usize, default: Option<Collation>) -> Vec<Vec<KeyPart>> {
        let (mut keys, mut equal) = (Vec::new(), Vec::<KeyPart>::new());
        for (at, item) in index.items.iter().enumerate().take(items_count) {
            let Some((part, ty)) = self.equal_part(item).zip(self.item_type(item)) else { break };
            // A key is of no use in the segments that are older than one of its columns.
            if at > 0 && self.columns.iter().any(|column| column.missing.is_some() && reads(item, column.id)) {
                keys.push(equal.clone());
            }
            let declared = index.sorting_of(at).collation.or_else(|| self.implied_collation(item));
            let collation = declared.filter(|own| !own.is_default()).or(default);
            let collation = collation.filter(|own| own.is_linguistic() && ty.is_collatable());
            if collation.is_some() || (matches!(part, KeyPart::Column(_)) && sorts_by_key(ty)) {
                let ordered = self.recipe(item, RecipeForm::Sorted(collation));
                keys.extend(ordered.map(|ordered| equal.iter().cloned().chain([ordered]).collect::<Vec<_>>()));
            }
            equal.push(part);
        }
        keys.extend((!equal.is_empty()).then_some(equal));
        keys
    }

    /// A key that the order of the rows repeats is cut to its first column. That is still built if segments may have another order.
    fn access_by(&self, mut parts: Vec<KeyPart>) -> Access {
        let Some(&KeyPart::Column(first)) = parts.first() else { return Access::of(parts) };
        let sort = self.layout().sort.into_iter().map(KeyPart::Column).collect::<Vec<_>>();
        if self.stored_time() != Some(first) && !sort.starts_with(&parts) {
            return Access::of(parts);
        }
        parts.truncate(1);
        Access { is_built: !self.is_always_sorted_by(first), ..Access::of(parts) }
    }

    /// Whether it is the time or the declared first sort column of a hypertable. The ranges of pages then find its rows.
    fn is_always_sorted_by(&self, column: ColumnId) -> bool {
        let is_declared = self
            .hypertable
            .as_ref()
            .is_some_and(|own| own.space.is_some() || own.compression.is_some() || own.time_column == column);
        self.stored_time() == Some(column) || (is_declared && self.layout().sort.first() == Some(&column))
    }

    /// The part that finds the rows in which the item equals a value.
    fn equal_part(&self, item: &IndexItem) -> Option<KeyPart> {
        self.stored_column(item).map(KeyPart::Column).or_else(|| self.recipe(item, RecipeForm::Sorted(None)))
    }

    /// The part of an item that has many terms for each row.
    fn terms_part(&self, index: &IndexDef, at: usize) -> Option<KeyPart> {
        let item = &index.items[at];
        let form = match (index.method.as_str(), self.item_type(item)?) {
            _ if index.trigram_items.contains(&at) => RecipeForm::Trigrams,
            ("gin" | "gist", PgType::TsVector) => match item.expression().and_then(analyzed_text) {
                Some((name, text)) => return IndexRecipe::part(self, text, RecipeForm::Lexemes(Some(name))),
                None => RecipeForm::Lexemes(None),
            },
            ("gin", PgType::Jsonb) => RecipeForm::Members,
            ("gist" | "spgist", PgType::Geometry(_)) => RecipeForm::Cells { is_on_earth: false },
            ("gist" | "spgist", PgType::Geography(_)) => RecipeForm::Cells { is_on_earth: true },
            ("gin" | "gist", PgType::Array(element)) if is_compared_as_stored(element) => RecipeForm::Elements,
            _ => return None,
        };
        self.recipe(item, form)
    }

    fn recipe(&self, item: &IndexItem, form: RecipeForm) -> Option<KeyPart> {
        let value = match item {
            IndexItem::Expression(stored) => stored.clone(),
            IndexItem::Column { column, .. } => {
                let read = Expr::new(self.item_type(item)?.clone(), ExprKind::Parameter(0));
                Stored::new(read, &[StoredColumn::of(*column)]).ok()?
            }
        };
        IndexRecipe::part(self, value, form)
    }

    /// The item, if it is a column whose values the store can compare by itself.
    fn stored_column(&self, item: &IndexItem) -> Option<ColumnId> {
        let IndexItem::Column { column, .. } = item else { return None };
        is_compared_as_stored(self.item_type(item)?).then_some(*column)
    }

    /// `None` for an expression that is not bound.
    pub fn item_type<'a>(&'a self, item: &'a IndexItem) -> Option<&'a PgType> {
        match item {
            IndexItem::Column { column, .. } => self.column_by_id(*column).map(|column| &column.ty),
            IndexItem::Expression(stored) => stored.expr().ok().map(|expr| &expr.ty),
        }
    }
}

fn reads(item: &IndexItem, id: ColumnId) -> bool {
    match item {
        IndexItem::Column { column, .. } => *column == id,
        IndexItem::Expression(stored) => stored.reads(id),
    }
}

/// Whether equal values are equal as [`proto::Scalar`]s.
fn is_compared_as_stored(ty: &PgType) -> bool {
    ty.key_column().is_none()
        && !ty.arrow().is_nested()
        && !matches!(ty.unlimited(), PgType::Numeric(_) | PgType::Bpchar(None))
}

/// Whether values that are compared as stored have another order than their bytes.
fn sorts_by_key(ty: &PgType) -> bool {
    ty.ranges().is_some()
        || matches!(ty, PgType::Enum(_))
        || ty.unlimited().canonical_text().is_some_and(|text| text.order_key.is_some())
}

/// The configuration and the text of `to_tsvector('english', text)`. Its lexemes are made without the vector.
fn analyzed_text(stored: &Stored) -> Option<(String, Stored)> {
    let ExprKind::Call(call) = &stored.expr().ok()?.kind else { return None };
    let ("to_tsvector", [configuration, text]) = (call.function.implementation, &call.args[..]) else { return None };
    let ExprKind::Constant(Constant::Text(name)) = &configuration.kind else { return None };
    call.function.routine().is_none().then_some(())?;
    Some((name.clone(), Stored::new(text.clone(), stored.columns()).ok()?))
}
