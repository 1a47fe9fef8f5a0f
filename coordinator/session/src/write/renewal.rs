//! Whether a plan to write is still good, and a new one when its table or something that it names has changed.

use super::{WritePlan, prepare_in};
use crate::relations::LocalRelations;
use crate::{Session, query};
use binder::Environment;
use catalog::CatalogState;
use cluster::txn::locks::Mode;
use definitions::{DateParsingContext, TableDef};
use planner::Dependencies;
use proto::{Error, Result};
use resources::interrupt::stop_if_interrupted;
use service::OutputColumn;
use syntax::ast::Statement;

/// Each time somebody else has changed the table, or put another in its place.
const RENEWALS_MAX: usize = 100;

/// What the meaning of something that was bound rests on.
#[derive(Clone)]
pub(crate) struct Basis {
    dependencies: Dependencies,
    /// How its constants were read, if that matters.
    reading: Option<DateParsingContext>,
    /// The time that `'now'` or `'today'` meant.
    now_us: Option<i64>,
}

impl Basis {
    /// The flags are the binder's.
    pub fn with_time(self, session: &Session, reads_zone: bool, reads_clock: bool) -> Basis {
        let settings = session.settings();
        Basis {
            reading: reads_zone.then(|| DateParsingContext::of(&settings)),
            now_us: reads_clock.then_some(settings.now_us),
            ..self
        }
    }

    /// Whether the binder would give the session's current statement the same result.
    ///
    /// # Errors
    /// Of rows still on their way to the nodes.
    pub async fn holds(&self, session: &mut Session) -> Result<bool> {
        let catalog = session.catalog().await;
        let (context, _) = query::context(session, &catalog, &LocalRelations::default()).await?;
        let has_zone =
            self.reading.as_ref().is_none_or(|reading| *reading == DateParsingContext::of(&context.settings));
        let has_time = self.now_us.is_none_or(|now_us| now_us == context.settings.now_us);
        Ok(has_zone && has_time && self.dependencies.hold(&context))
    }
}

/// Calls the binder with the session's catalog.
///
/// # Errors
/// Those of `bind`.
pub(crate) async fn bound<T: Send>(
    session: &mut Session,
    bind: impl FnOnce(&Environment) -> Result<T> + Send,
) -> Result<(T, Basis)> {
    let catalog = session.catalog().await;
    let (context, _) = query::context(session, &catalog, &LocalRelations::default()).await?;
    let bound = session.server.engine.bind_noting(&context, bind);
    stop_if_interrupted().await;
    bound.map(|(bound, dependencies)| (bound, Basis { dependencies, reading: None, now_us: None }))
}

/// Locks the statement's table. `renewed`, or else `prepared`, is then a plan for the table as it is.
///
/// # Errors
/// Of the lock, and of planning.
pub(super) async fn renew(
    session: &mut Session,
    statement: &Statement,
    prepared: &WritePlan,
    renewed: &mut Option<WritePlan>,
) -> Result<()> {
    for attempt in 0..RENEWALS_MAX {
        let plan = renewed.as_ref().unwrap_or(prepared);
        plan.target().lock(session, Mode::RowExclusive).await?;
        let is_good = match attempt {
            0 => is_current(session, plan).await,
            _ => is_unchanged(&*session.catalog().await, plan.table()),
        };
        if is_good {
            return Ok(());
        }
        let declared = prepared.params().into_iter().map(Some).collect::<Vec<_>>();
        let plan = Box::pin(prepare_in(session, statement, &declared, &prepared.variables)).await?;
        if !OutputColumn::are_alike(&prepared.columns().unwrap_or_default(), &plan.columns().unwrap_or_default()) {
            return Err(Error::result_changed());
        }
        *renewed = Some(plan);
    }
    Err(cluster::txn::redefined(&prepared.table().name))
}

/// Whether the statement means to this session what it meant when its plan was made.
pub(crate) async fn is_current(session: &mut Session, plan: &WritePlan) -> bool {
    let catalog = session.catalog().await;
    if !is_unchanged(&catalog, plan.table()) {
        return false;
    }
    match (&plan.basis, plan.constants()) {
        (Some(basis), _) => Box::pin(basis.holds(session)).await.unwrap_or(false),
        (None, Some(constants)) => session.find(&catalog, &constants.name).is_some_and(|it| it.id() == plan.table().id),
        (None, None) => true,
    }
}

/// Whether a plan for the table as it was is good for it as it is.
pub(crate) fn is_unchanged(catalog: &CatalogState, before: &TableDef) -> bool {
    let is_same = |now: &TableDef| {
        let same = (&now.columns, &now.keys, &now.hypertable) == (&before.columns, &before.keys, &before.hypertable);
        same && now.next_column == before.next_column && now.has_rules_of(before)
    };
    catalog.table_by_id(before.id).is_some_and(|now| std::ptr::eq(&**now, before) || is_same(now))
}
