//! The output plugins, which decide what tables a stream has and what its messages look like.

mod pgoutput;
mod test_decoding;

use crate::command::Options;
use arrow::array::RecordBatch;
use catalog::{CatalogState, PublishedTable};
use definitions::{ColumnDef, ReplicaIdentity};
use gateway::Window;
use pgoutput::PgOutput;
use proto::{CommitSeq, Error, Result, TableId};
use test_decoding::TestDecoding;
use types::{ColumnBinary, ColumnText, PgType, TimeContext, quote_ident};

pub struct Plugin {
    format: Format,
    times: TimeContext,
}

enum Format {
    PgOutput(PgOutput),
    TestDecoding(TestDecoding),
}

/// Each is a bit of a set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Insert = 1,
    Update = 2,
    Delete = 4,
}

/// What one message says of a row, in tuples that [`Tuples::write`] has made.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    Insert(&'a [u8]),
    Update { old: &'a [u8], new: &'a [u8] },
    Delete(&'a [u8]),
}

/// A table as the client knows it.
pub struct Relation {
    pub id: TableId,
    /// The messages that must come before its first change.
    pub description: Vec<Vec<u8>>,
    /// With its schema, as SQL.
    name: String,
    has_full_identity: bool,
    columns: Vec<Column>,
}

pub struct Column {
    /// Among the columns of the table that is read.
    pub position: usize,
    pub def: ColumnDef,
    /// Whether an old tuple has it.
    pub is_identity: bool,
    /// What `test_decoding` writes before each value.
    pub label: String,
}

impl Plugin {
    /// `times` and `search_path` are the session's.
    ///
    /// # Errors
    /// For an option that the plugin lacks or needs.
    pub fn new(name: &str, mut options: Options, times: TimeContext, search_path: Vec<String>) -> Result<Plugin> {
        let format = match name {
            "pgoutput" => Format::PgOutput(PgOutput::new(&mut options)?),
            "test_decoding" => Format::TestDecoding(TestDecoding::new(&mut options, search_path)?),
            _ => return Err(Error::internal(format!("a slot has the unknown plugin \"{name}\""))),
        };
        options.finish().map(|()| Plugin { format, times })
    }

    /// Whether values are sent in their binary form.
    pub fn is_binary(&self) -> bool {
        matches!(&self.format, Format::PgOutput(own) if own.is_binary)
    }

    pub(crate) fn publications(&self) -> &[String] {
        if let Format::PgOutput(own) = &self.format { &own.publications } else { &[] }
    }

    /// By id. A publication has no tables in the catalogs from before it was created.
    pub(crate) fn tables(&self, catalog: &CatalogState, database: &str) -> Result<Vec<PublishedTable>> {
        let Format::PgOutput(own) = &self.format else { return Ok(catalog.all_published(database)) };
        let existing = own.publications.iter().filter(|name| catalog.publication(database, name).is_ok());
        catalog.published(database, &existing.cloned().collect::<Vec<_>>())
    }

    pub(crate) fn relation(
        &self,
        published: &PublishedTable,
        mut columns: Vec<Column>,
        catalog: &CatalogState,
    ) -> Relation {
        let table = &published.published_as;
        let description = match &self.format {
            Format::PgOutput(_) => pgoutput::description(published, &columns, catalog),
            Format::TestDecoding(own) => {
                columns.iter_mut().for_each(|column| column.label = own.label(&column.def, catalog, &table.database));
                Vec::new()
            }
        };
        let name = format!("{}.{}", quote_ident(&table.schema), quote_ident(&table.name));
        Relation {
            id: table.id,
            description,
            name,
            has_full_identity: published.identity == ReplicaIdentity::Full,
            columns,
        }
    }

    pub(crate) fn tuples<'a>(&'a self, relation: &'a Relation, batch: &RecordBatch) -> Result<Tuples<'a>> {
        let values = |column: &'a Column| {
            let (array, ty) = (batch.column(column.position), &column.def.ty);
            let values = match self.is_binary() {
                true => ColumnBinary::new(array, ty).map(Values::Binary),
                false => ColumnText::new(array, ty, &self.times.formatter()).map(Values::Text),
            };
            values.map(|values| (column, values))
        };
        Ok(Tuples { format: &self.format, columns: relation.columns.iter().map(values).collect::<Result<_>>()? })
    }

    pub(crate) fn begin(&self, window: &Window, commit: CommitSeq, out: &mut Vec<u8>) {
        match &self.format {
            Format::PgOutput(_) => pgoutput::begin(window, commit, out),
            Format::TestDecoding(own) => own.boundary("BEGIN", window, commit, out),
        }
    }

    pub(crate) fn truncate(&self, relations: &[&Relation], out: &mut Vec<u8>) {
        match self.format {
            Format::PgOutput(_) => pgoutput::truncate(relations, out),
            Format::TestDecoding(_) => test_decoding::truncate(relations, out),
        }
    }

    pub(crate) fn change(&self, relation: &Relation, change: Change<'_>, out: &mut Vec<u8>) {
        match self.format {
            Format::PgOutput(_) => pgoutput::change(relation, change, out),
            Format::TestDecoding(_) => test_decoding::change(relation, change, out),
        }
    }

    pub(crate) fn commit(&self, window: &Window, commit: CommitSeq, out: &mut Vec<u8>) {
        match &self.format {
            Format::PgOutput(_) => pgoutput::commit(window, commit, out),
            Format::TestDecoding(own) => own.commit(window, commit, &self.times, out),
        }
    }
}

/// Formats the rows of one batch.
pub struct Tuples<'a> {
    format: &'a Format,
    columns: Vec<(&'a Column, Values)>,
}

impl Tuples<'_> {
    /// An old tuple has only the columns of the replica identity.
    pub fn write(&self, row: usize, is_old: bool, out: &mut Vec<u8>) -> Result<()> {
        for (column, values) in &self.columns {
            let values = Some(values).filter(|values| !values.is_null(row) && (column.is_identity || !is_old));
            match self.format {
                Format::PgOutput(_) => pgoutput::value(values, row, out)?,
                Format::TestDecoding(_) if is_old && values.is_none() => {}
                Format::TestDecoding(_) => test_decoding::value(column, values, row, out)?,
            }
        }
        Ok(())
    }
}

enum Values {
    Text(ColumnText),
    Binary(ColumnBinary),
}

impl Values {
    fn is_null(&self, row: usize) -> bool {
        match self {
            Values::Text(column) => column.is_null(row),
            Values::Binary(column) => column.is_null(row),
        }
    }

    fn write(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match self {
            Values::Text(column) => column.write(row, out),
            Values::Binary(column) => column.write(row, out)?,
        }
        Ok(())
    }
}

/// `None` for a built-in type.
fn schema_of(ty: &PgType, catalog: &CatalogState, database: &str) -> Option<String> {
    let element = ty.innermost().0;
    match element.as_user_type() {
        Some(own) => Some(catalog.any_type(own.defining_oid())?.schema.clone()),
        None => catalog.home_of(database, element.extension()?).map(str::to_owned),
    }
}
