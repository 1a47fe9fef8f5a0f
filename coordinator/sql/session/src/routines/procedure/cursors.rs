//! OPEN, FETCH and MOVE. A cursor variable holds the name of one of the session's cursors.

use super::run::Run;
use super::sql::Ready;
use crate::plpgsql::body::Opening;
use crate::query::cursor_locks;
use crate::routines::statement::Statement;
use crate::session::Session;
use crate::state::{Declared, Opened, Opener};
use datafusion::scalar::ScalarValue;
use proto::{Error, Result, SqlState};
use syntax::ast::FetchDirection;
use types::PgType;

impl Run<'_> {
    /// Returns the cursor's name, which is made up if its variable is NULL.
    ///
    /// # Errors
    /// `42P03` if it is open, `42P11` for anything but one statement that returns rows; those of the statement.
    pub async fn open(&mut self, session: &mut Session, opening: &Opening, opener: Opener) -> Result<String> {
        let name = self.name(opening.cursor)?.unwrap_or_else(|| session.cursors.unused_name());
        if session.cursors.columns(&name).is_some() {
            return Err(Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
        }
        let refused =
            |what: &str| Error::new(SqlState::INVALID_CURSOR_DEFINITION, format!("cannot open {what} as cursor"));
        let Ready { statements, variables, values } = self.ready(&session.txn, &opening.sql)?;
        let [statement] = &statements[..] else { return Err(refused("multi-query plan")) };
        // PostgreSQL would write only at the first FETCH.
        if statement.writes() {
            return Err(
                Error::unsupported("a cursor over a statement that writes").hint("Use FOR with the statement itself.")
            );
        }
        let may_commit = std::mem::take(&mut session.nesting.may_commit);
        session.nesting.begin_opening();
        let mut opened = statement.open_unlocked(session, &variables, &values, 0).await;
        if matches!(opened, Ok(None)) {
            opened = statement.open(session, &variables, values).await;
        }
        let volatile_reads = session.nesting.end_opening();
        session.nesting.may_commit = may_commit;
        let mut opened = opened?.ok_or_else(|| refused("a statement without rows"))?;
        opened.sources.watch_volatile_reads(&mut session.txn, volatile_reads).await;
        declare(session, &name, statement, opened, opening.scrollable, opener)?;
        self.frame.set(opening.cursor, name.as_str().into());
        Ok(name)
    }

    /// The last three arguments are those of [`Operation::Fetch`](plpgsql::body::Operation::Fetch).
    pub async fn fetch(
        &mut self,
        session: &mut Session,
        name: &str,
        direction: FetchDirection,
        count: Option<usize>,
        row: Option<usize>,
    ) -> Result<()> {
        let direction = match count.map(|slot| self.frame.value(slot)).transpose()? {
            Some(ScalarValue::Int32(Some(count))) => with_count(direction, count.into()),
            _ => direction,
        };
        let cursors = cursor_locks::for_reading(session, name, direction).await?;
        let rows_count = match row {
            None => cursors.pass(name, direction).await? as i64,
            Some(slot) => {
                let (columns, rows) = cursors.rows(name, direction).await?;
                self.store_first(slot, &columns, rows.first())?;
                i64::from(!rows.is_empty())
            }
        };
        self.frame.set(self.body.found, (rows_count > 0).into());
        self.frame.set(self.body.row_count, rows_count.into());
        Ok(())
    }

    /// The name of a cursor that should be open.
    pub fn open_name(&self, slot: usize) -> Result<String> {
        let variable = &self.body.slots[slot].name;
        self.name(slot)?.ok_or_else(|| {
            Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("cursor variable \"{variable}\" is null"))
        })
    }

    fn name(&self, slot: usize) -> Result<Option<String>> {
        if self.types[slot].base != PgType::Refcursor {
            let message = format!("variable \"{}\" must be of type cursor or refcursor", self.body.slots[slot].name);
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(self.frame.value(slot)?.try_as_str().flatten().map(str::to_owned))
    }
}

pub fn declare(
    session: &mut Session,
    name: &str,
    statement: &Statement,
    opened: Opened,
    scrollable: Option<bool>,
    opener: Opener,
) -> Result<()> {
    let declared = Declared {
        name: name.to_owned(),
        text: statement.text(),
        made_us: session.server.clock.now_us(),
        columns: opened.columns.clone(),
        generation: session.txn.block.savepoint_generation(),
        holdable: false,
        scrollable,
        opener,
    };
    session.cursors.declare(declared, opened, &session.txn.engine())
}

fn with_count(direction: FetchDirection, count: i64) -> FetchDirection {
    match (direction, count) {
        (FetchDirection::Absolute(_), _) => FetchDirection::Absolute(count),
        (FetchDirection::Relative(_), _) => FetchDirection::Relative(count),
        (FetchDirection::Forward(_), ..0) | (FetchDirection::Backward(_), 1..) => {
            FetchDirection::Backward(count.unsigned_abs())
        }
        _ => FetchDirection::Forward(count.unsigned_abs()),
    }
}
