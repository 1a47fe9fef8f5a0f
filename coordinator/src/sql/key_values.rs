//! Rows get the columns of their table's computed keys (`engine::computed_key`), whoever writes them.

use arrow::array::{RecordBatch, new_empty_array};
use arrow::compute::cast;
use arrow::datatypes::Schema;
use async_trait::async_trait;
use cluster::ingest::ComputedKeys;
use engine::computed_key::{ComputedKey, KeyPlan};
use engine::exec::EngineOptions;
use engine::plan::Engine;
use engine::{ColumnDef, TableDef};
use parking_lot::Mutex;
use proto::{Clock, Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

/// For the values of all batches that are being written.
const MEMORY_BYTES: usize = 256 << 20;
const PLANS_MAX: usize = 1024;

pub(crate) struct KeyValues {
    engine: Engine,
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
    pub(crate) fn new(clock: Arc<dyn Clock>) -> KeyValues {
        let engine = Engine::new(&EngineOptions { memory_bytes: MEMORY_BYTES, spill: None }, clock);
        KeyValues { engine, plans: Mutex::default() }
    }

    fn known(&self, table: &TableDef, oid: u32, key: &ComputedKey) -> Result<Arc<Known>> {
        let known = self.plans.lock().get(&oid).cloned();
        if let Some(known) = known.filter(|known| known.columns == table.columns && known.key == *key) {
            return Ok(known);
        }
        let plan = KeyPlan::prepare(&self.engine, table, key)?;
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
            fields.extend(key.fields().map(Arc::new));
            match rows.num_rows() {
                0 => columns.extend(key.stored.iter().map(|(_, ty)| new_empty_array(&ty.arrow()))),
                _ => columns.extend(Box::pin(self.known(table, oid, key)?.plan.values(&self.engine, &rows)).await?),
            }
        }
        // A function may give its texts in another layout than columns have.
        let columns = columns.iter().zip(&fields).map(|(values, field)| cast(values, field.data_type()));
        let columns = columns.collect::<Result<Vec<_>, _>>();
        let batch = columns.and_then(|columns| RecordBatch::try_new(Arc::new(Schema::new(fields)), columns));
        batch.map_err(|error| Error::internal(error.to_string()))
    }
}
