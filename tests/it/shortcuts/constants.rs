//! Writes that differ only in their lists of constants share the plans of their queries.

use super::RUNS;
use crate::http::started;

const WRITES: [&str; 6] = [
    "INSERT INTO t VALUES {rows} ON CONFLICT DO NOTHING",
    "INSERT INTO t VALUES {rows}, (0, abs(-1)) ON CONFLICT (id) DO UPDATE SET v = excluded.v RETURNING id",
    "INSERT INTO t SELECT * FROM unnest('{{ids}}'::int[], ARRAY[{ids}]) ON CONFLICT (id) DO UPDATE SET v = 1",
    "UPDATE t SET v = n.v FROM (VALUES {rows}) n (id, v) WHERE t.id = n.id",
    "MERGE INTO t USING (VALUES {rows}) n (id, v) ON t.id = n.id WHEN MATCHED THEN UPDATE SET v = n.v",
    "DELETE FROM t USING unnest(ARRAY[{ids}]) n WHERE id = n RETURNING id",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_write_with_other_rows_is_only_bound_again() {
    let (cluster, session, port) = started().await;
    session.run("CREATE TABLE t (id integer PRIMARY KEY, v float8)").await;
    for write in WRITES {
        for run in 0..RUNS {
            let ids = (0..run + 3).map(|row| (100 * run + row + 1).to_string()).collect::<Vec<_>>();
            let rows = ids.iter().map(|id| format!("({id}, {id}.5)")).collect::<Vec<_>>();
            let sql = write.replace("{rows}", &rows.join(", ")).replace("{ids}", &ids.join(", "));
            let session = cluster.connect().await;
            let before = port.metric("seriatim_bindings_total");
            session.run(&sql).await;
            // Each query that is prepared counts as well.
            assert_eq!(port.metric("seriatim_bindings_total") - before == 1, run > 0, "{sql}");
        }
    }
}
