//! The lines of `test_decoding`, such as `table public.devices: INSERT: id[integer]:1 name[text]:'pump'`.

use super::{Change, Column, Relation, Values, schema_of};
use crate::command::Options;
use bytes::BufMut;
use catalog::CatalogState;
use definitions::ColumnDef;
use gateway::Window;
use proto::{CommitSeq, Result};
use types::datetime::write_timestamptz;
use types::{PgType, TimeContext, quote_ident};

pub(super) struct TestDecoding {
    has_xids: bool,
    has_times: bool,
    search_path: Vec<String>,
}

impl TestDecoding {
    pub(super) fn new(options: &mut Options, search_path: Vec<String>) -> Result<TestDecoding> {
        // A stream has no empty, foreign or unfinished transactions, and its bytes are the same in either mode.
        for name in ["skip-empty-xacts", "only-local", "stream-changes", "force-binary"] {
            options.flag(name, false)?;
        }
        let (has_xids, has_times) = (options.flag("include-xids", true)?, options.flag("include-timestamp", false)?);
        Ok(TestDecoding { has_xids, has_times, search_path })
    }

    pub(super) fn label(&self, column: &ColumnDef, catalog: &CatalogState, database: &str) -> String {
        let (element, dimensions) = column.ty.innermost();
        let domain = column.domain.get().and_then(|own| Some((catalog.domain(own.oid)?, own.dimensions)));
        let (name, dimensions) = match (domain, schema_of(element, catalog, database)) {
            (Some((def, dimensions)), _) => (self.qualified(&def.schema, &def.name), dimensions),
            (None, Some(schema)) => (self.qualified(&schema, &element.internal_name()), dimensions),
            (None, None) => (PgType::from_oid(element.oid()).as_ref().unwrap_or(element).to_string(), dimensions),
        };
        format!(" {}[{name}{}]:", quote_ident(&column.name), if dimensions > 0 { "[]" } else { "" })
    }

    fn qualified(&self, schema: &str, name: &str) -> String {
        match self.search_path.iter().any(|visible| visible == schema) {
            true => quote_ident(name),
            false => format!("{}.{}", quote_ident(schema), quote_ident(name)),
        }
    }

    pub(super) fn boundary(&self, word: &str, window: &Window, commit: CommitSeq, out: &mut Vec<u8>) {
        out.put_slice(word.as_bytes());
        if self.has_xids {
            out.put_slice(format!(" {}", window.positions.xid(commit)).as_bytes());
        }
    }

    pub(super) fn commit(&self, window: &Window, commit: CommitSeq, times: &TimeContext, out: &mut Vec<u8>) {
        self.boundary("COMMIT", window, commit, out);
        if self.has_times {
            out.put_slice(b" (at ");
            write_timestamptz(window.times.of(commit), &times.formatter(), out);
            out.push(b')');
        }
    }
}

pub(super) fn truncate(relations: &[&Relation], out: &mut Vec<u8>) {
    let names = relations.iter().map(|relation| relation.name.as_str()).collect::<Vec<_>>();
    out.put_slice(format!("table {}: TRUNCATE: (no-flags)", names.join(", ")).as_bytes());
}

pub(super) fn change(relation: &Relation, change: Change<'_>, out: &mut Vec<u8>) {
    let mut put = |words: &str, rest: &[u8]| {
        out.put_slice(words.as_bytes());
        out.put_slice(rest);
    };
    put("table ", relation.name.as_bytes());
    match change {
        Change::Insert(new) => put(": INSERT:", new),
        Change::Update { old, new } if relation.has_full_identity => {
            put(": UPDATE: old-key:", old);
            put(" new-tuple:", new);
        }
        Change::Update { new, .. } => put(": UPDATE:", new),
        Change::Delete(old) => put(": DELETE:", old),
    }
}

pub(super) fn value(column: &Column, values: Option<&Values>, row: usize, out: &mut Vec<u8>) -> Result<()> {
    use PgType::{Bit, Bool, Float4, Float8, Int2, Int4, Int8, Numeric, Oid, Varbit};
    out.put_slice(column.label.as_bytes());
    let Some(values) = values else {
        out.put_slice(b"null");
        return Ok(());
    };
    let start = out.len();
    values.write(row, out)?;
    // The value of a domain is in quotes, whatever its base type is.
    let ty = column.def.domain.get().is_none().then_some(&column.def.ty);
    if matches!(ty, Some(Int2 | Int4 | Int8 | Oid | Float4 | Float8 | Numeric(_))) {
        return Ok(());
    }
    let text = out.split_off(start);
    match ty {
        Some(Bool) => out.put_slice((text == b"t").to_string().as_bytes()),
        Some(Bit(_) | Varbit(_)) => quote(b"B'", &text, out),
        _ => quote(b"'", &text, out),
    }
    Ok(())
}

fn quote(opening: &[u8], text: &[u8], out: &mut Vec<u8>) {
    out.put_slice(opening);
    for part in text.split_inclusive(|byte| *byte == b'\'') {
        out.put_slice(part);
        if part.ends_with(b"'") {
            out.push(b'\'');
        }
    }
    out.push(b'\'');
}
