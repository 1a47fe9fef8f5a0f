//! The types of PostGIS and pgvector: their functions beside the `reference`, their `indexes`, their `joins`, their `limits`, and the
//! `transfers` into and out of a cluster. The scripts `postgis_*.slt` have the fixed answers.

mod indexes;
mod joins;
mod limits;
mod reference;
mod transfers;

use crate::cluster::{Cluster, Session, Shape};
use generators::shapes::Case;

const EXTENSIONS: &str = "SET client_min_messages = error; CREATE EXTENSION postgis; CREATE EXTENSION vector";

async fn start(shape: Shape) -> (Cluster, Session) {
    let cluster = Cluster::start(shape).await;
    let session = cluster.connect().await;
    session.run(EXTENSIONS).await;
    (cluster, session)
}

/// Replaces the table `cases`. The id of a case is its index.
async fn load(session: &Session, cases: &[Case]) -> Result<u64, tokio_postgres::Error> {
    let table =
        "DROP TABLE IF EXISTS cases; CREATE TABLE cases (id integer, wkt text, a geometry, b geometry, wild geometry,
        g geography, p geography, q geography, flat geometry, u vector, v vector)";
    session.run(table).await;
    let lines = cases.iter().enumerate().map(|(id, case)| format!("{id}\t{}\t{}\n", case[0], case.join("\t")));
    session.copy_in("COPY cases FROM STDIN", lines.collect::<String>()).await
}
