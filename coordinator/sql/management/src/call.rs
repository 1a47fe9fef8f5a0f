//! One call: its lock, its function, and what it leaves for the end of the statement.

use crate::arguments::{Arguments, void};
use crate::host::{Afterwards, Host};
use crate::placement::{distributed_exec, replicas};
use crate::registry::{Lock, Subject, function_of};
use crate::statistics::Statistics;
use crate::tables::{label, new_table};
use cluster::locks::Mode;
use continuous::{Commits, lock_of_drop};
use ddl::{Context, NewHypertable};
use definitions::TableDef;
use pgcatalog::{Row, Value};
use proto::{Result, TableId, boxed};
use std::sync::Arc;
use tree::signatures::Kind;
use types::PgType;

/// Takes the lock of a call, whose first argument names the table, its aggregate or its chunk. The function itself refuses a table
/// that is missing or somebody else's.
///
/// # Errors
/// `55P03` after `lock_timeout`, `40P01` for a deadlock.
#[boxed]
pub async fn lock_for(session: &mut dyn Context, args: &Arguments) -> Result<()> {
    let Some((lock, oid)) = function_of(args).lock.zip(args.first_oid()) else { return Ok(()) };
    let catalog = session.catalog().await;
    let id = catalog.aggregates().get(&TableId(oid)).map_or(TableId(oid), |aggregate| aggregate.partials);
    let of_chunk = || catalog.table_by_id(catalog.chunk_by_oid(oid)?.table);
    let table = if args.takes("uncompressed_chunk") { of_chunk() } else { catalog.table_by_id(id) };
    let Some(table) = table else { return Ok(()) };
    let mode = match lock {
        Lock::Always(mode) => mode,
        Lock::OfPlainTable if table.hypertable.is_some() => return Ok(()),
        Lock::OfPlainTable => Mode::AccessExclusive,
        Lock::OfDroppingChunks => lock_of_drop(&catalog, table.id),
    };
    let Some(key) = session.cluster().catalog().lock_key(&catalog::Subject::Relation(table.id)) else { return Ok(()) };
    let is_own = table.database == session.database() && catalog.acts_as(session.current_user(), &table.owner);
    if is_own && session.check_writable("this function").is_ok() {
        session.lock(&[(key, mode)]).await?;
        session.look_anew().await?;
    }
    Ok(())
}

/// Whether the call may be repeated after a change of the leader, although it commits by itself.
pub fn is_resumable(args: &Arguments) -> bool {
    function_of(args).is_resumable
}

/// The rows of one call.
///
/// # Errors
/// The function's own.
pub fn call(
    session: &mut dyn Context,
    statistics: &Statistics,
    afterwards: &mut Afterwards,
    args: &Arguments,
) -> Result<Vec<Row>> {
    let (function, oid, mut host) = (function_of(args), args.first_oid(), Host { session, statistics, afterwards });
    tokio::task::block_in_place(|| {
        let is_missing = function.subject.is_some_and(|subject| match subject {
            Subject::Table => host.table(oid).is_err(),
            Subject::TableOrChunk => host.table(oid).is_err() && host.chunk(oid).is_err(),
            Subject::Hypertable => host.hypertable(oid).is_err(),
        });
        if is_missing {
            return Ok(if args.function.kind == Kind::Rows { Vec::new() } else { vec![vec![Value::Null]] });
        }
        let rows = (function.run)(&mut host, args)?;
        // An alias may be a procedure, which returns nothing of what its function does.
        Ok(if matches!(args.function.result_columns()[..], [(_, PgType::Void)]) { vec![void()] } else { rows })
    })
}

/// As [`Context::make_hypertable`].
///
/// # Errors
/// As `create_hypertable`, `add_dimension` and the options of compression.
#[boxed]
pub async fn make_hypertable(session: &mut dyn Context, table: &TableDef, wanted: &NewHypertable) -> Result<()> {
    let (catalog, mut afterwards) = (session.catalog().await, Afterwards::default());
    let statistics = &Statistics::new(Arc::clone(session.cluster()), catalog, session.database().to_owned());
    let host = &mut Host { session, statistics, afterwards: &mut afterwards };
    tokio::task::block_in_place(|| match wanted {
        NewHypertable::Options(options) => new_table::make(options, host, table),
        NewHypertable::Label(label) => label::apply(label, host, table),
    })?;
    afterwards.finish(session, false).await
}

impl Afterwards {
    /// If nothing else is left of the statement, the work `may_commit` as it goes.
    ///
    /// # Errors
    /// Those of the jobs, refreshes and moves.
    #[boxed]
    pub async fn finish(self, session: &mut dyn Context, may_commit: bool) -> Result<()> {
        for work in self.upkeep {
            let commits = if may_commit { session.commits().await } else { Commits::Never };
            session.keep_up(work, commits).await?;
        }
        for rechunking in self.rechunkings {
            Box::pin(rechunking.run(session)).await?;
        }
        for query in &self.queries {
            distributed_exec::run(session, query).await?;
        }
        replicas::wait_for(session, self.goals).await
    }
}
