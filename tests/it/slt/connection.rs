//! One connection of a script: results as text, NULL as `NULL`, an empty string as `(empty)`.

use super::{Database, NO_SHORTCUTS, is_recording};
use crate::cluster::{Session, connect};
use async_trait::async_trait;
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType};
use std::fmt;
use tokio_postgres::SimpleQueryMessage;

pub(super) struct Connection {
    session: Session,
    on_postgres: bool,
    /// Whether there are caches that a repeated query would use.
    repeats: bool,
    /// The script's own functions that must run only once, each as its name and an opening parenthesis.
    functions_with_effects: Vec<String>,
}

impl Connection {
    pub(super) async fn open(database: Database) -> Result<Connection, Failure> {
        let Database { mut config, setting } = database;
        if let Some(setting) = setting {
            config.options(format!("-c {setting}"));
        }
        let session = connect(&config).await.map_err(|e| Failure::new(&e, false))?;
        session.run("SET TIME ZONE 'UTC'").await;
        Ok(Connection {
            session,
            on_postgres: setting.is_none(),
            repeats: setting.is_some_and(|it| it != NO_SHORTCUTS),
            functions_with_effects: Vec::new(),
        })
    }
}

#[async_trait]
impl AsyncDB for Connection {
    type Error = Failure;
    type ColumnType = DefaultColumnType;

    /// A query that changes nothing runs again and again: its plan is kept and used in another way each time.
    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Failure> {
        let first = self.answer(sql).await?;
        self.note_function(sql);
        if self.repeats && self.is_repeatable(sql) {
            for round in 1..=4 {
                let again = self.answer(sql).await?;
                if let (DBOutput::Rows { rows: a, .. }, DBOutput::Rows { rows: b, .. }) = (&first, &again) {
                    let (mut a, mut b) = (a.clone(), b.clone());
                    a.sort();
                    b.sort();
                    assert_eq!(a, b, "repetition {round}: {sql}");
                }
            }
        }
        Ok(first)
    }

    async fn shutdown(&mut self) {}

    fn engine_name(&self) -> &str {
        if self.on_postgres { "postgres" } else { "seriatim" }
    }

    fn error_sql_state(error: &Failure) -> Option<String> {
        Some(error.code.clone())
    }
}

/// Functions whose answer is another each time, or which do something.
const ONCE: &[&str] = &[
    "insert ",
    "update ",
    "delete ",
    "random",
    "uuid",
    "clock_timestamp",
    "pid",
    "create_",
    "add_",
    "set_",
    "drop_",
    "delete_",
    "attach_",
    "detach_",
    "compress_",
    "tier_chunk",
    "remove_",
    "alter_",
    "run_job",
    "distributed_exec",
    "job_stats",
    "pg_stat",
    "transactions",
    "reorder_",
    "nextval",
    "setval",
    " into ",
    "testfunc(",
    "addgeometrycolumn",
];

impl Connection {
    fn is_repeatable(&self, sql: &str) -> bool {
        let sql = sql.to_lowercase();
        (sql.starts_with("select") || sql.starts_with("with")) && !self.has_effects(&sql)
    }

    fn has_effects(&self, text: &str) -> bool {
        let own = self.functions_with_effects.iter().map(String::as_str);
        ONCE.iter().copied().chain(own).any(|word| text.contains(word))
    }

    /// Remembers the function that `sql` creates, if its body has effects.
    fn note_function(&mut self, sql: &str) {
        let sql = sql.to_lowercase();
        let definition = sql.strip_prefix("create function ").or(sql.strip_prefix("create or replace function "));
        if let Some((name, body)) = definition.and_then(|it| it.split_once('('))
            && self.has_effects(body)
        {
            self.functions_with_effects.push(format!("{name}("));
        }
    }

    async fn answer(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Failure> {
        let brief = self.on_postgres && is_recording();
        let messages = self.session.client.simple_query(sql).await.map_err(|e| Failure::new(&e, brief))?;
        let mut columns = None;
        let mut rows = Vec::new();
        let mut affected = 0;
        for message in messages {
            match message {
                SimpleQueryMessage::RowDescription(described) => columns = Some(described.len()),
                SimpleQueryMessage::Row(row) => rows.push((0..row.len()).map(|i| cell(row.get(i))).collect()),
                SimpleQueryMessage::CommandComplete(count) => affected = count,
                _ => (),
            }
        }
        Ok(match columns {
            Some(count) => DBOutput::Rows { types: vec![DefaultColumnType::Any; count], rows },
            None => DBOutput::StatementComplete(affected),
        })
    }
}

pub(crate) fn cell(value: Option<&str>) -> String {
    match value {
        None => "NULL".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some(text) => text.replace('\n', "\\n"),
    }
}

/// What scripts match errors against: `22012: division by zero`, then DETAIL and HINT if there are any.
#[derive(Debug)]
pub(crate) struct Failure {
    pub code: String,
    pub text: String,
}

impl Failure {
    /// `brief` leaves DETAIL and HINT out: PostgreSQL's are not recorded.
    fn new(error: &tokio_postgres::Error, brief: bool) -> Failure {
        let Some(e) = error.as_db_error() else {
            return Failure { code: "-----".to_owned(), text: format!("{error:?}") };
        };
        let mut text = format!("{}: {}", e.code().code(), e.message());
        if !brief {
            e.detail().into_iter().for_each(|detail| text += &format!(" DETAIL: {detail}"));
            e.hint().into_iter().for_each(|hint| text += &format!(" HINT: {hint}"));
        }
        Failure { code: e.code().code().to_owned(), text }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}
