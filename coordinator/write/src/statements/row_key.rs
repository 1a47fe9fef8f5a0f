//! `WHERE id = $1`: the one row that an UPDATE or DELETE names by a unique key, and the statement's turn in the queue at it.

use crate::context::{Circumstances, Session};
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use gateway::{RowName, RowTurn};
use proto::{Result, Shortcut, TableId};
use std::hash::{DefaultHasher, Hash, Hasher};
use tree::{Column, Comparison, Constant, Expr, ExprKind};

/// Equal values that are written differently have different queues, which costs time only.
pub(crate) struct RowKey {
    table: TableId,
    values: Vec<KeyValue>,
}

#[derive(Clone)]
enum KeyValue {
    Param(usize),
    Text(String),
}

impl RowKey {
    /// `None` unless the condition is the equality of each column of a key to a constant, and nothing else. It reads the
    /// table's columns as `row`.
    pub fn of(table: &TableDef, row: &[Column], condition: &Expr) -> Option<RowKey> {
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
        let parts =
            if let ExprKind::And(parts) = &condition.kind { &parts[..] } else { std::slice::from_ref(condition) };
        let equalities = parts.iter().map(equality).collect::<Option<Vec<_>>>()?;
        let value = |id: &_| equalities.iter().find(|(column, _)| column == id).map(|(_, value)| value.clone());
        let mut keys = table.keys.iter().filter(|key| key.columns.len() == equalities.len());
        let values = keys.find_map(|key| key.columns.iter().map(value).collect())?;
        Some(RowKey { table: table.id, values })
    }

    /// Waits for the turn; the statement then reads what those before it have committed. `None`: it goes on without one.
    ///
    /// # Errors
    /// As a new snapshot.
    pub async fn turn(&self, session: &mut Session, params: &[ScalarValue]) -> Result<Option<RowTurn>> {
        let Circumstances { reads_committed, is_part, .. } = session.statement();
        let may_wait = reads_committed && !is_part && session.caller().variables.lock_timeout().is_none();
        if !session.shortcuts().takes(Shortcut::RowQueues, may_wait) {
            return Ok(None);
        }
        let mut hasher = DefaultHasher::new();
        self.table.hash(&mut hasher);
        for value in &self.values {
            match value {
                KeyValue::Param(at) => params.get(*at).map(ToString::to_string).unwrap_or_default().hash(&mut hasher),
                KeyValue::Text(text) => text.hash(&mut hasher),
            }
        }
        let (row, transaction) = (RowName::Key(hasher.finish()), session.transaction());
        if transaction.lock().await.has_turn(row) {
            return Ok(None);
        }
        let turn = session.cluster().locks().row_queues.enter(row).await;
        transaction.lock().await.refresh()?;
        Ok(turn)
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
