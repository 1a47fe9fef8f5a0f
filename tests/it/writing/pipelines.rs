//! Starts three servers for the generator of pipelines, which is in `tests/generators`.

use crate::cluster::{Machines, postgres_server};
use generators::budget::Budget;
use generators::pipelines::search;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_pipelines_answer_as_on_postgres() {
    let (machines, [_, follower, _]) = Machines::three(&["--trust"]).await;
    let product = machines.sql_addr(follower).into();
    tokio::task::block_in_place(|| search(&product, &postgres_server(), Budget::from_environment(4)));
}
