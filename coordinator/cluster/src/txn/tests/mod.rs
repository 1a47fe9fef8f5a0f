//! Transactions on the coordinator and the nodes of `testing`.

mod atomicity;
mod chunks;
mod damage;
mod gateways;
mod leadership;
mod membership;
mod numbers;
mod retries;
mod savepoints;
mod stale;
mod visibility;
