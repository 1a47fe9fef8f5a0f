//! PostgreSQL's own isolation specs, which `generators::specs` runs.

use super::{on_three_servers, report};
use crate::cluster::{Cluster, Shape, postgres_server};
use generators::connection::Server;

/// This is one test, because both runs use the same database and roles on PostgreSQL.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL's specs: set SERIATIM_ISOLATION_SPECS and SERIATIM_REFERENCE"]
async fn isolation_specs_on_one_server_and_on_three() {
    let folder = std::env::var("SERIATIM_ISOLATION_SPECS").expect("SERIATIM_ISOLATION_SPECS must name the specs");
    let (filter, postgres) = (std::env::var("SERIATIM_SLT").unwrap_or_default(), postgres_server());
    let check = |servers: Vec<Server>| {
        let failures = generators::specs::check(folder.as_ref(), &filter, &servers, &postgres);
        failures.iter().map(|failure| format!("on {} server(s), {failure}", servers.len())).collect::<Vec<_>>()
    };
    let embedded = Cluster::start(Shape::Embedded).await;
    let on_one = check(vec![embedded.sql_addr().into()]);
    drop(embedded);
    report(&[on_one, on_three_servers(check).await].concat());
}
