//! `ALTER COLUMN … TYPE`. The rows are written again, unless `type_effect` finds that their values stay as they are.

use super::identity;
use super::type_effect::{self, Effect};
use crate::column::collation::{self, Declared};
use crate::column::column_domain::{self, Values};
use crate::constraint::any_kind::validate_constraint;
use crate::constraint::{computed_key, foreign_keys, keys};
use crate::definition::{bind, of_table};
use crate::errors::{invalid_value, not_allowed};
use crate::lookup::with_partitions;
use crate::type_names::usable_type;
use crate::{Context, partition};
use binder::Definition;
use catalog::{CatalogChange, CatalogState, ColumnAlteration, Object, Part, expressions};
use cluster::locks::Mode;
use definitions::{ColumnDef, ColumnSource, Constraint, IndexItem, KeyDef, TableDef};
use pgcatalog::deparse::text_to_rebind;
use proto::{ColumnId, Error, Result, SqlState};
use syntax::ast::{self, SeqOptElem};
use tree::signatures::cast_context;
use tree::{Coercion, DomainRef, Expr, ExprKind, Stored, StoredColumn};
use types::{Collation, PgType};

/// `ALTER COLUMN column TYPE ty USING using`.
pub struct TypeChange<'a> {
    column: &'a ColumnDef,
    ty: PgType,
    domain: Option<DomainRef>,
    collation: Option<Collation>,
    /// The new value, unless it is the old one.
    using: Option<Stored>,
    /// The worst is assumed until the rows have been looked at.
    effect: Effect,
}

impl<'a> TypeChange<'a> {
    /// # Errors
    /// For a type that does not exist, and those of binding the USING.
    pub async fn new(
        session: &mut dyn Context,
        table: &TableDef,
        column: &'a ColumnDef,
        wanted: Declared<'_>,
        using: Option<&ast::Expr>,
    ) -> Result<TypeChange<'a>> {
        let catalog = session.catalog().await;
        let (ty, domain) = usable_type(session, &catalog, wanted.0)?;
        let collation = collation::declared(session, &catalog, wanted, &ty)?;
        let mut change = TypeChange { column, ty, domain, collation, using: None, effect: Effect::NewValues };
        if let Some(using) = using {
            let definition = Definition::Transform { column: &column.name, ty: &change.ty };
            let using = bind(session, of_table(table), using, definition).await?;
            change.using = (using != change.old_value()? || !assigns(&column.ty, &change.ty)).then_some(using);
        } else {
            let value = Expr::new(column.ty.clone(), ExprKind::Parameter(0));
            let cast =
                crate::definition::binding(session, |around| binder::with_user_cast(value, &change.ty, around)).await?;
            if cast.ty != column.ty {
                change.using = Some(Stored::new(assigned(cast, &change.ty), &[StoredColumn::of(column.id)])?);
            }
        }
        Ok(change)
    }

    /// Whether the nodes get the same bytes as before, so that all which was computed from them stays right.
    fn keeps_bytes(&self) -> bool {
        self.effect == Effect::Nothing && self.ty.arrow() == self.column.ty.arrow()
    }

    /// The column's value in the new type.
    fn old_value(&self) -> Result<Stored> {
        let value = Expr::new(self.column.ty.clone(), ExprKind::Parameter(0));
        Stored::new(assigned(value, &self.ty), &[StoredColumn::of(self.column.id)])
    }
}

fn assigns(from: &PgType, to: &PgType) -> bool {
    from.same_as(to) || cast_context(from, to).is_some_and(|context| context <= Coercion::Assignment)
}

fn assigned(value: Expr, ty: &PgType) -> Expr {
    if value.ty == *ty { value } else { Expr::new(ty.clone(), ExprKind::Cast(Box::new(value), Coercion::Assignment)) }
}

/// Changes the types of different columns at once: every USING reads the row as it was.
pub async fn change_types(session: &mut dyn Context, table: &TableDef, changes: Vec<TypeChange<'_>>) -> Result<()> {
    let (catalog, mut domains) = (session.catalog().await, Vec::new());
    for TypeChange { column, domain, using, .. } in &changes {
        catalog.check_column_in_tree(table.id, column.id, "alter")?;
        // Its readers rely on the domain's constraints, even if the base type stays.
        if column.domain.get().is_some_and(|old| Some(old) != *domain) {
            catalog.tree(table.id).into_iter().try_for_each(|table| check_readers(&catalog, table, column))?;
        }
        // A USING gives new values, which must be checked.
        if *domain != column_domain::of(&catalog, table, column) || column.domain.is_unrecorded() || using.is_some() {
            column_domain::remove(session, table, column, *domain).await?;
            domains.extend(domain.map(|domain| (column.id, domain)));
        }
    }
    // The partitions must lose the old checks before the values change.
    Box::pin(partition::spread(session, table)).await?;
    let catalog = session.catalog().await;
    let table = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
    let changes = changes
        .into_iter()
        .filter_map(|it| Some(TypeChange { column: table.column_by_id(it.column.id)?, ..it }))
        .collect();
    Box::pin(change_base_types(session, table, changes)).await?;
    for (column, domain) in domains {
        Box::pin(column_domain::add(session, table.id, column, domain, Values::Converted)).await?;
    }
    Ok(())
}

async fn change_base_types(
    session: &mut dyn Context,
    table: &TableDef,
    mut changes: Vec<TypeChange<'_>>,
) -> Result<()> {
    let tree = with_partitions(session, table.id).await;
    changes.retain(|change| {
        change.ty != change.column.ty || change.collation != change.column.collation || change.using.is_some()
    });
    if changes.is_empty() {
        return Ok(());
    }
    session.exclude_writers(table, Mode::AccessExclusive).await?;
    for change in &mut changes {
        let TypeChange { column, ty, domain, using, effect, .. } = change;
        *effect = type_effect::of(session, table, column, ty, *domain, using.as_ref()).await?;
    }
    for (at, change @ TypeChange { column, ty, using, .. }) in changes.iter().enumerate() {
        if changes[..at].iter().any(|earlier| earlier.column.id == column.id) {
            return Err(not_allowed(format!("cannot alter type of column \"{}\" twice", column.name))
                .hint("Use one ALTER TABLE for each change of the type."));
        }
        check_cast(column, ty, using.is_some())?;
        check_column(table, change)?;
        for table in &tree {
            check_readers(&*session.catalog().await, table, column)?;
        }
    }
    // Their expressions may get other types and values.
    for table in &tree {
        for key in computed_keys(table, &changes) {
            session.change(CatalogChange::DropKey { table: table.id, key: key.name.clone() }).await?;
        }
    }
    change_rows(session, table, &changes).await?;
    for change in changes.iter().filter(|change| matches!(change.column.source, ColumnSource::Identity { .. })) {
        identity::alter(session, table, change.column, None, &[SeqOptElem::As(change.ty.clone())]).await?;
    }
    for table in &tree {
        follow_types(session, table, &changes).await?;
    }
    Ok(())
}

/// The keys that are computed before or after the changes, and whose stored values may not be right any more.
fn computed_keys<'a>(table: &'a TableDef, changes: &[TypeChange<'_>]) -> Vec<&'a KeyDef> {
    let is_affected = |key: &KeyDef, change: &TypeChange<'_>| {
        let expressions = key.computed.iter().flat_map(|own| own.expressions().chain(&own.condition));
        key.reads(change.column.id)
            && (!change.keeps_bytes() || any_reads(expressions, change.column.id))
            && (key.computed.is_some() || key.has_equal_nulls || change.ty.key_column().is_some())
    };
    table.keys.iter().filter(|key| changes.iter().any(|change| is_affected(key, change))).collect()
}

/// Adapts the rest of a definition to the new types. `table` is as it was before them.
async fn follow_types(session: &mut dyn Context, table: &TableDef, changes: &[TypeChange<'_>]) -> Result<()> {
    let catalog = session.catalog().await;
    let changed = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
    convert_expressions(session, changed, changes).await?;
    for key in computed_keys(table, changes) {
        let Some(mut index) = key.index() else {
            keys::add(session, changed, KeyDef { computed: None, ..key.clone() }).await?;
            continue;
        };
        for stored in
            index.items.iter_mut().filter_map(|it| it.expression_mut()).chain(&mut index.condition).collect::<Vec<_>>()
        {
            *stored = rebound(session, changed, stored, Definition::IndexExpression).await?;
        }
        computed_key::add(session, table, index).await?;
    }
    for change in changes {
        check_constraints(session, table, change).await?;
    }
    Ok(())
}

/// Stores the new types, and rewrites the rows if their values change.
async fn change_rows(session: &mut dyn Context, table: &TableDef, changes: &[TypeChange<'_>]) -> Result<()> {
    let mut alterations = Vec::new();
    let has_rows = session.catalog().await.has_chunks(table.id);
    let rewrites = has_rows && changes.iter().any(|change| change.effect == Effect::NewValues);
    for TypeChange { column, ty, collation, .. } in changes {
        let alteration =
            ColumnAlteration { ty: Some(ty.clone()), collation: *collation, ..ColumnAlteration::default() };
        alterations.push(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration });
    }
    if !rewrites {
        for alteration in alterations {
            session.change(alteration).await?;
        }
        return Ok(());
    }
    keys::check_uncompressed(table)?;
    let value =
        |change: &TypeChange| Ok((change.column.id, change.using.clone().map_or_else(|| change.old_value(), Ok)?));
    let values = changes.iter().map(value).collect::<Result<Vec<_>>>()?;
    session.rewrite_table(table, &values, alterations).await
}

/// Gives the columns' defaults and generating expressions the new types, and binds again what reads the columns.
async fn convert_expressions(session: &mut dyn Context, table: &TableDef, changes: &[TypeChange<'_>]) -> Result<()> {
    for (part, former) in expressions(table) {
        let definition = match part {
            Part::Default(id) | Part::Generated(id) => {
                if let Some((change, value)) = changes.iter().find(|it| it.column.id == id).zip(former.expr().ok()) {
                    let value = match &value.kind {
                        ExprKind::Cast(inner, Coercion::Assignment) if assigns(&inner.ty, &change.ty) => inner,
                        _ => value,
                    };
                    let expression = Stored::new(assigned(value.clone(), &change.ty), former.columns())?;
                    replace(session, table, part, former, expression).await?;
                }
                continue;
            }
            _ if !changes.iter().any(|change| former.names(change.column.id)) => continue,
            Part::Check(_) => Definition::Check,
            Part::Index(_) | Part::Key(_) => Definition::IndexExpression,
            Part::Trigger(_) => Definition::TriggerCondition,
            Part::Policy(_) => Definition::Policy,
            Part::Publication(_) => Definition::RowFilter,
        };
        let expression = rebound(session, table, former, definition).await?;
        replace(session, table, part, former, expression).await?;
    }
    Ok(())
}

async fn replace(
    session: &mut dyn Context,
    table: &TableDef,
    part: Part,
    former: &Stored,
    expression: Stored,
) -> Result<()> {
    session.change(CatalogChange::ReplaceExpression { table: table.id, part, former: former.clone(), expression }).await
}

/// Other types call for other operators. As in PostgreSQL, they are chosen by binding the expression's text again.
async fn rebound(
    session: &mut dyn Context,
    table: &TableDef,
    stored: &Stored,
    definition: Definition<'_>,
) -> Result<Stored> {
    stored.expr()?;
    let (catalog, path) = (session.catalog().await, session.search_path());
    let text = text_to_rebind(&catalog, &path, stored, table, matches!(definition, Definition::TriggerCondition));
    let bound = bind(session, of_table(table), &syntax::stored_expression(&text)?, definition).await;
    let bound = bound.map_err(|error| Error { location: None, ..error })?;
    // Unlike a built-in function, a built-in operator is never printed with its schema.
    let mut new = bound
        .dependencies()
        .routines
        .difference(&stored.dependencies().routines)
        .filter_map(|oid| catalog.function(*oid));
    if let Some(own) = new.find(|own| !own.is_callable() && !catalog.trusts(&table.owner, &own.owner)) {
        let text = format!(
            "an expression of table \"{}\" would use the {} of role {}",
            table.name,
            own.described(),
            own.owner
        );
        return Err(crate::errors::no_privilege(text).hint("Take the operator's schema out of the search path."));
    }
    Ok(bound)
}

/// # Errors
/// `42804` when PostgreSQL would ask for a USING, too.
fn check_cast(column: &ColumnDef, ty: &PgType, has_using: bool) -> Result<()> {
    if assigns(&column.ty, ty) {
        return Ok(());
    }
    let name = &column.name;
    if !has_using {
        let text = format!("column \"{name}\" cannot be cast automatically to type {ty}");
        let hint = format!("You might need to specify \"USING {name}::{ty}\".");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, text).hint(hint));
    }
    if column.expression().is_some() {
        let text = format!("default for column \"{name}\" cannot be cast automatically to type {ty}");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
    }
    Ok(())
}

/// What the table itself does with the column.
fn check_column(table: &TableDef, change: &TypeChange<'_>) -> Result<()> {
    let TypeChange { column, ty, .. } = change;
    let is_time = |ty: &PgType| matches!(ty.unlimited(), PgType::Timestamp | PgType::Timestamptz);
    if matches!(column.source, ColumnSource::Identity { .. }) && !ty.is_integer() {
        return Err(invalid_value("identity column type must be smallint, integer, or bigint"));
    }
    for other in table.columns.iter().filter(|other| other.id != column.id) {
        if let ColumnSource::Computed(expression) = &other.source
            && expression.reads(column.id)
        {
            let text = "cannot alter type of a column used by a generated column";
            let detail = format!("Column \"{}\" is used by generated column \"{}\".", column.name, other.name);
            return Err(not_allowed(text)
                .hint("Drop the generated column, and add it again afterwards.")
                .detail(detail));
        }
    }
    let Some(hypertable) = &table.hypertable else { return Ok(()) };
    let partitioning = hypertable.dimension_kind_of(column.id).filter(|_| !change.keeps_bytes());
    if matches!(partitioning, Some(definitions::DimensionKind::Hash(_))) {
        return Err(Error::new(SqlState::NOT_NULL_TIME_COLUMN, "cannot change the type of a hash-partitioned column"));
    }
    let same_axis = (ty.is_integer() && column.ty.is_integer()) || (is_time(ty) && is_time(&column.ty));
    if partitioning.is_some() && !same_axis {
        return Err(not_allowed(format!(
            "cannot change the type of the column that partitions the hypertable to {ty}"
        ))
        .hint("Create a new hypertable with that type, and fill it with INSERT … SELECT."));
    }
    Ok(())
}

/// # Errors
/// `0A000` when a view, a stored body, a policy or a publication reads the column.
fn check_readers(catalog: &CatalogState, table: &TableDef, column: &ColumnDef) -> Result<()> {
    let object = Object::Column(table.id, column.id);
    let refused = |text: &str, reader: String| {
        let error = not_allowed(format!("cannot alter type of a column used {text}"))
            .hint("Drop the object that uses the column, and create it again afterwards.");
        Err(error.detail(format!("{reader} depends on column \"{}\"", column.name)))
    };
    if let Some(view) = catalog.dependent_views(object).first() {
        return refused("by a view or rule", format!("rule _RETURN on {} {}", view.kind(), view.name()));
    }
    if let Some(routine) = catalog.routines_using(object).next() {
        return refused("by a function or procedure", routine.described());
    }
    if let Some(own) = table.publishing.memberships.iter().find(|own| own.names(column.id)) {
        return refused("by a publication WHERE clause", Part::Publication(own.publication).described(table));
    }
    let mut policies =
        catalog.tables_using(object).flat_map(|of| of.security.policies.iter().map(move |policy| (of, policy)));
    match policies.find(|(of, policy)| policy.conditions().any(|it| object.is_used_by(of, it))) {
        Some((of, policy)) => refused("in a policy definition", Part::Policy(policy.oid).described(of)),
        None => Ok(()),
    }
}

/// Holds all that is said about the column against its new values. As in PostgreSQL, a check is run again even if the values
/// stay, because it was bound anew.
async fn check_constraints(session: &mut dyn Context, before: &TableDef, change: &TypeChange<'_>) -> Result<()> {
    let (catalog, column) = (session.catalog().await, change.column.id);
    let table = catalog.table_by_id(before.id).ok_or_else(|| Error::internal("the table was there"))?;
    let keeps_equality = change.effect == Effect::Nothing;
    let may_fail = |constraint: &Constraint<'_>| match constraint {
        Constraint::Check(check) => !check.is_unvalidated,
        Constraint::Key(_) => !keeps_equality,
        Constraint::Exclusion(index) => {
            let expressions = index.items.iter().filter_map(IndexItem::expression).chain(&index.condition);
            !keeps_equality || any_reads(expressions, column)
        }
        // They are checked below, together with those that refer to the column.
        Constraint::ForeignKey(_) => false,
    };
    let doubtful = table.constraints().filter(|own| own.reads(column) && may_fail(own)).collect::<Vec<_>>();
    for constraint in doubtful {
        validate_constraint(session, table, constraint).await?;
    }
    foreign_keys::check_column(session, table, column, keeps_equality).await
}

fn any_reads<'a>(mut expressions: impl Iterator<Item = &'a Stored>, column: ColumnId) -> bool {
    expressions.any(|stored| stored.reads(column))
}
