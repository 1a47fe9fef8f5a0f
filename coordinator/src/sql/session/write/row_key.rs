//! `WHERE id = $1`: the one row that an UPDATE or DELETE names by a unique key, and the statement's turn in the queue at it.

use super::target::Target;
use crate::sql::session::Session;
use crate::sql::session::block::Isolation;
use crate::sql::session::parse::fold;
use cluster::txn::locks::{RowName, RowTurn};
use datafusion::scalar::ScalarValue;
use proto::{Result, TableId};
use sqlparser::ast::{BinaryOperator, Expr, Value};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Equal values that are written differently have different queues, which costs time only.
pub(super) struct RowKey {
    table: TableId,
    values: Vec<KeyValue>,
}

#[derive(Clone)]
enum KeyValue {
    Param(usize),
    Text(String),
}

impl RowKey {
    /// `None` unless the condition is the equality of each column of a key to a constant, and nothing else.
    pub fn of(target: &Target, condition: &Expr) -> Option<RowKey> {
        let (mut parts, mut equalities) = (vec![condition], Vec::new());
        while let Some(part) = parts.pop() {
            match part {
                Expr::Nested(inner) => parts.push(inner),
                Expr::BinaryOp { left, op: BinaryOperator::And, right } => parts.extend([&**left, &**right]),
                Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                    equalities.push(
                        column_name(left).zip(constant(right)).or_else(|| column_name(right).zip(constant(left)))?,
                    );
                }
                _ => return None,
            }
        }
        let table = &target.table;
        let value = |id: &_| {
            let name = &table.column_by_id(*id)?.name;
            equalities.iter().find(|(column, _)| column == name).map(|(_, value)| value.clone())
        };
        let mut keys = table.keys.iter().filter(|key| key.columns.len() == equalities.len());
        let values = keys.find_map(|key| key.columns.iter().map(value).collect())?;
        Some(RowKey { table: table.id, values })
    }

    /// Waits for the turn; the statement then reads what those before it have committed. `None`: it goes on without one.
    ///
    /// # Errors
    /// As a new snapshot.
    pub async fn turn(&self, session: &mut Session, params: &[ScalarValue]) -> Result<Option<RowTurn>> {
        let looks_anew =
            session.block.characteristics.isolation == Isolation::ReadCommitted && !session.parts.is_running();
        if !looks_anew || session.lock_timeout().is_some() {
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
        let turn = session.server.cluster.locks().row_queues.enter(row).await;
        transaction.lock().await.refresh()?;
        Ok(turn)
    }
}

fn column_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(fold(name)),
        Expr::CompoundIdentifier(names) => names.last().map(fold),
        _ => None,
    }
}

fn constant(expr: &Expr) -> Option<KeyValue> {
    match expr {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => constant(inner),
        Expr::Value(value) => match &value.value {
            Value::Placeholder(name) => {
                Some(KeyValue::Param(name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?))
            }
            Value::Number(text, _) | Value::SingleQuotedString(text) => Some(KeyValue::Text(text.clone())),
            _ => None,
        },
        _ => None,
    }
}
