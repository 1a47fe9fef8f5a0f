//! Logical replication from Seriatim: its `messages` beside PostgreSQL's, the life of `slots` and `streams`, their `privileges`, and a real
//! `subscriber` while leaders die and during `migrations`. `client` speaks the protocol by hand.

pub mod client;
mod messages;
mod migrations;
mod privileges;
mod slots;
mod streams;
mod subscriber;
