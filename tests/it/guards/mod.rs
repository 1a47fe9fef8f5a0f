//! What a role is kept from: values that it may not read, limits on its connections, and settings that protect or limit.

mod audit;
mod certificates;
mod details;
mod files;
mod limits;
mod settings;
mod sslmode;

use crate::cluster::{Cluster, Session, connect};

async fn login(cluster: &Cluster, role: &str) -> Result<Session, tokio_postgres::Error> {
    connect(cluster.config("postgres").user(role)).await
}
