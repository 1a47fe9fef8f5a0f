//! `WHERE id = $1`: the rows that a statement names by the values of their columns, and its turn in the queue at them.

use crate::context::{Circumstances, Session};
use datafusion::scalar::ScalarValue;
use definitions::{KeyDef, TableDef};
use gateway::{RowName, RowTurn};
use proto::{ColumnId, Result, Shortcut, TableId, boxed};
use std::hash::{DefaultHasher, Hash, Hasher};
use tree::{Body, Column, Comparison, Constant, Expr, ExprKind, Insert, Query};

/// Equal values that are written differently have different queues, which costs time only.
pub struct RowKey {
    table: TableId,
    values: Vec<(ColumnId, KeyValue)>,
    /// The columns are those of a unique key.
    is_unique: bool,
}

#[derive(Clone)]
enum KeyValue {
    Param(usize),
    Text(String),
}

impl RowKey {
    /// `None` unless the condition equates each column of a key with a constant, or consists only of such equalities. It reads the
    /// table's columns as `row`.
    pub fn of(table: &TableDef, row: &[Column], condition: Option<&Expr>) -> Option<RowKey> {
        let column = |expr: &Expr| {
            let id = without_casts(expr).as_column()?;
            row.iter().position(|column| column.id == id).map(|at| table.columns[at].id)
        };
        let equality = |part: &Expr| match &part.kind {
            ExprKind::Compare { left, op: Comparison::Eq, right } => {
                column(left).zip(constant(right)).or_else(|| column(right).zip(constant(left)))
            }
            _ => None,
        };
        let parts = condition.map_or(&[][..], |condition| match &condition.kind {
            ExprKind::And(parts) => &parts[..],
            _ => std::slice::from_ref(condition),
        });
        let values = parts.iter().filter_map(equality).collect::<Vec<_>>();
        // Under row security, the same condition may mean other rows to each session.
        let is_exact = values.len() == parts.len() && !table.security.is_enabled;
        RowKey::unique(table, table.keys.iter(), &values)
            .or_else(|| is_exact.then_some(RowKey { table: table.id, values, is_unique: false }))
    }

    /// `None` unless it is `ON CONFLICT DO UPDATE` for one row whose key is constant.
    pub(crate) fn of_upsert(table: &TableDef, insert: &Insert) -> Option<RowKey> {
        let conflict = insert.conflict.as_ref().filter(|conflict| conflict.update.is_some())?;
        let Body::Select(select) = &insert.rows.body else { return None };
        let cells = table.columns.iter().zip(&select.outputs);
        let values = cells.filter_map(|(column, cell)| Some((column.id, constant(&cell.value)?))).collect::<Vec<_>>();
        RowKey::unique(table, table.keys.iter().filter(|key| conflict.arbiters.contains(&key.oid)), &values)
    }

    fn unique<'a>(
        table: &TableDef,
        mut keys: impl Iterator<Item = &'a KeyDef>,
        known: &[(ColumnId, KeyValue)],
    ) -> Option<RowKey> {
        let value = |id: &ColumnId| known.iter().find(|(column, _)| column == id).cloned();
        let values = keys.find_map(|key| key.columns.iter().map(value).collect())?;
        Some(RowKey { table: table.id, values, is_unique: true })
    }

    /// For `SELECT … FOR UPDATE` of this table.
    pub fn of_query(table: &TableDef, row: &[Column], query: &Query) -> Option<RowKey> {
        let Body::Select(select) = &query.body else { return None };
        let locks_all = query.limit.is_none() && query.sources().len() == 1;
        RowKey::of(table, row, select.filter.as_ref()).filter(|key| key.is_unique || locks_all)
    }

    /// Waits for the turn; the statement then reads what those before it have committed. `None`: it goes on without one.
    ///
    /// # Errors
    /// As a new snapshot.
    #[boxed]
    pub async fn turn(&self, session: &mut Session, params: &[ScalarValue]) -> Result<Option<RowTurn>> {
        let Circumstances { reads_committed, is_part, .. } = session.statement();
        if !session.shortcuts().takes(Shortcut::RowQueues, reads_committed && !is_part) {
            return Ok(None);
        }
        let mut hasher = DefaultHasher::new();
        for (column, value) in &self.values {
            column.hash(&mut hasher);
            match value {
                KeyValue::Param(at) => params.get(*at).map(ToString::to_string).unwrap_or_default().hash(&mut hasher),
                KeyValue::Text(text) => text.hash(&mut hasher),
            }
        }
        let (row, transaction) = (RowName::Key(self.table, hasher.finish()), session.transaction());
        let lock_timeout = session.caller().variables.lock_timeout();
        let mut transaction = transaction.lock().await;
        // Without a key, the rows may be those that each transaction has inserted for itself.
        if transaction.has_turn(row) || !self.is_unique && transaction.has_touched(self.table) {
            return Ok(None);
        }
        let mut turn = transaction.join_queue(row);
        turn.wait(lock_timeout).await?;
        transaction.refresh().map(|()| Some(turn))
    }
}

fn without_casts(expr: &Expr) -> &Expr {
    if let ExprKind::Cast(value, _) = &expr.kind { without_casts(value) } else { expr }
}

fn constant(expr: &Expr) -> Option<KeyValue> {
    match &without_casts(expr).kind {
        ExprKind::Parameter(at) => Some(KeyValue::Param(*at)),
        ExprKind::Constant(Constant::Integer(value)) => Some(KeyValue::Text(value.to_string())),
        ExprKind::Constant(Constant::Text(text)) => Some(KeyValue::Text(text.clone())),
        _ => None,
    }
}
