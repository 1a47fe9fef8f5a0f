//! DO UPDATE as a part of a WITH whose other parts write to the same table. Its queries read the statement's snapshot, but whether
//! a key is taken depends on what the earlier parts have left.

use super::repeats::updated_twice;
use super::{Upsert, addresses, filtered};
use crate::context::{Session, View};
use crate::expressions::numbers;
use futures::TryStreamExt;
use gateway::ingest::RowSet;
use proto::{Error, Result};
use resources::Spool;

/// The incoming rows that may update the row which they meet in the snapshot. The others are to be inserted.
///
/// # Errors
/// `21000` for one that meets a row which an earlier part has written.
pub(super) async fn may_update(session: &mut Session, upsert: &Upsert<'_>) -> Result<Spool> {
    let (is_part, incoming) = (session.statement().is_part, &upsert.incoming);
    let with = session.nested_removals().with_sharing(&upsert.target.table);
    let Some(with) = with.filter(|_| is_part) else { return Ok(incoming.clone()) };
    let ([(key, _), ..], [locator, ..]) = (&upsert.conflict.arbiters[..], &upsert.conflict.locators[..]) else {
        return Err(Error::internal("a part of a WITH has a locator"));
    };
    let (mut found, mut taken) =
        (upsert.found_in(session, incoming, key, locator, View::OwnWrites).await?, RowSet::default());
    while let Some(batch) = found.try_next().await? {
        numbers(&batch)?.values().iter().for_each(|number| _ = taken.insert(*number));
    }
    drop(found);

    let meeting = filtered(incoming, &taken, true).await?;
    let (mut found, mut unchanged_count) =
        (upsert.found_in(session, &meeting, key, locator, View::Statement).await?, 0);
    while let Some(batch) = found.try_next().await? {
        unchanged_count += with.unchanged(&addresses(&batch)?).len();
    }
    if unchanged_count < meeting.rows_count() { Err(updated_twice()) } else { Ok(meeting) }
}
