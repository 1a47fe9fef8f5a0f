//! CREATE TABLE.

use super::like::Like;
use crate::column::column_domain::{self, Values};
use crate::column::declaration::{bind_values, column, numbered};
use crate::column::query_domains;
use crate::constraint::any_kind::add_constraint;
use crate::constraint::{checks, foreign_keys, keys};
use crate::context::done;
use crate::errors::{invalid_table, syntax_error};
use crate::hypertable::new_hypertable::NewHypertable;
use crate::lookup::{check_exist, current};
use crate::names::checked_name;
use crate::new_relation::{check_columns, check_columns_count, id_at, new_table, schema_for_table};
use crate::type_names::column_type;
use crate::{Context, partition, sequence};
use catalog::{CatalogChange, CatalogState, SequenceDef, temporary};
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result, TableId};
use service::{Notice, Outcome};
use syntax::ast::{CreateStmt, OnCommitAction, QualifiedName, Statement, TableElement};
use tree::DomainRef;
use types::PgType;

pub async fn create(session: &mut dyn Context, create: &CreateStmt) -> Result<Outcome> {
    session.check_writable("CREATE TABLE")?;
    refuse_unserved(session, create).await?;
    let hypertable = NewHypertable::parse(&create.options)?;
    if hypertable.is_some() && create.query.is_some() {
        return Err(Error::unsupported("CREATE TABLE AS with timescaledb.hypertable")
            .hint("Create the hypertable first, and fill it with INSERT … SELECT."));
    }
    let (schema, name) = create.name.schema_and_name();
    let is_temporary = create.temporary || temporary::is_named(schema.as_deref());
    let schema = schema_for_table(session, schema.as_deref(), is_temporary).await;
    let schema = schema.map_err(|error| create.name.location().mark(error))?;
    if create.on_commit.is_some() && !is_temporary {
        return Err(invalid_table("ON COMMIT can only be used on temporary tables"));
    }
    let (name, catalog) = (checked_name(name)?, session.catalog().await);
    let tag = if create.query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" };
    if create.if_not_exists && catalog.relation(session.database(), &schema, &name).is_some() {
        session.notice(Notice::notice(format!("relation \"{name}\" already exists, skipping")));
        return done(tag);
    }
    if let Some(partition_of) = &create.partition_of {
        if hypertable.is_some() {
            return Err(Error::unsupported("a hypertable as a partition")
                .hint("Use a plain table as the partition, or one hypertable instead of the partitioned table."));
        }
        let table = new_table(session, schema, name);
        let id = table.id;
        Box::pin(partition::create(session, table, create, partition_of)).await?;
        if let Some(on_commit @ (OnCommitAction::Drop | OnCommitAction::DeleteRows)) = create.on_commit {
            session.on_commit(id, on_commit);
        }
        return done(tag);
    }
    let (mut columns, mut filling, mut declared, mut likes) = (Vec::new(), None, Vec::new(), Vec::new());
    let (mut wanted, mut numbers, mut conditions, mut references) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    // Those of the columns that come from a query or a view.
    let mut domains = Vec::<(ColumnId, DomainRef)>::new();
    if let Some(query) = &create.query {
        let traced = match query {
            Statement::Select(query) => Box::pin(query_domains::of_query(session, query)).await.ok(),
            _ => None,
        };
        let (output, rows) = session.select(query, create.with_data).await?;
        check_declared(session, &catalog, create, &output)?;
        (columns, filling) = (columns_of_query(create, &output)?, rows);
        for (at, column) in columns.iter_mut().enumerate() {
            column.domain = column_domain::recorded(&catalog, None, false);
            // It would be stored as a text, and be sorted and compared as one.
            if matches!(column.ty.innermost().0, PgType::Record) {
                return Err(invalid_table(format!("column \"{}\" has pseudo-type record", column.name))
                    .hint("Cast the row to a composite type or to its table's type, as in t::t."));
            }
            column.collation = output.get(at).and_then(|own| own.collation);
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
                domains.extend(like.domains_of_view(&catalog));
                likes.push(like);
            }
            let TableElement::Column(ast) = element else { continue };
            let id = id_at(columns.len());
            columns.push(column(session, &catalog, ast, id)?);
            wanted.extend(keys::among(&ast.constraints)?);
            numbers.extend(numbered(ast, id));
            conditions.extend(checks::of_column(&ast.constraints));
            references.extend(foreign_keys::among(&ast.constraints));
            declared.push(ast.clone());
        }
    }
    check_columns(&columns)?;
    for column in &columns {
        let traced = domains.iter().find(|(id, _)| *id == column.id).map(|(_, domain)| *domain);
        catalog.check_type_usage(session.current_user(), &column.ty, traced.or(column.domain.get()))?;
    }
    let of_columns = declared.iter().flat_map(|column| &column.constraints);
    let mut others = of_columns.filter(|own| keys::is_deferrable(own)).collect::<Vec<_>>();
    for constraint in &create.constraints {
        match (checks::of_constraint(constraint), foreign_keys::of_constraint(constraint)) {
            (Some(check), _) => conditions.push(check),
            (_, Some(key)) => references.push(key),
            _ if let Some(key) = keys::of_constraint(constraint)?.filter(|_| !keys::is_deferrable(constraint)) => {
                wanted.push(key)
            }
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
        let table = current(session, table.id).await?;
        Box::pin(add_constraint(session, &table, written, false)).await?;
    }
    if let Some(hypertable) = &hypertable {
        session.make_hypertable(&table, hypertable).await?;
    }
    if let Some(on_commit @ (OnCommitAction::Drop | OnCommitAction::DeleteRows)) = create.on_commit {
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

/// The table's column that an output shows unchanged.
fn stored_column<'a>(
    catalog: &'a CatalogState,
    output: &service::OutputColumn,
) -> Option<(&'a TableDef, &'a ColumnDef)> {
    let table: &TableDef = catalog.table_by_id(TableId(output.table_oid))?;
    Some((table, table.columns.get(usize::try_from(output.attnum - 1).ok()?)?))
}

fn stored_domain(catalog: &CatalogState, output: &service::OutputColumn) -> Option<DomainRef> {
    let (table, column) = stored_column(catalog, output)?;
    column_domain::of(catalog, table, column)
}

/// The columns of CREATE TABLE AS. The first ones may be given other names.
fn columns_of_query(create: &CreateStmt, output: &[service::OutputColumn]) -> Result<Vec<ColumnDef>> {
    let names = create.columns();
    if names.len() > output.len() {
        return Err(syntax_error("too many column names were specified"));
    }
    let name = |n: usize| names.get(n).map_or_else(|| output[n].name.clone(), |(given, _)| given.folded());
    Ok(output.iter().enumerate().map(|(n, column)| ColumnDef::new(id_at(n), name(n), column.ty.clone())).collect())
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

async fn refuse_unserved(session: &mut dyn Context, create: &CreateStmt) -> Result<()> {
    check_exist(session, &create.inherits.iter().map(QualifiedName::schema_and_name).collect::<Vec<_>>()).await?;
    if !create.inherits.is_empty() {
        return Err(Error::unsupported("INHERITS")
            .hint("Copy the columns with LIKE, or use a hypertable or a partitioned table."));
    }
    if create.partition_by.is_some() && create.query.is_some() {
        return Err(
            Error::unsupported("CREATE TABLE AS with PARTITION BY").hint("Fill the table with INSERT … SELECT.")
        );
    }
    Ok(())
}
