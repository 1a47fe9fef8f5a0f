//! Gateways and a leader together, over the nodes of `testing`.

mod atomicity;
mod chunks;
mod frames;
mod gateways;
mod leadership;
mod membership;
mod numbers;
mod retries;
mod rounds;
mod savepoints;
mod stale;
mod visibility;
