//! Consecutive executions of one statement, run as a single write. `batching` says which statements allow that, and `inputs` makes a
//! relation of their parameters. If several of them name one key, `repeated_keys` applies them in their order.
//!
//! A batch that fails says nothing about its statements: one of them may have an error, or may need the rows of another to be stored.
//! Its caller rolls it back, and runs them one by one.

mod inputs;
mod repeated_keys;
mod versions;

pub use inputs::JoinedPlans;

use crate::assign::{RowCoercion, carried, concat, taken};
use crate::batching::Batching;
use crate::context::Session;
use crate::event::{Changes, Progress};
use crate::plan::{Action, WritePlan, inserted};
use crate::statements::conflict::Conflict;
use crate::statements::constants::{Rows, rows_count};
use crate::statements::{change, insert};
use crate::writer::Writer;
use arrow::array::RecordBatch;
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use inputs::JoinedAction;
use proto::footprint::bytes_of;
use proto::{Error, Result, SqlState, boxed};
use repeated_keys::{Incoming, by_key};
use service::{Outcome, OutputColumn, Tag};
use std::sync::Arc;
use syntax::ast::Statement;

/// The rows that a batch proposes are in memory together, and so are those that it returns.
const BYTES_MAX: usize = 32 << 20;

/// Consecutive executions of one plan. A driver that types each parameter by its value has several plans for one text.
pub struct Executions<'a> {
    pub plan: Arc<WritePlan>,
    pub statement: &'a Statement,
    pub params: Vec<&'a [ScalarValue]>,
}

/// The rows of a batch of inserts, as far as they could be computed.
pub struct ProposedRows {
    rows: RecordBatch,
    /// Where the rows of each statement begin, and where the last ones end.
    offsets: Vec<usize>,
    /// Of a value, or the rows are too large. Later statements have no rows here.
    error: Option<Error>,
}

impl ProposedRows {
    /// `None` unless the statements are inserts.
    ///
    /// # Errors
    /// Of the session's settings. [`run_batch`] returns those of the rows.
    #[boxed]
    pub async fn of(session: &mut Session, batch: &[Executions<'_>]) -> Result<Option<ProposedRows>> {
        let Action::Insert(_) = &batch[0].plan.action else { return Ok(None) };
        let schema = RowCoercion::new(batch[0].plan.table(), session.times()?).schema();
        let (mut parts, mut offsets, mut bytes) = (Vec::new(), vec![0], 0);
        let add = |rows: Vec<RecordBatch>, statements_count: usize| {
            let each = rows.iter().map(RecordBatch::num_rows).sum::<usize>() / statements_count;
            let start = offsets[offsets.len() - 1];
            offsets.extend((1..=statements_count).map(|count| start + count * each));
            parts.extend_from_slice(&rows);
            rows.iter().try_for_each(|rows| count_bytes(&mut bytes, bytes_of(rows)))
        };
        let error = compute_rows(session, batch, add).await.err();
        Ok(Some(ProposedRows { rows: concat(&schema, &parts)?, offsets, error }))
    }

    /// Joins the rows that the sessions of a group have computed for their statements.
    ///
    /// # Errors
    /// The rows do not have the columns of one table.
    pub fn joined(parts: &[RecordBatch]) -> Result<ProposedRows> {
        let mut offsets = vec![0];
        parts.iter().for_each(|rows| offsets.push(offsets[offsets.len() - 1] + rows.num_rows()));
        Ok(ProposedRows { rows: concat(&parts[0].schema(), parts)?, offsets, error: None })
    }

    /// Those of the statement at this position.
    pub fn of_statement(&self, at: usize) -> Option<RecordBatch> {
        let (end, start) = (*self.offsets.get(at + 1)?, self.offsets[at]);
        Some(self.rows.slice(start, end - start))
    }

    /// The statement of each row.
    fn owners(&self) -> Vec<u32> {
        let counts = self.offsets.windows(2).map(|bounds| bounds[1] - bounds[0]);
        (0..).zip(counts).flat_map(|(owner, count)| std::iter::repeat_n(owner, count)).collect()
    }
}

/// Calls `add` with the rows of the next statements, and with the number of those statements. Each has equally many rows.
async fn compute_rows(
    session: &mut Session,
    batch: &[Executions<'_>],
    mut add: impl FnMut(Vec<RecordBatch>, usize) -> Result<()>,
) -> Result<()> {
    let (table, context) = (batch[0].plan.table(), session.times()?);
    for Executions { plan, statement, params } in batch {
        let Action::Insert(plan) = &plan.action else { return Err(Error::internal("a batch mixes its statements")) };
        if let Some((constants, insert)) = plan.constants().zip(inserted(statement)) {
            let mut rows = Rows::new(table, context, params.len() * rows_count(insert));
            params.iter().try_for_each(|params| constants.append(insert, table, params, &mut rows))?;
            add(vec![rows.finish(RowCoercion::new(table, context).schema())?], params.len())?;
        } else if let Some(row) = plan.row() {
            let values = row.evaluate(session, params).await?;
            add(vec![RowCoercion::new(table, context).fit_columns(&values)?], params.len())?;
        } else {
            for params in params {
                add(insert::source_rows(session, plan, params).await?.try_collect().await?, 1)?;
            }
        }
    }
    Ok(())
}

/// Stages the rows, and returns the outcome of each statement with the number of its rows. As after [`WritePlan::run`], the caller
/// runs the deferred checks. With [`Batching::Joined`], all statements have the same plan.
///
/// # Errors
/// The batch is to be rolled back.
#[boxed]
pub async fn run_batch(
    session: &mut Session,
    batch: &[Executions<'_>],
    proposed: Option<&ProposedRows>,
    plans: &mut JoinedPlans,
) -> Result<Vec<(u64, Outcome)>> {
    if let Some(error) = proposed.and_then(|rows| rows.error.clone()) {
        return Err(error);
    }
    let Executions { plan, statement, params } = &batch[0];
    let mut writer = plan.writer(session).await?;
    let (mut joined, mut inputs) = (None, Vec::new());
    if plan.batching == Some(Batching::Joined) {
        assert_eq!(batch.len(), 1, "the inputs have the types of one plan");
        inputs = joined.insert(plans.of(session, statement, plan).await?).inputs.evaluate(session, params).await?;
    }
    let owners = match (joined.as_ref().map(|joined| &joined.action), &plan.action, proposed) {
        (Some(JoinedAction::Change(change, key)), ..) => match by_key(&inputs, key.iter().map(|(_, at)| *at))? {
            Some(keys) => {
                let owners = Vec::from_iter(0..params.len() as u32);
                let incoming = Incoming { columns: inputs, proposed: None, keys, owners: &owners };
                plans.of(session, statement, plan).await?.run_repeated(session, incoming, &mut writer).await?
            }
            None => change::run_joined(session, change, inputs, key, &mut writer).await?,
        },
        (joined, Action::Insert(own), Some(proposed)) => {
            let (rows, owners) = (&proposed.rows, proposed.owners());
            let (conflict, params) = match joined {
                Some(JoinedAction::Upsert(conflict)) => (Some(&**conflict), &[][..]),
                _ => (own.conflict.as_ref(), params[0]),
            };
            let carried = carried(inputs)?.map(|inputs| taken(&inputs, &owners.clone().into())).transpose()?;
            let rows = Changes { carried, ..Changes::inserted(rows.clone(), Progress::Proposed) };
            own.begin(session, &mut writer).await?;
            let rows = writer.admit(Some(session), rows).await?;
            let new = rows.new.clone().expect("an INSERT has new rows");
            let key = conflict.and_then(Conflict::updated_key);
            if let Some(keys) = key.map(|key| by_key(new.columns(), key)).transpose()?.flatten() {
                let columns = [new.columns(), rows.carried.as_ref().map_or(&[][..], RecordBatch::columns)].concat();
                let incoming = Incoming { columns, proposed: Some(&new), keys, owners: &owners };
                plans.of(session, statement, plan).await?.run_repeated(session, incoming, &mut writer).await?
            } else {
                own.write(session, conflict, stream::iter([Ok(rows)]).boxed(), params, &mut writer).await?;
                (0..).zip(owners).filter(|(row, _)| !writer.skipped.contains(*row)).map(|(_, owner)| owner).collect()
            }
        }
        _ => return Err(Error::internal("a batch has neither rows nor a join")),
    };
    writer.finish_deletes(session).await?;
    outcomes(session, batch, writer, &owners).await
}

/// `owners` has the statement of each row, in the order in which they were written.
async fn outcomes(
    session: &mut Session,
    batch: &[Executions<'_>],
    writer: Writer,
    mut owners: &[u32],
) -> Result<Vec<(u64, Outcome)>> {
    let Executions { plan, params, .. } = &batch[0];
    assert_eq!(writer.rows_count, owners.len() as u64, "each row belongs to a statement");
    let mut all = vec![(0, Vec::<RecordBatch>::new()); batch.iter().map(|it| it.params.len()).sum()];
    owners.iter().for_each(|owner| all[*owner as usize].0 += 1);
    let (mut returned, mut bytes) = (None::<Arc<[OutputColumn]>>, 0);
    if let Outcome::Rows { columns, mut stream, .. } = plan.outcome(session, params[0], writer).await? {
        while let Some(rows) = stream.try_next().await? {
            count_bytes(&mut bytes, bytes_of(&rows))?;
            let (own, mut start) = (owners.split_off(..rows.num_rows()).expect("each row is returned once"), 0);
            for run in own.chunk_by(|a, b| a == b) {
                all[run[0] as usize].1.push(rows.slice(start, run.len()));
                start += run.len();
            }
        }
        returned = Some(columns);
    }
    let outcome = |tag: String, rows: Vec<RecordBatch>| match returned.clone() {
        Some(columns) => {
            Outcome::Rows { columns, stream: stream::iter(rows).map(Ok).boxed(), tag: Tag::Bare(tag.into()) }
        }
        None => Outcome::Done { tag },
    };
    Ok(all.into_iter().map(|(count, rows)| (count, outcome(plan.tag(count), rows))).collect())
}

fn count_bytes(bytes: &mut usize, more: usize) -> Result<()> {
    *bytes += more;
    match *bytes <= BYTES_MAX {
        true => Ok(()),
        false => Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the rows of a batch are too large")),
    }
}
