//! MERGE. A clause for rows that are not matched has only the names of the source.

use super::insert::Given;
use super::target::Target;
use crate::query::Item;
use crate::scope::Clause;
use crate::{Binder, errors};
use proto::{Error, Result};
use syntax::ast;
use tree::{Action, Expr, FromItem, JoinKind, Merge, MergeAction, MergeClause, Right, Test, Volatility, Write};

impl Binder<'_> {
    pub(super) fn merge_into(&mut self, written: &ast::MergeStmt) -> Result<Write> {
        check_reachable(&written.clauses)?;
        let mut target = self.target(&written.relation, "MERGE")?;
        target.bound.needs.push((Right::Select, Vec::new()));
        let Item { from: mut source, names: mut of_source } = self.table_ref(&written.source)?;
        let mut names = target.names();
        let scanned = target.bound.names_table().then(|| self.scanned_columns(&mut names));
        names.extend(of_source.clone())?;
        self.level().namespace = names;
        let on = self.in_clause(Clause::Join, |binder| binder.condition("JOIN/ON", &written.condition))?;
        target.note_read([&on]);
        let on = tree::Expr::all(target.conditions.drain(..).chain([on]).collect());

        let mut clauses = Vec::with_capacity(written.clauses.len());
        for clause in &written.clauses {
            clauses.push(match clause.matched {
                true => self.merge_clause(clause, &mut target)?,
                false => self.in_namespace(&mut of_source, |binder| binder.merge_clause(clause, &mut target))?,
            });
        }
        self.keep_presences_read(&mut source);
        let kind = if written.clauses.iter().all(|clause| clause.matched) { JoinKind::Inner } else { JoinKind::Left };
        let mut scan = target.bound.source();
        if let Some(scanned) = &scanned {
            scanned.add_to_target(&mut scan, &mut target.bound);
        }
        let from = FromItem::join(kind, source, scan, Some(on));
        let action = Action::Merge(Box::new(Merge { from, clauses }));
        Ok(Write { with: Vec::new(), target: target.bound, action, returning: None })
    }

    fn merge_clause(&mut self, written: &ast::MergeWhenClause, target: &mut Target) -> Result<MergeClause> {
        let predicate = self.when_predicate(written)?;
        let condition = self.when_condition(written.matched, predicate, target)?;
        let action = match &written.action {
            ast::MergeAction::Nothing => MergeAction::Nothing,
            ast::MergeAction::Delete => {
                target.note_written(Right::Delete, []);
                MergeAction::Delete
            }
            ast::MergeAction::Update(set) => MergeAction::Update(self.set_list(set, target)?),
            ast::MergeAction::Insert { columns, overriding, values } => self.in_clause(Clause::Values, |binder| {
                let given = Given::new(target, columns, binder.width(values)?, *overriding)?;
                let cells = binder.cells(values, &given)?;
                let (row, positions) = (binder.with_defaults(cells, &given)?, given.positions);
                target.note_written(Right::Insert, positions);
                Ok(MergeAction::Insert(row))
            })?,
        };
        Ok(MergeClause { condition, action })
    }

    pub(super) fn when_predicate(&mut self, written: &ast::MergeWhenClause) -> Result<Option<Expr>> {
        let Some(predicate) = &written.condition else { return Ok(None) };
        self.in_clause(Clause::MergeWhen, |binder| binder.condition("WHEN", predicate)).map(Some)
    }

    /// As [`MergeClause::condition`].
    pub(super) fn when_condition(
        &mut self,
        is_matched: bool,
        predicate: Option<Expr>,
        target: &mut Target,
    ) -> Result<Expr> {
        let mut conditions = vec![target.bound.address[0].read().is(Test::Null, is_matched)];
        if let Some(mut predicate) = predicate {
            // It is computed anew for each column.
            self.stop_clock(&mut predicate)?;
            if predicate.volatility() == Volatility::Volatile {
                return Err(Error::unsupported("a volatile function in the condition of a WHEN clause")
                    .hint("Call the function in the query after USING, and test its column."));
            }
            target.note_read([&predicate]);
            conditions.push(predicate);
        }
        Ok(Expr::all(conditions))
    }
}

/// # Errors
/// `42601` for a clause behind one of its kind that takes all rows.
pub(super) fn check_reachable(clauses: &[ast::MergeWhenClause]) -> Result<()> {
    for (at, clause) in clauses.iter().enumerate() {
        if clauses[..at].iter().any(|before| before.matched == clause.matched && before.condition.is_none()) {
            return Err(errors::syntax("unreachable WHEN clause specified after unconditional WHEN clause"));
        }
    }
    Ok(())
}
