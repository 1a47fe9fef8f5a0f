//! Giving a hypertable its space column later, so that its new chunks use more nodes.

use crate::CatalogState;
use definitions::TableDef;
use proto::{SlotSet, TableId};
use types::quote_ident;

impl CatalogState {
    /// Whether the chunks of a hypertable can stay when it gets a space column. A chunk with all slots holds the right rows,
    /// whichever column is hashed.
    pub fn chunks_fit_any_space(&self, table: TableId) -> bool {
        self.chunks(table).iter().all(|chunk| chunk.slots == SlotSet::ALL)
    }

    /// How many hash slices would spread the table's new rows over nodes that get none of them now.
    pub fn useful_hash_slices(&self, table: &TableDef) -> Option<usize> {
        let placement = self.placement(table);
        let lacks_space = table.hypertable.as_ref().is_some_and(|own| own.distributed && own.space.is_none());
        (lacks_space && self.aggregate_in(table.id).is_none() && placement.nodes.len() > placement.factor)
            .then_some(placement.nodes.len())
    }

    /// The call of `add_dimension` with those slices. `None` also if the definition suggests no column.
    pub fn spreading_statement(&self, table: &TableDef) -> Option<String> {
        let (count, column) = (self.useful_hash_slices(table)?, table.likely_space_column()?);
        let name = format!("{}.{}", quote_ident(&table.schema), quote_ident(&table.name));
        let [name, column] = [&name, &column.name].map(|text| text.replace('\'', "''"));
        Some(format!("SELECT add_dimension('{name}', by_hash('{column}', {count}));"))
    }
}
