//! Functions that return rows. A NULL argument gives no rows.

use super::EvalSet;
use crate::relations::{Viewer, publications, statements};
use crate::value::{Interval, Row, Value};
use crate::{acl, schema};
use std::sync::Arc;
use types::TimeZone;

pub(super) const FUNCTIONS: &[(&str, EvalSet)] = &[
    ("pg_get_keywords", |_, _| Ok(schema::KEYWORDS.lines().filter_map(keyword).collect())),
    ("pg_timezone_names", |catalogs, _| Ok(time_zones(catalogs.system().now_us()))),
    ("pg_partition_ancestors", |catalogs, args| {
        Ok(super::partitions::ancestors(catalogs, &args[0]).into_iter().map(|oid| vec![oid]).collect())
    }),
    ("pg_partition_tree", |catalogs, args| Ok(super::partitions::tree_rows(catalogs, &args[0]))),
    ("aclexplode", |catalogs, args| {
        let mut rows = Vec::new();
        for item in args[0].elements() {
            for acl::Exploded { grantor, grantee, privilege, is_grantable } in acl::exploded(item.as_str()) {
                let oid = |name: String| match name.is_empty() {
                    true => Value::Int(0),
                    false => {
                        catalogs.lookup_value("pg_authid", "rolname", &Value::text(name), "oid").unwrap_or(Value::Null)
                    }
                };
                rows.push(vec![oid(grantor), oid(grantee), Value::text(privilege), Value::Bool(is_grantable)]);
            }
        }
        Ok(rows)
    }),
    ("pg_stat_statements", |catalogs, args| Ok(statements::rows(catalogs.system(), args[0].is_true()))),
    ("pg_stat_statements_info", |catalogs, _| Ok(statements::info(catalogs.system()))),
    ("pg_get_publication_tables", |catalogs, args| publications::tables_of(catalogs.system(), args)),
    ("publication_tables_without_oid", |catalogs, args| {
        Ok(publications::tables_of(catalogs.system(), args)?.into_iter().map(|row| row[1..].to_vec()).collect())
    }),
    ("pg_available_extensions", |catalogs, _| {
        let all = crate::extensions::available(catalogs.system());
        Ok(all.map(|(name, version, comment)| [name, &version, comment].map(Value::text).into()).collect())
    }),
    ("pg_get_sequence_data", |catalogs, args| {
        let (system, oid) = (catalogs.system(), args[0].as_int().unwrap_or(0));
        let mut sequences = crate::lookups::by_oid(system, oid).sequences(system);
        sequences.retain(|own| i64::from(own.id.0) == oid && Viewer::of(system).may_read_sequence(own.id.0));
        let row = system.positions(&sequences).first().map(|at| vec![Value::Int(at.last), Value::Bool(at.is_called)]);
        Ok(vec![row.unwrap_or_else(|| vec![Value::Null; 2])])
    }),
    // A commit needs no checkpoint, and no failover forks the history.
    ("pg_control_checkpoint", |catalogs, _| {
        let (lsn, now) = (super::session::current_lsn(catalogs)?, Value::Timestamp(catalogs.system().now_us()));
        let known = [lsn.clone(), lsn, Value::Null, Value::Int(1), Value::Int(1), Value::Bool(false)];
        Ok(vec![known.into_iter().chain(vec![Value::Null; 11]).chain([now]).collect()])
    }),
];

fn keyword(line: &str) -> Option<Row> {
    let mut parts = line.split(' ');
    let (word, category, bare) = (parts.next()?, parts.next()?, parts.next()? == "t");
    let meaning = match category {
        "U" => "unreserved",
        "C" => "unreserved (cannot be function or type name)",
        "T" => "reserved (can be function or type name)",
        _ => "reserved",
    };
    let label = if bare { "can be bare label" } else { "requires AS" };
    Some(vec![Value::text(word), Value::text(category), Value::Bool(bare), Value::text(meaning), Value::text(label)])
}

pub(crate) fn time_zones(now_us: i64) -> Vec<Row> {
    let zones = TimeZone::all().map(|zone| {
        let now = TimeZone::Named(zone).period_at_utc(now_us);
        let offset = Interval { months: 0, days: 0, micros: i64::from(now.east_s) * 1_000_000 };
        let abbreviation = Value::text(now.abbreviation.as_str());
        vec![Value::text(&zone.name), abbreviation, Value::Interval(Arc::new(offset)), Value::Bool(now.is_dst)]
    });
    zones.collect()
}
