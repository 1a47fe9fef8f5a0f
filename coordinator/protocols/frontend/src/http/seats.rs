//! Admission control. Agents, dashboards and the console each have seats of their own, so none of them can keep the others out.

use super::memory::{Account, Memory};
use super::request::BODY_BYTES_MAX;
use parking_lot::Mutex;
use proto::budget::{READS, WRITES};
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many requests of each class are read or run at a time. Others wait, for so long.
const WRITES_MAX: usize = 24;
const QUERIES_MAX: usize = 10;
const CONSOLE_CALLS_MAX: usize = 10;
const WAIT_MAX: Duration = Duration::from_secs(10);
/// A write is seated before its privileges are known, so no single role gets all seats.
const WRITES_OF_ROLE_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Write,
    Query,
    Console,
}

/// One value for each role, which lasts while a request of that role uses it.
struct ByRole<T>(Mutex<HashMap<String, Weak<T>>>);

impl<T> ByRole<T> {
    fn new() -> ByRole<T> {
        ByRole(Mutex::default())
    }

    fn of(&self, role: &str, make: impl FnOnce() -> Arc<T>) -> Arc<T> {
        let mut by_role = self.0.lock();
        by_role.get(role).and_then(Weak::upgrade).unwrap_or_else(|| {
            by_role.retain(|_, value| value.strong_count() > 0);
            let value = make();
            by_role.insert(role.to_owned(), Arc::downgrade(&value));
            value
        })
    }
}

pub struct Seats {
    writes: Arc<Semaphore>,
    writes_by_role: ByRole<Semaphore>,
    queries: Arc<Semaphore>,
    console: Arc<Semaphore>,
    /// Bytes of the writes that are being taken apart, which needs many times as much. Waiting here keeps ordinary writes from
    /// exhausting their account. A write keeps its room while it waits for a lock, so roles do not share any.
    rooms: ByRole<Semaphore>,
    accounts: ByRole<Mutex<Account>>,
}

impl Default for Seats {
    fn default() -> Seats {
        let [writes, queries, console] = [WRITES_MAX, QUERIES_MAX, CONSOLE_CALLS_MAX].map(Semaphore::new).map(Arc::new);
        Seats { writes, writes_by_role: ByRole::new(), queries, console, rooms: ByRole::new(), accounts: ByRole::new() }
    }
}

impl Seats {
    /// # Errors
    /// `53300` if none becomes free in time.
    pub async fn seat(&self, class: Class, role: &str) -> Result<Vec<OwnedSemaphorePermit>> {
        Ok(match class {
            Class::Write => {
                let own = self.writes_by_role.of(role, || Arc::new(Semaphore::new(WRITES_OF_ROLE_MAX)));
                vec![waited_for(&own, 1).await?, waited_for(&self.writes, 1).await?]
            }
            Class::Query => vec![waited_for(&self.queries, 1).await?],
            Class::Console => vec![waited_for(&self.console, 1).await?],
        })
    }

    /// All writes of a role share one account.
    pub fn memory(&self, class: Class, role: &str) -> Memory {
        Memory::new(match class {
            Class::Write => self.accounts.of(role, || Account::new(&WRITES)),
            Class::Query | Class::Console => Account::new(&READS),
        })
    }

    /// Only a write takes room.
    ///
    /// # Errors
    /// As `seat`.
    pub async fn room(&self, class: Class, role: &str, body_bytes: usize) -> Result<Option<OwnedSemaphorePermit>> {
        if class != Class::Write {
            return Ok(None);
        }
        let room = self.rooms.of(role, || Arc::new(Semaphore::new(BODY_BYTES_MAX)));
        waited_for(&room, body_bytes).await.map(Some)
    }
}

async fn waited_for(permits: &Arc<Semaphore>, count: usize) -> Result<OwnedSemaphorePermit> {
    let permit = tokio::time::timeout(WAIT_MAX, Arc::clone(permits).acquire_many_owned(count as u32)).await;
    permit
        .ok()
        .and_then(Result::ok)
        .ok_or_else(|| Error::new(SqlState::TOO_MANY_CONNECTIONS, "too many requests at a time"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn one_role_cannot_take_all_seats_of_writers() {
        let seats = Seats::default();
        let mut held = Vec::new();
        for _ in 0..WRITES_OF_ROLE_MAX {
            held.push(seats.seat(Class::Write, "ann").await.unwrap());
        }
        assert!(seats.seat(Class::Write, "ann").now_or_never().is_none());
        assert!(seats.seat(Class::Write, "bob").await.is_ok());
        held.pop();
        assert!(seats.seat(Class::Write, "ann").await.is_ok());
    }

    #[tokio::test]
    async fn a_role_waits_only_for_its_own_room() {
        let seats = Seats::default();
        let _held = seats.room(Class::Write, "ann", BODY_BYTES_MAX).await.unwrap();
        assert!(seats.room(Class::Write, "ann", 1).now_or_never().is_none());
        assert!(seats.room(Class::Write, "bob", BODY_BYTES_MAX).await.is_ok());
    }

    #[test]
    fn one_role_cannot_take_all_memory_of_writers() {
        let (seats, mut held) = (Seats::default(), Vec::new());
        let grown = |role: &str, bytes: usize| {
            let mut memory = seats.memory(Class::Write, role);
            memory.grow(bytes).map(|()| memory).map_err(|error| error.code)
        };
        for bytes in [100 << 20, 1 << 20, 1] {
            held.extend(std::iter::from_fn(|| grown("ann", bytes).ok()));
            assert_eq!(grown("ann", bytes).err(), Some(SqlState::OUT_OF_MEMORY));
        }
        assert!(grown("bob", 100 << 20).is_ok());
        held.truncate(1);
        assert_eq!(grown("ann", 2 << 30).err(), Some(SqlState::PROGRAM_LIMIT_EXCEEDED));
        assert!(grown("ann", 1 << 30).is_ok());
    }
}
