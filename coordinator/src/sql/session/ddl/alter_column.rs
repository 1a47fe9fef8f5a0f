//! What ALTER TABLE does to columns, and to the rows that are there already.

use super::checks;
use super::column_type::{TypeChange, change_types};
use super::columns::{checked_name, column, numbered};
use super::policy;
use super::sequence::{self, Numbered, bound_default, settings};
use super::table::{column_of, no_column};
use super::{foreign_keys, keys, skip_or, time_constants, view};
use crate::sql::session::Session;
use crate::sql::session::expression::calls_volatile;
use crate::sql::session::parse::{Command, fold, parse};
use crate::sql::session::prepared;
use crate::sql::session::relations::unchecked_name;
use crate::sql::session::write::{self, Write, parsed_expr, quoted};
use catalog::{CatalogChange, ColumnAlteration, sequence_of};
use cluster::txn::locks::Mode;
use engine::{ColumnDef, ColumnSource, PgType, TableDef};
use proto::{Error, Result, SqlState};
use service::Notice;
use sqlparser::ast::{AlterColumnOperation, ColumnDef as ColumnAst, Ident};
use syntax::print;
use types::TimeContext;

pub async fn add_column(session: &mut Session, table: &TableDef, ast: &ColumnAst, if_not_exists: bool) -> Result<()> {
    let id = table.next_column;
    let mut column = column(ast, id)?;
    if if_not_exists && table.column(&column.name).is_some() {
        let message = format!("column \"{}\" of relation \"{}\" already exists, skipping", column.name, table.name);
        session.notice(Notice::notice(message));
        return Ok(());
    }
    let catalog = session.catalog().await;
    policy::check_new_name(&catalog, table, &column.name)?;
    if let Some(text) = &column.default
        && let Some(bound) = bound_default(session, &catalog, &parsed_expr(text)?, &column.ty)?
    {
        column.default = Some(bound);
    }
    let mut with_column = table.clone();
    with_column.columns.push(column);
    time_constants::bind_generated(&mut with_column, &session.times()?)?;
    let sequences = sequence::of_table(session, &catalog, &mut with_column, numbered(ast, id)?.into_iter().collect())?;
    let place = with_column.columns.len() - 1;
    let added = &with_column.columns[place];
    let needs_values = added.default.is_some() || !added.nullable || added.source != ColumnSource::default();
    if needs_values && catalog.chunks(table.id).is_empty() {
        // Its first rows may be under way.
        session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    }
    let has_rows = !session.catalog().await.chunks(table.id).is_empty();
    let filling = match (has_rows, &with_column.columns[place]) {
        (false, _) => Filling::None,
        (true, column) => filling(session, column).await?,
    };
    let is_required = !with_column.columns[place].nullable;
    if let Filling::Same(text) = &filling {
        with_column.columns[place].missing = Some(text.clone());
    }
    // Until each row has a value.
    with_column.columns[place].nullable |= filling == Filling::Each;
    if has_rows && is_required && filling == Filling::None {
        let text = format!(
            "column \"{}\" of relation \"{}\" contains null values",
            with_column.columns[place].name, table.name
        );
        let error = Error::new(SqlState::NOT_NULL_VIOLATION, text);
        checks::refuse_rows(session, table, "true", error).await?;
    }
    session.change(CatalogChange::AddColumn { table: table.id, column: with_column.columns[place].clone() }).await?;
    for sequence in sequences {
        session.change(CatalogChange::CreateSequence(sequence)).await?;
    }
    checks::check_computed(session, &with_column).await?;
    if filling == Filling::Each {
        session.exclude_writers(table, Mode::AccessExclusive).await?;
        let name = with_column.columns[place].name.clone();
        give_each(session, &with_column, &name).await?;
        if is_required {
            let alteration = ColumnAlteration { nullable: Some(false), ..ColumnAlteration::default() };
            session.change(CatalogChange::AlterColumn { table: table.id, column: id, alteration }).await?;
        }
    }
    for wanted in keys::of_column(ast)? {
        let key = keys::resolved(session, &catalog, &with_column, wanted)?;
        keys::check_rows(session, &with_column, &key).await?;
        session.change(CatalogChange::AddKey { table: table.id, key }).await?;
    }
    for wanted in foreign_keys::of_column(ast) {
        let key = foreign_keys::resolved(session, &with_column, &wanted).await?;
        foreign_keys::check_rows(session, &with_column, &key).await?;
        session.change(CatalogChange::AddForeignKey { table: table.id, key }).await?;
    }
    for wanted in checks::of_column(ast) {
        let check = checks::add(session, &mut with_column, wanted).await?;
        if has_rows {
            super::alter::refuse_violating(session, &with_column, &check).await?;
        }
        session.change(CatalogChange::AddCheck { table: table.id, check }).await?;
    }
    Ok(())
}

/// What rows that are there get in a new column.
#[derive(Debug, PartialEq)]
enum Filling {
    /// NULL.
    None,
    /// All the same, in the type's text form: no row is touched.
    Same(String),
    /// Each a value of its own.
    Each,
}

async fn filling(session: &mut Session, column: &ColumnDef) -> Result<Filling> {
    if matches!(column.source, ColumnSource::Computed(_)) {
        return Ok(Filling::Each);
    }
    let Some(default) = &column.default else { return Ok(Filling::None) };
    if sequence_of(default).is_some() || calls_volatile(&parsed_expr(default)?) {
        return Ok(Filling::Each);
    }
    // A cast would cut a text that is too long.
    let ty = if matches!(column.ty, PgType::Varchar(_) | PgType::Bpchar(_)) { &PgType::Text } else { &column.ty };
    let value = prepared::constant(session, default, ty).await?;
    if value.is_null() {
        return Ok(Filling::None);
    }
    let text = time_constants::plain_text(&value, ty)?;
    engine::functions::scalar_value::parse_scalar(&column.ty, &text, &TimeContext::UTC)?;
    Ok(Filling::Same(text))
}

pub async fn drop_columns(
    session: &mut Session,
    table: &TableDef,
    names: &[Ident],
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    for name in names.iter().map(fold) {
        match table.column(&name) {
            Some(column) => {
                policy::drop_with_column(session, table, &name, cascade).await?;
                for change in foreign_keys::dropping_column(session, table, column, cascade).await? {
                    session.change(change).await?;
                }
                for change in checks::dropping(table, &name, cascade)? {
                    session.change(change).await?;
                }
                session.change(CatalogChange::DropColumn { table: table.id, column: column.id }).await?;
            }
            None => skip_or(session, if_exists, no_column(table, &name))?,
        }
    }
    let names = names.iter().map(fold).collect::<Vec<_>>().join(", ");
    view::check_readers(session, table, &names, cascade).await
}

pub async fn rename_column(session: &mut Session, table: &TableDef, old: &str, new: String) -> Result<()> {
    // RENAME alone does not name the relation in this error.
    let missing = || Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist"));
    let column = table.column(old).ok_or_else(missing)?.id;
    let name = checked_name(new)?;
    let beside =
        [checks::renaming(table, old, &name)?, policy::renaming(&*session.catalog().await, table, old, &name)?]
            .concat();
    session.change(CatalogChange::RenameColumn { table: table.id, column, name }).await?;
    for change in beside {
        session.change(change).await?;
    }
    Ok(())
}

/// `ALTER COLUMN`.
pub async fn change_column(
    session: &mut Session,
    table: &TableDef,
    name: &str,
    operation: &AlterColumnOperation,
) -> Result<()> {
    let column = column_of(table, name)?;
    let alteration = match operation {
        AlterColumnOperation::SetDefault { value } => {
            check_default(table, column)?;
            super::columns::check_no_columns(value)?;
            let catalog = session.catalog().await;
            let bound = bound_default(session, &catalog, value, &column.ty)?.unwrap_or_else(|| print(value));
            ColumnAlteration { default: Some(Some(bound)), ..ColumnAlteration::default() }
        }
        AlterColumnOperation::DropDefault => {
            check_default(table, column)?;
            ColumnAlteration { default: Some(None), ..ColumnAlteration::default() }
        }
        AlterColumnOperation::DropNotNull => {
            if matches!(column.source, ColumnSource::Identity { .. }) {
                let text = format!("column \"{name}\" of relation \"{}\" is an identity column", table.name);
                return Err(Error::new(SqlState::SYNTAX_ERROR, text));
            }
            if table.primary_key().is_some_and(|key| key.columns.contains(&column.id)) {
                let text = format!("column \"{name}\" is in a primary key");
                return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text));
            }
            let partitioning = table.hypertable.as_ref().and_then(|hypertable| hypertable.partitioning_of(column.id));
            if matches!(partitioning, Some(engine::Partitioning::Range(_))) {
                let text = "cannot drop not-null constraint from a time-partitioned column";
                return Err(Error::new(SqlState::NOT_NULL_TIME_COLUMN, text));
            }
            ColumnAlteration { nullable: Some(true), ..ColumnAlteration::default() }
        }
        AlterColumnOperation::SetNotNull if !column.nullable => return Ok(()),
        AlterColumnOperation::SetNotNull => return session.set_not_null(table, column).await,
        AlterColumnOperation::SetDataType { data_type, using, .. } => {
            return change_types(session, table, vec![TypeChange::new(column, data_type, using.as_ref())?]).await;
        }
        AlterColumnOperation::AddGenerated { generated_as, sequence_options } => {
            let options = settings(sequence_options.as_deref().unwrap_or_default())?;
            return add_identity(
                session,
                table,
                column,
                Numbered { column: column.id, identity: *generated_as, options },
            )
            .await;
        }
    };
    session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
}

fn check_default(table: &TableDef, column: &ColumnDef) -> Result<()> {
    let what = match column.source {
        ColumnSource::Given => return Ok(()),
        ColumnSource::Identity { .. } => "an identity column",
        ColumnSource::Computed(_) => "a generated column",
    };
    let text = format!("column \"{}\" of relation \"{}\" is {what}", column.name, table.name);
    Err(Error::new(SqlState::SYNTAX_ERROR, text))
}

async fn add_identity(session: &mut Session, table: &TableDef, column: &ColumnDef, numbered: Numbered) -> Result<()> {
    let of = format!("column \"{}\" of relation \"{}\"", column.name, table.name);
    let refused = match () {
        () if column.nullable => Some(format!("{of} must be declared NOT NULL before identity can be added")),
        () if matches!(column.source, ColumnSource::Identity { .. }) => {
            Some(format!("{of} is already an identity column"))
        }
        () if column.default.is_some() => Some(format!("{of} already has a default value")),
        () => None,
    };
    if let Some(text) = refused {
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
    }
    let catalog = session.catalog().await;
    let mut altered = table.clone();
    let sequences = sequence::of_table(session, &catalog, &mut altered, vec![numbered])?;
    let after = column_of(&altered, &column.name)?.clone();
    let alteration = ColumnAlteration { default: Some(after.default), ..ColumnAlteration::default() };
    session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await?;
    session.change(CatalogChange::SetColumnSource { table: table.id, column: column.id, source: after.source }).await?;
    for sequence in sequences {
        session.change(CatalogChange::CreateSequence(sequence)).await?;
    }
    Ok(())
}

/// Gives every row the column's default, or what is computed for it.
async fn give_each(session: &mut Session, table: &TableDef, column: &str) -> Result<()> {
    let sql = format!("UPDATE {} SET {} = DEFAULT", unchecked_name(table.id), quoted(column));
    let Some(Command::Sql(statement)) = parse(&sql)?.pop().map(|parsed| parsed.command) else {
        return Err(Error::internal("an UPDATE reads back as a statement"));
    };
    let write = Write::of(&statement)?.ok_or_else(|| Error::internal("an UPDATE writes"))?;
    let plan = write::prepare(session, &write, &[]).await?;
    write::run(session, &statement, &plan, &[]).await.map(drop)
}

impl Session {
    /// # Errors
    /// `23502` when a row has a NULL there.
    pub(crate) async fn set_not_null(&mut self, table: &TableDef, column: &ColumnDef) -> Result<()> {
        let text = format!("column \"{}\" of relation \"{}\" contains null values", column.name, table.name);
        let error = Error::new(SqlState::NOT_NULL_VIOLATION, text);
        checks::refuse_rows(self, table, &format!("{} IS NULL", quoted(&column.name)), error).await?;
        let alteration = ColumnAlteration { nullable: Some(false), ..ColumnAlteration::default() };
        self.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
    }
}
