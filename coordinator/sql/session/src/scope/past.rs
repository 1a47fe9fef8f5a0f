//! `FROM t FOR SYSTEM_TIME AS OF '…'`: a table of the past in a statement of the present. Its name, columns and rows are those of
//! that time. Privileges and policies are today's, and a table that has been dropped since is only its owner's to read.
//! Others see no more than they could at that time: rows may have been removed so that the table could be shared. So if policies
//! applied then, they and their inputs must be unchanged, and a row must pass them by the clock of that time too.

use super::policy_inputs::{PolicyInputs, unfit};
use super::relations::StatementRelations;
use arrow::temporal_conversions::timestamp_us_to_datetime;
use catalog::row_security::Policies;
use catalog::search_path::find;
use catalog::temporary::is_temporary;
use catalog::{CatalogState, Privilege, Relation as Found, Securable, Tag};
use cluster::Snapshot;
use cluster::leader::wait;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use definitions::policy::PolicyCommand;
use functions::scalar_value::parse_scalar;
use gateway::Cluster;
use pgcatalog::SystemCatalog;
use planner::{Relation, Restricted};
use proto::{ChunkId, ColumnId, CommitSeq, Error, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use tree::{Expr, ExprKind, Reader, RelationName, Stored};
use types::{PgType, TimeContext};

const DAY_US: i64 = 86_400_000_000;

/// The statement from which the past is read.
#[derive(Clone)]
pub struct Present {
    pub cluster: Arc<Cluster>,
    /// Plans outlive their statement, and must not hold its snapshot.
    pub snapshot: Weak<Snapshot>,
}

impl Present {
    pub(super) fn reader(&self) -> Result<Arc<Snapshot>> {
        self.snapshot.upgrade().ok_or_else(|| Error::internal("a statement has lost its snapshot"))
    }

    pub fn table(&self, relations: &StatementRelations, name: &RelationName, time: &str) -> Result<Option<Relation>> {
        let (times, today) = (relations.host.system.session_times()?, &relations.catalog);
        let reader = self.reader()?;
        let time_us = instant(time, times.now_us, &times)?.unwrap_or(times.now_us);
        let (snapshot, then) = self.cluster.past(time_us, &reader)?;
        today.check_not_restoring()?;
        let oid = today.database(&relations.database)?.oid;
        let found = match name {
            _ if !then.database(&relations.database).is_ok_and(|database| database.oid == oid) => None,
            RelationName::Written { schema, name } => {
                find(&then, &relations.database, &relations.search_path, schema.as_deref(), name)
            }
            RelationName::Id { id, .. } => then.relation_by_id(*id),
            _ => None,
        };
        let def = match found {
            None => return Ok(None),
            Some(Found::Table(def)) if !is_temporary(&def.schema) => {
                let mut def = TableDef::clone(def);
                def.columns.iter_mut().for_each(|column| update_type(&mut column.ty, today));
                Arc::new(def)
            }
            Some(other) => {
                let text = format!("\"{}\" is not a permanent table", other.name());
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text)
                    .hint("To read a view as it was, use BEGIN AS OF SYSTEM TIME."));
            }
        };
        let source = RelationName::AsOf { table: Box::new(RelationName::unchecked(def.id)), time: time.to_owned() };
        if name.reader() != Reader::System
            && let Some(mut part) = visible_part(relations, &then, &def, &source)?
        {
            let mut former = former_conditions(relations, &then, &def)?;
            for condition in former.iter_mut().flatten() {
                *condition = at_time(condition, time_us)?;
            }
            check_rows_unchanged(relations, &same_inputs(relations, &then, &former)?, snapshot.min(reader.seq()))?;
            former.retain(|group| !part.conditions.contains(group));
            part.conditions.extend(former);
            return Ok(Some(Relation::Restricted(Arc::new(part))));
        }
        relations.replicas.note_past();
        let chunks = relations.replicas.of_table(def.id, &then.table_chunks(&def), None);
        Ok(Some(Relation::Past { def, chunks, snapshot }))
    }
}

/// A new table must not get a type that is gone. An enum that was dropped or has lost a label becomes text, as which it is stored.
pub(super) fn update_type(ty: &mut PgType, today: &CatalogState) {
    match ty {
        PgType::Enum(known) | PgType::UserRange(known) => match today.type_by_oid(known.oid) {
            Some(own) if known.labels.iter().all(|label| own.ty.labels.contains(label)) => {
                tree::replace_type(ty, &own.ty)
            }
            _ => {
                let built_in = known.range.map(if known.is_multirange { PgType::Multirange } else { PgType::Range });
                *ty = PgType::all().find(|own| Some(own) == built_in.as_ref()).unwrap_or(PgType::Text);
            }
        },
        PgType::Row(known) => {
            let now = today.any_type(known.oid).filter(|own| own.ty.extends(known));
            *ty = now.map_or(PgType::Text, |own| own.ty.clone().into());
        }
        PgType::Array(element) => update_type(element, today),
        PgType::Composite(fields) => fields.iter_mut().for_each(|(_, ty)| update_type(ty, today)),
        _ => {}
    }
}

/// `None` if the current role may see all of the table, which `source` names.
pub(super) fn visible_part(
    relations: &StatementRelations,
    then: &CatalogState,
    table: &Arc<TableDef>,
    source: &RelationName,
) -> Result<Option<Restricted>> {
    let (today, role, object) =
        (&relations.catalog, relations.host.system.current_user(), Securable::Relation(table.id));
    let Some(current) = today.table_by_id(table.id) else {
        today.check_usage(&role, &table.database, &table.schema)?;
        let owner = same_role(&table.owner, then, today).filter(|_| !then.is_secured_since(table.id));
        let owned =
            owner.filter(|owner| today.acts_as(&role, owner)).map(|owner| TableDef { owner, ..TableDef::clone(table) });
        return match today.is_superuser(&role) || owned.is_some_and(|table| !today.is_under_policies(&role, &table)) {
            true => Ok(None),
            false => Err(then.denied(object).detail("The table has been dropped, with its privileges and policies.")),
        };
    };
    let (is_owner, former) = (today.acts_as(&role, &current.owner), same_role(&role, today, then));
    if !is_owner && has_joined_since(&relations.host.system.session_user(), &role, then, today) {
        return Err(then
            .denied(object)
            .detail("The session's user was not a member of the current role at that time."));
    }
    let may_read = |columns: &[ColumnId]| {
        let may = |catalog: &CatalogState, role: &str| {
            catalog.may_reach(role, table.id) && catalog.may_with_columns(role, table.id, Privilege::Select, columns)
        };
        may(today, &role) && (is_owner || former.as_ref().is_some_and(|role| may(then, role)))
    };
    if !may_read(&[]) {
        return Err(then.denied(object).detail("The privilege is needed both now and at that time."));
    }
    let hides_rows = today.is_under_policies(&role, current);
    if let Some(former) = former.as_ref().filter(|_| !is_owner)
        && let Some(policies) = Policies::of(then, table, former, true)?
        && Some(policies) != Policies::of(today, current, &role, true)?
    {
        return Err(then.denied(object).detail("Other policies applied at that time."));
    }
    let conditions =
        if hides_rows { relations.policy_conditions(current, &role, &[PolicyCommand::Select])? } else { Vec::new() };
    for read in conditions.iter().flatten().flat_map(|condition| condition.columns()) {
        if table.column_by_id(read.id).map(|it| &it.ty) != current.column_by_id(read.id).map(|it| &it.ty) {
            return Err(then.denied(object).detail("A policy reads a column that has been added or changed since."));
        }
    }
    let hidden = table.columns.iter().filter(|column| match current.column_by_id(column.id) {
        Some(_) => !may_read(&[column.id]),
        None => !is_owner,
    });
    let hidden_columns = hidden.map(|column| column.name.clone()).collect::<Vec<_>>();
    Ok((hides_rows || !hidden_columns.is_empty()).then(|| Restricted {
        source: source.clone(),
        table: Some(Arc::clone(table)),
        conditions,
        reader: Reader::Session,
        hides_rows,
        hidden_columns,
        shown_as: then.described(object),
    }))
}

/// What a row had to pass at that time for the current role. There is nothing for today's owner, who could lift the policies.
pub(super) fn former_conditions(
    relations: &StatementRelations,
    then: &CatalogState,
    table: &TableDef,
) -> Result<Vec<Vec<Stored>>> {
    let (today, role) = (&relations.catalog, relations.host.system.current_user());
    if today.table_by_id(table.id).is_some_and(|current| today.acts_as(&role, &current.owner)) {
        return Ok(Vec::new());
    }
    Ok(Policies::of(then, table, &role, true)?.map_or_else(Vec::new, |it| it.visible(&[PolicyCommand::Select])))
}

/// Returns the chunks that the conditions read, for [`check_rows_unchanged`].
///
/// # Errors
/// `42501` unless their other inputs are the same today as they were then.
pub(super) fn same_inputs(
    relations: &StatementRelations,
    then: &CatalogState,
    conditions: &[Vec<Stored>],
) -> Result<BTreeSet<ChunkId>> {
    let (database, role) = (&relations.database, relations.host.system.current_user());
    let current = PolicyInputs::of(&relations.catalog, database, &role, conditions)?;
    if current != PolicyInputs::of(then, database, &role, conditions)? {
        return Err(unfit(
            "A table, view, function or membership that a policy depends on has changed since that time.",
        ));
    }
    Ok(current.chunks())
}

pub(super) fn check_rows_unchanged(
    relations: &StatementRelations,
    chunks: &BTreeSet<ChunkId>,
    since: CommitSeq,
) -> Result<()> {
    match wait(relations.replicas.are_unchanged(chunks, since))? {
        true => Ok(()),
        false => Err(unfit("A table that a policy reads has been written to since that time.")),
    }
}

/// The condition with this time in the place of `now()`.
fn at_time(condition: &Stored, time_us: i64) -> Result<Stored> {
    let time = timestamp_us_to_datetime(time_us).ok_or_else(|| Error::internal("the history has no such time"))?;
    let (mut expr, mut reads_clock) = (condition.expr()?.clone(), false);
    expr.rewrite::<Error>(&mut |part| {
        if matches!(&part.kind, ExprKind::Call(call) if matches!(call.function.implementation, "now" | "statement_timestamp" | "clock_timestamp")) {
            *part = Expr::constant(PgType::Timestamptz, format!("{time}+00"));
            reads_clock = true;
        }
        Ok(true)
    })?;
    if reads_clock { Stored::new(expr, condition.columns()) } else { Ok(condition.clone()) }
}

/// Whether `SET ROLE` gives the user a role that it could not take then.
fn has_joined_since(user: &str, role: &str, then: &CatalogState, today: &CatalogState) -> bool {
    let was_member = |former: String| then.is_superuser(&former) || then.memberships(&former).contains(role);
    user != role
        && !today.is_superuser(user)
        && today.memberships(user).contains(role)
        && !same_role(user, today, then).is_some_and(was_member)
}

/// What a role of one catalog is called in another. One that was created again under its name is not the same.
fn same_role(name: &str, from: &CatalogState, to: &CatalogState) -> Option<String> {
    let oid = from.role(name).ok()?.oid;
    to.roles_with(Tag::Oid(oid)).next().map(|role| role.name.clone())
}

/// A timestamp, or a negative interval from now; `None` for `now`.
pub fn instant(text: &str, now_us: i64, times: &TimeContext) -> Result<Option<i64>> {
    if text.eq_ignore_ascii_case("now") {
        return Ok(None);
    }
    let ty = if text.starts_with('-') || text.ends_with("ago") { PgType::Interval } else { PgType::Timestamptz };
    match parse_scalar(&ty, text, times)? {
        ScalarValue::TimestampMicrosecond(time_us, _) => Ok(time_us),
        ScalarValue::IntervalMonthDayNano(Some(interval)) => {
            let days = i64::from(interval.months) * 30 + i64::from(interval.days);
            Ok(Some(days.saturating_mul(DAY_US).saturating_add(now_us + interval.nanoseconds / 1000)))
        }
        other => Err(Error::internal(format!("{other} is no time"))),
    }
}
