//! The clauses FOR UPDATE and FOR SHARE: which sources of a query they lock, and how. `crate::locking` makes a plan take the locks.

use crate::names::parts;
use crate::{Binder, errors};
use proto::{Error, Result};
use sqlparser::ast::{LockClause, LockType, NonBlock};
use tree::{Body, Distinct, LockStrength, LockWait, Query, RelationName, RowLock, Rows};

impl Binder<'_> {
    /// A clause that cannot apply is an error only in the outermost query (`bind_locking`). Elsewhere it gives a warning, because
    /// released versions run such statements.
    pub(super) fn add_locks(&mut self, query: &mut Query, clauses: &[LockClause]) {
        if clauses.is_empty() {
            return;
        }
        match (row_locks(query, clauses), &mut query.body) {
            (Ok(locks), Body::Select(select)) => {
                self.unrepeatable_count += 1;
                select.locks.extend(locks);
            }
            (Ok(_), _) => {}
            (Err(error), _) => {
                self.warnings.push(Error::new(error.code, format!("{}, so no rows are locked", error.message)));
            }
        }
    }
}

/// One for each source that a clause applies to.
///
/// # Errors
/// `0A000` for a query whose rows are not rows of tables; `42P01` for a name that is not in the FROM.
pub(crate) fn row_locks(query: &Query, clauses: &[LockClause]) -> Result<Vec<RowLock>> {
    let sources = query.sources();
    let named = |clause: &LockClause| clause.of.as_ref().and_then(|name| parts(name).pop());
    for (clause, name) in clauses.iter().filter_map(|clause| Some((clause, named(clause)?))) {
        if sources.iter().all(|source| source.name != name) {
            let message = format!("relation \"{name}\" in FOR {} clause not found in FROM clause", clause.lock_type);
            return Err(errors::undefined_table(message));
        }
    }
    if let (Some(obstacle), [first, ..]) = (unlockable(query), clauses) {
        return Err(errors::not_allowed(format!("FOR {} is not allowed with {obstacle}", first.lock_type))
            .hint("Lock the rows with a plain SELECT first, and then run this query in the same transaction."));
    }
    let mut locks = Vec::new();
    for (position, source) in sources.into_iter().enumerate() {
        let applying = clauses.iter().filter(|clause| named(clause).is_none_or(|name| name == source.name));
        let (Some(strength), Some(wait)) = (applying.clone().map(strength).max(), applying.map(wait).max()) else {
            continue;
        };
        match &source.rows {
            Rows::Relation(RelationName::AsOf { .. }) => {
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

/// What keeps the rows of the query from being rows of its sources, in PostgreSQL's words.
pub(crate) fn unlockable(query: &Query) -> Option<&'static str> {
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

fn strength(clause: &LockClause) -> LockStrength {
    if clause.lock_type == LockType::Share { LockStrength::Share } else { LockStrength::Update }
}

fn wait(clause: &LockClause) -> LockWait {
    match clause.nonblock {
        None => LockWait::Wait,
        Some(NonBlock::SkipLocked) => LockWait::Skip,
        Some(NonBlock::Nowait) => LockWait::Fail,
    }
}
