//! The console's statements, and their results as JSON.

use super::Process;
use super::committed::Committed;
use super::range::Expansion;
use crate::http::answer::{Lines, failure_after, in_json};
use crate::http::client::{Client, RowSink};
use crate::http::points::literal;
use crate::http::request::Request;
use arrow::array::RecordBatch;
use axum::http::StatusCode;
use axum::response::Response;
use proto::budget::{Charge, READS};
use proto::{Error, Result, SqlState};
use serde_json::{Value, json};
use service::{Author, OutputColumn, TransactionStatus};
use types::{ColumnText, TimeContext, utf8};

/// The most rows and bytes of a result that the server holds.
const WHOLE_MAX: (usize, usize) = (10_000, 16 << 20);
/// The same for a result that is sent while it is read. The browser holds that.
const STREAMED_MAX: (usize, usize) = (1_000_000, 256 << 20);
const LINE_BYTES: usize = 256 << 10;
/// Rows are held as texts, as a tree of JSON, and as its text with escapes.
const COPIES: usize = 4;

/// The role whose slow query is to be explained. Planning runs the query's stable functions, and these must not get the rights
/// of whoever looks at the plan.
pub fn author(request: &Request) -> Option<String> {
    request.parameter("explain").and(request.parameter("role"))
}

/// # Errors
/// `42501` unless the viewer could take the author's role with SET ROLE.
pub async fn check_may_plan_as(viewer: &mut Client, author: &str) -> Result<()> {
    let sql = format!(
        "SELECT pg_catalog.pg_has_role(oid, 'MEMBER')::text FROM pg_catalog.pg_roles WHERE rolname = {}",
        literal(author)
    );
    if viewer.texts(&sql).await? == ["true"] {
        return Ok(());
    }
    let text = format!("permission denied to plan a statement as role \"{author}\"");
    Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text).hint("Only its members and superusers may."))
}

/// The result of the last statement; with the parameter `explain`, the plan of the only one. With `stream`, the rows of a
/// large result go ahead of the answer in `lines`. With `read_only`, the statements can have no effect. With `own`, the
/// console has written them itself. The answer to a failed run says what it has committed.
pub async fn run(
    client: &mut Client,
    request: &Request,
    body: &[u8],
    process: &dyn Process,
    lines: Lines,
) -> Result<Response> {
    client.memory.grow(2 * body.len())?;
    let prefix = if request.parameter("explain").is_some() { "EXPLAIN (FORMAT JSON) " } else { "" };
    let expansion = Expansion::new(utf8(body)?, |name| request.parameter(name))?;
    let (is_read_only, lines) = (request.parameter("read_only").is_some(), request.parameter("stream").map(|_| lines));
    if request.parameter("own").is_none() {
        client.worker.sql_session().set_author(Author::User);
    }
    let mut committed = Committed::default();
    let done = last_result(client, prefix, &expansion.sql, is_read_only, lines, &mut committed).await;
    let done = done.map_err(|mut error| {
        let position = error.position.and_then(|position| position.checked_sub(prefix.len() as u32));
        error.position = position.map(|position| expansion.written_position(position));
        error
    });
    let done = client.end(done).await;
    let sql_session = client.worker.sql_session();
    let done = match done {
        Ok(_) if sql_session.transaction_status() != TransactionStatus::Idle => {
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "the transaction was left open, and is rolled back")
                .hint("Each run has a session of its own: end it with COMMIT."))
        }
        done => done,
    };
    let mut result = match done {
        Ok(result) => result,
        Err(error) => return Ok(failure_after(&error, committed.described(sql_session.take_committed()))),
    };
    result["notices"] = sql_session.take_notices().into_iter().map(|notice| notice.message).collect();
    result["uses_range"] = expansion.uses_range().into();
    let (leader, coordinators) = process.leadership();
    (result["leader"], result["coordinators"]) = (leader.into(), coordinators.into());
    Ok(in_json(StatusCode::OK, &result))
}

async fn last_result(
    client: &mut Client,
    prefix: &str,
    sql: &str,
    is_read_only: bool,
    mut lines: Option<Lines>,
    committed: &mut Committed,
) -> Result<Value> {
    let (statements, explains) = (client.worker.sql_session().parse(&[prefix, sql].concat())?, !prefix.is_empty());
    if explains && statements.len() != 1 {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "only one statement can be explained"));
    }
    // What is explained may be somebody else's slow query.
    let is_read_only = is_read_only || explains;
    if is_read_only {
        client.run("BEGIN READ ONLY", Vec::new()).await?;
        client.worker.sql_session().console()?.forbid_effects();
    }
    let (mut shown, mut tag, mut columns) = (Shown::new(None), String::new(), [].into());
    let statements = statements.iter().filter(|statement| !statement.is_empty()).collect::<Vec<_>>();
    for (number, statement) in (1..).zip(&statements) {
        shown = Shown::new(lines.take_if(|_| number == statements.len()));
        (tag, columns) = client.execute(statement, Vec::new(), &mut shown).await?;
        committed.note(&tag, client.worker.sql_session().take_committed());
    }
    if is_read_only {
        client.run("ROLLBACK", Vec::new()).await?;
    }
    let columns =
        columns.iter().map(|column| json!({"name": column.name, "type": column.ty.to_string()})).collect::<Vec<_>>();
    // The request's own charge lasts until the answer is written.
    drop(shown.memory);
    client.memory.grow(COPIES * (shown.bytes - shown.sent_bytes))?;
    Ok(json!({"tag": tag, "columns": columns, "rows": shown.rows, "truncated": shown.is_truncated}))
}

struct Shown {
    lines: Option<Lines>,
    /// The rows that have not been sent yet.
    rows: Vec<Vec<Option<String>>>,
    rows_count: usize,
    bytes: usize,
    sent_bytes: usize,
    is_truncated: bool,
    /// For `rows`.
    memory: Charge,
}

impl RowSink for Shown {
    async fn take(&mut self, batch: &RecordBatch, columns: &[OutputColumn], context: &TimeContext) -> Result<bool> {
        let mut row = 0;
        while row < batch.num_rows() && !self.is_truncated {
            row += self.add(&batch.slice(row, batch.num_rows() - row), columns, context)?;
            if let Some(lines) = self.lines.as_ref().filter(|_| self.has_line()) {
                lines.send(&json!({"rows": std::mem::take(&mut self.rows)})).await?;
                self.memory.shrink(COPIES * (self.bytes - self.sent_bytes));
                self.sent_bytes = self.bytes;
            }
        }
        Ok(!self.is_truncated)
    }
}

impl Shown {
    fn new(lines: Option<Lines>) -> Shown {
        let memory = READS.empty_charge();
        Shown { lines, rows: Vec::new(), rows_count: 0, bytes: 0, sent_bytes: 0, is_truncated: false, memory }
    }

    fn has_line(&self) -> bool {
        self.lines.is_some() && self.bytes - self.sent_bytes >= LINE_BYTES
    }

    /// Adds rows until there are enough for a line, or a limit is reached. Returns their number.
    fn add(&mut self, batch: &RecordBatch, columns: &[OutputColumn], context: &TimeContext) -> Result<usize> {
        let (rows_max, bytes_max) = if self.lines.is_some() { STREAMED_MAX } else { WHOLE_MAX };
        let texts = batch.columns().iter().zip(columns);
        let texts = texts.map(|(array, column)| ColumnText::new(array, &column.ty, &context.formatter()));
        let texts = texts.collect::<Result<Vec<_>>>()?;
        for row in 0..batch.num_rows() {
            self.is_truncated = self.rows_count >= rows_max || self.bytes >= bytes_max;
            if self.is_truncated || self.has_line() {
                return Ok(row);
            }
            let text = |column: &ColumnText| {
                let mut text = Vec::new();
                column.write(row, &mut text);
                String::from_utf8_lossy(&text).into_owned()
            };
            let cells = texts.iter().map(|column| (!column.is_null(row)).then(|| text(column))).collect::<Vec<_>>();
            let bytes = size_of_val(&cells[..]) + cells.iter().flatten().map(String::len).sum::<usize>();
            self.memory.grow(COPIES * bytes)?;
            self.bytes += bytes;
            self.rows_count += 1;
            self.rows.push(cells);
        }
        Ok(batch.num_rows())
    }
}
