//! The lookups of a body that is bound with the role and the search path of its routine.
//!
//! Such a body finds only tables that its role may read as a whole, and reads them without a further check. That is one of the
//! answers on which the plan depends, so it is asked again before each run, after a `REVOKE` or a new policy as after a new owner.
//!
//! A plan tells much about its tables: their sizes, their chunks, and how many rows pass each condition. So for `EXPLAIN`, a body
//! whose role is foreign to its caller finds no table, and stays a call.

use super::planner::Planner;
use binder::Catalog;
use proto::TableId;
use std::cell::Cell;
use std::sync::atomic::Ordering;
use tree::{BodyRole, RelationName};

pub(super) struct Inside<'a> {
    /// The routines whose bodies have been entered, the innermost last.
    pub routines: Vec<u32>,
    /// The session's catalog, as the innermost sees it.
    pub session: &'a dyn Catalog,
    /// The role of one of them is [`BodyRole::Foreign`].
    is_foreign: bool,
    /// A question has had no answer.
    has_refused: Cell<bool>,
}

impl Inside<'_> {
    pub fn refuse(&self) {
        self.has_refused.set(true);
    }

    /// As [`Catalog::note_volatile_read`]. Only the session can tell whether a call sees rows that its statement has changed.
    pub fn check_volatile_read(&self, planner: &Planner, table: TableId) {
        if planner.scope.context.relations.relation(&RelationName::Target(table)).is_some() {
            self.refuse();
        }
    }
}

impl Planner<'_> {
    /// As [`Catalog::inside`].
    pub(super) fn enter(&self, routine: u32, bind: &mut dyn FnMut(&dyn Catalog, BodyRole)) -> bool {
        self.asked(format!("inside {routine}"), move |catalog| {
            let mut found = None;
            catalog.inside(routine, &mut |_, role| found = Some(role));
            found
        });
        let (outer, mut is_answered) = (self.inside.as_ref(), false);
        self.session().inside(routine, &mut |session, role| {
            let planner = self.for_body(Inside {
                routines: outer.iter().flat_map(|outer| &outer.routines).copied().chain([routine]).collect(),
                session,
                is_foreign: role == BodyRole::Foreign || outer.is_some_and(|outer| outer.is_foreign),
                has_refused: Cell::new(false),
            });
            bind(&planner, role);
            is_answered = planner.inside.as_ref().is_some_and(|inside| !inside.has_refused.get());
        });
        is_answered
    }

    /// As [`Catalog::open_table`].
    pub(super) fn opened(&self, name: &RelationName) -> Option<TableId> {
        if self.inside.as_ref().is_some_and(|inside| inside.is_foreign) {
            if self.scope.is_for_explain() {
                return None;
            }
            self.scope.reads_as_owner.store(true, Ordering::Relaxed);
        }
        let name = name.clone();
        self.asked(format!("open {name:?}"), move |catalog| catalog.open_table(&name))
    }

    /// The name under which the statement reads a relation. `None` if a body cannot read it.
    pub(super) fn read_as(&self, name: &RelationName) -> Option<RelationName> {
        let Some(inside) = &self.inside else { return Some(name.clone()) };
        let table = self.opened(name);
        if table.is_none() {
            inside.refuse();
        }
        table.map(RelationName::unchecked)
    }
}

/// Asks the catalog that the body of the last of these routines sees. `None` if there is no such catalog.
pub(super) fn ask_inside<T>(
    catalog: &dyn Catalog,
    routines: &[u32],
    question: &dyn Fn(&dyn Catalog) -> T,
) -> Option<T> {
    let Some((first, rest)) = routines.split_first() else { return Some(question(catalog)) };
    let mut answer = None;
    catalog.inside(*first, &mut |inner, _| answer = ask_inside(inner, rest, question));
    answer
}
