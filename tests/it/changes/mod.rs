//! Logical replication from Seriatim: its `messages` beside PostgreSQL's, the life of `slots` and `streams`, their `privileges`, and a real
//! `subscriber` while leaders die and during `migrations`. `client` speaks the protocol by hand.
//! `newer_subscribers` has what later versions of PostgreSQL ask for. `past` checks what policies show of earlier rows and changes in SQL.

pub mod client;
mod messages;
mod migrations;
mod newer_subscribers;
mod past;
mod privileges;
mod slots;
mod streams;
mod subscriber;
