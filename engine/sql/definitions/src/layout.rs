//! The order in which nodes keep a table's rows. It brings each series together, as far as the definition shows what a series is.

use crate::{ColumnDef, ColumnSource, Hypertable, IndexItem, KeyDef, KeyKind, TableDef};
use arrow::datatypes::DataType;
use proto::data_node::UniqueKey;
use proto::{ChunkLayout, ColumnId};

impl TableDef {
    /// How the nodes keep this table's chunks: sorted as its compression says, else by series and time, or by the primary key.
    /// The series of a continuous aggregate are its groups.
    pub fn layout(&self) -> ChunkLayout {
        let unique = |key: &KeyDef| UniqueKey { name: key.name.clone(), columns: key.compared_columns().collect() };
        let keys = self.keys.iter().map(unique).collect();
        let Some(hypertable) = &self.hypertable else {
            let primary = self.keys.iter().filter(|key| key.kind == KeyKind::Primary).flat_map(|key| &key.columns);
            let sort = primary.copied().take_while(|id| self.is_found_by_order(*id)).collect();
            return ChunkLayout { table: self.id, sort, time: None, keys };
        };
        let mut sort: Vec<ColumnId> = match &hypertable.compression {
            Some(compression) if compression.columns().ne([hypertable.time_column]) => compression.columns().collect(),
            // Sorted by time alone, the rows of one device would be everywhere.
            Some(_) => self.series(hypertable).chain([hypertable.time_column]).collect(),
            None if self.holds_partials() => {
                let space = hypertable.sorted_space();
                let others = self.grouping_columns().filter(|id| Some(*id) != space && self.is_found_by_order(*id));
                space.into_iter().chain(others).chain([hypertable.time_column]).collect()
            }
            None if hypertable.sorted_space().is_some() => hypertable.dimensions().collect(),
            None => {
                let series = self.series(hypertable).filter(|id| self.is_found_by_order(*id));
                series.chain([hypertable.time_column]).collect()
            }
        };
        if self.holds_partials() {
            // A row is NULL either in these keys or in those of the partials, so each kind is sorted by its own.
            let bucket = sort.pop();
            sort.extend(self.imported_keys().filter(|id| self.is_found_by_order(*id)).chain(bucket));
        }
        ChunkLayout { table: self.id, sort, time: self.stored_time(), keys }
    }

    /// The first column that names a series, in `segmentby`, a key or an index, and that can become the space column.
    pub fn likely_space_column(&self) -> Option<&ColumnDef> {
        let hypertable = self.hypertable.as_ref()?;
        let segments = hypertable.compression.iter().flat_map(|own| own.segment_by.iter().copied());
        let is_possible = |id: &ColumnId| {
            hypertable.dimension_kind_of(*id).is_none()
                && self.keys.iter().all(|key| key.columns.contains(id) && !key.has_text_of(self, *id))
        };
        let has_slots = |column: &&ColumnDef| {
            crate::placement::slots_of(&arrow::array::new_empty_array(&column.ty.arrow())).is_ok()
        };
        let keyed = self.keys.iter().filter(|key| key.is_over_columns()).flat_map(|key| key.columns.iter().copied());
        let candidates = segments.chain(self.series(hypertable)).chain(keyed);
        let columns = candidates.filter(is_possible).filter_map(|id| self.column_by_id(id));
        // An integer or a text is more likely to be an id than a boolean or a float before it.
        columns.filter(has_slots).min_by_key(|column| !self.is_found_by_order(column.id))
    }

    /// Whether scans can bisect the column, so that sorting by it pays.
    fn is_found_by_order(&self, column: ColumnId) -> bool {
        use DataType::{Date32, Int16, Int32, Int64, Time64, Timestamp, Utf8};
        let ty = self.column_by_id(column).map(|column| column.ty.arrow());
        matches!(ty, Some(Int16 | Int32 | Int64 | Date32 | Time64(_) | Timestamp(..) | Utf8))
    }

    /// The columns that tell series apart: the space column, else those of the first unique key beside the time, else those of an
    /// index. A key of generated ids comes last, because each of its values has one row.
    fn series(&self, hypertable: &Hypertable) -> impl Iterator<Item = ColumnId> {
        let (time, space) = (hypertable.time_column, hypertable.sorted_space().map(|column| vec![column]));
        let mut keys = self.keys.iter().filter(|key| key.is_over_columns()).map(|key| &key.columns);
        let is_given = |id: &ColumnId| *id != time && !self.has_generated_ids(*id);
        let columns = space
            .or_else(|| keys.clone().find(|columns| columns.iter().any(is_given)).cloned())
            .or_else(|| self.indexed_series(time))
            .or_else(|| keys.next().cloned());
        let is_kept = move |id: &ColumnId| *id != time && !self.keys.iter().any(|key| key.has_text_of(self, *id));
        columns.into_iter().flatten().filter(is_kept)
    }

    fn has_generated_ids(&self, column: ColumnId) -> bool {
        self.column_by_id(column).is_some_and(|column| {
            let default = column.default.as_ref().and_then(|default| default.expr().ok());
            matches!(column.source, ColumnSource::Identity { .. })
                || default.is_some_and(|default| default.volatility() == tree::Volatility::Volatile)
        })
    }

    /// The columns before the time in the first index like `(device, time DESC)`.
    fn indexed_series(&self, time: ColumnId) -> Option<Vec<ColumnId>> {
        self.indexes.iter().filter(|index| index.method == "btree" && index.condition.is_none()).find_map(|index| {
            let mut series = Vec::new();
            for item in &index.items {
                match *item {
                    IndexItem::Column { column, .. } if column == time => {
                        return (!series.is_empty()).then_some(series);
                    }
                    IndexItem::Column { column, .. } if self.is_found_by_order(column) && !series.contains(&column) => {
                        series.push(column)
                    }
                    _ => break,
                }
            }
            None
        })
    }
}
