//! `= ANY ($1)` in a plan that is used again.

use super::cluster::{Cluster, text};
use super::template::{run, shared};
use crate::engine::tests::cached;
use arrow::array::ListArray;
use arrow::datatypes::Int64Type;
use datafusion::common::ScalarValue;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn arrays_of_about_one_length_share_a_plan_and_get_their_own_answers() {
    let cluster = Cluster::new(&["dn1", "dn2", "dn3"]);
    for condition in ["device = ANY ($1::bigint[])", "NOT (device = ANY ($1::bigint[]))"] {
        let sql = format!("SELECT count(*), sum(device) FROM conditions WHERE {condition}");
        let prepared = shared(&cluster, &sql);
        for (elements, is_cached) in [
            ("1,2", false),
            ("7", true),
            ("9,3,3,20", true),
            ("1,2,3,4,5", false),
            ("11,12,13,14,15,16,17", true),
            ("4,NULL", false),
            ("4294967297,2", false),
            ("5,6", true),
            ("", false),
        ] {
            let values = elements.split_terminator(',').map(|element| element.parse::<i64>().ok());
            let array = ScalarValue::List(Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>([Some(values)])));
            let literal = sql.replace("$1", &format!("'{{{elements}}}'"));
            let answer = run(&cluster, &prepared, &[array], &cluster.context(true)).await;
            assert_eq!(text(&answer, true), text(&cluster.query(&literal, false).await.unwrap(), true), "{literal}");
            assert_eq!(cached(&prepared).0, is_cached, "{literal}");
        }
    }
}
