//! The catalogs, read through the engine, against what PostgreSQL 15 and TimescaleDB 2.13.1 answer.

mod fake;
mod psql;
mod statements;
mod tutorial;

use super::*;
use ::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use exec::EngineOptions;
use fake::Tutorial;
use futures::TryStreamExt;
use planner::{Engine, Nodes, Prepared, QueryContext, Relation, Relations};
use proto::{CommitSeq, Error, NodeName, NodeQueries, QueryId, Result};
use semantics::host::{Answer, Callee, Host, HostCall};
use std::sync::Arc;
use tree::RelationName;
use types::{ColumnText, Formatter, PgType};

/// A session that has nothing but the catalogs.
struct Reader(Arc<Catalogs>, Arc<Functions>);

/// Plans do not keep their host alive, so the session does.
struct Functions(Arc<Catalogs>);

impl Relations for Reader {
    fn relation(&self, name: &RelationName) -> Option<Relation> {
        let RelationName::Written { schema, name } = name else { return None };
        relation(schema.as_deref(), name, None, &self.0)
    }

    fn catalog(&self) -> Option<&dyn binder::Catalog> {
        Some(self)
    }

    fn host(&self) -> Option<Arc<dyn Host>> {
        Some(self.1.clone())
    }
}

impl binder::Catalog for Reader {
    fn relation(&self, _: &RelationName) -> Result<Option<binder::Relation>> {
        Ok(None)
    }

    fn user_type(&self, _: Option<&str>, _: &str) -> Result<Option<PgType>> {
        Ok(None)
    }

    fn object(&self, ty: &PgType, name: &str) -> Result<u32> {
        self.0.object_oid(ty, name).map(|oid| oid as u32)
    }
}

impl Host for Functions {
    fn call(&self, call: HostCall) -> Result<Answer> {
        let Callee::Builtin(function) = call.callee else { panic!("there are no routines") };
        let arguments = call.arguments.iter().map(|(array, _)| values(array)).collect::<Result<Vec<_>>>()?;
        let (system, mut rows, mut counts) = (self.0.system(), Vec::new(), Vec::new());
        for row in 0..call.rows_count {
            let arguments = arguments.iter().map(|values| values[row].clone()).collect::<Vec<_>>();
            let answer = match function.implementation {
                "current_user" => vec![vec![Value::text(system.current_user())]],
                "current_database" => vec![vec![Value::text(system.current_database())]],
                "current_setting" => vec![vec![Value::opt_text(system.setting(arguments[0].as_str()))]],
                _ => call_rows(function, &arguments, &self.0)?,
            };
            counts.push(answer.len());
            rows.extend(answer);
        }
        let columns = call.columns.iter().enumerate().map(|(at, ty)| column(rows.iter().map(|row| &row[at]), ty));
        Ok(Answer { columns: columns.collect::<Result<_>>()?, counts })
    }
}

impl Nodes for Reader {
    fn node(&self, name: &NodeName) -> Result<Arc<dyn NodeQueries>> {
        Err(Error::internal(format!("a query of the catalogs asks node {name}")))
    }
}

/// The statement, and its lines as `psql -A` prints them: the names of the columns, then the rows.
fn try_run_with(catalog: &Tutorial, sql: &str, params: &[ScalarValue]) -> Result<(Prepared, Vec<String>)> {
    let catalogs = Arc::new(Catalogs::new(Arc::new(catalog.clone())));
    let reader = Arc::new(Reader(Arc::clone(&catalogs), Arc::new(Functions(catalogs))));
    let context = QueryContext {
        settings: definitions::Settings::default(),
        relations: reader.clone(),
        nodes: reader,
        snapshot: CommitSeq(0),
        txn: None,
        query: QueryId(1),
    };
    let engine = Engine::new(&EngineOptions::default(), Arc::new(proto::SystemClock::new()));
    let statement = syntax::parse(sql).unwrap_or_else(|error| panic!("{error}: {sql}")).remove(0).statement;
    let prepared = engine.prepare(&statement, &[], &context)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let batches: Vec<RecordBatch> =
        runtime.block_on(async { engine.run(&prepared, params, &context).await?.stream.try_collect().await })?;
    let columns = prepared.columns();
    let mut lines = vec![columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>().join("|")];
    for batch in batches {
        let texts = batch.columns().iter().zip(columns);
        let texts = texts.map(|(array, column)| ColumnText::new(array, &column.ty, &Formatter::UTC));
        let texts = texts.collect::<Result<Vec<_>>>()?;
        let line = |row| texts.iter().map(|text| shown(text, row)).collect::<Vec<_>>().join("|");
        lines.extend((0..batch.num_rows()).map(line));
    }
    Ok((prepared, lines))
}

fn shown(texts: &ColumnText, row: usize) -> String {
    if texts.is_null(row) {
        return "<NULL>".to_owned();
    }
    let mut text = Vec::new();
    texts.write(row, &mut text);
    String::from_utf8(text).unwrap().replace('\\', "\\\\").replace('\n', "\\n").replace('|', "\\p")
}

fn try_run(catalog: &Tutorial, sql: &str) -> Result<Vec<String>> {
    try_run_with(catalog, sql, &[]).map(|(_, lines)| lines)
}

fn run_lines(catalog: &Tutorial, sql: &str) -> Vec<String> {
    try_run(catalog, sql).unwrap_or_else(|error| panic!("{error}: {sql}"))
}

/// The rows without the line of names.
fn run_rows(catalog: &Tutorial, sql: &str) -> Vec<String> {
    run_lines(catalog, sql).split_off(1)
}
