//! The queries of writes that bring their rows along: lists of constants, the incoming rows of ON CONFLICT, and the changed rows of
//! RETURNING. Statements that differ only in those rows have the same queries, so these are prepared once for all sessions.

use super::prepared::Constants;
use super::{Engine, Prepared};
use crate::bindable::{Bindable, ForClient};
use crate::constant_rows::{ConstantRows, Run};
use crate::context::QueryContext;
use binder::BoundQuery;
use datafusion::common::ScalarValue;
use functions::error::from_datafusion;
use lowering::Ready;
use optimizer::rewrites::fallback::give_up_if_internal;
use proto::{Result, Shortcut, TableId};
use std::borrow::Cow;
use std::cell::LazyCell;
use std::sync::Arc;
use tree::{Column, Expr, RelationName, Rows};

impl Engine {
    /// `None` unless it is such a query.
    pub(super) fn prepare_of_write(
        &self,
        whole: &Arc<dyn Bindable>,
        context: &QueryContext,
    ) -> Result<Option<Prepared>> {
        let Some((bound, table)) = whole.as_bound().and_then(|bound| Some((bound, bound.written?))) else {
            return Ok(None);
        };
        let prepare = || -> Result<Option<Prepared>> {
            let mut rest = bound.clone();
            let rows = ConstantRows::take_from(&mut rest.query);
            if !brings_rows(&rest) {
                return Ok(None);
            }
            let rest: Arc<dyn Bindable> =
                if whole.is_for_client() { Arc::new(ForClient(rest)) } else { Arc::new(rest) };
            let prepared = self.kept(table, rest, &rows, context)?;
            let constants = (!rows.is_empty()).then(|| Arc::new(Constants { rows, whole: Arc::clone(whole) }));
            Ok(Some(Prepared { constants, ..prepared }))
        };
        context.settings.shortcuts.try_attempt(Shortcut::ConstantInserts, || self.bounded(context, prepare))
    }

    fn kept(
        &self,
        table: TableId,
        query: Arc<dyn Bindable>,
        rows: &ConstantRows,
        context: &QueryContext,
    ) -> Result<Prepared> {
        let settings = &context.settings;
        let is_current =
            |known: &Prepared| known.holds_for(settings) && known.dependencies.hold_in(&known.scope(context));
        if let Some(known) = self.write_queries.find(table, &*query, settings).filter(is_current) {
            return Ok(known);
        }
        let mut prepared = self.prepare_anew(query, rows.outlines(), context)?;
        self.write_queries.keep(table, &mut prepared, settings);
        Ok(prepared)
    }

    /// The query with the rows of its constants in this run.
    pub(super) fn with_rows<'a>(
        &self,
        prepared: &'a Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<Cow<'a, Prepared>> {
        let Some(constants) = &prepared.constants else { return Ok(Cow::Borrowed(prepared)) };
        let (params, around) = (prepared.typed(params)?, LazyCell::new(|| self.surroundings(context)));
        let compile = |form: &Expr, inputs: &[Column]| -> Result<Ready> {
            self.evaluators.compiled(std::slice::from_ref(form), inputs, &context.settings)?.ready(&around)
        };
        let run = Run { params: &params, compile: &compile };
        match self.bounded(context, || constants.rows.relations(&run).map_err(from_datafusion)) {
            Ok(relations) => Ok(Cow::Owned(Prepared { relations, ..prepared.clone() })),
            // The whole query has the error too, unless it never needs that cell.
            Err(error) => {
                proto::mark!("query: a list of constants is planned after all");
                give_up_if_internal("computing a list of constants", error).map_err(from_datafusion)?;
                self.prepare_anew(Arc::clone(&constants.whole), Vec::new(), context).map(Cow::Owned)
            }
        }
    }
}

fn brings_rows(bound: &BoundQuery) -> bool {
    let mut found = false;
    bound.query.visit_queries(&mut |query| {
        found |= query.sources().iter().any(|source| matches!(source.rows, Rows::Relation(RelationName::Rows(_))));
    });
    found
}
