//! What an aggregate has stored, as the rows of its table in a dump. `pgcatalog::dump` shows that table to `pg_dump`.
//!
//! ```text
//! state  | bucket | late | keys and states | values of imported and finished rows
//! State  | NULL   | NULL | NULL            | NULL                                    one row
//! NULL   | each row of the table of partials
//! ```
//! The state travels with the rows that it describes, so a dump without data has neither. This is a stored format: every later
//! release must [`load`] it. `nested_arrays` reads the columns that travel as text.

mod load;
mod nested_arrays;

pub use load::load;

use crate::series_refresh::changed_spans;
use catalog::CatalogState;
use definitions::continuous::{ContinuousDef, Coverage, Finished};
use definitions::view::ViewQuery;
use definitions::{ChunkDef, TableDef};
use gateway::{Cluster, ReplicaChoice};
use proto::{ColumnId, CommitSeq, Error, Result, TimeRanges, boxed};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tree::{
    Body, Builder, Coercion, Column, Expr, ExprKind, FromItem, Query, RelationName, SetOperation, SetOperator,
    StoredQuery,
};
use types::PgType;

#[derive(Serialize, Deserialize)]
struct State {
    /// All that was dirty is stale. It has no refresh point, because commits mean nothing in another cluster.
    coverage: Coverage,
    finished: Option<Finished>,
    /// The column of the table of partials that each further column stands for.
    columns: Vec<ColumnId>,
}

/// The state of the aggregate as text. `dirty` has its dirty spans as the leader knows them.
///
/// # Errors
/// Of the nodes that have changed chunks.
#[boxed]
pub async fn state(
    cluster: &Cluster,
    catalog: &CatalogState,
    replicas: &ReplicaChoice,
    aggregate: &ContinuousDef,
    mut dirty: TimeRanges,
) -> Result<String> {
    let mut doubtful = TimeRanges::default();
    if aggregate.keeps_refresh_point() {
        let changed = cluster.changed(catalog, aggregate).await;
        let chunks = catalog.chunks(aggregate.hypertable).only(changed.keys());
        let chunks: Vec<Arc<ChunkDef>> = chunks.into_iter().map(|chunk| replicas.of(chunk)).collect();
        if let Some(spans) = changed_spans(cluster, catalog, aggregate, &chunks).await? {
            dirty = dirty.intersection(&spans.certain.union(&spans.doubtful));
            doubtful = dirty.intersection(&spans.doubtful);
        }
    }
    let coverage = Coverage {
        version: 0,
        refreshed: CommitSeq::ZERO,
        stale: dirty.intersection(&aggregate.coverage.computed()),
        doubtful,
        former_rule: TimeRanges::default(),
        ..aggregate.coverage.clone()
    };
    let columns = catalog.partials_of(aggregate).columns.iter().map(|column| column.id).collect();
    serde_json::to_string(&State { coverage, finished: aggregate.finished, columns })
        .map_err(|error| Error::internal(error.to_string()))
}

/// The query that gives the rows of the `dump` table. It needs no privilege.
pub fn query(dump: &TableDef, partials: &TableDef, state: &str) -> ViewQuery {
    let mut builder = Builder::default();
    let stored = partials.columns.iter().map(|own| builder.column(&own.name, own.ty.clone())).collect::<Vec<_>>();
    let value = |own: &Column, ty: &PgType| match own.ty == *ty {
        true => own.read(),
        false => Expr::new(ty.clone(), ExprKind::Cast(Box::new(own.read()), Coercion::Explicit)),
    };
    let (mut of_state, mut of_rows) = (vec![Expr::constant(PgType::Text, state)], vec![Expr::null(PgType::Text)]);
    for (own, shown) in stored.iter().zip(&dump.columns[1..]) {
        of_state.push(Expr::null(shown.ty.clone()));
        of_rows.push(value(own, &shown.ty));
    }
    let from = FromItem::relation(&partials.name, RelationName::unchecked(partials.id), stored);
    let (left, right) = (builder.select(of_state, None, None), builder.select(of_rows, Some(from), None));
    let columns = dump.columns.iter().map(|shown| builder.column(&shown.name, shown.ty.clone())).collect();
    let both = SetOperation { operator: SetOperator::Union, all: true, left, right };
    ViewQuery::new(StoredQuery { query: Query::new(Body::SetOperation(Box::new(both)), columns) })
}
