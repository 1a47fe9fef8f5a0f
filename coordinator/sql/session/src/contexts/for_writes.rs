//! The session's answers to what a write asks of it.

use crate::query;
use crate::query::calls::served;
use crate::routines::procedure::trigger::TriggerBody;
use crate::session::Session;
use crate::state::Reading;
use arrow::array::ArrayRef;
use catalog::FunctionDef;
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use definitions::{Settings, TableDef, TriggerDef};
use pgcatalog::privileges::HiddenKeys;
use planner::{Bindable, Engine};
use service::RowStream;
use std::sync::Arc;
use write::{Circumstances, Context, DirectRead, LocalRelations, QueryPlan, Reply, Scope, State, Undo, View};

impl Context for Session {
    fn nested_removals(&mut self) -> &mut write::NestedRemovals {
        &mut self.txn.block.effects.nested_removals
    }

    fn state(&mut self) -> &mut State {
        &mut self.writes
    }

    fn statement(&self) -> Circumstances {
        let (is_part, is_last) = (self.nesting.parts.is_running(), self.autocommit.is_untried());
        Circumstances { reads_committed: self.txn.block.reads_committed(), is_part, is_last }
    }

    fn settings(&self) -> Settings {
        self.nesting.settings(&self.txn)
    }

    fn engine(&self) -> Engine {
        self.txn.engine()
    }

    fn hidden_keys(&mut self) -> &mut HiddenKeys {
        &mut self.txn.block.hidden_keys
    }

    fn triggers_depth(&mut self) -> &mut u32 {
        &mut self.nesting.triggers_depth
    }

    fn refresh(&mut self) -> Reply<'_, ()> {
        Box::pin(self.txn.refresh())
    }

    fn sync_within_statement(&mut self) -> Reply<'_, bool> {
        Box::pin(self.txn.sync_within_statement())
    }

    fn lock_for_rows<'a>(&'a mut self, table: &'a TableDef, mode: Mode) -> Reply<'a, ()> {
        Box::pin(self.txn.lock_for_rows(table, mode))
    }

    fn prepare<'a>(&'a mut self, query: Arc<dyn Bindable>, own: &'a LocalRelations) -> Reply<'a, QueryPlan> {
        Box::pin(query::prepare_bindable(self, query, own))
    }

    fn query<'a>(
        &'a mut self,
        plan: &'a QueryPlan,
        params: &'a [ScalarValue],
        own: &'a LocalRelations,
        view: View,
    ) -> Reply<'a, RowStream> {
        Box::pin(async move {
            let is_part = self.nesting.parts.is_running();
            let sees_latest = match view {
                // A volatile function must see the latest rows, also if its body has become a part of the query.
                View::Statement => !is_part && !plan.prepared.dependencies().volatile_reads.is_empty(),
                View::OwnWrites => true,
                View::At(snapshot) => return query::rows_at(self, plan, params, own, snapshot).await,
            };
            let reading = sees_latest.then(|| std::mem::replace(&mut self.nesting.reading, Reading::Latest));
            let parts = (sees_latest && !is_part).then(|| std::mem::take(&mut self.nesting.parts));
            let rows = query::rows_with(self, plan, params, own).await;
            if let Some(reading) = reading {
                self.nesting.reading = reading;
            }
            if let Some(parts) = parts {
                self.nesting.parts = parts;
            }
            Ok(rows?.1)
        })
    }

    fn read_directly<'a>(&'a mut self, instead_of: Option<&'a QueryPlan>) -> Reply<'a, DirectRead> {
        Box::pin(async move {
            if let Some(query) = instead_of {
                self.nesting.note_reads(query.prepared.dependencies());
                self.nesting.check_complete(query.prepared.dependencies())?;
            }
            let (reads, (snapshot, own)) = (self.txn.reads().await, self.nesting.snapshot(&mut self.txn).await?);
            Ok((snapshot, own, reads))
        })
    }

    fn keep_buckets(&mut self, removal: continuous::Removal) -> Reply<'_, ()> {
        Box::pin(async move {
            let before = self.txn.catalog().await.rewritten();
            let reading = std::mem::replace(&mut self.nesting.reading, Reading::Latest);
            let parts = std::mem::take(&mut self.nesting.parts);
            let kept = removal.keep_buckets(self).await;
            (self.nesting.reading, self.nesting.parts) = (reading, parts);
            self.nesting.parts.overlook_rewrite(before, self.txn.catalog().await.rewritten());
            kept
        })
    }

    fn scope(&mut self) -> Reply<'_, Scope> {
        Box::pin(async move {
            let (context, host) = query::context(self, &Vec::new()).await?;
            Ok(Scope { around: self.server.engine.surroundings(&context), host })
        })
    }

    fn serve<'a>(&'a mut self, scope: &'a Scope, work: Reply<'a, Vec<ArrayRef>>) -> Reply<'a, Vec<ArrayRef>> {
        Box::pin(served(self, scope.host.downcast_ref().expect("the session has made the scope"), work))
    }

    fn compile<'a>(
        &'a mut self,
        table: &'a TableDef,
        trigger: &'a TriggerDef,
        function: &'a Arc<FunctionDef>,
        command: &'a str,
    ) -> Reply<'a, Arc<dyn write::TriggerBody>> {
        Box::pin(async move { Ok(Arc::new(TriggerBody::new(self, table, trigger, function, command).await?) as _) })
    }

    fn act_as<'a>(&'a mut self, owner: &'a str) -> Reply<'a, Undo> {
        Box::pin(async move {
            let invoker = self.nesting.enter_owner(&mut self.txn, owner).await?;
            let undo = |context: &mut dyn Context| {
                let Session { nesting, txn, .. } = Session::behind(context);
                nesting.leave_owner(txn, invoker);
            };
            Ok(Box::new(undo) as Undo)
        })
    }
}
