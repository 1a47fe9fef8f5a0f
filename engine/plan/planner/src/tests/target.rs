//! The relations behind statements that change rows.

use super::cluster::{Cluster, statement};
use crate::target::{ADDRESS, Narrowing};
use crate::{Bindable, Relation};
use arrow::array::{ArrayRef, AsArray, Int32Array, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::{Int32Type, Int64Type, Schema};
use binder::{BoundQuery, Environment, bind_query};
use definitions::TableDef;
use futures::TryStreamExt;
use proto::{Result, SqlState, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::Statement;
use tree::{Body, Builder, Computed, RelationName, Rows};
use types::PgType;

/// `SELECT c.device FROM conditions AS c <rest>`, with the table as a target and the address in front.
struct Addressed(TableId, String);

impl Bindable for Addressed {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        let Statement::Select(written) = statement(&format!("SELECT c.device FROM conditions AS c {}", self.1)) else {
            panic!("a query");
        };
        let (mut query, mut builder) = (bind_query(&written, &[], environment)?.query, Builder::default());
        let address = ADDRESS.map(|(name, _)| builder.column(name, PgType::Int8));
        let source = query.sources_mut().remove(0);
        source.rows = Rows::Relation(RelationName::Target(self.0));
        source.columns.extend(address.clone());
        let Body::Select(select) = &mut query.body else { panic!("a SELECT") };
        let shown = address.map(|own| Computed { column: builder.column("address", PgType::Int8), value: own.read() });
        select.outputs.splice(..0, shown);
        query.columns = select.outputs.iter().map(|output| output.column.clone()).collect();
        Ok(BoundQuery::of(query))
    }
}

fn conditions(cluster: &Cluster) -> Arc<TableDef> {
    cluster.relations.lock()["conditions"].table().cloned().expect("it is a table")
}

async fn addressed(cluster: &Arc<Cluster>, rest: &str, push_down: bool) -> RecordBatch {
    let (query, context) = (Addressed(conditions(cluster).id, rest.to_owned()), cluster.context(push_down));
    let prepared = cluster.engine.prepare_bindable(Arc::new(query), &context).unwrap();
    let batches: Vec<_> =
        cluster.engine.run(&prepared, &[], &context).await.unwrap().stream.try_collect().await.unwrap();
    concat_batches(&batches.first().map_or_else(|| Arc::new(Schema::empty()), RecordBatch::schema), &batches).unwrap()
}

async fn addresses(cluster: &Arc<Cluster>, rest: &str, push_down: bool) -> BTreeSet<(i64, i64, i64)> {
    let found = addressed(cluster, rest, push_down).await;
    if found.num_rows() == 0 {
        return BTreeSet::new();
    }
    let column = |index: usize| found.column(index).as_primitive::<Int64Type>().values().to_vec();
    let of_row = column(0).into_iter().zip(column(1)).zip(column(2)).map(|((chunk, part), row)| (chunk, part, row));
    let all = of_row.collect::<BTreeSet<_>>();
    assert_eq!(all.len(), found.num_rows(), "an address names one row");
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_row_has_an_address_and_only_targets_show_it() {
    let cluster = Cluster::new(&["dn1", "dn2"]);
    for push_down in [true, false] {
        assert_eq!(addresses(&cluster, "", push_down).await.len(), 3000);
        let of_device = cluster.query("SELECT count(*) FROM conditions WHERE device = 3", push_down).await.unwrap();
        let expected = of_device.column(0).as_primitive::<Int64Type>().value(0);
        let found = addresses(&cluster, "WHERE c.device = 3", push_down).await;
        assert_eq!(found.len() as i64, expected);
        let joined = addresses(&cluster, "JOIN hot ON hot.device = -1", push_down).await;
        assert!(joined.is_empty());
    }
    let all = cluster.query("SELECT * FROM conditions LIMIT 1", true).await.unwrap();
    assert_eq!(all.num_columns(), 4);
    let error = cluster.query("SELECT \"\0row\" FROM conditions", true).await.unwrap_err();
    assert_eq!(error.code, SqlState::UNDEFINED_COLUMN);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_narrowed_target_yields_the_rows_it_is_narrowed_to() {
    let cluster = Cluster::new(&["dn1", "dn2"]);
    let wanted = |values: Vec<Option<i32>>| Arc::new(Int32Array::from(values)) as ArrayRef;
    for (values, filter) in [
        (vec![Some(3), None, Some(5), Some(3)], "device IN (3, 5)"),
        (vec![Some(9), Some(2), Some(4), Some(3)], "device BETWEEN 2 AND 9"),
        (vec![None], "false"),
    ] {
        *cluster.only.lock() = Narrowing::to("device", &wanted(values), 2).into_iter().collect();
        for push_down in [true, false] {
            let found = addressed(&cluster, "", push_down).await;
            let sql = format!("SELECT device FROM conditions WHERE {filter}");
            let expected = cluster.query(&sql, push_down).await.unwrap();
            assert_eq!(found.num_rows(), expected.num_rows(), "{filter}");
            if found.num_rows() > 0 {
                let mut devices: [Vec<i32>; 2] = [(&found, 3), (&expected, 0)]
                    .map(|(batch, index)| batch.column(index).as_primitive::<Int32Type>().values().to_vec());
                devices.iter_mut().for_each(|devices| devices.sort());
                assert_eq!(devices[0], devices[1], "{filter}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_rows_keep_their_order() {
    let cluster = Cluster::new(&["dn1"]);
    let schema = Arc::new(Schema::new(vec![PgType::Int4.field("device", true)]));
    let batch =
        |n: i32| RecordBatch::try_new(schema.clone(), vec![Arc::new(Int32Array::from(vec![n, n + 1]))]).unwrap();
    let mut rows = resources::Spool::new(&Arc::default());
    (0..50).for_each(|n| rows.push(&batch(n * 2)).unwrap());
    let changed = Relation::Changed { def: conditions(&cluster), schema, rows: Arc::new(rows) };
    cluster.relations.lock().insert("changed".to_owned(), changed);
    let found = cluster.query("SELECT device + 1 FROM changed", true).await.unwrap();
    assert_eq!(found.column(0).as_primitive::<Int32Type>().values().to_vec(), (1..=100).collect::<Vec<_>>());
}
