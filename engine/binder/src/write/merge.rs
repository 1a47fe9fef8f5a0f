//! MERGE. A clause for rows that are not matched has only the names of the source.

use super::insert::Given;
use super::target::Target;
use crate::query::Item;
use crate::scope::Clause;
use crate::{Binder, errors};
use proto::{Error, Result};
use sqlparser::ast::{self, MergeClauseKind, MergeInsertKind, MergeUpdateKind};
use syntax::marks::Overriding;
use tree::{Action, Expr, FromItem, JoinKind, Merge, MergeAction, MergeClause, Right, Test, Volatility, Write};

impl Binder<'_> {
    pub(super) fn merge_into(&mut self, written: &ast::Merge) -> Result<Write> {
        if written.output.is_some() {
            return Err(Error::unsupported("RETURNING of a MERGE")
                .hint("Use INSERT … ON CONFLICT or UPDATE, which have RETURNING."));
        }
        check_reachable(&written.clauses)?;
        let mut target = self.target_in(&written.table, "MERGE")?;
        target.bound.needs.push((Right::Select, Vec::new()));
        let Item { from: mut source, names: mut of_source } = self.factor(&written.source)?;
        let mut names = target.names();
        names.extend(of_source.clone())?;
        self.level().namespace = names;
        let on = self.in_clause(Clause::Join, |binder| binder.condition("JOIN/ON", &written.on))?;
        target.note_read([&on]);
        let on = tree::Expr::all(target.conditions.drain(..).chain([on]).collect());

        let mut clauses = Vec::with_capacity(written.clauses.len());
        for clause in &written.clauses {
            clauses.push(match is_matched(clause) {
                true => self.merge_clause(clause, &mut target)?,
                false => self.in_namespace(&mut of_source, |binder| binder.merge_clause(clause, &mut target))?,
            });
        }
        self.keep_presences_read(&mut source);
        let kind = if written.clauses.iter().all(is_matched) { JoinKind::Inner } else { JoinKind::Left };
        let from = FromItem::join(kind, source, target.bound.source(), Some(on));
        let action = Action::Merge(Box::new(Merge { from, clauses }));
        Ok(Write { with: Vec::new(), target: target.bound, action, returning: None })
    }

    fn merge_clause(&mut self, written: &ast::MergeClause, target: &mut Target) -> Result<MergeClause> {
        if written.clause_kind == MergeClauseKind::NotMatchedBySource {
            return Err(Error::unsupported("WHEN NOT MATCHED BY SOURCE")
                .hint("Change those rows with a separate UPDATE or DELETE … WHERE NOT EXISTS (…)."));
        }
        let mut conditions = vec![target.bound.address[0].read().is(Test::Null, is_matched(written))];
        if let Some(predicate) = &written.predicate {
            let predicate = self.in_clause(Clause::MergeWhen, |binder| binder.condition("WHEN", predicate))?;
            // It is computed anew for each column.
            if predicate.volatility() == Volatility::Volatile {
                return Err(Error::unsupported("a volatile function in the condition of a WHEN clause")
                    .hint("Call the function in the query after USING, and test its column."));
            }
            target.note_read([&predicate]);
            conditions.push(predicate);
        }
        let action = match &written.action {
            ast::MergeAction::DoNothing { .. } => MergeAction::Nothing,
            ast::MergeAction::Delete { .. } => {
                target.note_written(Right::Delete, []);
                MergeAction::Delete
            }
            ast::MergeAction::Update(update) => match &update.kind {
                MergeUpdateKind::Set(set) if update.update_predicate.is_none() && update.delete_predicate.is_none() => {
                    MergeAction::Update(self.set_list(set, target)?)
                }
                _ => return Err(errors::syntax("this form of UPDATE is not part of MERGE")),
            },
            ast::MergeAction::Insert(insert) => {
                MergeAction::Insert(self.in_clause(Clause::Values, |binder| binder.merged_row(insert, target))?)
            }
        };
        Ok(MergeClause { condition: Expr::all(conditions), action })
    }

    fn merged_row(&mut self, written: &ast::MergeInsertExpr, target: &mut Target) -> Result<Vec<Expr>> {
        let MergeInsertKind::Values(values) = &written.kind else {
            return Err(errors::syntax("this form of INSERT is not part of MERGE"));
        };
        let [row] = &values.rows[..] else { return Err(errors::syntax("MERGE inserts one row of VALUES")) };
        let width = self.width(&row.content)?;
        let given = Given::new(target, &written.columns, Vec::new(), width, Overriding::of_merge(written))?;
        let cells = self.cells(&row.content, &given)?;
        let row = self.with_defaults(cells, &given)?;
        let positions = given.positions;
        target.note_written(Right::Insert, positions);
        Ok(row)
    }
}

fn is_matched(clause: &ast::MergeClause) -> bool {
    clause.clause_kind == MergeClauseKind::Matched
}

/// # Errors
/// `42601` for a clause behind one of its kind that takes all rows.
fn check_reachable(clauses: &[ast::MergeClause]) -> Result<()> {
    for (at, clause) in clauses.iter().enumerate() {
        if clauses[..at].iter().any(|before| is_matched(before) == is_matched(clause) && before.predicate.is_none()) {
            return Err(errors::syntax("unreachable WHEN clause specified after unconditional WHEN clause"));
        }
    }
    Ok(())
}
