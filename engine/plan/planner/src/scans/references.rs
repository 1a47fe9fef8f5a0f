//! The names under which a logical plan has its scans and views. DataFusion keeps nothing else of a view, and continuous
//! aggregates must find theirs. A relation that the statement has not named has three parts, which no written name keeps.

use datafusion::common::TableReference;
use proto::{ChunkId, TableId};
use tree::{Reader, RelationName};

const AS_OF: &str = "as of ";
const CHANGES: &str = "changes since ";

pub(crate) fn reference(name: &RelationName) -> TableReference {
    let (kind, view, number) = match name {
        RelationName::Written { schema: Some(schema), name } | RelationName::System { schema, name, .. } => {
            return TableReference::partial(schema.as_str(), name.as_str());
        }
        RelationName::AsOf { table, time } | RelationName::Changes { table, since: time } => {
            let (kind, table) =
                (if matches!(name, RelationName::AsOf { .. }) { AS_OF } else { CHANGES }, reference(table));
            return TableReference::full(format!("{kind}{time}"), table.schema().unwrap_or_default(), table.table());
        }
        RelationName::WithCtid(table) | RelationName::Locked(table) => return reference(table),
        RelationName::Written { schema: None, name } => return TableReference::bare(name.as_str()),
        RelationName::Id { id, reader: Reader::Session } => ("session", 0, id.0),
        RelationName::Id { id, reader: Reader::OwnerOf(view) } => ("view", view.0, id.0),
        RelationName::Id { id, reader: Reader::System } => ("system", 0, id.0),
        RelationName::Target(id) => ("target", 0, id.0),
        RelationName::WholeTarget(id) => ("whole target", 0, id.0),
        RelationName::Chunks(id) => ("chunks", 0, id.0),
        RelationName::ListedChunks(id, chunks) => {
            let chunks = chunks.iter().map(ChunkId::to_string).collect::<Vec<_>>();
            return TableReference::full("listed chunks", chunks.join(" "), id.to_string());
        }
        RelationName::Rows(number) => ("rows", 0, *number),
    };
    TableReference::full(kind, view.to_string(), number.to_string())
}

/// The inverse of [`reference()`].
pub(crate) fn name_of(reference: &TableReference) -> RelationName {
    let schema = reference.schema().filter(|schema| !schema.is_empty());
    let table = || Box::new(RelationName::written(schema, reference.table()));
    if let Some(time) = reference.catalog().and_then(|kind| kind.strip_prefix(AS_OF)) {
        return RelationName::AsOf { table: table(), time: time.to_owned() };
    }
    if let Some(since) = reference.catalog().and_then(|kind| kind.strip_prefix(CHANGES)) {
        return RelationName::Changes { table: table(), since: since.to_owned() };
    }
    let unnamed = || {
        let mut others = reference.schema()?.split(' ').filter_map(|number| number.parse::<u32>().ok());
        let number = reference.table().parse().ok()?;
        let id = TableId(number);
        Some(match reference.catalog()? {
            "session" => RelationName::Id { id, reader: Reader::Session },
            "view" => RelationName::Id { id, reader: Reader::OwnerOf(TableId(others.next()?)) },
            "system" => RelationName::unchecked(id),
            "target" => RelationName::Target(id),
            "whole target" => RelationName::WholeTarget(id),
            "chunks" => RelationName::Chunks(id),
            "listed chunks" => RelationName::ListedChunks(id, others.map(ChunkId).collect()),
            _ => RelationName::Rows(number),
        })
    };
    unnamed().unwrap_or_else(|| RelationName::written(reference.schema(), reference.table()))
}
