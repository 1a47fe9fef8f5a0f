//! Checks of what clients send, made once for all front ends.
//!
//! No text that reaches a session contains a NUL character: not SQL, a name, a parameter, an ingested value or a start-up value.
//! PostgreSQL cannot store one, and sessions depend on that: their internal names contain it, and some of those names bypass
//! privileges.

use super::{
    BatchSink, Connector, Inbox, KnownPoints, Notice, OfferRequest, OfferedRows, Outcome, OutputColumn, OwnSettings,
    PointTables, Points, Prepared, RowStream, SeriesQuery, SqlSession, Startup, Statement, Statements, TcpSettings,
    TransactionStatus, Unlocked,
};
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;
use futures::future::{BoxFuture, ready};
use proto::{Error, Result, Shortcuts, SqlState};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use types::{PgType, TimeContext};

/// Opens a client's session, in which all input is checked.
///
/// # Errors
/// `22021` for a NUL character in `startup`, and those of [`Connector::connect`].
pub async fn connect(front: &dyn Connector, startup: Startup) -> Result<Box<dyn SqlSession>> {
    check_text(&startup.user)?;
    check_text(&startup.database)?;
    startup.options.iter().try_for_each(|(name, value)| check_text(name).and_then(|()| check_text(value)))?;
    let sql_session = front.connect(startup).await?;
    Ok(Box::new(Checked(sql_session)))
}

fn nul_character() -> Error {
    Error::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00")
}

pub(crate) fn check_text(text: &str) -> Result<()> {
    if text.contains('\0') { Err(nul_character()) } else { Ok(()) }
}

fn check_parameters(values: &[ScalarValue]) -> Result<()> {
    values.iter().try_for_each(|value| match value {
        ScalarValue::Utf8(Some(text)) | ScalarValue::LargeUtf8(Some(text)) | ScalarValue::Utf8View(Some(text)) => {
            check_text(text)
        }
        ScalarValue::List(list) if has_nul(list.as_ref()) => Err(nul_character()),
        _ => Ok(()),
    })
}

fn check_points(points: &Points) -> Result<()> {
    check_text(&points.table)?;
    points.columns.iter().try_for_each(|(column, values)| {
        check_text(&column.name)?;
        match values.data_type() {
            DataType::Utf8 if has_nul(values.as_ref()) => {
                Err(nul_character().context(format!("column {}", column.name)))
            }
            ty if ty.is_primitive() || matches!(ty, DataType::Utf8 | DataType::Binary | DataType::Boolean) => Ok(()),
            ty => Err(Error::internal(format!("points cannot have values of type {ty}"))),
        }
    })
}

/// Whether a column, in the Arrow type of its PostgreSQL type, has a text with a NUL character. The bytes of all its rows are
/// searched at once; a hit is then confirmed row by row, since it may lie under a NULL.
fn has_nul(array: &dyn Array) -> bool {
    let span = |offsets: &[i32]| offsets[0] as usize..offsets[array.len()] as usize;
    if let Some(texts) = array.as_string_opt::<i32>() {
        return memchr::memchr(0, &texts.value_data()[span(texts.value_offsets())]).is_some()
            && texts.iter().flatten().any(|text| text.contains('\0'));
    }
    array.as_list_opt::<i32>().is_some_and(|lists| {
        let items = span(lists.value_offsets());
        has_nul(lists.values().slice(items.start, items.len()).as_ref())
            && lists.iter().flatten().any(|list| has_nul(list.as_ref()))
    })
}

/// A conversation that checks its input before it passes it on.
struct Checked(Box<dyn SqlSession>);

impl PointTables for Checked {
    fn column_names<'a>(&'a mut self, schema: &'a str, table: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            check_text(schema)?;
            check_text(table)?;
            self.0.points()?.column_names(schema, table).await
        })
    }

    fn writable_columns<'a>(
        &'a mut self,
        schema: &'a str,
        tables: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Result<Vec<OutputColumn>>>>> {
        Box::pin(async move {
            check_text(schema)?;
            tables.iter().try_for_each(|table| check_text(table))?;
            self.0.points()?.writable_columns(schema, tables).await
        })
    }

    fn check_owner<'a>(&'a mut self, schema: &'a str, table: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            check_text(schema)?;
            check_text(table)?;
            self.0.points()?.check_owner(schema, table).await
        })
    }

    fn is_trusted_schema<'a>(&'a mut self, schema: &'a str) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { self.0.points()?.is_trusted_schema(schema).await })
    }

    fn admit_tenant<'a>(&'a mut self, tenant: &'a str, writes: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            check_text(tenant)?;
            self.0.points()?.admit_tenant(tenant, writes).await
        })
    }

    fn begin_adding_columns(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.0.points()?.begin_adding_columns().await })
    }

    fn write_points<'a>(
        &'a mut self,
        schema: &'a str,
        tables: &'a [Points],
        known: KnownPoints,
    ) -> BoxFuture<'a, Result<Vec<usize>>> {
        Box::pin(async move {
            check_text(schema)?;
            tables.iter().try_for_each(check_points)?;
            self.0.points()?.write_points(schema, tables, known).await
        })
    }

    fn new_series_per_hour(&mut self) -> Option<u32> {
        self.0.points().ok()?.new_series_per_hour()
    }

    fn stored_series(&mut self, wanted: SeriesQuery) -> BoxFuture<'_, Result<RowStream>> {
        Box::pin(async move {
            check_text(&wanted.table)?;
            wanted.among.iter().flatten().try_for_each(|series| check_text(series))?;
            self.0.points()?.stored_series(wanted).await
        })
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default method would hide the session's own")]
impl SqlSession for Checked {
    fn parse(&mut self, sql: &str) -> Result<Vec<Statement>> {
        check_text(sql)?;
        self.0.parse(sql)
    }

    fn execute<'a>(&'a mut self, prepared: &'a Prepared, params: Vec<ScalarValue>) -> BoxFuture<'a, Result<Outcome>> {
        match check_parameters(&params) {
            Ok(()) => self.0.execute(prepared, params),
            Err(error) => Box::pin(ready(Err(error))),
        }
    }

    fn gather(&mut self, prepared: &Prepared, params: &[ScalarValue]) -> bool {
        check_parameters(params).is_ok() && self.0.gather(prepared, params)
    }

    fn may_gather(&self, statement: &Statement) -> bool {
        self.0.may_gather(statement)
    }

    fn ingest<'a>(
        &'a mut self,
        schema: Option<&'a str>,
        table: &'a str,
        columns: Vec<String>,
    ) -> BoxFuture<'a, Result<Box<dyn BatchSink>>> {
        Box::pin(async move {
            check_text(schema.unwrap_or_default())?;
            check_text(table)?;
            columns.iter().try_for_each(|name| check_text(name))?;
            let sink = self.0.ingest(schema, table, columns).await?;
            Ok(Box::new(CheckedSink(sink)) as Box<dyn BatchSink>)
        })
    }

    fn prepare<'a>(&'a mut self, statement: &'a Statement, param_types: &'a [u32]) -> BoxFuture<'a, Result<Prepared>> {
        self.0.prepare(statement, param_types)
    }

    fn points(&mut self) -> Result<&mut dyn PointTables> {
        Ok(self)
    }

    /// Its texts are only stored, and never read as names or as SQL.
    fn console(&mut self) -> Result<&mut dyn crate::console::ConsoleSession> {
        self.0.console()
    }

    fn replication(&mut self) -> Option<&mut dyn crate::ReplicationSession> {
        self.0.replication()
    }

    fn end_copy(&mut self) -> BoxFuture<'_, Result<()>> {
        self.0.end_copy()
    }

    fn run_gathered(&mut self) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        self.0.run_gathered()
    }

    fn publish_endpoints(&mut self, wanted: OfferRequest) -> BoxFuture<'_, Option<Vec<OfferedRows>>> {
        self.0.publish_endpoints(wanted)
    }

    fn sync(&mut self) -> BoxFuture<'_, Result<()>> {
        self.0.sync()
    }

    fn renew_types(&mut self) -> BoxFuture<'_, Result<()>> {
        self.0.renew_types()
    }

    fn renewed_type(&self, ty: &PgType) -> Option<PgType> {
        self.0.renewed_type(ty)
    }

    fn set_author(&mut self, author: crate::Author) {
        self.0.set_author(author);
    }

    fn allow_dictionaries(&mut self) {
        self.0.allow_dictionaries();
    }

    fn announce_refreshed(&mut self) {
        self.0.announce_refreshed();
    }

    fn announce_pipelined(&mut self) {
        self.0.announce_pipelined();
    }

    fn announce_script(&mut self) {
        self.0.announce_script();
    }

    fn has_company(&mut self, prepared: &Prepared) -> bool {
        self.0.has_company(prepared)
    }

    fn execute_in_group<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        params: &'a [ScalarValue],
        withdrawn: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<Option<Outcome>>> {
        match check_parameters(params) {
            Ok(()) => self.0.execute_in_group(prepared, params, withdrawn),
            Err(error) => Box::pin(ready(Err(error))),
        }
    }

    fn commit_load<'a>(&'a mut self, withdrawn: &'a CancellationToken) -> BoxFuture<'a, Result<bool>> {
        self.0.commit_load(withdrawn)
    }

    fn announce_sync(&mut self) {
        self.0.announce_sync();
    }

    fn sync_alone(&mut self) -> BoxFuture<'_, Result<bool>> {
        self.0.sync_alone()
    }

    fn take_committed(&mut self) -> bool {
        self.0.take_committed()
    }

    fn fail(&mut self) -> BoxFuture<'_, ()> {
        self.0.fail()
    }

    fn transaction_status(&self) -> TransactionStatus {
        self.0.transaction_status()
    }

    fn idle_timeout(&self) -> Option<Duration> {
        self.0.idle_timeout()
    }

    fn transaction_time_left(&self) -> Option<Duration> {
        self.0.transaction_time_left()
    }

    fn tcp_settings(&self) -> TcpSettings {
        self.0.tcp_settings()
    }

    fn ended(&self) -> CancellationToken {
        self.0.ended()
    }

    fn savepoint_generation(&self) -> u64 {
        self.0.savepoint_generation()
    }

    fn is_alive(&self, generation: u64) -> bool {
        self.0.is_alive(generation)
    }

    fn statements(&mut self) -> &mut Statements {
        self.0.statements()
    }

    fn announce_rows_max(&mut self, statement: &Statement, rows_max: u64) {
        self.0.announce_rows_max(statement, rows_max);
    }

    fn take_unlocked(&mut self) -> Option<Unlocked> {
        self.0.take_unlocked()
    }

    fn lock_until(&mut self, unlocked: Unlocked, position: u64) -> BoxFuture<'_, Result<Option<Unlocked>>> {
        self.0.lock_until(unlocked, position)
    }

    fn cursor_columns(&self, name: &str) -> Option<Vec<OutputColumn>> {
        self.0.cursor_columns(name)
    }

    fn execute_cursor<'a>(
        &'a mut self,
        name: &'a str,
        rows_max: Option<u64>,
    ) -> BoxFuture<'a, Result<Option<Outcome>>> {
        self.0.execute_cursor(name, rows_max)
    }

    fn close_cursor(&mut self, name: &str) {
        self.0.close_cursor(name);
    }

    fn deliver_to(&mut self, inbox: Arc<Inbox>) {
        self.0.deliver_to(inbox);
    }

    fn take_notices(&mut self) -> Vec<Notice> {
        self.0.take_notices()
    }

    fn take_parameter_changes(&mut self) -> Vec<(String, String)> {
        self.0.take_parameter_changes()
    }

    fn spool(&self) -> resources::Spool {
        self.0.spool()
    }

    fn shortcuts(&self) -> Shortcuts {
        self.0.shortcuts()
    }

    fn time_context(&self) -> TimeContext {
        self.0.time_context()
    }

    fn statement_timeout(&self) -> Option<Duration> {
        self.0.statement_timeout()
    }

    fn own_settings(&self) -> OwnSettings {
        self.0.own_settings()
    }

    fn replace_own_settings(&mut self, settings: &OwnSettings) -> Result<()> {
        self.0.replace_own_settings(settings)
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        self.0.close()
    }
}

struct CheckedSink(Box<dyn BatchSink>);

impl BatchSink for CheckedSink {
    fn columns(&self) -> &[OutputColumn] {
        self.0.columns()
    }

    fn write(&mut self, batch: RecordBatch) -> BoxFuture<'_, Result<()>> {
        match batch.columns().iter().position(|array| has_nul(array.as_ref())) {
            None => self.0.write(batch),
            Some(at) => {
                let error = nul_character().context(format!("column {}", batch.schema_ref().field(at).name()));
                Box::pin(ready(Err(error)))
            }
        }
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        self.0.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{BinaryArray, ListBuilder, StringArray, StringBuilder};

    #[test]
    fn only_texts_that_a_column_shows_are_searched() {
        let texts = StringArray::from(vec![Some("a"), None, Some("b\0")]);
        assert!(has_nul(&texts));
        assert!(!has_nul(&texts.slice(0, 2)));
        assert!(!has_nul(&texts.slice(3, 0)));
        assert!(!has_nul(&BinaryArray::from_vec(vec![&b"\0"[..]])));

        let mut lists = ListBuilder::new(StringBuilder::new());
        for (item, is_valid) in [("a", true), ("under a NULL\0", false), ("b\0", true)] {
            lists.values().append_value(item);
            lists.append(is_valid);
        }
        let lists = lists.finish();
        assert!(!has_nul(&lists.slice(0, 2)));
        assert!(check_parameters(&[ScalarValue::List(Arc::new(lists.slice(2, 1)))]).is_err());
    }
}
