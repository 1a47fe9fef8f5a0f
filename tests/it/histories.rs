//! Starts clusters for the generator of whole histories, which is in `tests/generators`.

use crate::cluster::{Cluster, Shape, free_addrs, postgres_server};
use generators::connection::Server;
use generators::histories::{Search, Servers};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn random_histories_answer_as_without_shortcuts() {
    search(Shape::Embedded, None).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_histories_answer_as_on_postgres() {
    search(Shape::Processes, Some(postgres_server())).await;
}

async fn search(shape: Shape, postgres: Option<Server>) {
    let http = free_addrs(1)[0];
    let cluster = Cluster::start_with_bucket(shape, &["--http-addr", &http.to_string()]).await;
    let search = Search::from_environment(Servers { product: cluster.sql_addr().into(), http, postgres });
    tokio::task::spawn_blocking(move || search.run()).await.unwrap().assert_passed();
}
