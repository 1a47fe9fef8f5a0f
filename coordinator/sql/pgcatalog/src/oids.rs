//! OIDs. Tables, views, schemas, roles, databases and data nodes bring their own, all below 2^29.

use proto::{ChunkId, TableId};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use tree::derived::{Support, estimators};
use tree::signatures;

pub(crate) const PG_CATALOG: u32 = 11;
pub(crate) const PG_TOAST: u32 = 99;
pub(crate) const INFORMATION_SCHEMA: u32 = 13_207;
pub(crate) const TIMESCALEDB_INFORMATION: u32 = 15_101;
pub(crate) const TIMESCALEDB_EXPERIMENTAL: u32 = 15_102;
pub(crate) const TIMESCALEDB_INTERNAL: u32 = 15_103;
pub(crate) const TIMESCALEDB_FUNCTIONS: u32 = 15_104;
pub(crate) const SERIATIM_INFORMATION: u32 = 15_105;
pub(crate) const TIMESCALEDB_CATALOG: u32 = 15_106;
pub(crate) const TIMESCALEDB_OSM: u32 = 15_107;
pub(crate) const TIMESCALEDB_CONFIG: u32 = 15_108;
pub(crate) const TIMESCALEDB_FDW: u32 = 15_111;
/// Above those of PostgreSQL's own objects, which no dump creates.
pub(crate) const TIMESCALEDB_EXTENSION: u32 = 0x6000_0001;
pub(crate) const PLPGSQL_EXTENSION: u32 = 13_559;
/// PostgreSQL's own.
/// Of rows that say what new relations are granted, which have no oids of their own.
pub(crate) const DEFAULT_ACLS: u32 = 0x6100_0000;

pub(crate) const DATABASE_OWNER: u32 = 6171;
pub(crate) const HEAP: u32 = 2;
pub(crate) const BTREE: u32 = 403;
pub(crate) const DEFAULT_TABLESPACE: u32 = 1663;
pub(crate) const DEFAULT_COLLATION: u32 = 100;
pub(crate) const C_COLLATION: u32 = 950;

/// TimescaleDB's functions, in the order they are listed.
const FUNCTIONS: u32 = 15_200;

pub(crate) fn function(position: usize) -> u32 {
    FUNCTIONS + position as u32
}

pub(crate) fn function_position(oid: i64) -> Option<usize> {
    usize::try_from(oid.checked_sub(i64::from(FUNCTIONS))?).ok()
}

/// The built-in functions of users' aggregates and operators, in the order of their names. `pg_proc` does not list them so.
const SUPPORTS: u32 = 0x6200_0000;

static SUPPORT_NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let others = signatures::formulas().keys().cloned().chain(estimators(false)).chain(estimators(true));
    let names = signatures::all().map(|function| function.name.to_owned()).chain(others);
    names.collect::<BTreeSet<_>>().into_iter().collect()
});

pub(crate) fn support(function: &Support) -> u32 {
    match function {
        Support::Routine(oid) => *oid,
        Support::Builtin(name) => SUPPORT_NAMES.binary_search(name).map_or(0, |at| SUPPORTS + at as u32),
    }
}

pub(crate) fn support_name(oid: i64) -> Option<&'static str> {
    usize::try_from(oid - i64::from(SUPPORTS)).ok().and_then(|at| SUPPORT_NAMES.get(at).map(String::as_str))
}

/// The members of extensions, in the order in which they are listed.
pub(crate) const MEMBERS: u32 = 0x6300_0000;

pub fn chunk(id: ChunkId) -> u32 {
    id.oid()
}

/// A schema that exists only as the home of this table's chunks.
pub(crate) fn chunk_schema(table: TableId) -> u32 {
    0x2000_0000 | table.0
}

/// Index `number` of a table, below 4.
pub(crate) fn index(table: TableId, number: u32) -> u32 {
    0x8000_0000 | table.0 << 2 | number
}

/// The constraint that an index serves.
pub fn constraint(index: u32) -> u32 {
    catalog::KEY_CONSTRAINT_BITS | index
}

/// The rule that holds the query of a view.
pub(crate) fn rule(view: u32) -> u32 {
    0x2000_0000 | view
}

/// The built-in operator that an aggregate names as its sort operator.
pub(crate) fn sort_operator(aggregate: u32) -> u32 {
    0x2000_0000 | aggregate
}

/// Two memberships share it only if the oids of their roles differ by a multiple of 65,536.
pub(crate) fn membership(group: u32, member: u32) -> u32 {
    group << 16 | member & 0xffff
}

/// The default of column `number`, or its `NOT NULL` constraint. The highest bits of the relation's oid are lost.
pub(crate) fn default(relation: u32, number: u32) -> u32 {
    relation << 11 | number
}

/// In ascending order, the oids of tables and the numbers of chunks that may have the default with this oid.
pub(crate) fn owners_of_default(oid: u32) -> impl Iterator<Item = u32> {
    (0..1 << 11).map(move |lost: u32| lost << 21 | oid >> 11)
}

/// The ids of all dimensions but the first two of each hypertable begin here.
pub(crate) const FURTHER_DIMENSIONS: u32 = 1 << 30;

/// The id of the dimension at this position. That of a further one lacks the highest bits of the hypertable's number.
pub fn dimension(hypertable: u32, position: u32) -> u32 {
    match position {
        0 | 1 => 2 * hypertable + position - 1,
        _ => FURTHER_DIMENSIONS + (hypertable << 11 | position) % FURTHER_DIMENSIONS,
    }
}

/// The oids of the catalog from which this one may be derived, if it is not one of them itself.
pub(crate) fn stored(oid: u32) -> Vec<u32> {
    let low = oid & 0x1fff_ffff;
    match oid {
        0x8000_0000.. => vec![(oid & 0x7fff_ffff) >> 2],
        _ if constraint(oid) == oid => vec![low, oid & !catalog::KEY_CONSTRAINT_BITS],
        _ if rule(low) == oid => vec![low],
        _ => vec![oid],
    }
}
