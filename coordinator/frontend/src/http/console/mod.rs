//! The console: a page, and the endpoint by which it runs SQL. All that it shows comes from there.

use super::answer::in_json;
use super::client::Client;
use super::points::literal;
use super::request::Request;
use arrow::array::RecordBatch;
use axum::Router;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use proto::{Error, Result, SqlState};
use serde_json::{Value, json};
use service::{OutputColumn, TransactionStatus};
use types::{ColumnText, TimeContext, utf8};

const FILES: [(&str, &str, &str); 6] = [
    ("/", "text/html", include_str!("index.html")),
    ("/console/style.css", "text/css", include_str!("style.css")),
    ("/console/page.js", "text/javascript", include_str!("page.js")),
    ("/console/elements.js", "text/javascript", include_str!("elements.js")),
    ("/console/chart.js", "text/javascript", include_str!("chart.js")),
    ("/console/plan.js", "text/javascript", include_str!("plan.js")),
];
const POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Of a result so much is sent.
const ROWS_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;

pub fn files() -> Router {
    FILES.into_iter().fold(Router::new(), |routes, (path, kind, text)| {
        let headers =
            [("content-security-policy", POLICY), ("x-content-type-options", "nosniff"), ("cache-control", "no-cache")];
        routes.route(path, get((headers, [("content-type", format!("{kind}; charset=utf-8"))], text)))
    })
}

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

/// The result of the last statement; with the parameter `explain`, the plan of the only one.
pub async fn run(
    client: &mut Client,
    request: &Request,
    body: &[u8],
    (leader, coordinators): (u64, usize),
) -> Result<Response> {
    let done = last_result(client, utf8(body)?, request.parameter("explain").is_some()).await;
    let mut result = client.end(done).await?;
    let sql_session = client.worker.sql_session();
    if sql_session.transaction_status() != TransactionStatus::Idle {
        let error = Error::new(SqlState::FEATURE_NOT_SUPPORTED, "the transaction was left open, and is rolled back");
        return Err(error.hint("Each run has a session of its own: end it with COMMIT."));
    }
    result["notices"] = sql_session.take_notices().into_iter().map(|notice| notice.message).collect();
    (result["leader"], result["coordinators"]) = (leader.into(), coordinators.into());
    Ok(in_json(StatusCode::OK, &result))
}

async fn last_result(client: &mut Client, sql: &str, explains: bool) -> Result<Value> {
    let statements =
        client.worker.sql_session().parse(&[if explains { "EXPLAIN (FORMAT JSON) " } else { "" }, sql].concat())?;
    if explains {
        if statements.len() != 1 {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "only one statement can be explained"));
        }
        // It may be somebody else's slow query.
        client.run("BEGIN READ ONLY", Vec::new()).await?;
    }
    let (mut shown, mut tag, mut columns) = (Shown::default(), String::new(), [].into());
    for statement in statements.iter().filter(|statement| !statement.is_empty()) {
        shown = Shown::default();
        (tag, columns) = client
            .execute(statement, Vec::new(), &mut |rows, columns, context| shown.add(rows, columns, context))
            .await?;
    }
    if explains {
        client.run("ROLLBACK", Vec::new()).await?;
    }
    let columns =
        columns.iter().map(|column| json!({"name": column.name, "type": column.ty.to_string()})).collect::<Vec<_>>();
    Ok(json!({"tag": tag, "columns": columns, "rows": shown.rows, "truncated": shown.is_truncated}))
}

#[derive(Default)]
struct Shown {
    rows: Vec<Vec<Option<String>>>,
    bytes: usize,
    is_truncated: bool,
}

impl Shown {
    fn add(&mut self, rows: &RecordBatch, columns: &[OutputColumn], context: &TimeContext) -> Result<bool> {
        let texts = rows
            .columns()
            .iter()
            .zip(columns)
            .map(|(array, column)| ColumnText::new(array, &column.ty, &context.formatter()));
        let texts = texts.collect::<Result<Vec<_>>>()?;
        for row in 0..rows.num_rows() {
            self.is_truncated = self.rows.len() >= ROWS_MAX || self.bytes >= BYTES_MAX;
            if self.is_truncated {
                break;
            }
            let text = |column: &ColumnText| {
                let mut text = Vec::new();
                column.write(row, &mut text);
                String::from_utf8_lossy(&text).into_owned()
            };
            let cells = texts.iter().map(|column| (!column.is_null(row)).then(|| text(column))).collect::<Vec<_>>();
            self.bytes += size_of_val(&cells[..]) + cells.iter().flatten().map(String::len).sum::<usize>();
            self.rows.push(cells);
        }
        Ok(!self.is_truncated)
    }
}
