//! CREATE and TRUNCATE TABLE.

use super::column_domain::{self, Values};
use super::columns::{bind_values, checked_name, column, column_type, numbered, unserved};
use super::like::Like;
use super::{check_exist, checks, foreign_keys, keys, not_changeable, partition, query_domains, sequence, skip_or};
use crate::timescale::{Host, NewHypertable, with_host};
use crate::{Context, done};
use catalog::{CatalogChange, CatalogState, Privilege, Relation, SequenceDef, temporary};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::{Notice, Outcome};
use std::sync::Arc;
use syntax::ast::{CreateStmt, OnCommit, QualifiedName, Statement, TableElement, TruncateStmt};
use tree::DomainRef;
use types::PgType;

/// PostgreSQL's own limit.
const COLUMNS_COUNT_MAX: usize = 1600;

pub async fn create(session: &mut dyn Context, create: &CreateStmt) -> Result<Outcome> {
    session.check_writable("CREATE TABLE")?;
    refuse_unserved(session, create).await?;
    let hypertable = NewHypertable::parse(&create.options)?;
    if hypertable.is_some() && create.query.is_some() {
        return Err(unserved("CREATE TABLE AS with timescaledb.hypertable")
            .hint("Create the hypertable first, and fill it with INSERT … SELECT."));
    }
    let (schema, name) = create.name.schema_and_name();
    let is_temporary = create.temporary || temporary::is_named(schema.as_deref());
    let schema = match is_temporary {
        true => temporary_schema(session, schema.as_deref()).await?,
        false => session.target_schema(schema.as_deref()).await?,
    };
    if create.on_commit.is_some() && !is_temporary {
        let message = "ON COMMIT can only be used on temporary tables";
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let (name, catalog) = (checked_name(name)?, session.catalog().await);
    let tag = if create.query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" };
    if create.if_not_exists && catalog.relation(session.database(), &schema, &name).is_some() {
        session.notice(Notice::notice(format!("relation \"{name}\" already exists, skipping")));
        return done(tag);
    }
    if let Some(partition_of) = &create.partition_of {
        if hypertable.is_some() {
            return Err(unserved("a hypertable as a partition")
                .hint("Use a plain table as the partition, or one hypertable instead of the partitioned table."));
        }
        let table = new_table(session, schema, name);
        let id = table.id;
        Box::pin(partition::create(session, table, create, partition_of)).await?;
        if let Some(on_commit @ (OnCommit::Drop | OnCommit::DeleteRows)) = create.on_commit {
            session.on_commit(id, on_commit);
        }
        return done(tag);
    }
    let (mut columns, mut filling, mut declared, mut likes) = (Vec::new(), None, Vec::new(), Vec::new());
    let (mut wanted, mut numbers, mut conditions, mut references) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    // Those of the columns that come from a query or a view.
    let mut domains = Vec::new();
    if let Some(query) = &create.query {
        let traced = match query {
            Statement::Select(query) => Box::pin(query_domains::of_query(session, query)).await.ok(),
            _ => None,
        };
        let (output, rows) = session.select(query, create.with_data).await?;
        check_declared(session, &catalog, create, &output)?;
        (columns, filling) = (columns_of_query(create, &output)?, rows);
        for column in &mut columns {
            column.domain = column_domain::recorded(&catalog, None, false);
        }
        // Only the session can bind a query that writes, or that reads the variables of a routine.
        let traced = traced.unwrap_or_else(|| output.iter().map(|column| stored_domain(&catalog, column)).collect());
        domains.extend(columns.iter().zip(traced).filter_map(|(column, domain)| Some((column.id, domain?))));
    } else {
        for element in &create.elements {
            check_columns_count(columns.len())?;
            if let TableElement::Like(like) = element {
                let like = Like::new(session, &catalog, like, columns.len())?;
                columns.extend(like.columns(&catalog, &mut numbers)?);
                wanted.extend(like.keys());
                domains.extend(like.domains_of_view(session, &catalog));
                likes.push(like);
            }
            let TableElement::Column(ast) = element else { continue };
            let id = id_at(columns.len());
            columns.push(column(session, &catalog, ast, id)?);
            wanted.extend(keys::among(&ast.constraints)?);
            numbers.extend(numbered(ast, id));
            conditions.extend(checks::of_column(session, &catalog, &ast.type_name, &ast.constraints, id)?);
            references.extend(foreign_keys::among(&ast.constraints));
            declared.push(ast.clone());
        }
    }
    check_columns(&columns)?;
    let mut others = Vec::new();
    for constraint in &create.constraints {
        match (checks::of_constraint(constraint), foreign_keys::of_constraint(constraint)) {
            (Some(check), _) => conditions.push(check),
            (_, Some(key)) => references.push(key),
            _ if let Some(key) = keys::of_constraint(constraint)? => wanted.push(key),
            (None, None) => others.push(constraint),
        }
    }
    let next_column = id_at(columns.len());
    let mut table = TableDef { next_column, columns, ..new_table(session, schema, name) };
    bind_values(session, &mut table, &declared).await?;
    keys::of_table(session, &catalog, &mut table, wanted)?;
    for like in &likes {
        like.complete(session, &catalog, &mut table).await?;
    }
    let sequences = sequence::of_table(session, &catalog, &mut table, numbers)?;
    if let Some(key) = &create.partition_by {
        Box::pin(partition::divide(session, &mut table, key)).await?;
    }
    for condition in conditions {
        checks::add(session, &mut table, condition).await?;
    }

    let mut known = table.clone();
    for wanted in references {
        let key = foreign_keys::resolved(session, &known, wanted).await?;
        known.foreign_keys.push(key);
    }
    add(session, &table, sequences).await?;
    for key in known.foreign_keys {
        session.change(CatalogChange::AddForeignKey { table: table.id, key }).await?;
    }
    for written in others {
        let table = partition::current(session, table.id).await?;
        Box::pin(super::alter::add_constraint(session, &table, written, false)).await?;
    }
    if let Some(hypertable) = &hypertable {
        Box::pin(with_host(session, |host: &mut Host<'_>| hypertable.make(host, &table))).await?;
    }
    if let Some(on_commit @ (OnCommit::Drop | OnCommit::DeleteRows)) = create.on_commit {
        session.on_commit(table.id, on_commit);
    }
    let tag = match filling {
        Some(stream) => format!("SELECT {}", session.insert(&table, stream).await?),
        None => tag.to_owned(),
    };
    for (column, domain) in domains {
        Box::pin(column_domain::add(session, table.id, column, domain, Values::Copied)).await?;
    }
    Ok(Outcome::Done { tag })
}

/// The domain of the table's column that an output shows unchanged.
fn stored_domain(catalog: &CatalogState, output: &service::OutputColumn) -> Option<DomainRef> {
    let table = catalog.table_by_id(TableId(output.table_oid))?;
    column_domain::of(catalog, table, table.columns.get(usize::try_from(output.attnum - 1).ok()?)?)
}

/// The columns of CREATE TABLE AS. The first ones may be given other names.
fn columns_of_query(create: &CreateStmt, output: &[service::OutputColumn]) -> Result<Vec<ColumnDef>> {
    let names = create.columns();
    if names.len() > output.len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "too many column names were specified"));
    }
    let name = |n: usize| names.get(n).map_or_else(|| output[n].name.clone(), |(given, _)| given.folded());
    Ok(output.iter().enumerate().map(|(n, column)| new_column(id_at(n), &name(n), &column.ty)).collect())
}

/// A column that CREATE TABLE AS lists with a type must be the query's own.
fn check_declared(
    session: &dyn Context,
    catalog: &CatalogState,
    create: &CreateStmt,
    output: &[service::OutputColumn],
) -> Result<()> {
    for (element, given) in create.elements.iter().zip(output) {
        let TableElement::Column(written) = element else { continue };
        if written.name.folded() != given.name || column_type(session, catalog, &written.type_name)? != given.ty {
            let error = Error::unsupported("CREATE TABLE AS with column definitions that differ from the query's")
                .hint("Cast the columns in the query, or create the table first and fill it with INSERT … SELECT.");
            return Err(error.hint("List only the names, and cast the values in the query."));
        }
    }
    Ok(())
}

/// The table, and then the sequences that belong to it.
async fn add(session: &mut dyn Context, table: &TableDef, sequences: Vec<SequenceDef>) -> Result<()> {
    session.change(CatalogChange::CreateTable(table.clone())).await?;
    for sequence in sequences {
        session.change(CatalogChange::CreateSequence(sequence)).await?;
    }
    Ok(())
}

/// One without columns.
pub fn new_table(session: &dyn Context, schema: String, name: String) -> TableDef {
    TableDef {
        id: TableId(session.new_oid()),
        database: session.database().to_owned(),
        schema,
        name,
        owner: session.current_user().to_owned(),
        next_column: id_at(0),
        columns: Vec::new(),
        hypertable: None,
        keys: Vec::new(),
        checks: Vec::new(),
        triggers: Vec::new(),
        indexes: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Default::default(),
        query: None,
        comment: None,
        security: Default::default(),
        partition: Default::default(),
        known_schema: Default::default(),
    }
}

/// # Errors
/// `42P16` for a schema that is not the session's own.
pub async fn temporary_schema(session: &mut dyn Context, named: Option<&str>) -> Result<String> {
    if named.is_some() && !temporary::is_named(named) {
        let message = "cannot create temporary relation in non-temporary schema";
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    session.temporary_schema().await
}

pub fn id_at(position: usize) -> ColumnId {
    ColumnId(position as u32 + 1)
}

pub fn new_column(id: ColumnId, name: &str, ty: &PgType) -> ColumnDef {
    let name = name.to_owned();
    ColumnDef {
        id,
        name,
        ty: ty.clone(),
        nullable: true,
        default: None,
        missing: None,
        comment: None,
        source: ColumnSource::Given,
        domain: Default::default(),
    }
}

async fn refuse_unserved(session: &mut dyn Context, create: &CreateStmt) -> Result<()> {
    check_exist(session, &create.inherits.iter().map(QualifiedName::schema_and_name).collect::<Vec<_>>()).await?;
    if !create.inherits.is_empty() {
        return Err(
            unserved("INHERITS").hint("Copy the columns with LIKE, or use a hypertable or a partitioned table.")
        );
    }
    if create.partition_by.is_some() && create.query.is_some() {
        return Err(unserved("CREATE TABLE AS with PARTITION BY").hint("Fill the table with INSERT … SELECT."));
    }
    Ok(())
}

fn check_columns_count(count: usize) -> Result<()> {
    if count > COLUMNS_COUNT_MAX {
        return Err(Error::new(SqlState::new("54011"), format!("tables can have at most {COLUMNS_COUNT_MAX} columns")));
    }
    Ok(())
}

pub fn check_columns(columns: &[ColumnDef]) -> Result<()> {
    check_columns_count(columns.len())?;
    for (n, column) in columns.iter().enumerate() {
        if columns[..n].iter().any(|other| other.name == column.name) {
            let message = format!("column \"{}\" specified more than once", column.name);
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
        }
    }
    Ok(())
}

/// The table, which the session's role owns. `None` when it is missing and may be.
pub async fn owned(
    session: &mut dyn Context,
    name: &(Option<String>, String),
    if_exists: bool,
) -> Result<Option<Arc<TableDef>>> {
    let catalog = session.catalog().await;
    match session.find(&catalog, name) {
        Some(Relation::Table(table)) => {
            let table = table.clone();
            session.check_owner(&table).await?;
            Ok(Some(table))
        }
        Some(_) => Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", name.1))),
        None if let Some((table, _)) = session.caller().find_chunk(&catalog, name) => {
            Err(crate::timescale::unchangeable_chunk(table))
        }
        None => skip_or(session, if_exists, not_changeable(name)).map(|()| None),
    }
}

pub fn column_of<'a>(table: &'a TableDef, name: &str) -> Result<&'a ColumnDef> {
    table.column(name).ok_or_else(|| no_column(table, name))
}

pub fn no_column(table: &TableDef, name: &str) -> Error {
    let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
    Error::new(SqlState::UNDEFINED_COLUMN, message)
}

pub async fn truncate(session: &mut dyn Context, truncate: &TruncateStmt) -> Result<&'static str> {
    session.check_writable("TRUNCATE TABLE")?;
    let mut tables = Vec::new();
    for target in &truncate.relations {
        let (catalog, name) = (session.catalog().await, target.name.schema_and_name());
        let table = match session.find(&catalog, &name) {
            Some(Relation::Table(table)) if catalog.may(session.current_user(), table.id, Privilege::Truncate) => {
                Some(Arc::clone(table))
            }
            Some(Relation::Table(table)) => {
                return Err(catalog.denied(catalog::Securable::Relation(table.id)));
            }
            _ => owned(session, &name, truncate.if_exists).await?,
        };
        if let Some(view) = table.iter().find(|table| table.query.is_some()) {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", view.name)));
        }
        let Some(table) = table else { continue };
        // `pg_restore --jobs` runs TRUNCATE ONLY on each new table before it loads the rows.
        let has_chunks = table.hypertable.is_some() && !catalog.chunks(table.id).is_empty();
        if target.only && (table.is_partitioned() || has_chunks) {
            let kind = if table.is_partitioned() { "partitioned table" } else { "hypertable" };
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot truncate only a {kind}")));
        }
        if !table.partition.is_empty() {
            partition::locked(session, &table).await?;
        }
        tables.extend(session.catalog().await.tree(table.id).iter().map(|table| table.id));
    }
    foreign_keys::truncated_with(session, &mut tables, truncate.cascade).await?;
    session.fire_truncate(&tables, false).await?;
    for &table in &tables {
        session.change(CatalogChange::Truncate(table)).await?;
        if truncate.restarts_identity {
            sequence::restart_of(session, table).await?;
        }
    }
    session.fire_truncate(&tables, true).await?;
    Ok("TRUNCATE TABLE")
}
