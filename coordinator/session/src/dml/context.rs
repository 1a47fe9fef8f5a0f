//! The session's answers to what a write asks of it.

use crate::procedure::TriggerBody;
use crate::routines::Reading;
use crate::{Session, host, query};
use arrow::array::ArrayRef;
use catalog::FunctionDef;
use cluster::txn::locks::Mode;
use datafusion::scalar::ScalarValue;
use definitions::{Settings, TableDef, TriggerDef};
use pgcatalog::privileges::HiddenKeys;
use planner::{Bindable, Engine};
use service::RowStream;
use std::any::Any;
use std::sync::Arc;
use write::{Circumstances, Context, DirectRead, LocalRelations, QueryPlan, Reply, Scope, State, Undo, View};

impl Session {
    /// For what the session has handed to a write, when that calls it.
    pub(crate) fn behind(context: &mut dyn Context) -> &mut Session {
        (context as &mut dyn Any).downcast_mut().expect("a write passes on the session that runs it")
    }
}

// Where `Session` has a method of the same name, `Session::name` calls that one.
impl Context for Session {
    fn state(&mut self) -> &mut State {
        &mut self.writes
    }

    fn statement(&self) -> Circumstances {
        let (is_part, is_last) = (self.parts.is_running(), self.autocommit.is_untried());
        Circumstances { reads_committed: self.block.reads_committed(), is_part, is_last }
    }

    fn settings(&self) -> Settings {
        Session::settings(self)
    }

    fn engine(&self) -> Engine {
        Session::engine(self)
    }

    fn hidden_keys(&mut self) -> &mut HiddenKeys {
        &mut self.block.hidden_keys
    }

    fn refresh(&mut self) -> Reply<'_, ()> {
        Box::pin(Session::refresh(self))
    }

    fn sync_within_statement(&mut self) -> Reply<'_, bool> {
        Box::pin(Session::sync_within_statement(self))
    }

    fn lock_for_rows<'a>(&'a mut self, table: &'a TableDef, mode: Mode) -> Reply<'a, ()> {
        Box::pin(Session::lock_for_rows(self, table, mode))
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
            let reading = self.functions.reading;
            match view {
                View::Statement => {}
                View::OwnWrites => self.functions.reading = Reading::Latest,
                View::At(snapshot) => return query::rows_at(self, plan, params, own, snapshot).await,
            }
            let rows = query::rows_with(self, plan, params, own).await;
            self.functions.reading = reading;
            Ok(rows?.1)
        })
    }

    fn read_directly<'a>(&'a mut self, instead_of: Option<&'a QueryPlan>) -> Reply<'a, DirectRead> {
        Box::pin(async move {
            if let Some(query) = instead_of {
                self.functions.note_reads(query.prepared.dependencies());
                self.functions.check_complete(query.prepared.dependencies())?;
            }
            let (reads, (snapshot, own)) = (self.reads().await, self.snapshot().await?);
            Ok((snapshot, own, reads))
        })
    }

    fn scope(&mut self) -> Reply<'_, Scope> {
        Box::pin(async move {
            let catalog = self.catalog().await;
            let (context, host) = query::context(self, &catalog, &Vec::new()).await?;
            Ok(Scope { around: self.server.engine.surroundings(&context), host })
        })
    }

    fn serve<'a>(&'a mut self, scope: &'a Scope, work: Reply<'a, Vec<ArrayRef>>) -> Reply<'a, Vec<ArrayRef>> {
        Box::pin(host::served(self, scope.host.downcast_ref().expect("the session has made the scope"), work))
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
            let invoker = self.enter_owner(owner).await?;
            Ok(Box::new(|session: &mut dyn Context| Session::behind(session).leave_owner(invoker)) as Undo)
        })
    }
}
