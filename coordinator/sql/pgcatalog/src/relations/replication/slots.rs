//! Replication slots, and the sessions that stream their changes.

use crate::relations::cells::int;
use crate::relations::model::role_oid;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Interval, Row, Value};

pub(super) fn rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.slots().into_iter().map(|slot| {
        let (confirmed, is_lost) = (Value::text(slot.confirmed.to_string()), slot.lost.is_some());
        let status = if slot.incomplete_tables.is_empty() { "reserved" } else { "unreserved" };
        fill.row([
            ("slot_name", Value::text(slot.name)),
            ("plugin", Value::text(slot.plugin)),
            ("slot_type", Value::text("logical")),
            ("datoid", int(slot.database_oid)),
            ("database", Value::text(slot.database)),
            ("temporary", Value::Bool(slot.is_temporary)),
            ("active", Value::Bool(slot.active_pid.is_some())),
            ("active_pid", slot.active_pid.map_or(Value::Null, int)),
            ("restart_lsn", if is_lost { Value::Null } else { confirmed.clone() }),
            ("confirmed_flush_lsn", confirmed),
            ("wal_status", Value::text(if is_lost { "lost" } else { status })),
            ("failover", Value::Bool(!slot.is_temporary)),
            ("synced", Value::Bool(false)),
            ("two_phase", Value::Bool(false)),
        ])
    });
    rows.collect()
}

pub fn lags(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.slots().into_iter().map(|slot| {
        fill.row([
            ("slot_name", Value::text(slot.name)),
            ("database", Value::text(slot.database)),
            ("active", Value::Bool(slot.active_pid.is_some())),
            ("lag_seconds", Value::Float(slot.lag_seconds)),
            ("lost_because", Value::opt_text(slot.lost)),
            ("incomplete_tables", Value::Int(slot.incomplete_tables.len() as i64)),
        ])
    });
    rows.collect()
}

/// The sessions that hold a permanent slot. The leader knows only what their clients have confirmed.
pub(super) fn senders(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut slots = catalog.slots();
    slots.retain(|slot| slot.active_pid.is_some() && !slot.is_temporary);
    let sessions = if slots.is_empty() { Vec::new() } else { catalog.activity() };
    let rows = sessions.into_iter().filter_map(|session| {
        let slot = slots.iter().find(|slot| slot.active_pid == Some(session.pid))?;
        let mut cells = vec![
            ("pid", int(session.pid)),
            ("usesysid", Value::Int(role_oid(catalog, &session.user))),
            ("usename", Value::text(session.user)),
            ("application_name", Value::text(session.application)),
        ];
        if let Some(details) = session.details {
            let lag = Interval { micros: (slot.lag_seconds * 1e6) as i64, ..Interval::default() };
            cells.extend(
                ["write_lsn", "flush_lsn", "replay_lsn"].map(|name| (name, Value::text(slot.confirmed.to_string()))),
            );
            cells.extend(["write_lag", "flush_lag", "replay_lag"].map(|name| (name, Value::Interval(lag.into()))));
            cells.extend([
                ("client_addr", Value::opt_text(details.client_addr)),
                ("client_port", details.client_port.map_or(Value::Null, int)),
                ("backend_start", Value::Timestamp(details.backend_start_us)),
                ("state", Value::text("streaming")),
                ("sync_priority", Value::Int(0)),
                ("sync_state", Value::text("async")),
            ]);
        }
        Some(fill.row(cells))
    });
    rows.collect()
}
