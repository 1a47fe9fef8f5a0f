//! Sequences as one session uses them: found by name, with its rights, and with what it got from each (`currval`, `lastval`).

use crate::state::client::Client;
use crate::state::speculation::Speculation;
use crate::state::transaction::{TransactionState, read_only};
use catalog::search_path::find;
use catalog::{CatalogState, Privilege, Relation, SequenceDef, SequencePosition};
use cluster::leader::wait;
use functions::sequences::Sequences;
use gateway::{Cluster, SequenceUser};
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId};
use resources::{abandon, interrupt};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use syntax::qualified_name;

/// How often a statement that waits for a sequence looks whether it is still wanted.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

/// The last number a session got of each sequence, and of which it got one last.
#[derive(Debug, Default)]
pub struct Given {
    numbers: HashMap<TableId, i64>,
    last: Option<TableId>,
}

/// For one statement.
struct SessionSequences {
    cluster: Arc<Cluster>,
    user: SequenceUser,
    catalog: Arc<CatalogState>,
    database: String,
    search_path: Vec<String>,
    role: String,
    is_read_only: bool,
    speculation: Speculation,
    given: Arc<Mutex<Given>>,
}

impl fmt::Debug for SessionSequences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionSequences").field("role", &self.role).finish_non_exhaustive()
    }
}

impl Client {
    /// `search_path` has only the schemas that the role may use.
    pub fn sequences(
        &self,
        txn: &TransactionState,
        catalog: &Arc<CatalogState>,
        search_path: Vec<String>,
    ) -> Arc<dyn Sequences> {
        Arc::new(SessionSequences {
            cluster: txn.cluster.clone(),
            user: SequenceUser { owner: txn.lock_owner(), lock_timeout: txn.lock_timeout() },
            catalog: Arc::clone(catalog),
            database: txn.database.clone(),
            search_path,
            is_read_only: txn.is_read_only(),
            speculation: txn.speculation.clone(),
            role: txn.current_user().to_owned(),
            given: Arc::clone(&self.given),
        })
    }

    /// DISCARD SEQUENCES.
    pub fn forget_numbers(&self) {
        *self.given.lock() = Given::default();
    }
}

impl SessionSequences {
    pub fn check_writable(&self, sequence: &SequenceDef, what: &str) -> Result<()> {
        self.speculation.check()?;
        if self.is_read_only && !catalog::temporary::is_temporary(&sequence.schema) {
            Err(read_only(what))
        } else {
            Ok(())
        }
    }

    /// # Errors
    /// `42P01`, `42809` for another relation, `42501`, `55000` during a restore.
    fn found(&self, text: &str, rights: &[Privilege]) -> Result<Arc<SequenceDef>> {
        self.catalog.check_not_restoring()?;
        let missing = |name: &str| Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"));
        let found = match text.parse() {
            Ok(oid) => self.catalog.relation_by_id(TableId(oid)),
            Err(_) => {
                let (schema, name) = qualified_name(text)?;
                schema.iter().try_for_each(|schema| self.catalog.check_usage(&self.role, &self.database, schema))?;
                find(&self.catalog, &self.database, &self.search_path, schema.as_deref(), &name)
            }
        };
        let sequence = match found.ok_or_else(|| missing(text))? {
            Relation::Sequence(sequence) => sequence,
            other => {
                let text = format!("\"{}\" is not a sequence", other.name());
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
            }
        };
        let may = sequence.is_identity && rights.contains(&Privilege::Usage)
            || rights.iter().any(|right| self.catalog.may(&self.role, sequence.id, *right));
        match may {
            true => Ok(Arc::clone(sequence)),
            false => {
                let text = format!("permission denied for sequence {}", sequence.name);
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
            }
        }
    }
}

impl Sequences for SessionSequences {
    fn next(&self, sequence: &str, count: usize) -> Result<Vec<i64>> {
        let sequence = self.found(sequence, &[Privilege::Usage, Privilege::Update])?;
        self.check_writable(&sequence, "nextval()")?;
        let before = self.given.lock().numbers.get(&sequence.id).copied();
        let numbers = wait_while_wanted(self.cluster.next_numbers(self.user, &sequence, count))?;
        if let Some(last) = numbers.last() {
            let mut given = self.given.lock();
            // Another thread of the statement may have drawn later numbers, and have been here first.
            let meanwhile = given.numbers.get(&sequence.id).copied().filter(|other| Some(*other) != before);
            let later = meanwhile.filter(|other| (other > last) == (sequence.increment > 0));
            given.numbers.insert(sequence.id, later.unwrap_or(*last));
            given.last = Some(sequence.id);
        }
        Ok(numbers)
    }

    fn current(&self, sequence: &str) -> Result<i64> {
        let sequence = self.found(sequence, &[Privilege::Usage, Privilege::Select])?;
        let current = self.given.lock().numbers.get(&sequence.id).copied();
        current.ok_or_else(|| {
            let text = format!("currval of sequence \"{}\" is not yet defined in this session", sequence.name);
            Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
        })
    }

    fn last(&self) -> Result<i64> {
        let given = self.given.lock();
        // One that was dropped since gives none.
        let last = given.last.filter(|id| self.catalog.sequence(*id).is_some());
        last.and_then(|id| given.numbers.get(&id).copied()).ok_or_else(|| {
            let text = "lastval is not yet defined in this session";
            Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
        })
    }

    fn set(&self, sequence: &str, value: i64, is_called: bool) -> Result<()> {
        let sequence = self.found(sequence, &[Privilege::Update])?;
        self.check_writable(&sequence, "setval()")?;
        if !(sequence.min..=sequence.max).contains(&value) {
            let (name, min, max) = (&sequence.name, sequence.min, sequence.max);
            let text = format!("setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})");
            return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, text));
        }
        wait_while_wanted(self.cluster.set_number(self.user, &sequence, SequencePosition { last: value, is_called }))?;
        if is_called {
            self.given.lock().numbers.insert(sequence.id, value);
        }
        Ok(())
    }
}

/// The wait blocks the statement's thread, so a cancel request or a timeout cannot end it by dropping a future.
fn wait_while_wanted<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    wait(async {
        let mut request = std::pin::pin!(request);
        loop {
            if let Ok(answer) = tokio::time::timeout(INTERRUPT_INTERVAL, &mut request).await {
                return answer;
            }
            interrupt::check().and_then(|()| abandon::check())?;
        }
    })
}
