//! The messages of `pgoutput`. Versions 1 to 4 of its protocol differ only in streamed and prepared transactions, which are never sent.
//!
//! ```text
//! B | commit position u64 | time i64 | xid u32          C | 0 | commit position u64 | end position u64 | time i64
//! Y | type u32 | schema | name                          R | table u32 | schema | name | identity u8 | count u16 | columns
//! I | table u32 | N tuple                               column: is identity u8 | name | type u32 | modifier i32
//! U | table u32 | [O tuple] | N tuple                   tuple: count u16 | for each value: n, or t or b | length u32 | bytes
//! D | table u32 | K tuple, or O tuple                   T | count u32 | 0 | tables u32
//! ```

use super::{Change, Column, Relation, Values, schema_of};
use crate::command::{Options, invalid_option};
use bytes::BufMut;
use catalog::{CatalogState, PublishedTable};
use definitions::ColumnDef;
use gateway::Window;
use proto::{CommitSeq, Error, Result, SqlState};
use syntax::lexer::NAME_BYTES_MAX;
use types::calendar::PG_EPOCH_US;

const PUBLICATIONS_MAX: usize = 1024;

pub(super) struct PgOutput {
    pub publications: Vec<String>,
    pub is_binary: bool,
}

impl PgOutput {
    pub(super) fn new(options: &mut Options) -> Result<PgOutput> {
        let text = options.required("proto_version")?;
        let version = text.parse::<u32>().map_err(|_| invalid_option("proto_version", &text))?;
        if !(1..=4).contains(&version) {
            return Err(Error::unsupported(format!("proto_version {version}")).hint("Ask for a version from 1 to 4."));
        }
        // These allow messages that a server need not send.
        options.flag("messages", false)?;
        let is_mode = |mode: &str| mode.eq_ignore_ascii_case("parallel") || types::parse_bool(mode).is_ok();
        if let Some(mode) = options.take("streaming").filter(|mode| !is_mode(mode)) {
            return Err(invalid_option("streaming", &mode));
        }
        // No commit has a replication origin, so both values ask for all of them.
        let is_origin = |origin: &str| ["any", "none"].iter().any(|known| origin.eq_ignore_ascii_case(known));
        if let Some(origin) = options.take("origin").filter(|origin| !is_origin(origin)) {
            return Err(invalid_option("origin", &origin));
        }
        let publications = names(&options.required("publication_names")?)
            .ok_or_else(|| Error::new(SqlState::INVALID_NAME, "invalid publication_names syntax"))?;
        Ok(PgOutput { publications, is_binary: options.flag("binary", false)? })
    }
}

/// Unlike in SQL, a name without quotes may be a keyword or have a hyphen.
fn names(list: &str) -> Option<Vec<String>> {
    let mut is_quoted = false;
    let items = list.split(|character: char| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    });
    let name = |(place, item): (usize, &str)| {
        let name = match item.strip_prefix('"') {
            Some(rest) => rest.strip_suffix('"')?.replace("\"\"", "\""),
            None => item.to_ascii_lowercase(),
        };
        (!name.is_empty() && place < PUBLICATIONS_MAX)
            .then(|| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned())
    };
    items.map(str::trim).enumerate().map(name).collect()
}

pub(super) fn description(published: &PublishedTable, columns: &[Column], catalog: &CatalogState) -> Vec<Vec<u8>> {
    let table = &published.published_as;
    let (mut messages, mut out) = (Vec::new(), naming(b'R', table.id.0, &table.schema, &table.name));
    out.put_u8(published.identity.letter() as u8);
    out.put_u16(columns.len() as u16);
    for Column { def, is_identity, .. } in columns {
        let (oid, modifier) =
            def.domain.get().map_or((def.ty.oid(), def.ty.typmod().max(-1)), |own| (own.type_oid(), -1));
        messages
            .extend(own_type(def, catalog, &table.database).map(|(schema, name)| naming(b'Y', oid, &schema, &name)));
        out.put_u8((*is_identity).into());
        put_name(&def.name, &mut out);
        out.put_u32(oid);
        out.put_i32(modifier);
    }
    messages.push(out);
    messages
}

/// The schema and the name of a type that is not built in. A domain goes by those of its base type, and `pg_catalog` is empty.
fn own_type(column: &ColumnDef, catalog: &CatalogState, database: &str) -> Option<(String, String)> {
    let (schema, name) = (schema_of(&column.ty, catalog, database), column.ty.internal_name());
    match column.domain.get() {
        None => Some((schema?, name)),
        Some(domain) if domain.dimensions == 0 => Some((schema.unwrap_or_default(), name)),
        Some(domain) => catalog.domain(domain.oid).map(|def| (def.schema.clone(), format!("_{}", def.name))),
    }
}

fn naming(kind: u8, oid: u32, schema: &str, name: &str) -> Vec<u8> {
    let mut out = vec![kind];
    out.put_u32(oid);
    put_name(schema, &mut out);
    put_name(name, &mut out);
    out
}

fn put_name(name: &str, out: &mut Vec<u8>) {
    out.put_slice(name.as_bytes());
    out.put_u8(0);
}

pub(super) fn begin(window: &Window, commit: CommitSeq, out: &mut Vec<u8>) {
    out.put_u8(b'B');
    out.put_u64(window.positions.commit(commit).0);
    out.put_i64(window.times.of(commit) - PG_EPOCH_US);
    out.put_u32(window.positions.xid(commit));
}

pub(super) fn commit(window: &Window, commit: CommitSeq, out: &mut Vec<u8>) {
    out.put_slice(b"C\0");
    out.put_u64(window.positions.commit(commit).0);
    out.put_u64(window.positions.end(commit).0);
    out.put_i64(window.times.of(commit) - PG_EPOCH_US);
}

pub(super) fn truncate(relations: &[&Relation], out: &mut Vec<u8>) {
    out.put_u8(b'T');
    out.put_u32(relations.len() as u32);
    out.put_u8(0);
    relations.iter().for_each(|relation| out.put_u32(relation.id.0));
}

pub(super) fn change(relation: &Relation, change: Change<'_>, out: &mut Vec<u8>) {
    let (kind, old, new) = match change {
        Change::Insert(new) => (b'I', None, Some(new)),
        Change::Update { old, new } => (b'U', relation.has_full_identity.then_some(old), Some(new)),
        Change::Delete(old) => (b'D', Some(old), None),
    };
    out.put_u8(kind);
    out.put_u32(relation.id.0);
    for (letter, tuple) in [(if relation.has_full_identity { b'O' } else { b'K' }, old), (b'N', new)] {
        if let Some(tuple) = tuple {
            out.put_u8(letter);
            out.put_u16(relation.columns.len() as u16);
            out.put_slice(tuple);
        }
    }
}

pub(super) fn value(values: Option<&Values>, row: usize, out: &mut Vec<u8>) -> Result<()> {
    let Some(values) = values else {
        out.push(b'n');
        return Ok(());
    };
    out.put_slice(&[if matches!(values, Values::Text(_)) { b't' } else { b'b' }, 0, 0, 0, 0]);
    let start = out.len();
    values.write(row, out)?;
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
}
