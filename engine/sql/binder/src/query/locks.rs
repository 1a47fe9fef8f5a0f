//! The clauses FOR UPDATE and FOR SHARE: which sources of a query they lock, and how. `crate::locking` makes a plan take the locks.

use crate::{Binder, errors};
use proto::{Error, Result};
use syntax::ast::{LockClauseStrength, LockWaitPolicy, LockingClause};
use tree::{Body, Distinct, LockStrength, LockWait, Query, RelationName, RowLock, Rows};

impl Binder<'_> {
    /// # Errors
    /// As [`row_locks`].
    pub(super) fn add_locks(&mut self, query: &mut Query, clauses: &[LockingClause]) -> Result<()> {
        if clauses.is_empty() {
            return Ok(());
        }
        let locks = row_locks(query, clauses)?;
        if let Body::Select(select) = &mut query.body {
            self.unrepeatable_count += 1;
            select.locks.extend(locks);
        }
        Ok(())
    }
}

/// One for each source that a clause applies to.
///
/// # Errors
/// `0A000` for a query whose rows are not rows of tables; `42P01` for a name that is not in the FROM.
fn row_locks(query: &Query, clauses: &[LockingClause]) -> Result<Vec<RowLock>> {
    let sources = query.sources();
    for (clause, name) in
        clauses.iter().flat_map(|clause| clause.relations.iter().map(move |name| (clause, &name.last().value)))
    {
        if sources.iter().all(|source| source.name != *name) {
            let message = format!("relation \"{name}\" in {} clause not found in FROM clause", clause.strength);
            return Err(errors::undefined_table(message));
        }
    }
    if let [first, ..] = clauses {
        check_lockable(query, &first.strength.to_string())?;
    }
    let mut locks = Vec::new();
    for (position, source) in sources.into_iter().enumerate() {
        let is_named = |clause: &LockingClause| clause.relations.iter().any(|name| name.last().value == source.name);
        let applying = clauses.iter().filter(|clause| clause.relations.is_empty() || is_named(clause));
        let (Some(strength), Some(wait)) = (applying.clone().map(strength).max(), applying.map(wait).max()) else {
            continue;
        };
        match &source.rows {
            Rows::Relation(RelationName::AsOf { .. } | RelationName::Changes { .. }) => {
                return Err(
                    Error::unsupported("locking rows of the past").hint("Name the other tables in FOR UPDATE OF.")
                );
            }
            Rows::Cte(_) | Rows::Functions { .. } => {}
            Rows::Relation(_) | Rows::Stored { .. } | Rows::Query(_) => {
                locks.push(RowLock { source: position, strength, wait });
            }
        }
    }
    Ok(locks)
}

/// # Errors
/// `0A000` if the rows of the query are not rows of its sources. The message names the locking `clause`.
pub(crate) fn check_lockable(query: &Query, clause: &str) -> Result<()> {
    let Some(obstacle) = unlockable(query) else { return Ok(()) };
    Err(errors::not_allowed(format!("{clause} is not allowed with {obstacle}"))
        .hint("Lock the rows with a plain SELECT first, and then run this query in the same transaction."))
}

/// What keeps the rows of the query from being rows of its sources, in PostgreSQL's words.
fn unlockable(query: &Query) -> Option<&'static str> {
    let select = match &query.body {
        Body::Select(select) => select,
        Body::SetOperation(_) => return Some("UNION/INTERSECT/EXCEPT"),
        Body::Values(_) => return Some("VALUES"),
    };
    match &select.grouping {
        _ if select.distinct != Distinct::No => Some("DISTINCT clause"),
        Some(groups) if !groups.keys.is_empty() => Some("GROUP BY clause"),
        _ if select.having.is_some() => Some("HAVING clause"),
        Some(_) => Some("aggregate functions"),
        None => None,
    }
}

fn strength(clause: &LockingClause) -> LockStrength {
    match clause.strength {
        LockClauseStrength::Share | LockClauseStrength::KeyShare => LockStrength::Share,
        LockClauseStrength::Update | LockClauseStrength::NoKeyUpdate => LockStrength::Update,
    }
}

fn wait(clause: &LockingClause) -> LockWait {
    match clause.wait {
        None => LockWait::Wait,
        Some(LockWaitPolicy::Skip) => LockWait::Skip,
        Some(LockWaitPolicy::Error) => LockWait::Fail,
    }
}
