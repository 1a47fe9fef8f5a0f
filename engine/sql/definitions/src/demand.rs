//! What a table demands of whoever writes to it, beyond the types and `NOT NULL` of its columns, which hold for all that is staged.
//!
//! A shortcut matches on the demands that it can meet, and declines all others. A new demand therefore takes the plain way.

use crate::partition::PartitionDef;
use crate::policy::RowSecurity;
use crate::{ColumnDef, ColumnSource, Constraint, IndexDef, TableDef, TriggerDef};
use proto::TableId;
use tree::Stored;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Demand<'a> {
    /// Unique indexes count as constraints here.
    Constraint(Constraint<'a>),
    GeneratedColumn(&'a Stored),
    /// The constraints of a column's domain, or of those of its fields.
    Domain(crate::ColumnDomain),
    Trigger(&'a TriggerDef),
    /// A foreign key of that table refers to this one.
    ReferencedBy(TableId),
    /// The foreign key with this oid is not enforced for writes to this table.
    DisabledKey(u32),
    Policies(&'a RowSecurity),
    /// Rows are routed to partitions, or must stay within a bound. A foreign key that refers to the root refers to them too.
    Partitioning(&'a PartitionDef),
    /// Some partitions demand more than the table itself.
    RulesOfPartitions,
}

impl TableDef {
    /// The patterns have no `..`, so a new field does not compile until somebody has decided what it demands.
    pub fn demands(&self) -> impl Iterator<Item = Demand<'_>> {
        let TableDef {
            columns,
            keys,
            checks,
            triggers,
            indexes,
            foreign_keys,
            referenced_by,
            security,
            partition,
            disabled_keys,
            // The transaction routes all rows to their chunks, and no statement writes to a materialized view.
            hypertable: _,
            query: _,
            id: _,
            database: _,
            schema: _,
            name: _,
            owner: _,
            next_column: _,
            publishing: _,
            comment: _,
            fields_min: _,
            known_schema: _,
        } = self;
        let constraints = (keys.iter().map(Constraint::Key))
            .chain(indexes.iter().filter_map(IndexDef::constraint))
            .chain(checks.iter().map(Constraint::Check))
            .chain(foreign_keys.iter().map(Constraint::ForeignKey));
        (constraints.map(Demand::Constraint))
            .chain(columns.iter().filter_map(of_column))
            .chain(
                columns.iter().filter(|column| column.has_domain_checks()).map(|column| Demand::Domain(column.domain)),
            )
            .chain(triggers.iter().map(Demand::Trigger))
            .chain(referenced_by.iter().copied().map(Demand::ReferencedBy))
            .chain(disabled_keys.iter().copied().map(Demand::DisabledKey))
            .chain(security.is_enabled.then_some(Demand::Policies(security)))
            .chain((!partition.is_empty()).then_some(Demand::Partitioning(partition)))
            .chain(partition.has_rules_below().then_some(Demand::RulesOfPartitions))
    }
}

fn of_column(column: &ColumnDef) -> Option<Demand<'_>> {
    let ColumnDef {
        not_null_name: _,
        source,
        id: _,
        name: _,
        ty: _,
        nullable: _,
        default: _,
        missing: _,
        comment: _,
        domain: _,
        collation: _,
    } = column;
    match source {
        ColumnSource::Given | ColumnSource::Identity { always: _ } => None,
        ColumnSource::Computed(value) => Some(Demand::GeneratedColumn(value)),
    }
}
