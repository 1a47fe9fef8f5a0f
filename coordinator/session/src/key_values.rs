//! Rows get the columns of their table's computed keys (`definitions::computed_key`), whoever writes them.

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use async_trait::async_trait;
use cluster::ingest::ComputedKeys;
use definitions::computed_key::ComputedKey;
use definitions::{ColumnDef, TableDef};
use lowering::KeyPlan;
use parking_lot::Mutex;
use proto::{Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

const PLANS_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct KeyValues {
    /// By the oid of the key.
    plans: Mutex<BTreeMap<u32, Arc<Known>>>,
}

/// A plan, and what it was made for.
struct Known {
    columns: Vec<ColumnDef>,
    key: ComputedKey,
    plan: KeyPlan,
}

impl KeyValues {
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
