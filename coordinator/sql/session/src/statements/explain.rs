//! EXPLAIN: its options, as PostgreSQL reads them, and its answer as text or JSON. What is shown is made by the engine.

use crate::outcomes::text_rows;
use crate::session::Session;
use crate::{dml, query};
use datafusion::scalar::ScalarValue;
use planner::ExplainOptions;
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn};
use std::sync::Arc;
use syntax::ast::{DefElem, ExplainStmt, Statement};
use types::PgType;
use write::{LocalRelations, QueryPlan};

const COLUMN: &str = "QUERY PLAN";

/// An EXPLAIN that was prepared.
pub struct ExplainPlan {
    options: ExplainOptions,
    format: Format,
    /// `None`: it is about a statement that writes.
    query: Option<Arc<QueryPlan>>,
    params: Vec<PgType>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Text,
    Json,
}

impl ExplainPlan {
    pub fn params(&self) -> Vec<PgType> {
        self.params.clone()
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        vec![OutputColumn::computed(COLUMN, if self.format == Format::Json { PgType::Json } else { PgType::Text })]
    }
}

/// # Errors
/// Of its options; `0A000` for a statement that neither reads nor writes rows; what its query is refused for.
pub async fn prepare(session: &mut Session, explain: &ExplainStmt, declared: &[Option<PgType>]) -> Result<ExplainPlan> {
    let (options, format) = read_options(&explain.options)?;
    let (params, query) = match &*explain.statement {
        inner if inner.is_write() || binder::writes_in_with(inner) => {
            (Box::pin(dml::explain::prepare(session, inner, declared)).await?.params(), None)
        }
        inner @ Statement::Select(_) => {
            let query = query::prepare(session, inner, declared).await?;
            (query.params(), Some(Arc::new(query)))
        }
        _ => {
            return Err(
                Error::unsupported("EXPLAIN of a statement that is not a query").hint("Explain its query alone.")
            );
        }
    };
    Ok(ExplainPlan { options, format, query, params })
}

/// # Errors
/// Of planning; with ANALYZE those of execution.
pub async fn run(
    session: &mut Session,
    explain: &ExplainStmt,
    plan: &ExplainPlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    let explained = match &plan.query {
        Some(query) => query::explain(session, query, params, &LocalRelations::default(), &plan.options).await?,
        None => dml::explain::run(session, &explain.statement, &plan.params, params, &plan.options).await?,
    };
    let lines = match plan.format {
        Format::Text => explained.lines(&plan.options),
        Format::Json => vec![explained.json(&plan.options)],
    };
    text_rows(plan.columns(), vec![lines], "EXPLAIN")
}

/// The last of several options of one name counts.
fn read_options(options: &[DefElem]) -> Result<(ExplainOptions, Format)> {
    let (mut wanted, mut format) = (ExplainOptions::new(false, false), Format::Text);
    let (mut timing, mut buffers, mut summary, mut wal, mut serializes) = (None, None, None, false, false);
    for DefElem { name, value, .. } in options {
        let on = || is_on(name, value.as_deref());
        match name.as_str() {
            "analyze" => wanted.analyze = on()?,
            "verbose" => wanted.verbose = on()?,
            "costs" => wanted.costs = on()?,
            "timing" => timing = Some(on()?),
            "buffers" => buffers = Some(on()?),
            "summary" => summary = Some(on()?),
            "wal" => wal = on()?,
            // Settings that are not the defaults: none has a part in planning.
            "settings" => drop(on()?),
            // As with WAL, there are no such figures to show.
            "memory" => drop(on()?),
            "serialize" => serializes = is_serialized(value.as_deref())?,
            "generic_plan" => {
                if on()? {
                    return Err(Error::unsupported("EXPLAIN (GENERIC_PLAN)")
                        .hint("A plan depends on the chunks that its values select. Write values in the place of the parameters."));
                }
            }
            "format" => format = format_of(value.as_deref().unwrap_or_default())?,
            _ => {
                let message = format!("unrecognized EXPLAIN option \"{name}\"");
                return Err(Error::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    for (name, asked) in [("WAL", wal), ("TIMING", timing == Some(true)), ("SERIALIZE", serializes)] {
        if asked && !wanted.analyze {
            let message = format!("EXPLAIN option {name} requires ANALYZE");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    }
    wanted.timing = timing.unwrap_or(wanted.analyze);
    wanted.buffers = buffers.unwrap_or(wanted.analyze);
    wanted.summary = summary.unwrap_or(wanted.analyze);
    Ok((wanted, format))
}

fn is_on(name: &str, value: Option<&str>) -> Result<bool> {
    match value.map(str::to_lowercase).as_deref() {
        None | Some("true" | "on" | "1") => Ok(true),
        Some("false" | "off" | "0") => Ok(false),
        Some(_) => Err(Error::new(SqlState::SYNTAX_ERROR, format!("{name} requires a Boolean value"))),
    }
}

fn is_serialized(value: Option<&str>) -> Result<bool> {
    match value.map(str::to_lowercase).as_deref() {
        None | Some("text" | "binary") => Ok(true),
        Some("none" | "off") => Ok(false),
        Some(other) => Err(Error::new(
            SqlState::SYNTAX_ERROR,
            format!("unrecognized value for EXPLAIN option \"serialize\": \"{other}\""),
        )),
    }
}

fn format_of(value: &str) -> Result<Format> {
    match value.to_lowercase().as_str() {
        "text" => Ok(Format::Text),
        "json" => Ok(Format::Json),
        "xml" | "yaml" => Err(Error::unsupported("EXPLAIN in another format than TEXT or JSON")
            .hint("Use FORMAT JSON for output that a program reads.")),
        "" => Err(Error::new(SqlState::SYNTAX_ERROR, "format requires a parameter")),
        _ => {
            let message = format!("unrecognized value for EXPLAIN option \"format\": \"{value}\"");
            Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(ExplainOptions, Format)> {
        let statement = syntax::parse(&format!("EXPLAIN {text} SELECT 1")).unwrap().remove(0).statement;
        let Statement::Explain(explain) = statement else { panic!("{text}") };
        read_options(&explain.options)
    }

    #[test]
    fn options_mean_what_postgres_says() {
        let plain = ExplainOptions::new(false, false);
        assert_eq!(read("").unwrap(), (plain, Format::Text));
        assert_eq!(read("ANALYZE VERBOSE").unwrap(), (ExplainOptions::new(true, true), Format::Text));
        let all = ExplainOptions::new(true, false);
        assert_eq!(read("(ANALYZE)").unwrap().0, all);
        let less = ExplainOptions { costs: false, timing: false, summary: false, buffers: false, ..all };
        assert_eq!(read("(ANALYZE true, COSTS off, TIMING 0, SUMMARY false, BUFFERS OFF)").unwrap().0, less);
        assert_eq!(read("(SUMMARY)").unwrap().0, ExplainOptions { summary: true, ..plain });
        assert_eq!(read("(ANALYZE, ANALYZE off)").unwrap().0, plain);
        for format in ["JSON", "json", "'json'"] {
            assert_eq!(read(&format!("(FORMAT {format})")).unwrap().1, Format::Json);
        }
    }

    #[test]
    fn refusals_are_those_of_postgres() {
        let refused = |text: &str| {
            let error = read(text).unwrap_err();
            (error.code.as_str().to_owned(), error.message)
        };
        for (text, code, message) in [
            ("(COST off)", "42601", "unrecognized EXPLAIN option \"cost\""),
            ("(TIMING)", "22023", "EXPLAIN option TIMING requires ANALYZE"),
            ("(WAL on)", "22023", "EXPLAIN option WAL requires ANALYZE"),
            ("(COSTS 2)", "42601", "costs requires a Boolean value"),
            ("(FORMAT csv)", "22023", "unrecognized value for EXPLAIN option \"format\": \"csv\""),
        ] {
            assert_eq!(refused(text), (code.to_owned(), message.to_owned()), "{text}");
        }
        assert_eq!(refused("(FORMAT yaml)").0, "0A000");
    }
}
