//! The catalogs and views of logical replication.

pub(crate) mod publications;
pub(super) mod slots;

use super::Maker;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_publication" => publications::rows,
        "pg_publication_namespace" => publications::schemas,
        "pg_publication_rel" => publications::members,
        "pg_publication_tables" => publications::tables,
        "pg_replication_slots" => slots::rows,
        "pg_stat_replication" => slots::senders,
        _ => return None,
    })
}
