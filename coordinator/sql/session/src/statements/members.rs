//! The statements of several sessions that wait for their group, and what they must have in common.

use super::gathered::Gathered;
use super::plan::Plan;
use crate::state::TransactionState;
use gateway::groups::{Queues, Ticket};
use service::{Author, Outcome, Prepared};
use settings::Variables;
use std::sync::Arc;
use types::PgType;
use write::WritePlan;

/// The same longer text seldom comes twice.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// A member is answered with the number of its rows, and its outcome.
pub type StatementQueues = Queues<GroupKey, Gathered, (u64, Outcome)>;
pub type StatementTicket = Ticket<Gathered, (u64, Outcome)>;

/// A statement has the same meaning and the same rights in all sessions that have the same key for it.
#[derive(PartialEq, Eq, Hash)]
pub struct GroupKey {
    /// The address of the lease's cluster, which each member keeps alive.
    lease: usize,
    database: String,
    login_user: String,
    variables: Variables,
    statement: Likeness,
}

#[derive(PartialEq, Eq, Hash)]
enum Likeness {
    /// The address of a shape in the statement cache, which each member keeps alive.
    Shape(usize),
    /// With the types of its parameters, and the columns that its client was told of.
    Text(Arc<str>, Vec<PgType>, Vec<(String, PgType)>),
}

impl GroupKey {
    /// `None` if the session's transactions have a property that a group lacks, or if its names may mean temporary tables.
    pub fn of(txn: &TransactionState, prepared: &Prepared, plan: &WritePlan) -> Option<GroupKey> {
        let is_plain = txn.may_commit_with_others() && txn.author == Author::User && txn.temporary.schema().is_none();
        let text = Some(&prepared.statement.text).filter(|text| is_plain && text.len() <= TEXT_BYTES_MAX)?;
        let statement = match Plan::of(prepared)? {
            Plan::Shared { shape, .. } => Likeness::Shape(Arc::as_ptr(shape).addr()),
            _ => {
                let told = prepared.columns.as_deref().unwrap_or_default().iter();
                Likeness::Text(
                    Arc::clone(text),
                    plan.params(),
                    told.map(|it| (it.name.clone(), it.ty.clone())).collect(),
                )
            }
        };
        Some(GroupKey {
            lease: Arc::as_ptr(&txn.cluster).addr(),
            database: txn.database.clone(),
            login_user: txn.login_user.clone(),
            variables: txn.variables.clone(),
            statement,
        })
    }
}
