//! Servers and data nodes, and which of them hold which rows.

pub mod attachment;
pub mod distributed_exec;
pub mod nodes;
pub mod replicas;
pub mod servers;
pub mod upgrade;
