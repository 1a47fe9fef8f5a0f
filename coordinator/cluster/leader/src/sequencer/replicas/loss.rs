//! Tells an operator which chunks depend on a node that is down, and what it would cost to give them up.

use crate::sequencer::Sequencer;
use crate::sequencer::state::Group;
use catalog::CatalogState;
use chrono::DateTime;
use cluster::Link;
use definitions::{ChunkDef, ReplicaState, TableDef};
use proto::{Error, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

const LOGGED_TABLES_MAX: usize = 10;

impl Sequencer {
    /// Notes why a handshake has failed. Statements that need the node give this reason, and the log has each new remedy once.
    pub(crate) fn keep_down(&self, link: &Link, mut error: Error) {
        let node = link.name();
        // A new leader calls all nodes at once, so those with the other replicas may be about to come up.
        if self.nodes.all().iter().all(|other| other.name() == node || other.was_tried()) {
            let inventory = self.inventory();
            let stranded = inventory.groups_where(|chunk| {
                chunk.nodes().any(|holder| holder == node)
                    && !chunk.in_sync().any(|replica| self.nodes.is_sound(replica))
            });
            let (catalog, stranded) = (&inventory.catalog, stranded.collect::<Vec<_>>());
            if !stranded.is_empty() {
                error.hint = Some(self.remedy_for(catalog, &stranded, error.hint.as_deref()));
            }
            if let Some(hint) = error.hint.as_deref().filter(|hint| link.should_log_remedy(hint)) {
                let chunks = stranded.into_iter().flat_map(Group::chunks).cloned().collect::<Vec<_>>();
                let mut tables = describe_chunks(catalog, &chunks);
                tables.truncate(LOGGED_TABLES_MAX);
                tracing::warn!(%node, %error, hint, unavailable = %tables.join("; "), "a data node stays down");
            }
        }
        link.set_down(error);
    }

    /// Clients of all databases read it, so it names no table.
    fn remedy_for(&self, catalog: &CatalogState, stranded: &[&Group], of_node: Option<&str>) -> String {
        let chunks = stranded.iter().map(|group| group.sample());
        let stuck = chunks.filter(|chunk| self.replaying(catalog, chunk).is_none()).collect::<Vec<_>>();
        if stuck.is_empty() {
            return "Other nodes are catching up from hints. Try again in a moment.".to_owned();
        }
        let mut text = of_node.unwrap_or("Start the node with its data directory.").to_owned();
        text += " No other available node has all rows of some chunks (see seriatim_information.replicas).";
        let mut replicas = stuck.iter().flat_map(|chunk| &chunk.replicas);
        if stuck.iter().any(|chunk| catalog.hints(chunk.id).is_some()) {
            text += " A replica that has hints catches up by itself when its node and that of the hints are up.";
        } else if replicas.any(|other| other.state > ReplicaState::EMPTY && self.nodes.is_sound(other)) {
            text += " To go on with an outdated replica, call seriatim.restore_stale_chunk().";
        }
        text
    }
}

/// One line for each table that has some of these chunks.
pub fn describe_chunks(catalog: &CatalogState, chunks: &[Arc<ChunkDef>]) -> Vec<String> {
    let mut by_table = BTreeMap::<TableId, (usize, i64, i64)>::new();
    for chunk in chunks {
        let (count, start, end) = by_table.entry(chunk.table).or_insert((0, i64::MAX, i64::MIN));
        (*count, *start, *end) = (*count + 1, chunk.time.start().min(*start), chunk.time.end().max(*end));
    }
    let lines = by_table.into_iter().filter_map(|(id, (count, start, end))| {
        let table = catalog.table_by_id(id)?;
        let name = match catalog.aggregate_in(id).and_then(|aggregate| catalog.relation_by_id(aggregate.view)) {
            Some(view) => format!("continuous aggregate {} in database {}", view.name(), table.database),
            None => format!("table {}.{} in database {}", table.schema, table.name, table.database),
        };
        if table.hypertable.is_none() {
            return Some(name);
        }
        let (total, start, end) = (catalog.chunks(id).len(), time_text(table, start), time_text(table, end));
        Some(format!("{name}: {count} of {total} chunks, between {start} and {end}"))
    });
    lines.collect()
}

fn time_text(table: &TableDef, time: i64) -> String {
    let column = table.hypertable.as_ref().and_then(|hypertable| table.column_by_id(hypertable.time_column));
    let is_integer = column.is_some_and(|column| column.ty.is_integer());
    DateTime::from_timestamp_micros(time)
        .filter(|_| !is_integer)
        .map_or_else(|| time.to_string(), |time| time.to_string())
}
