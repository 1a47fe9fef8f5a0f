//! From a view that a statement writes to, down to its table. The statement keeps the view's names, and they stand for
//! expressions over the table's row. Each view reaches the next relation with the rights of its owner.

use super::target::{Generation, Target, Writable};
use crate::scope::{NamedColumn, NamedRelation};
use crate::whole_rows;
use crate::{Binder, errors};
use proto::{Error, Result, SqlState, TableId};
use std::rc::Rc;
use tree::{CheckOption, Expr, ExprKind, Reader, RelationName, Right, SimpleView, StoredQuery, StoredRelation};

/// Views over views.
const DEPTH_MAX: usize = 16;
/// The expression of a column is copied wherever the next view reads it, so the trees can grow exponentially.
const NODES_MAX: usize = 100_000;

/// What a write needs to know of a view.
#[derive(Debug, Clone, PartialEq)]
pub struct View {
    pub query: StoredQuery,
    pub is_barrier: bool,
    pub check_option: Option<CheckOption>,
    /// The commands for which it has an INSTEAD OF trigger.
    pub triggered: Vec<&'static str>,
}

struct Layer {
    id: TableId,
    name: String,
    view: View,
    /// Rows that are written must pass its condition.
    is_checked: bool,
}

impl Binder<'_> {
    /// `command` names the statement.
    pub(super) fn view_target(
        &mut self,
        named: super::target::Table,
        alias: String,
        command: &'static str,
    ) -> Result<Target> {
        if command == "MERGE" {
            return Err(errors::not_allowed(format!("cannot execute MERGE on relation \"{}\"", named.name))
                .hint("Write to the view's table instead.")
                .detail("This operation is not supported for views."));
        }
        let (catalog, mut layers, mut is_cascaded) = (self.environment.catalog, Vec::new(), false);
        let (mut found, mut is_view) = (Writable::View(named), false);
        while let Writable::View(own) = &found {
            if layers.len() == DEPTH_MAX {
                let message = format!("cannot write through views that are nested more than {DEPTH_MAX} deep");
                return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
            }
            let (id, name, view) = (own.id, own.name.clone(), catalog.view(own.id)?);
            if view.triggered.contains(&command) {
                (found, is_view) = (Writable::Table(own.clone()), true);
                break;
            }
            let base = base_of(id, &simple(&view, &name, command)?);
            found = catalog.writable(&base)?.ok_or_else(lost)?;
            is_cascaded |= view.check_option == Some(CheckOption::Cascaded);
            layers.push(Layer { id, name, is_checked: is_cascaded || view.check_option.is_some(), view });
        }
        // The columns of a view may have COLLATE clauses.
        self.collations.are_used = true;
        let mut target = self.found_target(found, alias, command)?;
        target.bound.is_view = is_view;
        for layer in layers.into_iter().rev() {
            self.seen_through(&mut target, layer, command)?;
        }
        Ok(target)
    }

    /// Turns the target of the view's base relation into that of the view.
    fn seen_through(&mut self, target: &mut Target, layer: Layer, command: &str) -> Result<()> {
        let view = simple(&layer.view, &layer.name, command)?;
        let Some(StoredRelation::Id { columns: ids, .. }) =
            self.environment.catalog.stored_relation(&base_of(layer.id, &view))
        else {
            return Err(lost());
        };
        let position = |expr: &Expr| view.base_column(expr).and_then(|id| ids.iter().position(|other| *other == id));
        let below = &target.relation.columns;
        let sizes = below.iter().map(|column| nodes_count(&column.value)).collect::<Vec<_>>();
        let mut copied_count = 0;
        let mut over_table = |stored: &Expr| {
            let mut expr = stored.clone();
            expr.rewrite(&mut |part| {
                if whole_rows::found_fields(part, position).is_some() {
                    let shown = below.iter().enumerate().filter(|(_, own)| !own.hidden);
                    let fields = shown.map(|(at, own)| {
                        copied_count += sizes[at];
                        (own.field_name.clone(), Expr::new(own.value.ty.clone(), ExprKind::Parameter(at)))
                    });
                    whole_rows::renew(part, fields.collect());
                }
                if let Some(at) = position(part) {
                    (part.kind, copied_count) = (ExprKind::Parameter(at), copied_count + sizes[at]);
                }
                match copied_count > NODES_MAX {
                    true => Err(Error::new(
                        SqlState::STATEMENT_TOO_COMPLEX,
                        "the view is too complex to be written through",
                    )),
                    false => Ok(true),
                }
            })?;
            self.adopt(&mut expr, Reader::OwnerOf(layer.id), &|at| below.get(at).map(|column| column.value.clone()))?;
            Ok::<_, Error>(expr)
        };
        let (mut values, mut settable) = (Vec::new(), Vec::new());
        for (column, output) in layer.view.query.query.columns.iter().zip(&view.select.outputs) {
            values.push((column.name.clone(), over_table(&output.value)?));
            settable.push((column.name.clone(), position(&output.value).and_then(|at| target.settable[at].1)));
        }
        let condition = view.select.filter.as_ref().map(over_table).transpose()?;
        let column = |(name, value): (String, Expr)| Rc::new(NamedColumn::new(name, self.keeping_order(value)));
        let columns = values.into_iter().map(column).collect::<Vec<_>>();
        // A view's column has the default of its domain, which comes before that of the table's column.
        for at in settable.iter().filter_map(|(_, at)| *at) {
            let column = &mut target.table.columns[at];
            if column.generation == Generation::No && column.type_default.is_some() {
                column.default.clone_from(&column.type_default);
            }
        }

        // Such a column shows other relations, whether or not it reads the table.
        let mut has_subquery = false;
        for column in &columns {
            column.value.visit(&mut |part| has_subquery |= matches!(part.kind, ExprKind::Subquery(_)));
        }
        target.bound.needs.extend(has_subquery.then_some((Right::Select, Vec::new())));
        target.bound.checks.extend(condition.clone().filter(|_| layer.is_checked).map(|it| (layer.name.clone(), it)));
        target.bound.views.insert(0, layer.id);
        target.conditions.extend(condition.map(|condition| self.keeping_order(condition)));
        target.is_barrier |= layer.view.is_barrier;
        target.relation = NamedRelation { name: target.bound.alias.clone(), columns, ..NamedRelation::default() };
        (target.name, target.settable) = (layer.name, settable);
        Ok(())
    }
}

/// # Errors
/// `55000` for a view that computes its rows.
fn simple<'a>(view: &'a View, name: &str, command: &str) -> Result<SimpleView<'a>> {
    view.query.as_simple().map_err(|kind| {
        let verb = match command {
            "INSERT" => "insert into",
            "DELETE" => "delete from",
            _ => "update",
        };
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("cannot {verb} view \"{name}\""))
            .detail(format!("{kind} are not automatically updatable."))
    })
}

fn base_of(id: TableId, view: &SimpleView) -> RelationName {
    RelationName::Id { id: view.base, reader: Reader::OwnerOf(id) }
}

fn lost() -> Error {
    errors::undefined_table("a relation that a view reads no longer exists")
}

fn nodes_count(expr: &Expr) -> usize {
    let mut count = 0;
    expr.visit(&mut |_| count += 1);
    count
}
