//! Rows get the columns of their table's computed keys (`definitions::computed_key`), whoever writes them. The
//! expressions of partition keys are computed here too.

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::Schema;
use async_trait::async_trait;
use definitions::computed_key::{ComputedKey, use_former_case};
use definitions::partition::{KeyItem, Scheme};
use definitions::{ColumnDef, Settings, TableDef};
use gateway::ingest::ComputedKeys;
use lowering::{Evaluator, KeyPlan, Surroundings};
use parking_lot::Mutex;
use proto::{ColumnId, Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::{Column, ColumnRef, Stored};

const PLANS_MAX: usize = 1024;
/// They are searched one by one.
const EXPRESSIONS_MAX: usize = 64;

#[derive(Default)]
pub struct KeyValues {
    /// By the oid of the key.
    plans: Mutex<BTreeMap<u32, Arc<Known>>>,
    expressions: Mutex<Vec<Arc<PartitionExpression>>>,
}

/// Its inputs are the columns that it reads.
struct PartitionExpression {
    stored: Stored,
    has_simple_case: bool,
    evaluator: Evaluator,
    surroundings: Surroundings,
}

/// A plan, and what it was made for.
struct Known {
    columns: Vec<ColumnDef>,
    key: ComputedKey,
    plan: KeyPlan,
}

impl KeyValues {
    fn expression(&self, table: &TableDef, stored: &Stored, has_simple_case: bool) -> Result<Arc<PartitionExpression>> {
        if let Some(known) = self
            .expressions
            .lock()
            .iter()
            .find(|known| known.stored == *stored && known.has_simple_case == has_simple_case)
        {
            return Ok(Arc::clone(known));
        }
        let input = |id: ColumnId| {
            let column = table.column_by_id(id).expect("a column of a partition key is never dropped");
            Column { id: ColumnRef(id.0), name: column.name.clone(), ty: column.ty.clone() }
        };
        let (inputs, settings) =
            (stored.columns().iter().map(|read| input(read.id)).collect::<Vec<_>>(), Settings::default());
        let mut value = stored.over(&|read| input(read.id).read())?;
        if !has_simple_case {
            use_former_case(&mut value);
        }
        let evaluator = Evaluator::new(&[value], &inputs, &settings)?;
        let known = Arc::new(PartitionExpression {
            stored: stored.clone(),
            has_simple_case,
            evaluator,
            surroundings: Surroundings::alone(&settings),
        });
        let mut all = self.expressions.lock();
        all.truncate(EXPRESSIONS_MAX - 1);
        all.insert(0, Arc::clone(&known));
        Ok(known)
    }

    fn known(&self, table: &TableDef, oid: u32, key: &ComputedKey) -> Result<Arc<Known>> {
        let known = self.plans.lock().get(&oid).cloned();
        if let Some(known) = known.filter(|known| known.columns == table.columns && known.key == *key) {
            return Ok(known);
        }
        let plan = KeyPlan::new(table, key)?;
        let known = Arc::new(Known { columns: table.columns.clone(), key: key.clone(), plan });
        let mut plans = self.plans.lock();
        if plans.len() == PLANS_MAX {
            plans.pop_first();
        }
        plans.insert(oid, Arc::clone(&known));
        Ok(known)
    }
}

#[async_trait]
impl ComputedKeys for KeyValues {
    fn partition_values(
        &self,
        table: &TableDef,
        scheme: &Scheme,
        item: &KeyItem,
        rows: &RecordBatch,
    ) -> Result<ArrayRef> {
        let column = |id: ColumnId| {
            let at = table.columns.iter().position(|column| column.id == id);
            at.map(|at| Arc::clone(rows.column(at))).ok_or_else(|| gateway::redefined(&table.name))
        };
        let stored = match item {
            KeyItem::Column(id) => return column(*id),
            KeyItem::Expression(stored) => stored,
        };
        let inputs = stored.columns().iter().map(|read| column(read.id)).collect::<Result<Vec<_>>>()?;
        let known = self.expression(table, stored, scheme.has_simple_case)?;
        let ready = known.evaluator.ready(&known.surroundings)?;
        Ok(ready.evaluate(|at| Ok(Arc::clone(&inputs[at])), rows.num_rows())?.remove(0))
    }

    async fn appended(&self, table: &TableDef, rows: RecordBatch) -> Result<RecordBatch> {
        let (mut fields, mut columns) = (rows.schema().fields().to_vec(), rows.columns().to_vec());
        for (oid, key) in table.computed_keys() {
            let known = self.known(table, oid, key)?;
            fields.extend(known.plan.fields().iter().cloned().map(Arc::new));
            columns.extend(known.plan.values(&rows)?);
        }
        let batch = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns);
        batch.map_err(|error| Error::internal(error.to_string()))
    }
}
