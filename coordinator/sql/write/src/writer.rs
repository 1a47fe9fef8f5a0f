//! The one way from a statement's rows to the transaction: [`Writer::write`].

use crate::change_buffer::{ChangeBuffer, Effects};
use crate::context::{QueryPlan, Session, allows_changes_on_nodes};
use crate::event::{Changes, Event, Progress, Writing};
use crate::nested_removals::Remover;
use crate::returning::Returned;
use crate::row_checks::RowChecks;
use crate::rules::RowRules;
use crate::target::Target;
use crate::triggers::Triggers;
use arrow::array::RecordBatch;
use catalog::CatalogState;
use catalog::row_security::Clause;
use continuous::Removal;
use definitions::policy::PolicyCommand;
use definitions::{Constraint, Demand, TableDef};
use gateway::Transaction;
use gateway::ingest::{Addresses, RowSet};
use proto::upsert::{ColumnRule, Overwrite};
use proto::{Result, Shortcut, TableId, WriteKind, boxed};
use resources::Spool;
use service::RowStream;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Mutex;

/// It serves one run of a statement on one table. After an error, that run is to be rolled back.
pub struct Writer {
    table: Arc<TableDef>,
    transaction: Arc<Mutex<Transaction>>,
    events: Vec<EventRules>,
    staging: Staging,
    remover: Option<Arc<Remover>>,
    /// The buckets of continuous aggregates that are to outlive the deleted rows. It is made when it is first needed.
    removal: Option<Removal>,
    /// A BEFORE trigger sees the earlier rows, so each is staged before the next one comes. Without this, its read is refused.
    stages_each: bool,
    /// Rows whose keys a node has yet to check may be on their way.
    needs_flush: bool,
    /// Queries may run between two batches.
    pub(crate) runs_queries: bool,
    /// MERGE buffers even if it only inserts. As in PostgreSQL, a row that moves to another partition is deleted and inserted
    /// for its transition tables.
    pub(crate) is_merge: bool,
    /// The rows only get a new column, so no trigger, generated column or constraint sees them again.
    pub(crate) fills_column: bool,
    pub(crate) returned: Option<Box<Returned>>,
    /// The last rows that replaced others.
    pub successors: Option<RecordBatch>,
    /// The incoming rows that ON CONFLICT has neither inserted nor used for an update.
    pub(crate) skipped: RowSet,
    pub rows_count: u64,
}

struct EventRules {
    writing: Writing,
    keeps_keys: bool,
    rules: Option<Arc<RowRules>>,
    policies: RowChecks,
    check_options: RowChecks,
}

enum Staging {
    /// Rows are only added.
    Direct,
    /// They replace the rows that the nodes find with their keys.
    Overwriting(Overwrite),
    Buffered(Box<ChangeBuffer>),
    /// The triggers of a view have taken them. The spool is empty, and serves as a pattern.
    Nowhere(Spool),
}

impl Writer {
    pub fn new(session: &mut Session, table: &Arc<TableDef>) -> Writer {
        Writer {
            table: Arc::clone(table),
            transaction: session.transaction(),
            events: Vec::new(),
            staging: Staging::Direct,
            remover: None,
            removal: None,
            stages_each: false,
            needs_flush: false,
            runs_queries: false,
            is_merge: false,
            fills_column: false,
            returned: None,
            successors: None,
            skipped: RowSet::default(),
            rows_count: 0,
        }
    }

    /// Fires the triggers BEFORE the statement, and prepares all that the rows of these events must pass.
    pub(crate) async fn begin(&mut self, session: &mut Session, target: &Target, events: &[Event]) -> Result<()> {
        let mut all = Vec::new();
        for event in events {
            all.push(if self.fills_column { None } else { RowRules::of(session, &self.table, event).await? });
        }
        self.begin_with(session, target, events, all).await
    }

    /// `all` has the rules of each event.
    async fn begin_with(
        &mut self,
        session: &mut Session,
        target: &Target,
        events: &[Event],
        all: Vec<Option<Arc<RowRules>>>,
    ) -> Result<()> {
        let removes = self.is_merge || events.iter().any(|event| event.writing != Writing::Insert);
        if removes && !self.table.has_instead_triggers() {
            self.watch_removals(session);
        }
        if events.iter().any(|event| event.writing == Writing::Delete) {
            // This may call a function of the user, which must not happen between two batches of the statement's query.
            self.removal(session).await?;
        }
        let present = all.iter().flatten().collect::<Vec<_>>();
        RowRules::begin(session, &present).await?;
        for (event, rules) in events.iter().zip(all) {
            let (writing, keeps_keys) = (event.writing, event.keeps_keys(&self.table));
            let (mut policies, mut check_options) = (RowChecks::default(), RowChecks::default());
            if writing != Writing::Delete {
                let command = if writing == Writing::Insert { PolicyCommand::Insert } else { PolicyCommand::Update };
                policies = RowChecks::of_policies(session, target, command, Clause::Check).await?;
                check_options = RowChecks::of_views(session, target).await?;
            }
            self.runs_queries |= rules.as_deref().is_some_and(RowRules::run_queries)
                || policies.run_queries()
                || check_options.run_queries();
            self.events.push(EventRules { writing, keeps_keys, rules, policies, check_options });
        }
        let see_earlier_rows = self.triggers().any(Triggers::see_earlier_rows);
        self.stages_each = see_earlier_rows;
        if self.table.has_instead_triggers() {
            (self.staging, self.stages_each) = (Staging::Nowhere(session.spool()), false);
        } else if removes {
            let keeps_keys = self.events.iter().all(|event| event.keeps_keys);
            let keeps_exclusions =
                matches!((events, self.events.len()), ([only], 1) if only.keeps_exclusions(&self.table));
            let effects = Effects { keeps_keys, keeps_exclusions, runs_queries: self.runs_queries };
            self.staging = Staging::Buffered(Box::new(ChangeBuffer::new(session, Arc::clone(&self.table), effects)));
            self.stages_each &= self.may_stage_early(events);
        }
        Ok(())
    }

    /// From now on, a row that a trigger or a function removes cannot be changed by the statement, whose snapshot still shows it.
    pub(crate) fn watch_removals(&mut self, session: &mut Session) {
        if self.remover.is_none() {
            self.remover = Some(session.nested_removals().begin(Arc::clone(&self.table)));
        }
    }

    /// Policies, views and stable triggers must see the table as it was before the statement. An UPDATE, whose rows come in any
    /// order, may set keys that its later rows give up.
    fn may_stage_early(&self, events: &[Event]) -> bool {
        let sets_key =
            events.iter().flat_map(|event| &event.set).any(|id| self.table.keys.iter().any(|key| key.reads(*id)));
        let is_upsert = self.events.len() > events.len();
        (is_upsert || !sets_key)
            && !self.triggers().any(Triggers::need_stable_view)
            && !self.events.iter().any(|event| event.policies.run_queries() || event.check_options.run_queries())
    }

    /// As `begin`, for new rows that will come without a session. Returns how far they have come by then. They `have_series_keys`
    /// if the server has computed these.
    #[boxed]
    pub async fn begin_load(&mut self, session: &mut Session, to: &Target, have_series_keys: bool) -> Result<Progress> {
        let is_handled = |demand: Demand<'_>| match demand {
            Demand::Constraint(Constraint::Key(_)) | Demand::ReferencedBy(_) => true,
            Demand::Constraint(Constraint::Check(check)) => check.series_key() == self.table.series_key(),
            _ => false,
        };
        let applies =
            have_series_keys && samples::constraint::holds(&self.table) && self.table.demands().all(is_handled);
        if session.shortcuts().takes(Shortcut::TrustedSeriesKeys, applies) {
            return Ok(Progress::Admitted);
        }
        let rules = RowRules::of(session, &self.table, &Event::INSERT).await?;
        if let Some(rules) = &rules {
            rules.detach(session).await?;
        }
        // No statement ends between two loads of one transaction.
        session.state().fired.lock().begun.clear();
        self.begin_with(session, to, &[Event::INSERT], vec![rules]).await?;
        Ok(Progress::Proposed)
    }

    /// Has the nodes replace stored rows by these `rules`. `false`: a query must find the rows, such as `query`.
    pub async fn overwrite(
        &mut self,
        session: &mut Session,
        rules: Option<Vec<ColumnRule>>,
        query: Option<&QueryPlan>,
    ) -> Result<bool> {
        let is_plain = allows_changes_on_nodes(session, &self.table) && self.returned.is_none();
        let mut overwrite = None;
        if let Some(rules) = rules.filter(|_| is_plain) {
            let (snapshot, _, reads) = session.read_directly(query).await?;
            let applies = reads.is_none() && self.transaction.lock().await.can_upsert(&self.table);
            overwrite = applies.then(|| Overwrite { snapshot: snapshot.seq(), rules });
        }
        let overwrite = session.settings().shortcuts.attempt(Shortcut::Overwrites, || overwrite);
        self.staging = overwrite.map_or(Staging::Direct, Staging::Overwriting);
        Ok(matches!(self.staging, Staging::Overwriting(_)))
    }

    /// As [`ChangeBuffer::input`].
    pub(crate) async fn input(&self, rows: RowStream) -> Result<RowStream> {
        match &self.staging {
            Staging::Buffered(buffer) => buffer.input(rows).await,
            Staging::Nowhere(empty) => Ok(empty.new_empty().filled(rows).await?.batches().into_stream()),
            Staging::Direct | Staging::Overwriting(_) => Ok(rows),
        }
    }

    fn triggers(&self) -> impl Iterator<Item = &Triggers> {
        self.events.iter().flat_map(|event| &event.rules).map(|rules| rules.triggers())
    }

    /// Whether BEFORE triggers can tell in which order the rows of different events come.
    pub(crate) fn shows_order(&self) -> bool {
        self.events.len() > 1 && self.triggers().any(Triggers::runs_before_rows)
    }

    /// Carries rows from their BEFORE triggers to staging. Several `parts` are returned and staged in the order of their last
    /// carried column. Without a session, foreign keys are checked at the commit.
    #[boxed]
    pub async fn write(&mut self, session: Option<&mut Session>, parts: Vec<Changes>) -> Result<()> {
        match session {
            Some(session) if self.stages_each || parts.len() > 1 && self.shows_order() => {
                Box::pin(self.write_singly(session, parts)).await
            }
            session => self.write_together(session, parts).await,
        }
    }

    async fn write_singly(&mut self, session: &mut Session, mut parts: Vec<Changes>) -> Result<()> {
        parts.retain(|rows| rows.count() > 0);
        let mut is_read = false;
        if self.stages_each && matches!(self.staging, Staging::Buffered(_)) {
            for rows in &parts {
                if let Some(rules) = self.event(rows.writing).and_then(|event| event.rules.as_ref()) {
                    is_read |=
                        rows.progress == Progress::Proposed && rules.triggers().readers_fire(session, rows).await?;
                }
            }
        }
        if matches!(self.staging, Staging::Buffered(_)) && !is_read && parts.len() < 2 {
            return self.write_together(Some(session), parts).await;
        }
        for row in Changes::singly(&parts) {
            if is_read && let Staging::Buffered(buffer) = &mut self.staging {
                keep_buckets(&mut self.removal, session).await?;
                buffer.finish(&mut *self.transaction.lock().await).await?;
                session.state().fired.lock().has_unstored_rows = false;
            }
            self.write_together(Some(session), vec![row?]).await?;
        }
        Ok(())
    }

    async fn write_together(&mut self, session: Option<&mut Session>, parts: Vec<Changes>) -> Result<()> {
        match self.pass(session, parts).await? {
            Some(rows) if rows.progress != Progress::Staged => self.stage(rows).await,
            _ => Ok(()),
        }
    }

    /// As `write` of new rows after `begin_load`, but the caller stages what is left of them.
    #[boxed]
    pub async fn pass_new(&mut self, rows: RecordBatch, progress: Progress) -> Result<Option<RecordBatch>> {
        Ok(self.pass(None, vec![Changes::inserted(rows, progress)]).await?.and_then(|rows| rows.new))
    }

    /// Whether any trigger, generated column or constraint sees the rows before they are staged.
    pub fn has_rules(&self) -> bool {
        self.events.iter().any(|event| event.rules.is_some())
    }

    async fn pass(&mut self, mut session: Option<&mut Session>, parts: Vec<Changes>) -> Result<Option<Changes>> {
        let mut all: Option<Changes> = None;
        for rows in parts {
            let rows = match session.as_deref_mut() {
                Some(session) if rows.writing != Writing::Insert => Box::pin(self.admit_removal(session, rows)).await?,
                session => self.admit(session, rows).await?,
            };
            if rows.count() == 0 {
                continue;
            }
            if let Some(event) = self.event(rows.writing) {
                if let Some(new) = &rows.new {
                    event.check_options.check(session.as_deref_mut(), new).await?;
                }
                self.note(session.as_deref_mut(), event, &rows).await?;
            }
            if let Some(session) = session.as_deref_mut().filter(|_| rows.writing == Writing::Delete) {
                Box::pin(self.note_deleted(session, &rows)).await?;
            }
            all = Some(if let Some(earlier) = all { earlier.interleaved(rows)? } else { rows });
        }
        if let Some(session) = session {
            session.state().fired.lock().has_unstored_rows =
                matches!(self.staging, Staging::Buffered(_)) && (all.is_some() || self.rows_count > 0);
        }
        let Some(rows) = all else { return Ok(None) };
        self.rows_count += rows.count() as u64;
        if let Some(returned) = &mut self.returned {
            let events = &self.events;
            returned.push(&rows, || events.iter().flat_map(|event| &event.rules).any(|rules| rules.may_draw()))?;
        }
        Ok(Some(rows))
    }

    /// The first step of `write`. ON CONFLICT takes it ahead of the others, because it compares the rows that come out of it.
    pub(crate) async fn admit(&self, mut session: Option<&mut Session>, mut rows: Changes) -> Result<Changes> {
        if rows.progress != Progress::Proposed || rows.count() == 0 {
            return Ok(rows);
        }
        let event = self.event(rows.writing).expect("an event begins before its rows are proposed");
        if let Some(rules) = &event.rules {
            rows = Box::pin(rules.apply(session.as_deref_mut(), rows)).await?;
        }
        if let Some(new) = &rows.new {
            // The first bad row decides the error, and no constraint sees a row that a policy rejects.
            let rejected = event.policies.first_rejected(session.as_deref_mut(), new).await?;
            if let Some(rules) = &event.rules {
                let before = rejected.map(|(row, _)| new.slice(0, row));
                Box::pin(rules.check(session, before.as_ref().unwrap_or(new))).await?;
            }
            rejected.map_or(Ok(()), |(_, error)| Err(error.clone()))?;
        }
        Ok(Changes { progress: Progress::Admitted, ..rows })
    }

    /// As `admit`, for updates and deletes.
    async fn admit_removal(&self, session: &mut Session, mut rows: Changes) -> Result<Changes> {
        let addresses = |rows: &Changes| rows.addresses.as_ref().map(Addresses::of).transpose();
        let (is_part, nested) = (session.statement().is_part, session.nested_removals());
        let with = nested.with_sharing(&self.table).filter(|_| is_part);
        if let Some(with) = &with {
            rows = with.leave_changed(rows, self.is_merge)?;
        }
        let Some(proposed) = addresses(&rows)? else { return self.admit(Some(session), rows).await };
        session.nested_removals().check(&proposed)?;
        let rows = self.admit(Some(session), rows).await?;
        // A trigger may have acted on a row that it skips. The lock fails if another transaction has changed that row meanwhile.
        if rows.count() < proposed.len() && self.runs_queries {
            let (unclaimed, mut transaction) =
                (session.nested_removals().others(&proposed)?, self.transaction.lock().await);
            transaction.claim(&self.table, &unclaimed, WriteKind::Lock).await?;
            transaction.flush().await?;
        }
        if let Some(removed) = addresses(&rows)? {
            // A WITH is a remover too, beside its part.
            let (own_count, nested) = (1 + usize::from(is_part), session.nested_removals());
            nested.check(&removed)?;
            if nested.removers_count(&self.table) > own_count {
                nested.note(&removed)?;
            }
            with.iter().for_each(|with| with.note_changed(&removed));
        }
        Ok(rows)
    }

    /// What deleting rows of the table means for its continuous aggregates.
    pub(crate) async fn removal(&mut self, session: &mut Session) -> Result<&mut Removal> {
        if self.removal.is_none() && self.table.hypertable.is_some() {
            let catalog = session.catalog().await;
            self.removal = Some(Box::pin(Removal::of(session.host(), &catalog, self.table.id)).await?);
        }
        Ok(self.removal.get_or_insert_default())
    }

    /// Rows whose buckets become history are not removed before that is done.
    async fn note_deleted(&mut self, session: &mut Session, rows: &Changes) -> Result<()> {
        let Some(addresses) = rows.addresses.as_ref().map(Addresses::from_batch).transpose()? else { return Ok(()) };
        let removal = self.removal(session).await?;
        removal.note(addresses.times().unwrap_or_default());
        if removal.makes_history()
            && let Staging::Buffered(buffer) = &mut self.staging
        {
            buffer.hold();
        }
        Ok(())
    }

    /// As [`Writer::finish`], for a statement that may have deleted rows.
    pub(crate) async fn finish_deletes(&mut self, session: &mut Session) -> Result<()> {
        keep_buckets(&mut self.removal, session).await?;
        self.finish().await
    }

    /// Keeps what foreign keys and AFTER triggers need at the end of the statement.
    async fn note(&self, session: Option<&mut Session>, event: &EventRules, rows: &Changes) -> Result<()> {
        let postpones = session.is_some() && event.rules.as_deref().is_some_and(RowRules::postpones_keys);
        if !postpones {
            event.rules.iter().try_for_each(|rules| rules.note_references(rows, session.is_none()))?;
        }
        if let (Some(session), Some(old)) = (session, &rows.old) {
            let catalog = session.catalog().await;
            if !event.keeps_keys && session.enforces_foreign_keys() {
                let due = event.rules.as_ref().map(|rules| rules.unpostponed(rows)).transpose()?;
                self.note_removed(session, &catalog, due.as_ref().unwrap_or(rows))?;
            }
            // Partitions that have rules of their own see for themselves which rows come to them.
            let checks_moves = !self.table.foreign_keys.is_empty() && !self.table.partition.has_rules_below();
            let needs_moves = self.table.is_partitioned() && (self.is_merge || checks_moves);
            if let Some(new) = rows.new.as_ref().filter(|_| needs_moves) {
                let router = session.cluster().router(&catalog, &self.table)?;
                let (from, to) = (router.leaves(old)?, router.leaves(new)?);
                // A row that moves is deleted and inserted, and the others are updated.
                let rows_of = |writing: Writing| -> Result<Changes> {
                    let own = (0..from.len()).filter(|row| (from[*row] == to[*row]) == (writing == Writing::Update));
                    Ok(Changes { writing, ..rows.chosen(&own.map(|row| row as u32).collect())? })
                };
                if let Some(rules) = event.rules.as_ref().filter(|_| checks_moves) {
                    rules.note_references(&rows_of(Writing::Insert)?, false)?;
                }
                if self.is_merge {
                    let mut all = self.events.iter().flat_map(|event| &event.rules);
                    return all.try_for_each(|rules| rules.note_fired(&rows_of(rules.writing())?, false));
                }
            }
        }
        event.rules.iter().try_for_each(|rules| rules.note_fired(rows, postpones))
    }

    /// Notes the keys that the rows give up.
    fn note_removed(&self, session: &mut Session, catalog: &Arc<CatalogState>, rows: &Changes) -> Result<()> {
        let Some(old) = &rows.old else { return Ok(()) };
        let (pending, empty) = (Arc::clone(&session.state().pending_keys), session.spool());
        let note = |disabled: &BTreeSet<u32>, rows: &Changes| {
            pending.lock().note_removed(catalog, &self.table, disabled, rows, &empty)
        };
        if !self.table.partition.has_rules_below() || catalog.keys_referring_to(self.table.id).next().is_none() {
            return note(&self.table.disabled_keys, rows);
        }
        let leaves = session.cluster().router(catalog, &self.table)?.leaves(old)?;
        for (disabled, own) in by_disabled_keys(catalog, &leaves) {
            note(disabled, &rows.chosen(&own.into_iter().collect())?)?;
        }
        Ok(())
    }

    async fn stage(&mut self, rows: Changes) -> Result<()> {
        let mut transaction = self.transaction.lock().await;
        let added = |rows: Changes| rows.new.expect("removals are buffered");
        self.needs_flush = self.table.checks_keys();
        match &mut self.staging {
            Staging::Nowhere(_) => Ok(()),
            Staging::Direct => transaction.write(&self.table, added(rows)).await.map(drop),
            Staging::Overwriting(overwrite) => transaction.upsert(&self.table, added(rows), overwrite).await.map(drop),
            Staging::Buffered(buffer) => {
                buffer.push(&mut transaction, &rows).await.map(|()| self.successors = rows.new)
            }
        }
    }

    /// Stages the rest, and waits until the nodes have taken all removals and checked all keys.
    #[boxed]
    pub async fn finish(&mut self) -> Result<()> {
        assert!(
            !self.removal.as_ref().is_some_and(Removal::makes_history),
            "buckets become history before their rows go"
        );
        self.remover = None;
        match &mut self.staging {
            Staging::Buffered(buffer) => buffer.finish(&mut *self.transaction.lock().await).await,
            _ if std::mem::take(&mut self.needs_flush) => self.transaction.lock().await.flush().await,
            _ => Ok(()),
        }
    }

    fn event(&self, writing: Writing) -> Option<&EventRules> {
        self.events.iter().find(|event| event.writing == writing)
    }
}

async fn keep_buckets(removal: &mut Option<Removal>, session: &mut Session) -> Result<()> {
    match removal.take_if(|removal| removal.makes_history()) {
        Some(removal) => session.keep_buckets(removal).await,
        None => Ok(()),
    }
}

/// Groups the numbers of rows by the foreign keys that their partitions have disabled. `leaves` has the partition of each row.
fn by_disabled_keys<'a>(catalog: &'a CatalogState, leaves: &[TableId]) -> BTreeMap<&'a BTreeSet<u32>, Vec<u32>> {
    let mut groups = BTreeMap::<&BTreeSet<u32>, Vec<u32>>::new();
    for (row, leaf) in leaves.iter().enumerate() {
        let leaf = catalog.table_by_id(*leaf).expect("the router has found it in this catalog");
        groups.entry(&leaf.disabled_keys).or_default().push(row as u32);
    }
    groups
}
