//! Gateways and a leader together, over the nodes of `testing`.

mod atomicity;
mod chunks;
mod frames;
mod gateways;
mod groups;
mod leadership;
mod membership;
mod numbers;
mod retries;
mod rounds;
mod savepoints;
mod stale;
mod visibility;
