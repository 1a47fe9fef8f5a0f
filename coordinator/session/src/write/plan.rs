//! The plan of a statement that writes, and how it is made.

use super::change::{self, ChangePlan};
use super::constants::Constants;
use super::expressions::calls_routine;
use super::insert::{self, InsertPlan, Way};
use super::inserted;
use super::merge::{self, MergePlan};
use super::renewal::{Basis, bound};
use super::returning::Returning;
use super::target::{Target, Writing};
use crate::Session;
use binder::{BoundWrite, Environment, Variables, bind_write};
use definitions::{ColumnDef, TableDef};
use proto::{Error, Result, SqlState};
use service::{Notice, OutputColumn};
use std::sync::Arc;
use syntax::ast::Statement;
use types::PgType;

pub(crate) struct WritePlan {
    pub(super) has_several_rows: bool,
    pub(super) action: Action,
    pub(super) returning: Option<Returning>,
    params: Vec<PgType>,
    /// `None` for an INSERT of constants, which the binder has not seen, and for a part of another statement.
    pub(super) basis: Option<Basis>,
    /// Those of the routine that it is a statement of.
    pub(super) variables: Arc<Variables>,
    /// It may call functions that have effects or run statements.
    pub(super) calls_session: bool,
    has_warnings: bool,
}

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
pub(super) enum Action {
    Insert(InsertPlan),
    Change(ChangePlan),
    Merge(MergePlan),
}

/// # Errors
/// What PostgreSQL reports when it analyses the statement.
pub(crate) async fn prepare(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
) -> Result<WritePlan> {
    prepare_in(session, statement, declared, &Arc::default()).await
}

/// As [`prepare`], for a statement of a routine. Its parameters are the variables, and RETURNING gives values in their own types.
pub(crate) async fn prepare_in(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
) -> Result<WritePlan> {
    prepare_by(session, statement, declared, variables, Way::Shortest).await
}

pub(super) async fn prepare_by(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
    way: Way,
) -> Result<WritePlan> {
    let (catalog, is_for_client) = (session.catalog().await, variables.is_empty());
    let plain = inserted(statement).filter(|_| way == Way::Shortest && is_for_client);
    if let Some((target, constants)) =
        plain.and_then(|insert| Constants::of(session.caller(), &catalog, insert, declared))
    {
        session.check_writable("INSERT")?;
        target.check_rights(session).await?;
        return Ok(WritePlan {
            has_several_rows: plain.is_some_and(|insert| super::constants::rows_count(insert) > 1),
            params: constants.params().to_vec(),
            calls_session: defines_calls(&target.table),
            action: Action::Insert(InsertPlan::of_constants(target, constants)),
            returning: None,
            basis: None,
            variables: Arc::clone(variables),
            has_warnings: false,
        });
    }
    let bind = |environment: &Environment| bind_write(statement, declared, &Environment { variables, ..*environment });
    let (write, basis) = Box::pin(bound(session, bind)).await?;
    let basis = Some(basis.with_time(session, write.reads_zone, write.reads_clock));
    let plan = Box::pin(planned(session, &write, is_for_client, way)).await?;
    Ok(WritePlan { basis, variables: Arc::clone(variables), ..plan })
}

/// The plan of a write that was just bound.
///
/// # Errors
/// `42501`, `25006`, and those of planning its queries.
pub(crate) async fn plan_of(session: &mut Session, bound: &BoundWrite, is_for_client: bool) -> Result<WritePlan> {
    planned(session, bound, is_for_client, Way::Shortest).await
}

async fn planned(session: &mut Session, bound: &BoundWrite, is_for_client: bool, way: Way) -> Result<WritePlan> {
    let target = Target::of(&*session.catalog().await, &bound.write.target)?;
    let table = Arc::clone(&target.table);
    let action = match &bound.write.action {
        tree::Action::Insert(own) => Action::Insert(insert::prepare(session, bound, own, target, way).await?),
        tree::Action::Change(own) => Action::Change(change::prepare(session, bound, own, target).await?),
        tree::Action::Merge(own) => Action::Merge(merge::prepare(session, bound, own, target).await?),
    };
    let queries = match &action {
        Action::Insert(plan) => plan.queries(),
        Action::Change(plan) => vec![plan.query()],
        Action::Merge(plan) => vec![plan.query()],
    };
    let plan = WritePlan {
        calls_session: defines_calls(&table) || queries.iter().any(|query| query.prepared.calls_session()),
        returning: Returning::prepare(session, bound, &table, is_for_client).await?,
        action,
        has_several_rows: bound.has_several_rows(),
        params: bound.parameters.clone(),
        basis: None,
        variables: Arc::default(),
        has_warnings: !bound.warnings.is_empty(),
    };
    session.check_writable(plan.writing().command())?;
    plan.target().check_rights(session).await?;
    bound.warnings.iter().for_each(|warning| session.notice(Notice::warning(warning.code, &warning.message)));
    Ok(plan)
}

/// Whether a definition of the table calls a routine.
fn defines_calls(table: &TableDef) -> bool {
    let policies = table.security.policies.iter().flat_map(|policy| policy.using.iter().chain(&policy.check));
    let checks = table.checks.iter().map(|check| &check.condition);
    let mut all = table.columns.iter().filter_map(ColumnDef::expression).chain(checks).chain(policies);
    all.any(|stored| stored.expr().is_ok_and(calls_routine))
}

impl WritePlan {
    pub fn params(&self) -> Vec<PgType> {
        self.params.clone()
    }

    /// `None` without RETURNING.
    pub fn columns(&self) -> Option<Vec<OutputColumn>> {
        self.returning.as_ref().map(Returning::columns)
    }

    /// For other sessions too. `None` when it depends on who asks, or causes a warning.
    pub fn shared(self) -> Option<WritePlan> {
        let action = match self.action {
            _ if self.has_warnings => return None,
            Action::Insert(plan) => Action::Insert(plan.shared()?),
            Action::Change(plan) => Action::Change(plan.shared()?),
            Action::Merge(plan) => Action::Merge(plan.shared()?),
        };
        let returning = match self.returning {
            Some(returning) => Some(returning.shared()?),
            None => None,
        };
        Some(WritePlan { action, returning, ..self })
    }

    pub(super) fn constants(&self) -> Option<&Constants> {
        if let Action::Insert(plan) = &self.action { plan.constants() } else { None }
    }

    /// Whether it is an INSERT whose rows need no query.
    pub(crate) fn only_inserts_values(&self) -> bool {
        matches!(&self.action, Action::Insert(plan) if plan.query().is_none() && !plan.may_conflict())
    }

    pub(super) fn target(&self) -> &Target {
        match &self.action {
            Action::Insert(plan) => &plan.target,
            Action::Change(plan) => &plan.target,
            Action::Merge(plan) => &plan.target,
        }
    }

    pub(crate) fn table(&self) -> &TableDef {
        &self.target().table
    }

    /// `None` for a write through a view.
    pub(crate) fn named_table(&self) -> Option<&TableDef> {
        (self.target().reader() == tree::Reader::Session).then(|| self.table())
    }

    pub(super) fn writing(&self) -> Writing {
        match &self.action {
            Action::Insert(_) => Writing::Insert,
            Action::Change(plan) => plan.writing,
            Action::Merge(_) => Writing::Merge,
        }
    }

    pub(super) fn tag(&self, rows: u64) -> String {
        match &self.action {
            Action::Insert(_) => format!("INSERT 0 {rows}"),
            Action::Change(_) | Action::Merge(_) => format!("{} {rows}", self.writing().command()),
        }
    }

    /// It only adds rows, and none of them can be somebody else's too.
    pub(super) fn never_races(&self) -> bool {
        !self.table().has_exclusions()
            && matches!(&self.action, Action::Insert(plan) if !plan.target.table.checks_keys() && plan.target.table.triggers.is_empty())
    }

    /// Actions of foreign keys, or triggers, may write when it is done, or exclusion constraints read what it wrote.
    pub(super) fn has_followers(&self) -> bool {
        let table = self.table();
        let only_adds = self.writing() == Writing::Insert && !self.upserts();
        let may_be_referenced = !table.referenced_by.is_empty() || table.partition.of.is_some();
        !only_adds && may_be_referenced
            || table.partition.has_rules_below()
            || !table.triggers.is_empty()
            || table.has_exclusions()
    }

    pub(super) fn upserts(&self) -> bool {
        matches!(&self.action, Action::Insert(plan) if plan.may_conflict())
    }

    /// Whether ON CONFLICT may avoid this violation of a constraint if it looks again.
    pub(super) fn may_have_raced(&self, error: &Error) -> bool {
        if error.code == SqlState::EXCLUSION_VIOLATION { self.violates_arbiter(error) } else { self.upserts() }
    }

    fn violates_arbiter(&self, error: &Error) -> bool {
        [SqlState::UNIQUE_VIOLATION, SqlState::EXCLUSION_VIOLATION].contains(&error.code)
            && matches!((&self.action, error.violates()), (Action::Insert(plan), Some(key)) if plan.looked_for(key))
    }

    /// A conflicting row that ON CONFLICT did not find was added by a transaction it could not see.
    pub(super) fn blamed(&self, error: Error) -> Error {
        if !self.violates_arbiter(&error) {
            return error;
        }
        let text = "could not serialize access due to concurrent update";
        Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("The transaction might succeed if retried.")
    }
}
