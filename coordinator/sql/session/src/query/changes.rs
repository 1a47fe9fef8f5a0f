//! The changes of a table in a slot's window, as an ordinary query. No privilege or policy applies, and the slot's hold keeps the rows.

use super::{prepare_bindable, rows_with};
use crate::session::Session;
use binder::{BoundQuery, Environment};
use definitions::TableDef;
use gateway::Window;
use planner::{Bindable, Relation};
use proto::{Error, Result, ScanWindow, TableId};
use service::RowStream;
use std::collections::HashMap;
use std::sync::Arc;
use tree::{Builder, Coercion, Column, Expr, ExprKind, FromItem, Reader, RelationName, Stored, StoredColumn};
use types::PgType;
use write::QueryPlan;

const CHANGES: RelationName = RelationName::Rows(0);
/// With more tables, all plans are made again.
const PLANS_MAX: usize = 1024;

/// Keeps each table's plan from one window to the next.
pub struct WindowReader {
    names_objects: bool,
    plans: HashMap<TableId, (Arc<ChangesQuery>, QueryPlan)>,
}

#[derive(PartialEq)]
struct ChangesQuery {
    table: Arc<TableDef>,
    conditions: Vec<Stored>,
    names_objects: bool,
}

impl WindowReader {
    /// With `names_objects`, the rows have names for the values of `regclass` and its like.
    pub fn new(names_objects: bool) -> WindowReader {
        WindowReader { names_objects, plans: HashMap::new() }
    }

    /// The rows that were added or removed, in any order. Each has the table's columns, the sequence of its commit, whether it was
    /// added, and the value of each condition. A row that one commit has added and removed comes once, with NULL for that flag.
    ///
    /// # Errors
    /// Those of a query. `72000` comes out of the stream if a node no longer has all changes.
    pub async fn rows(
        &mut self,
        session: &mut Session,
        window: &Window,
        table: &Arc<TableDef>,
        conditions: &[Stored],
    ) -> Result<RowStream> {
        let chunks = window.chunks.get(&table.id).into_iter().flatten().cloned().collect();
        let scan = ScanWindow { with_transient: true, ..ScanWindow::after(window.after) };
        let own = vec![(CHANGES, Relation::window(table, chunks, scan, window.until))];
        let query = Arc::new(ChangesQuery {
            table: Arc::clone(table),
            conditions: conditions.to_vec(),
            names_objects: self.names_objects,
        });
        if self.plans.get(&table.id).is_none_or(|(known, _)| *known != query) {
            let plan = prepare_bindable(session, Arc::<ChangesQuery>::clone(&query), &own).await?;
            if self.plans.len() >= PLANS_MAX {
                self.plans.clear();
            }
            self.plans.insert(table.id, (query, plan.shared()));
        }
        Ok(rows_with(session, &self.plans[&table.id].1, &[], &own).await?.1)
    }
}

impl Bindable for ChangesQuery {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        let relation = environment.catalog.relation(&CHANGES)?;
        let relation = relation.ok_or_else(|| Error::internal("changes are read without a window"))?;
        let mut builder = Builder::default();
        let row = relation.columns.into_iter().map(|column| builder.column(column.name, column.ty)).collect::<Vec<_>>();
        let column = |stored: StoredColumn| {
            row[self.table.position(stored.id).expect("a row filter reads the columns of its table")].read()
        };
        let groups = self.conditions.iter().map(|condition| vec![condition.clone()]).collect::<Vec<_>>();
        let conditions = binder::bind_policies(&groups, Reader::System, &column, environment)?;
        let read = if self.names_objects { with_names } else { Column::read };
        let values = row.iter().map(read).chain(conditions).collect();
        let from = FromItem::relation(&self.table.name, CHANGES, row);
        Ok(BoundQuery::of(builder.select(values, Some(from), None)))
    }
}

/// Reads the column, with names in the place of objects.
fn with_names(column: &Column) -> Expr {
    let (element, dimensions) = column.ty.innermost();
    if !element.is_object() {
        return column.read();
    }
    let texts = (0..dimensions).fold(PgType::Text, |ty, _| PgType::Array(Box::new(ty)));
    Expr::new(texts, ExprKind::Cast(Box::new(column.read()), Coercion::Explicit))
}
