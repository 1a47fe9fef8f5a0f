//! The search for an order of joins.

use arrow::datatypes::DataType;
use arrow::datatypes::{Field, Schema};
use datafusion::common::JoinType;
use datafusion::logical_expr::table_scan;
use exec::fragment::estimate::Confidence;
use exec::fragment::estimate::Estimate;
use optimizer::rewrites::joins::order_joins::graph::{Graph, Order};
use optimizer::rewrites::joins::order_joins::search::{Search, TRIALS_MAX};

/// All tables have the same key, so each set of them is connected.
#[test]
fn the_search_is_bounded_and_begins_with_the_smallest_table() {
    let schema = Schema::new(vec![Field::new("k", DataType::Int64, false)]);
    let table = |at: usize| table_scan(Some(format!("t{at}")), &schema, None).unwrap();
    for count in [5, 20, 64] {
        let joins = (1..count).fold(table(0), |all, at| {
            let keys = (vec!["t0.k".to_owned()], vec![format!("t{at}.k")]);
            all.join(table(at).build().unwrap(), JoinType::Inner, keys, None).unwrap()
        });
        let (graph, _) = Graph::of(joins.plan()).unwrap();
        let mut estimates = vec![Estimate::of_rows(1e6, &schema, Confidence::Counted); count];
        estimates[count - 1].rows = 10.0;
        let (best, trials_count) = Search::new(&graph, &estimates, joins.schema()).cheapest().unwrap();
        assert!(trials_count < 3 * TRIALS_MAX, "{trials_count} trials for {count} tables");
        let mut order = &best.order;
        while let Order::Join(left, _) = &**order {
            let Order::Join(..) = **left else { break };
            order = left;
        }
        assert_eq!(graph.joined(order, &mut Vec::new()).unwrap().1 >> (count - 1), 1);
    }
}
