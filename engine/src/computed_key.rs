//! Unique indexes that are partial or over expressions. The value of each expression, and whether the condition holds, is
//! stored with the row in a column that no statement names; the nodes check them like any other key. A row outside the
//! condition has NULL there, which equals nothing.

use crate::plan::target::INCOMING;
use crate::plan::{Engine, Nodes, Prepared, QueryContext, Relation, Relations};
use crate::semantics::Reading;
use crate::{ColumnDef, ColumnSource, IndexItem, PgType, Settings, TableDef};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::Field;
use futures::TryStreamExt;
use proto::data_node::KEY_LABEL;
use proto::{ColumnId, CommitSeq, DataNode, Error, NodeName, QueryId, Result};
use serde::{Deserialize, Serialize};
use sqlparser::ast::Ident;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ComputedKey {
    pub items: Vec<IndexItem>,
    /// As SQL text.
    pub condition: Option<String>,
    /// How times among its constants are read.
    pub reading: Reading,
    /// The table's columns that the expressions and the condition name.
    pub reads: Vec<ColumnId>,
    /// One for each expression, then one for the condition.
    pub stored: Vec<(ColumnId, PgType)>,
}

impl ComputedKey {
    pub fn expressions(&self) -> impl Iterator<Item = &str> {
        self.items.iter().filter_map(|item| match item {
            IndexItem::Expression(text) => Some(text.as_str()),
            IndexItem::Column { .. } => None,
        })
    }

    /// For queries of our own that read them.
    pub fn columns(&self) -> impl Iterator<Item = ColumnDef> {
        self.stored.iter().map(|(id, ty)| ColumnDef {
            id: *id,
            name: format!("\0key{id}"),
            ty: ty.clone(),
            nullable: true,
            default: None,
            missing: None,
            comment: None,
            source: ColumnSource::Given,
        })
    }

    /// As they are sent to the nodes.
    pub fn fields(&self) -> impl Iterator<Item = Field> {
        self.columns().zip(self.expressions().chain([""])).map(|(column, label)| {
            let field = column.field().with_name(format!("_seriatim_key_{}", column.id));
            let mut metadata = field.metadata().clone();
            metadata.insert(KEY_LABEL.to_owned(), label.to_owned());
            field.with_metadata(metadata)
        })
    }
}

/// Computes the stored columns of one key.
pub struct KeyPlan {
    prepared: Prepared,
    settings: Settings,
}

impl KeyPlan {
    /// # Errors
    /// Of names and types.
    pub fn prepare(engine: &Engine, table: &TableDef, key: &ComputedKey) -> Result<KeyPlan> {
        // An expression must not fail for a row that the condition leaves out.
        let guarded = |(at, value): (usize, &str)| match &key.condition {
            Some(condition) => format!("CASE WHEN ({condition}) THEN ({value}) END AS c{at}"),
            None => format!("({value}) AS c{at}"),
        };
        let values = key.expressions().chain(key.condition.as_ref().map(|_| "TRUE"));
        let items = values.enumerate().map(guarded).collect::<Vec<_>>().join(", ");
        let sql =
            format!("SELECT {items} FROM \"{INCOMING}\" AS {}", syntax::print(&Ident::with_quote('"', &table.name)));
        let statement = syntax::parser(&sql).and_then(|mut sql| sql.parse_statement());
        let statement = statement.map_err(|error| Error::internal(format!("a key does not read back: {error}")))?;
        // In one partition rows keep their order.
        let settings = Settings { partitions: 1, ..key.reading.settings() };
        let prepared = engine.prepare(&statement, &[], &context(&settings, RecordBatch::new_empty(table.schema())))?;
        let prepared = prepared.shared().ok_or_else(|| Error::internal("a key reads nothing but its rows"))?;
        Ok(KeyPlan { prepared, settings })
    }

    pub fn types(&self) -> impl Iterator<Item = &PgType> {
        self.prepared.columns().iter().map(|column| &column.ty)
    }

    /// `rows` have the table's schema; there is at least one.
    ///
    /// # Errors
    /// Of evaluating the expressions.
    pub async fn values(&self, engine: &Engine, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let result = engine.run(&self.prepared, &[], &context(&self.settings, rows.clone())).await?;
        let batches = result.stream.try_collect::<Vec<_>>().await?;
        let first = batches.first().ok_or_else(|| Error::internal("rows came back without their keys"))?;
        let all = concat_batches(&first.schema(), &batches).map_err(|error| Error::internal(error.to_string()))?;
        Ok(all.columns().to_vec())
    }
}

/// Rows, and no cluster.
struct Incoming(RecordBatch);

impl Relations for Incoming {
    fn relation(&self, schema: Option<&str>, name: &str) -> Option<Relation> {
        (schema.is_none() && name == INCOMING).then(|| Relation::Rows(self.0.clone()))
    }
}

impl Nodes for Incoming {
    fn node(&self, _: &NodeName) -> Result<Arc<dyn DataNode>> {
        Err(Error::internal("a key is computed without data nodes"))
    }
}

fn context(settings: &Settings, rows: RecordBatch) -> QueryContext {
    let incoming = Arc::new(Incoming(rows));
    QueryContext {
        settings: settings.clone(),
        relations: incoming.clone(),
        nodes: incoming,
        snapshot: CommitSeq::MAX,
        txn: None,
        query: QueryId(0),
    }
}
