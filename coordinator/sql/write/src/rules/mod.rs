//! What happens to each row before it is stored: triggers, then generated columns, then domains and `CHECK` constraints. Rows
//! go through them batch by batch. A trigger sees only values that have passed their domains.

pub(crate) mod domains;
mod partitions;
pub(crate) mod pending_keys;

use crate::assign::RowCoercion;
use crate::context::Session;
use crate::event::{Changes, Event, Writing};
use crate::expressions::RowExpressions;
use crate::rules::domains::{DomainChecks, Values};
use crate::rules::partitions::PartitionRules;
use crate::rules::pending_keys::{KeyEvent, PendingKeys, columns_of, new_keys};
use crate::triggers::{Fired, Triggers, needs_session};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use catalog::{CatalogState, FunctionDef, Gate};
use definitions::{ColumnSource, Constraint, Demand, SettingsKey, Stage, TableDef};
use gateway::ingest::check_nulls;
use parking_lot::Mutex;
use proto::{ColumnId, Error, Result, Shortcut, SqlState};
use resources::Spool;
use std::sync::Arc;
use types::TimeContext;

/// Of tables and events, whose rules a session keeps.
const KEPT_MAX: usize = 8;

/// The generated columns, constraints and triggers of a table, ready to be held against rows.
#[derive(Clone)]
pub struct RowRules {
    table: Arc<TableDef>,
    event: Event,
    inputs: Inputs,
    triggers: Triggers,
    context: TimeContext,
    /// With the places of the columns.
    computed: Option<(Vec<usize>, RowExpressions)>,
    checks: Option<RowExpressions>,
    domains: DomainChecks,
    /// The oids of the checks that an earlier release has copied from domains, column by column.
    domain_checks: Vec<u32>,
    /// It follows from the settings among the `inputs`.
    enforces_foreign_keys: bool,
    /// If there are any, rows pass these, and the table itself has only its statement triggers.
    partitions: Option<Arc<PartitionRules>>,
    pending: Arc<Mutex<PendingKeys>>,
    fired: Arc<Mutex<Fired>>,
    /// Keys and rows are kept in spools like it.
    empty: Spool,
}

/// What rules are made of, besides their table and event.
#[derive(Clone, PartialEq)]
struct Inputs {
    settings: SettingsKey,
    /// Generated columns are computed as the previous release does, because that may still write.
    has_former_case: bool,
    /// The triggers that fire, by their positions, with their functions.
    triggers: Vec<(usize, Arc<FunctionDef>)>,
}

impl RowRules {
    /// `None`: rows may be staged as they are.
    ///
    /// # Errors
    /// Of names and types, for a table that was changed since.
    pub(crate) async fn of(session: &mut Session, table: &Arc<TableDef>, event: &Event) -> Result<Option<Arc<Self>>> {
        let has_work = table.demands().any(|demand| match demand {
            Demand::Trigger(trigger) => event.fires(trigger),
            Demand::GeneratedColumn(_) | Demand::Domain(_) | Demand::RulesOfPartitions => true,
            // The writer, the transaction and the nodes see to these.
            Demand::Constraint(Constraint::Key(_))
            | Demand::ReferencedBy(_)
            | Demand::DisabledKey(_)
            | Demand::Policies(_)
            | Demand::Partitioning(_) => false,
            Demand::Constraint(other) => !other.is_checked_after_staging(),
        });
        if has_work { Box::pin(RowRules::current(session, table, event)).await.map(Some) } else { Ok(None) }
    }

    async fn current(session: &mut Session, table: &Arc<TableDef>, event: &Event) -> Result<Arc<RowRules>> {
        let mut triggers = Vec::new();
        for (at, trigger) in table.triggers.iter().enumerate() {
            // Each partition has copies of the row triggers.
            if event.fires(trigger)
                && trigger.is_enabled(session.caller().variables.raw("session_replication_role"))
                && (trigger.each_statement || !table.is_partitioned())
            {
                triggers.push((at, ddl::routines::existing(&*session.catalog().await, trigger.function)?));
            }
        }
        let has_former_case = !session.cluster().catalog().allows(Gate::SimpleCase);
        let inputs = Inputs { settings: session.settings().key(Stage::Binding), has_former_case, triggers };
        let is_same = |known: &&Arc<RowRules>| {
            (Arc::ptr_eq(&known.table, table) || known.table == *table)
                && known.event == *event
                && known.inputs == inputs
        };
        let (shortcuts, kept) = (session.shortcuts(), &session.state().rules);
        let rules = match shortcuts.attempt(Shortcut::WriteCaches, || kept.iter().find(is_same).cloned()) {
            Some(known) if known.has_only_keys() => return Ok(known),
            Some(known) => RowRules::clone(&known).renewed(session).await?,
            None => RowRules::prepare(session, table, event, inputs).await?,
        };
        let rules = Arc::new(RowRules { partitions: PartitionRules::of(session, table, event).await, ..rules });
        let kept = &mut session.state().rules;
        kept.retain(|known| known.table.id != table.id || known.event != *event);
        kept.truncate(KEPT_MAX - 1);
        kept.insert(0, Arc::clone(&rules));
        Ok(rules)
    }

    async fn prepare(session: &mut Session, table: &Arc<TableDef>, event: &Event, inputs: Inputs) -> Result<RowRules> {
        let (mut places, mut items) = (Vec::new(), Vec::new());
        for (place, column) in table.columns.iter().enumerate() {
            if let ColumnSource::Computed(expression) = &column.source {
                places.push(place);
                let former = inputs.has_former_case.then(|| ddl::former_keys::with_former_case(expression)).flatten();
                items.push(former.unwrap_or_else(|| expression.clone()));
            }
        }
        let items = items.iter().collect::<Vec<_>>();
        let computed = match items.is_empty() {
            true => None,
            false => Some((places, RowExpressions::of_table(session, table, &items).await?)),
        };
        let conditions = table.checks.iter().map(|check| &check.condition).collect::<Vec<_>>();
        let checks = match conditions.is_empty() {
            true => None,
            false => Some(RowExpressions::of_table(session, table, &conditions).await?),
        };
        let catalog = session.catalog().await;
        let domain_checks = table
            .columns
            .iter()
            .flat_map(|column| ddl::domain_checks(&catalog, table, column))
            .map(|check| check.oid)
            .collect();
        let mut rules = RowRules {
            table: Arc::clone(table),
            domains: DomainChecks::default(),
            event: event.clone(),
            triggers: Triggers::prepare(session, table, event, &inputs.triggers).await?,
            inputs,
            context: session.times()?,
            computed,
            checks,
            domain_checks,
            enforces_foreign_keys: session.enforces_foreign_keys(),
            partitions: None,
            pending: Arc::clone(&session.state().pending_keys),
            fired: Arc::clone(&session.state().fired),
            empty: session.spool(),
        };
        rules.domains = DomainChecks::prepare(session, table, event, |id| rules.may_set(&[id])).await?;
        Ok(rules)
    }

    /// The same for a later statement of the session.
    async fn renewed(mut self, session: &mut Session) -> Result<RowRules> {
        if let Some((_, expressions)) = &mut self.computed {
            expressions.renew(session).await?;
        }
        if let Some(checks) = &mut self.checks {
            checks.renew(session).await?;
        }
        self.domains.renew(session).await?;
        self.triggers.renew(session).await?;
        Ok(RowRules { context: session.times()?, empty: session.spool(), ..self })
    }

    /// Then nothing in it belongs to one statement.
    fn has_only_keys(&self) -> bool {
        self.computed.is_none()
            && self.checks.is_none()
            && self.domains.is_empty()
            && self.inputs.triggers.is_empty()
            && self.partitions.is_none()
    }

    /// Whether they may read tables while rows are on their way.
    pub(crate) fn run_queries(&self) -> bool {
        let mut expressions = self.computed.iter().map(|(_, expressions)| expressions).chain(&self.checks);
        self.triggers.runs_before_rows()
            || self.partitions.is_some()
            || self.domains.run_queries()
            || expressions.any(RowExpressions::run_queries)
    }

    /// Whether BEFORE triggers may have drawn numbers of sequences for the rows so far.
    pub(crate) fn may_draw(&self) -> bool {
        self.triggers.may_draw() || self.partitions.as_deref().is_some_and(PartitionRules::may_draw)
    }

    pub(crate) fn triggers(&self) -> &Triggers {
        &self.triggers
    }

    pub(crate) fn writing(&self) -> Writing {
        self.event.writing
    }

    /// Whether both fire the same triggers.
    pub(crate) fn is_like(&self, other: &RowRules) -> bool {
        std::ptr::eq(self, other)
            || (Arc::ptr_eq(&self.table, &other.table) && self.event == other.event && self.inputs == other.inputs)
    }

    /// Fires the triggers BEFORE a statement with these events. They end in the opposite order.
    pub(crate) async fn begin(session: &mut Session, all: &[&Arc<RowRules>]) -> Result<()> {
        for rules in all {
            rules.triggers.begin(session).await?;
        }
        let mut fired = session.state().fired.lock();
        fired.has_unstored_rows = false;
        all.iter().rev().filter(|rules| rules.triggers.has_end()).for_each(|rules| fired.note_statement(rules));
        Ok(())
    }

    /// Prepares all that rows will need if they come without a session.
    ///
    /// # Errors
    /// `0A000` for triggers that run statements while rows come in.
    pub(crate) async fn detach(self: &Arc<Self>, session: &mut Session) -> Result<()> {
        let below = match &self.partitions {
            Some(partitions) => partitions.prepare_all(session).await?,
            None => Vec::new(),
        };
        let runs_statements = below.iter().chain([self]).any(|rules| rules.triggers.runs_before_rows());
        if runs_statements { Err(needs_session(&self.table)) } else { Ok(()) }
    }

    /// Rows as triggers leave them, with what is computed of them.
    pub(crate) async fn apply(&self, mut session: Option<&mut Session>, rows: Changes) -> Result<Changes> {
        if let Some(new) = rows.new.as_ref().filter(|_| self.checks_domains_first()) {
            Box::pin(self.domains.check(session.as_deref_mut(), new, Values::Proposed))
                .await
                .map_err(|(_, error)| error)?;
        }
        if let Some(partitions) = &self.partitions {
            return Box::pin(partitions.apply(session, rows)).await;
        }
        let rows = self.triggers.before(session.as_deref_mut(), rows, &self.domains).await?;
        self.completed(session, rows).await
    }

    /// Without BEFORE triggers, domains are checked with the other constraints, so that the first bad row decides the error.
    fn checks_domains_first(&self) -> bool {
        self.triggers.has_before() || self.partitions.is_some()
    }

    /// Gives the new rows their generated columns and series keys.
    async fn completed(&self, session: Option<&mut Session>, mut changes: Changes) -> Result<Changes> {
        let Some(mut rows) = changes.new.take() else { return Ok(changes) };
        if let Some((places, expressions)) = &self.computed {
            rows = self.with_series_keys(rows)?;
            let values = expressions.values(session, &rows).await?;
            rows = self.coercion().replaced(&rows, places, &values)?;
        }
        Ok(Changes { new: Some(self.with_series_keys(rows)?), ..changes })
    }

    /// It runs before and after the generated columns, because each may be made from the other.
    fn with_series_keys(&self, rows: RecordBatch) -> Result<RecordBatch> {
        let Some((place, keys)) = samples::constraint::computed_keys(&self.table, &rows)? else { return Ok(rows) };
        self.coercion().replaced(&rows, &[place], &[keys])
    }

    fn coercion(&self) -> RowCoercion<'_> {
        RowCoercion::new(&self.table, self.context)
    }

    /// Whether foreign keys must wait for an AFTER trigger of each row.
    pub(crate) fn postpones_keys(&self) -> bool {
        let TableDef { foreign_keys, referenced_by, partition, .. } = &*self.table;
        let may_have_keys = !foreign_keys.is_empty() || !referenced_by.is_empty() || partition.of.is_some();
        self.enforces_foreign_keys && may_have_keys && self.triggers.before_keys_count() > 0
    }

    /// Those of the rows for which the foreign keys are not postponed.
    pub(crate) fn unpostponed(&self, rows: &Changes) -> Result<Changes> {
        match &self.partitions {
            Some(partitions) => partitions.unpostponed(rows),
            None if self.postpones_keys() => Ok(Changes::of(rows.writing)),
            None => Ok(rows.clone()),
        }
    }

    /// Notes the keys that rows refer to or give up, when their turn among the AFTER triggers has come.
    pub(crate) fn note_postponed_keys(&self, catalog: &CatalogState, rows: &Changes) -> Result<()> {
        self.note_references(rows, false)?;
        if self.event.keeps_keys(&self.table) {
            return Ok(());
        }
        self.pending.lock().note_removed(catalog, &self.table, &self.table.disabled_keys, rows, &self.empty)
    }

    /// Notes the keys that rows refer to, and the rows for the AFTER triggers of partitions. `at_commit`: nobody looks before.
    pub(crate) fn note_references(&self, rows: &Changes, at_commit: bool) -> Result<()> {
        if let Some(partitions) = &self.partitions {
            partitions.note(rows, at_commit)?;
        } else if self.enforces_foreign_keys
            && let [old, Some(new)] = rows.seen()
        {
            let keys = self.table.foreign_keys.iter().filter(|key| !self.table.disabled_keys.contains(&key.oid));
            for key in keys.filter(|key| self.may_set(&key.columns)) {
                let mut columns = columns_of(&self.table, new, &key.columns)?;
                // A row may keep a key that refers to nothing. One that moves to another partition comes again as an insert.
                if let Some(old) = old {
                    columns = new_keys(&columns_of(&self.table, old, &key.columns)?, &columns)?;
                }
                self.pending.lock().note(&self.table, key, KeyEvent::Referred, columns, at_commit, &self.empty)?;
            }
        }
        Ok(())
    }

    /// Keeps the rows for the table's own AFTER triggers and transition tables.
    pub(crate) fn note_fired(self: &Arc<Self>, rows: &Changes, has_postponed_keys: bool) -> Result<()> {
        if self.triggers.need_rows() {
            self.fired.lock().note_rows(self, rows, has_postponed_keys, &self.empty)?;
        }
        Ok(())
    }

    /// Whether a row that is written may have a new value in one of these columns.
    fn may_set(&self, columns: &[ColumnId]) -> bool {
        // A row that moves would escape a deferred check of its former partition.
        self.event.writing != Writing::Update
            || columns.iter().any(|column| self.event.set.contains(column))
            || self.table.is_partitioned()
            || self.table.series_key().is_some()
            || self.table.triggers.iter().any(|trigger| !trigger.after && self.event.fires(trigger))
    }

    /// Tests the `CHECK` constraints on new rows that have passed `apply`.
    ///
    /// # Errors
    /// `23514` for the first row that violates one, or `23502` if NOT NULL is violated first; of evaluating an expression.
    pub(crate) async fn check(&self, session: Option<&mut Session>, rows: &RecordBatch) -> Result<()> {
        match &self.partitions {
            Some(partitions) => Box::pin(partitions.check(session, rows)).await,
            None if self.checks_domains_first() => self.check_own(session, rows, Values::Computed).await,
            None => self.check_own(session, rows, Values::All).await,
        }
    }

    async fn check_own(&self, mut session: Option<&mut Session>, rows: &RecordBatch, values: Values) -> Result<()> {
        // PostgreSQL reports the first row that is wrong in any way.
        if let Err((good_count, error)) = Box::pin(self.domains.check(session.as_deref_mut(), rows, values)).await {
            let before = rows.slice(0, good_count);
            Box::pin(self.check_conditions(session, &before)).await?;
            check_nulls(&self.table, |place| before.column(place).logical_null_count() > 0)?;
            return Err(error);
        }
        self.check_conditions(session, rows).await
    }

    async fn check_conditions(&self, session: Option<&mut Session>, rows: &RecordBatch) -> Result<()> {
        let Some(checks) = self.checks.as_ref().filter(|_| rows.num_rows() > 0) else { return Ok(()) };
        let outcomes = checks.values(session, rows).await?;
        let fails = |outcome: &ArrayRef| {
            let outcome = outcome.as_boolean();
            (0..outcome.len()).find(|row| outcome.is_valid(*row) && !outcome.value(*row))
        };
        let failing = outcomes.iter().zip(&self.table.checks);
        let failing = failing.filter_map(|(outcome, check)| {
            let (row, turn) = (fails(outcome)?, self.domain_checks.iter().position(|oid| *oid == check.oid));
            Some((row, turn.is_none(), turn, &check.name))
        });
        // PostgreSQL checks a row's domains first, then NOT NULL, and then the table's own constraints in the order of their names.
        match failing.min() {
            None => Ok(()),
            Some((row, is_own, _, check)) => {
                let rows_count = row + usize::from(is_own);
                check_nulls(&self.table, |place| rows.column(place).slice(0, rows_count).logical_null_count() > 0)?;
                let TableDef { schema, name: table, .. } = &*self.table;
                let text = format!("new row for relation \"{table}\" violates check constraint \"{check}\"");
                Err(Error::new(SqlState::CHECK_VIOLATION, text).constraint(check).of_table(schema, table, None))
            }
        }
    }
}
