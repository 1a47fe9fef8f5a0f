//! Space columns for hypertables that have rows already. PostgreSQL has nothing to do, so no answer may change.

use super::History;
use super::define::drop_chunks;
use super::schema::{Feature, Layout, Table};
use crate::histories::markup::{ours, theirs};

impl History<'_> {
    pub(super) fn add_space_columns(&mut self) {
        let has_merged = self.steps.iter().any(|step| step.sql.contains("merge_chunks"));
        for index in 0..self.schema.tables.len() {
            let table = &self.schema.tables[index];
            if table.layout != (Layout::Hypertable { has_space: false }) {
                continue;
            }
            let (Table { name, series, .. }, count) = (table, self.dice.pick(&[2, 3, 5]));
            // With a statement for PostgreSQL too, an error is a difference.
            let add =
                ours(format!("SELECT add_dimension('{name}', by_hash('{series}', {count}))")) + &theirs("SELECT 1");
            // Most days have their chunks by now. The first day gets new ones, so that the table has both kinds.
            let can_drop = !has_merged && !table.has(Feature::Trigger) && !table.has(Feature::Aggregate);
            let removal = can_drop.then(|| drop_chunks(name, "timestamptz '2024-03-30 00:00+00'"));
            self.commands([add].into_iter().chain(removal));
            // `maintain` drops chunks of tables with this layout, and a merged chunk may reach across its time.
            self.schema.tables[index].layout = Layout::Hypertable { has_space: !has_merged };
            self.refill(index);
            self.read_back(index);
        }
    }
}
