//! The messages of Prometheus' remote read, as `prometheus.proto` declares them.

pub use prost::Message;

tonic::include_proto!("prometheus");
