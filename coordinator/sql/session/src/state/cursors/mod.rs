//! SQL cursors: DECLARE keeps a running query, FETCH takes rows from it and MOVE passes them over, forward only but for SCROLL.
//!
//! A cursor WITH HOLD outlives its transaction: what is left of its rows is read into memory when that commits.
//! PL/pgSQL keeps its cursors here too, so a routine and its client can pass them to each other.

mod scroll;
pub mod sources;

use crate::state::client::Client;
use crate::state::transaction::TransactionState;
use arrow::array::RecordBatch;
use definitions::TableDef;
use functions::error::to_error;
use futures::StreamExt;
use futures::stream::Fuse;
use planner::{Engine, Memory};
use proto::{Error, Result, SqlState, TableId};
use scroll::{Scroll, Trail};
use service::{Outcome, OutputColumn, RowStream, Tag, Unlocked};
use sources::{Address, Identity, Opened, ROWS, Sources, invalid_state};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::ast::FetchDirection;

/// Open cursors of one session.
const CURSORS_COUNT_MAX: usize = 1000;

#[derive(Default)]
pub struct Cursors {
    open: BTreeMap<String, Cursor>,
    /// How many names it has made up.
    unnamed_count: u64,
}

/// What DECLARE says of a cursor.
pub struct Declared {
    pub name: String,
    /// The whole DECLARE.
    pub text: Arc<str>,
    pub made_us: i64,
    pub columns: Arc<[OutputColumn]>,
    /// Of the block, when it was declared.
    pub generation: u64,
    /// WITH HOLD.
    pub holdable: bool,
    /// `None`: neither SCROLL nor NO SCROLL.
    pub scrollable: Option<bool>,
    pub opener: Opener,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Opener {
    Declare,
    /// OPEN in PL/pgSQL. The values keep their types, where a client would get texts.
    Routine,
    /// The same for a FOR loop. The cursor stays open until that ends, even across transactions.
    Loop,
}

struct Cursor {
    declared: Arc<Declared>,
    sources: Sources,
    unlocked: Option<Unlocked>,
    /// Of a SCROLL cursor, whose rows are here and nowhere else.
    scroll: Option<Scroll>,
    /// What becomes its `scroll` when it is asked to go back.
    trail: Option<(Trail, Memory)>,
    /// A client goes on asking behind the last row, where a plain stream must not be polled.
    stream: Fuse<RowStream>,
    /// Rows of the last batch that no FETCH has taken.
    rest: Option<RecordBatch>,
    /// The row it stands on; `None` before the first one and behind the last.
    current: Option<RecordBatch>,
    /// Rows passed so far.
    position: u64,
    /// It was asked for a row behind the last.
    has_ended: bool,
    /// Its query has failed; before a savepoint, so that it is still there.
    failed: bool,
    /// Its transaction has ended, and its rows are in memory.
    held: bool,
}

impl Cursors {
    /// Gives the warning that is due before the cursor `name` is read.
    pub fn for_reading(&mut self, txn: &mut TransactionState, client: &mut Client, name: &str) -> &mut Cursors {
        // A rollback does not take a held cursor back to its position.
        txn.failover.is_repeatable &= !self.open.get(name).is_some_and(|cursor| cursor.held);
        if let Some(warning) = self.open.get_mut(name).and_then(|cursor| cursor.sources.take_warning(name)) {
            client.notice(txn, warning);
        }
        self
    }

    /// # Errors
    /// `42P03` when the name is taken, `53400` when there are too many.
    pub fn declare(
        &mut self,
        declared: Declared,
        Opened { stream, sources, unlocked, .. }: Opened,
        engine: &Engine,
    ) -> Result<()> {
        if self.open.contains_key(&declared.name) {
            return Err(Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{}\" already exists", declared.name)));
        }
        if self.open.len() >= CURSORS_COUNT_MAX {
            let message = format!("a session cannot keep more than {CURSORS_COUNT_MAX} cursors");
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message));
        }
        let (name, declared) = (declared.name.clone(), Arc::new(declared));
        let (scroll, trail, stream) = match declared.scrollable {
            Some(true) => (Some(Scroll::new(stream, engine.memory(ROWS))), None, futures::stream::empty().boxed()),
            None if !declared.holdable => {
                let (trail, stream) = Trail::behind(stream);
                (None, Some((trail, engine.memory(ROWS))), stream)
            }
            _ => (None, None, stream),
        };
        let stream = stream.fuse();
        self.open.insert(
            name,
            Cursor {
                declared,
                sources,
                unlocked,
                scroll,
                trail,
                stream,
                rest: None,
                current: None,
                position: 0,
                has_ended: false,
                failed: false,
                held: false,
            },
        );
        Ok(())
    }

    /// If the cursor still has rows to lock: those, and the last position that the direction reaches. The cursor counts as failed
    /// until [`Cursors::return_unlocked`].
    pub fn take_unlocked(&mut self, name: &str, direction: FetchDirection) -> Option<(Unlocked, u64)> {
        let cursor = self.open.get_mut(name).filter(|cursor| !cursor.failed)?;
        let unlocked = cursor.unlocked.take()?;
        cursor.failed = true;
        let position = cursor.scroll.as_ref().map_or(cursor.position, Scroll::place);
        let last = match direction {
            FetchDirection::Forward(count) => position.saturating_add(count),
            FetchDirection::Backward(_) => position,
            FetchDirection::Relative(distance) => position.saturating_add_signed(distance),
            FetchDirection::Absolute(place) => u64::try_from(place).unwrap_or(u64::MAX),
        };
        Some((unlocked, last))
    }

    pub fn return_unlocked(&mut self, name: &str, unlocked: Option<Unlocked>) {
        if let Some(cursor) = self.open.get_mut(name) {
            (cursor.unlocked, cursor.failed) = (unlocked, false);
        }
    }

    /// A name that no cursor has.
    pub fn unused_name(&mut self) -> String {
        loop {
            self.unnamed_count += 1;
            let name = format!("<unnamed portal {}>", self.unnamed_count);
            if !self.open.contains_key(&name) {
                return name;
            }
        }
    }

    pub fn columns(&self, name: &str) -> Option<Vec<OutputColumn>> {
        self.open.get(name).map(|cursor| cursor.declared.columns.to_vec())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Declared>> {
        self.open.values().map(|cursor| &cursor.declared)
    }

    /// The rows that the direction leads to. They are taken from the query before the client has them; only all that are
    /// left are passed on as they come.
    ///
    /// # Errors
    /// `34000` for an unknown cursor, `55000` for one that has failed and for the way back; the query's own.
    pub async fn fetch(&mut self, name: &str, direction: FetchDirection) -> Result<Outcome> {
        let cursor = self.usable(name)?;
        let columns = cursor.declared.columns.clone();
        let needs_text = |column: &&OutputColumn| column.ty.has_fields() || column.ty.innermost().0.is_object();
        if let Some(column) = columns.iter().find(needs_text).filter(|_| cursor.declared.opener != Opener::Declare) {
            let what = format!("fetching a value of type {} from a cursor that PL/pgSQL has opened", column.ty);
            return Err(Error::unsupported(what).hint("Cast the column to text in the cursor's query."));
        }
        let stream = match direction {
            FetchDirection::Forward(u64::MAX) if cursor.scroll.is_none() => cursor.all(),
            direction => futures::stream::iter(cursor.reach(direction).await?.into_iter().map(Ok)).boxed(),
        };
        let shown = (0..columns.len()).collect::<Vec<_>>();
        let stream = stream.map(move |batch| batch?.project(&shown).map_err(|error| to_error(error.into()))).boxed();
        Ok(Outcome::Rows { columns, stream, tag: Tag::Counted("FETCH".into()) })
    }

    /// The rows that the direction leads to, for PL/pgSQL. No batch is empty.
    ///
    /// # Errors
    /// As [`Cursors::fetch`].
    pub async fn rows(
        &mut self,
        name: &str,
        direction: FetchDirection,
    ) -> Result<(Arc<[OutputColumn]>, Vec<RecordBatch>)> {
        let cursor = self.usable(name)?;
        let mut rows = cursor.reach(direction).await?;
        rows.retain(|batch| batch.num_rows() > 0);
        Ok((Arc::clone(&cursor.declared.columns), rows))
    }

    /// How many rows a FETCH would have given.
    ///
    /// # Errors
    /// As [`Cursors::fetch`].
    pub async fn pass(&mut self, name: &str, direction: FetchDirection) -> Result<u64> {
        let cursor = self.usable(name)?;
        match direction {
            FetchDirection::Forward(0) | FetchDirection::Relative(0) => Ok(cursor.current_row().is_some().into()),
            FetchDirection::Forward(count @ 1..) if cursor.scroll.is_none() => cursor.skip(count).await,
            direction => Ok(cursor.reach(direction).await?.iter().map(|batch| batch.num_rows() as u64).sum()),
        }
    }

    /// Of the table's row that WHERE CURRENT OF means.
    ///
    /// # Errors
    /// As [`Cursors::fetch`] and [`Sources::identity`].
    pub fn identity(&mut self, name: &str, table: &TableDef) -> Result<Identity> {
        let cursor = self.usable(name)?;
        if cursor.held {
            return Err(invalid_state(name, "is held from a previous transaction"));
        }
        cursor.sources.identity(name, table, cursor.current_row())
    }

    /// Where the cursor has locked that row.
    pub fn address(&self, name: &str, table: TableId) -> Option<Address> {
        let cursor = self.open.get(name)?;
        cursor.sources.address(table, &cursor.current_row()?.1)
    }

    /// WHERE CURRENT OF has left the row with this identity.
    pub fn follow(
        &mut self,
        name: &str,
        table: &TableDef,
        identity: Identity,
        generation: u64,
        engine: &Engine,
    ) -> Result<()> {
        if !self.identity(name, table).is_ok_and(|former| former == identity)
            && let Some(cursor) = self.open.get_mut(name)
            && let Some((position, _)) = cursor.current_row()
        {
            cursor.sources.follow((table.id, position), identity, generation, engine)?;
        }
        Ok(())
    }

    /// As [`Sources::note_update`], for all but the cursor that the statement has `used`.
    pub fn note_update(&mut self, used: Option<&str>, is_updated: &dyn Fn(TableId) -> bool, generation: u64) {
        let others = self.open.iter_mut().filter(|(name, _)| used != Some(name.as_str()));
        others.for_each(|(_, cursor)| cursor.sources.note_update(is_updated, generation));
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    fn usable(&mut self, name: &str) -> Result<&mut Cursor> {
        let cursor = self.open.get_mut(name).ok_or_else(|| no_cursor(name))?;
        match cursor.failed {
            false => Ok(cursor),
            true => {
                let text = format!("portal \"{name}\" cannot be run");
                Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text))
            }
        }
    }

    /// # Errors
    /// `34000` for an unknown cursor.
    pub fn close(&mut self, name: &str) -> Result<()> {
        if self.open.get(name).is_some_and(|cursor| cursor.declared.opener == Opener::Loop) {
            return Err(Error::new(SqlState::INVALID_CURSOR_STATE, format!("cannot drop pinned portal \"{name}\"")));
        }
        self.open.remove(name).map(|_| ()).ok_or_else(|| no_cursor(name))
    }

    pub fn end_loop(&mut self, name: &str) {
        self.open.remove(name);
    }

    /// A statement that was cancelled has not ended its loops.
    pub fn end_loops(&mut self) {
        self.open.retain(|_, cursor| cursor.declared.opener != Opener::Loop);
    }

    /// Closes those declared in other generations.
    pub fn keep(&mut self, is_alive: impl Fn(u64) -> bool) {
        self.open.retain(|_, cursor| cursor.held || is_alive(cursor.declared.generation));
        for cursor in self.open.values_mut() {
            cursor.sources.keep(&is_alive);
            if let Some(unlocked) = &mut cursor.unlocked {
                unlocked.keep(&is_alive);
            }
        }
    }

    /// The transaction is about to end: those that outlive it read the rest of their rows.
    ///
    /// # Errors
    /// `53200` when there is no memory for them; the query's own.
    pub async fn hold(&mut self, outlives: fn(&Declared) -> bool, engine: &Engine) -> Result<()> {
        let holdable = |cursor: &&mut Cursor| outlives(&cursor.declared) && !cursor.held && !cursor.failed;
        for cursor in self.open.values_mut().filter(holdable) {
            if let Some(scroll) = &mut cursor.scroll {
                scroll.read_to(u64::MAX).await?;
                cursor.held = true;
                continue;
            }
            let (memory, mut rows) = (engine.memory(ROWS), Vec::new());
            while let Some(batch) = cursor.stream.next().await {
                rows.push(memory.hold(&batch?)?);
            }
            // The memory is taken as long as there are rows in it.
            let rows = futures::stream::iter(rows).map(move |batch| {
                let _ = &memory;
                Ok(batch)
            });
            (cursor.stream, cursor.held) = (rows.boxed().fuse(), true);
        }
        Ok(())
    }

    /// The transaction has ended.
    pub fn close_unheld(&mut self) {
        self.open.retain(|_, cursor| cursor.held);
    }

    pub fn close_all(&mut self) {
        self.open.clear();
    }
}

impl Cursor {
    /// Its position, and the row there.
    fn current_row(&self) -> Option<(u64, RecordBatch)> {
        self.scroll.as_ref().map_or_else(|| Some((self.position, self.current.clone()?)), Scroll::current)
    }

    async fn reach(&mut self, direction: FetchDirection) -> Result<Vec<RecordBatch>> {
        if let Some(scroll) = &mut self.scroll {
            return scroll.go(direction).await.inspect_err(|_| self.failed = true);
        }
        match direction {
            // PostgreSQL steps back to fetch a row again, which it cannot do with locks.
            FetchDirection::Forward(0) | FetchDirection::Relative(0)
                if self.current.is_some() && self.sources.locks_rows() =>
            {
                self.failed = true;
                Err(only_forward())
            }
            FetchDirection::Forward(0) | FetchDirection::Relative(0) => Ok(self.current.iter().cloned().collect()),
            FetchDirection::Forward(count) => self.take(count).await,
            FetchDirection::Relative(count @ 1..) => {
                self.skip(count.unsigned_abs() - 1).await?;
                self.take(1).await
            }
            FetchDirection::Absolute(place @ 1..) if place.unsigned_abs() > self.position => {
                self.skip(place.unsigned_abs() - 1 - self.position).await?;
                self.take(1).await
            }
            FetchDirection::Absolute(place @ 1..)
                if place.unsigned_abs() == self.position && self.current.is_some() =>
            {
                Ok(self.current.iter().cloned().collect())
            }
            FetchDirection::Absolute(0) if self.position == 0 => Ok(Vec::new()),
            FetchDirection::Backward(_) | FetchDirection::Relative(_) | FetchDirection::Absolute(_) => {
                let Some((passed, memory)) =
                    self.trail.take().and_then(|(trail, memory)| Some((trail.take()?, memory)))
                else {
                    return Err(only_forward());
                };
                let place = if self.has_ended { u64::MAX } else { self.position };
                self.rest = None;
                let stream = futures::stream::iter(passed).map(Ok).chain(self.all()).boxed();
                let scroll = self.scroll.insert(Scroll::new(stream, memory));
                scroll.go(FetchDirection::Forward(place)).await?;
                Box::pin(self.reach(direction)).await
            }
        }
    }

    /// The next rows, at most `count`.
    async fn take(&mut self, count: u64) -> Result<Vec<RecordBatch>> {
        let mut taken = Vec::new();
        self.advance(count, |batch| taken.push(batch)).await?;
        Ok(taken)
    }

    async fn skip(&mut self, count: u64) -> Result<u64> {
        self.advance(count, drop).await
    }

    async fn advance(&mut self, count: u64, mut see: impl FnMut(RecordBatch)) -> Result<u64> {
        let mut left = count;
        while left > 0 {
            let next = match self.rest.take() {
                Some(rest) => Some(rest),
                None => self.stream.next().await.transpose().inspect_err(|_| self.failed = true)?,
            };
            let Some(batch) = next else {
                (self.current, self.has_ended) = (None, true);
                break;
            };
            let taken = batch.num_rows().min(usize::try_from(left).unwrap_or(usize::MAX));
            if taken < batch.num_rows() {
                self.rest = Some(batch.slice(taken, batch.num_rows() - taken));
            }
            if taken > 0 {
                self.current = Some(batch.slice(taken - 1, 1));
            }
            left -= taken as u64;
            self.position += taken as u64;
            see(batch.slice(0, taken));
        }
        Ok(count - left)
    }

    /// All rows there still are; the cursor stands behind them.
    fn all(&mut self) -> RowStream {
        let stream = std::mem::replace(&mut self.stream, futures::stream::empty().boxed().fuse());
        (self.current, self.position, self.has_ended) = (None, u64::MAX, true);
        futures::stream::iter(self.rest.take().map(Ok)).chain(stream).boxed()
    }
}

fn only_forward() -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
        .hint("Declare it with SCROLL option to enable backward scan.")
}

fn no_cursor(name: &str) -> Error {
    Error::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
