//! What ALTER TABLE does to columns, and to the rows that are there already.

use super::identity;
use super::type_change::{TypeChange, change_types};
use crate::column::column_domain;
use crate::column::declaration::{bind_values, column, numbered, own_default};
use crate::constraint::{checks, foreign_keys, keys, not_null};
use crate::errors::{invalid_table, no_column, syntax_error, undefined_column, wrong_state};
use crate::lookup::{column_of, skip_or};
use crate::names::checked_name;
use crate::removal::dependents;
use crate::sequence::{self, Numbered};
use crate::{Context, validation};
use catalog::{CatalogChange, ColumnAlteration};
use cluster::locks::Mode;
use continuous::{Partials, finished};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{Error, Result, SqlState};
use service::Notice;
use syntax::ast::{self, ColumnChange};
use tree::Volatility;

pub async fn add_column(
    session: &mut dyn Context,
    table: &TableDef,
    ast: &ast::ColumnDef,
    if_not_exists: bool,
) -> Result<()> {
    let (id, catalog) = (table.next_column, session.catalog().await);
    let column = column(session, &catalog, ast, id)?;
    if if_not_exists && table.column(&column.name).is_some() {
        let message = format!("column \"{}\" of relation \"{}\" already exists, skipping", column.name, table.name);
        session.notice(Notice::notice(message));
        return Ok(());
    }
    catalog.check_type_usage(session.current_user(), &column.ty, column.domain.get())?;
    let mut with_column = table.clone();
    with_column.columns.push(column);
    bind_values(session, &mut with_column, std::slice::from_ref(ast)).await?;
    let sequences = sequence::of_table(session, &catalog, &mut with_column, numbered(ast, id).into_iter().collect())?;
    let place = with_column.columns.len() - 1;
    let added = &with_column.columns[place];
    let needs_values = added.default.is_some() || !added.nullable || added.source != ColumnSource::default();
    if needs_values && !catalog.has_chunks(table.id) {
        // Its first rows may be under way.
        session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    }
    let has_rows = session.catalog().await.has_chunks(table.id);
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
        validation::not_null(session, table, &with_column.columns[place]).await?;
    }
    session.change(CatalogChange::AddColumn { table: table.id, column: with_column.columns[place].clone() }).await?;
    for sequence in sequences {
        session.change(CatalogChange::CreateSequence(sequence)).await?;
    }

    if filling == Filling::Each {
        session.exclude_writers(table, Mode::AccessExclusive).await?;
        for view in finished::lock_over(session.host(), table.id).await? {
            let partials = Box::pin(Partials::open(session.host(), view)).await?;
            partials.close_for_rewrite(session.host()).await?;
        }
        session.fill_column(&with_column, id).await?;
        if is_required {
            let alteration = ColumnAlteration { nullable: Some(false), ..ColumnAlteration::default() };
            session.change(CatalogChange::AlterColumn { table: table.id, column: id, alteration }).await?;
        }
    }
    column_domain::validate(session, &with_column, id, with_column.columns[place].domain).await?;
    for wanted in keys::among(&ast.constraints)? {
        let key = keys::resolved(session, &catalog, &with_column, wanted)?;
        keys::add(session, &with_column, key).await?;
    }
    crate::constraint::any_kind::add_deferrable_keys(session, table.id, &ast.constraints).await?;
    for wanted in foreign_keys::among(&ast.constraints) {
        let key = foreign_keys::resolved(session, &with_column, wanted).await?;
        // A NULL refers to nothing.
        if filling != Filling::None {
            foreign_keys::check_rows(session, &with_column, &key).await?;
        }
        session.change(CatalogChange::AddForeignKey { table: table.id, key }).await?;
    }
    for wanted in checks::of_column(&ast.constraints) {
        let check = checks::add(session, &mut with_column, wanted).await?;
        if has_rows {
            validation::check(session, &with_column, &check).await?;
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

async fn filling(session: &mut dyn Context, column: &ColumnDef) -> Result<Filling> {
    if matches!(column.source, ColumnSource::Computed(_)) {
        return Ok(Filling::Each);
    }
    let Some(default) = &column.default else { return Ok(Filling::None) };
    let default = default.expr()?;
    if default.volatility() == Volatility::Volatile {
        return Ok(Filling::Each);
    }
    Ok(validation::value_of(session, default).await?.map_or(Filling::None, Filling::Same))
}

pub async fn drop_column(
    session: &mut dyn Context,
    table: &TableDef,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    match table.column(name) {
        Some(column) => dependents::drop_column(session, table, column, cascade).await,
        None => skip_or(session, if_exists, no_column(table, name)),
    }
}

pub async fn rename_column(session: &mut dyn Context, table: &TableDef, old: &str, new: String) -> Result<()> {
    // RENAME alone does not name the relation in this error.
    let missing = || undefined_column(format!("column \"{old}\" does not exist"));
    let column = table.column(old).ok_or_else(missing)?.id;
    if table.default_indexes().iter().any(|(_, columns)| columns.contains(&column)) {
        crate::constraint::index::store_defaults(session, table.id).await?;
    }
    session.change(CatalogChange::RenameColumn { table: table.id, column, name: checked_name(new)? }).await
}

/// `ALTER COLUMN`.
pub async fn change_column(
    session: &mut dyn Context,
    table: &TableDef,
    name: &str,
    operation: &ColumnChange,
) -> Result<()> {
    let (column, catalog) = (column_of(table, name)?, session.catalog().await);
    let alteration = match operation {
        ColumnChange::SetDefault(value) => {
            check_default(table, column)?;
            let default = own_default(session, table, column, value).await?;
            ColumnAlteration { default: Some(default), ..ColumnAlteration::default() }
        }
        ColumnChange::DropDefault => {
            check_default(table, column)?;
            ColumnAlteration {
                default: Some(column_domain::default(&catalog, table, column)),
                ..ColumnAlteration::default()
            }
        }
        ColumnChange::DropNotNull => {
            if matches!(column.source, ColumnSource::Identity { .. }) {
                let text = format!("column \"{name}\" of relation \"{}\" is an identity column", table.name);
                return Err(syntax_error(text));
            }
            if table.primary_columns().is_some_and(|key| key.contains(&column.id)) {
                return Err(invalid_table(format!("column \"{name}\" is in a primary key")));
            }
            let partitioning = table.hypertable.as_ref().and_then(|hypertable| hypertable.dimension_kind_of(column.id));
            if matches!(partitioning, Some(definitions::DimensionKind::Range(_))) {
                let text = "cannot drop not-null constraint from a time-partitioned column";
                return Err(Error::new(SqlState::NOT_NULL_TIME_COLUMN, text));
            }
            column_domain::requiring(&catalog, table, column, false)
        }
        ColumnChange::SetNotNull => return not_null::set(session, table, column, None).await,
        ColumnChange::DropExpression { .. } if matches!(column.source, ColumnSource::Computed(_)) => {
            if table.partition.of.is_some() {
                return Err(invalid_table("cannot drop generation expression from inherited column"));
            }
            for table in catalog.tree(table.id) {
                session
                    .change(CatalogChange::SetColumnSource {
                        table: table.id,
                        column: column.id,
                        source: ColumnSource::Given,
                    })
                    .await?;
            }
            return Ok(());
        }
        ColumnChange::DropExpression { if_exists } => {
            let text = format!("column \"{name}\" of relation \"{}\" is not a stored generated column", table.name);
            return skip_or(session, *if_exists, wrong_state(text));
        }
        ColumnChange::SetType { type_name, collation, using } => {
            let change =
                TypeChange::new(session, table, column, (type_name, collation.as_ref()), using.as_ref()).await?;
            return change_types(session, table, vec![change]).await;
        }
        ColumnChange::AddIdentity { always, options } => {
            let numbered = Numbered { column: column.id, always: *always, options: options.clone() };
            return add_identity(session, table, column, numbered).await;
        }
        ColumnChange::SetIdentity { always, options } => {
            return identity::alter(session, table, column, *always, options).await;
        }
        ColumnChange::DropIdentity { if_exists } => return identity::drop(session, table, column, *if_exists).await,
        ColumnChange::Storage => return Ok(()),
    };
    session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
}

fn check_default(table: &TableDef, column: &ColumnDef) -> Result<()> {
    let what = match column.source {
        ColumnSource::Given => return Ok(()),
        ColumnSource::Identity { .. } => "an identity column",
        ColumnSource::Computed(_) => "a generated column",
    };
    Err(syntax_error(format!("column \"{}\" of relation \"{}\" is {what}", column.name, table.name)))
}

async fn add_identity(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    numbered: Numbered,
) -> Result<()> {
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
        return Err(wrong_state(text));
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
