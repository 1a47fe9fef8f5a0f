//! Sessions that the server opens for itself, to evaluate rules. They ask PromQL as the query API does, and write samples as remote
//! write does, but within a transaction of the caller's.

use super::samples::{COLUMNS, HISTOGRAM_COLUMN};
use super::series_texts::SeriesTexts;
use super::{STALE_BITS, source, table};
use crate::http::client::Client;
use crate::http::memory::{Account, Memory};
use crate::http::points::{self, SCHEMA, WriteContext, WriteState};
use crate::http::request::Request;
use crate::http::series_limit::{self, Rights};
use crate::worker::Worker;
use arrow::array::{
    Array, ArrayRef, BinaryArray, BooleanArray, Float64Array, StringArray, StringBuilder, TimestampMicrosecondArray,
};
use arrow::compute::filter;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::scalar::ScalarValue;
use promql::{Answer, InstantSample, LOOKBACK_MS, Matcher, NAME, When};
use proto::budget::{READS, WRITES};
use proto::metrics::METRICS;
use proto::{Clock, Error, Result, SqlState, boxed};
use service::cancel::canceled;
use service::{Author, Cancels, KnownPoints, OutputColumn, Points, SqlSession, Startup};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use types::{ColumnText, PgType};

/// As in Prometheus. The role's `statement_timeout` may be shorter.
const QUERY_TIME_MAX: Duration = Duration::from_secs(120);
/// A write may wait for a lock or for space on a disk, and alerts must not wait with it.
const WRITE_TIME_MAX: Duration = Duration::from_secs(20);
/// Labels and histograms are kept twice, and a row is copied once on its way to the nodes.
const COPIES: usize = 4;

/// What they share with the server's other sessions.
pub struct OwnSessions {
    pub cancels: Arc<Cancels>,
    pub clock: Arc<dyn Clock>,
    pub writes: Arc<WriteState>,
}

/// After an error, its open transaction is a failed one. Dropping it rolls back.
pub struct OwnSession {
    client: Client,
    shared: Arc<OwnSessions>,
    role: String,
    database: String,
}

/// A row as the texts of its values.
pub type TextRow = Vec<Option<String>>;

/// Samples whose table exists.
pub struct AdmittedSamples {
    points: Points,
    /// Why some were left out.
    pub refusal: Option<String>,
    _memory: Memory,
}

impl OwnSessions {
    /// # Errors
    /// Those of `connect`.
    pub fn open(
        self: &Arc<Self>,
        (role, database): (&str, &str),
        options: &[(&str, &str)],
        connect: impl FnOnce(Startup) -> Result<Box<dyn SqlSession>>,
    ) -> Result<OwnSession> {
        let (role, database, terminated) = (role.to_owned(), database.to_owned(), CancellationToken::new());
        let registration = self.cancels.register(4, terminated.clone());
        let sql_session = connect(Startup {
            user: role.clone(),
            database: database.clone(),
            options: options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            origin: Default::default(),
            pid: registration.pid,
        })?;
        let worker = Worker::new(sql_session, registration, terminated, Vec::new());
        let client = Client {
            worker,
            gone: CancellationToken::new(),
            memory: Memory::new(Account::new(&READS)),
            schema: SCHEMA.into(),
        };
        Ok(OwnSession { client, shared: Arc::clone(self), role, database })
    }
}

impl OwnSession {
    /// Runs statements of our own that have no parameters, and whose rows are of no interest.
    ///
    /// # Errors
    /// Here and below: those of the statement, and `57014` if it takes too long.
    #[boxed]
    pub async fn run(&mut self, sql: &str) -> Result<()> {
        let done = timeout(WRITE_TIME_MAX, self.client.run(sql, Vec::new())).await;
        self.end(done).await
    }

    /// Runs a statement of our own, each of whose parameters is a `text[]`.
    #[boxed]
    pub async fn run_with(&mut self, sql: &str, arrays: Vec<TextRow>) -> Result<Vec<TextRow>> {
        let list = |texts: TextRow| {
            SingleRowListArrayBuilder::new(Arc::new(StringArray::from(texts)) as ArrayRef).build_list_scalar()
        };
        let parameters = arrays.into_iter().map(list).collect();
        let done = timeout(WRITE_TIME_MAX, self.texts(sql, &[], parameters, usize::MAX)).await;
        Ok(self.end(done).await?.1)
    }

    /// The names of the columns and up to `rows_max` rows of a user's query, whose `$1` is a `timestamptz`.
    #[boxed]
    pub async fn query(&mut self, sql: &str, time_ms: i64, rows_max: usize) -> Result<(Vec<String>, Vec<TextRow>)> {
        let time = ScalarValue::from(time_ms.saturating_mul(1000)).cast_to(&PgType::Timestamptz.arrow());
        let (types, parameters) = ([PgType::Timestamptz.oid()], vec![time.map_err(functions::error::to_error)?]);
        self.client.worker.sql_session().set_author(Author::User);
        let done = timeout(QUERY_TIME_MAX, self.texts(sql, &types, parameters, rows_max)).await;
        self.client.worker.sql_session().set_author(Author::Product);
        self.end(done).await
    }

    /// An instant query of PromQL.
    #[boxed]
    pub async fn evaluate(&mut self, text: &str, time_ms: i64) -> Result<Answer> {
        drop(self.client.memory.take());
        let work = source::evaluate(&mut self.client, text, When::Instant(time_ms), LOOKBACK_MS);
        let done = timeout(QUERY_TIME_MAX, work).await;
        self.end(done).await
    }

    /// Whether a series that matches has a sample within these times.
    #[boxed]
    pub async fn has_series(&mut self, matchers: &[Matcher], times_ms: RangeInclusive<i64>) -> Result<bool> {
        let selectors = [matchers.to_vec()];
        let done = timeout(QUERY_TIME_MAX, source::label_values(&mut self.client, NAME, &selectors, times_ms)).await;
        Ok(!self.end(done).await?.is_empty())
    }

    /// Defines the table of samples, and leaves out the series that exceed the role's limit. That takes transactions of its own, so
    /// the samples are meant for another session of the role. No two may have the same labels.
    #[boxed]
    pub async fn admit(&mut self, samples: &[InstantSample], time_ms: i64) -> Result<AdmittedSamples> {
        let done = timeout(WRITE_TIME_MAX, self.admitted(samples, time_ms.saturating_mul(1000))).await;
        self.end(done).await
    }

    /// Adds the samples to the open transaction.
    #[boxed]
    pub async fn write(&mut self, samples: &AdmittedSamples) -> Result<()> {
        let (mut watch, sql_session) = (self.client.worker.watch(&self.client.gone), self.client.worker.sql_session());
        let work =
            sql_session.points()?.write_points(SCHEMA, std::slice::from_ref(&samples.points), KnownPoints::Unlikely);
        let done = timeout(WRITE_TIME_MAX, watch.guard(work)).await;
        self.end(done).await.map(drop)
    }

    async fn end<T>(&mut self, done: Result<Result<T>, Elapsed>) -> Result<T> {
        self.client.end(done.unwrap_or_else(|_| Err(canceled("statement timeout")))).await
    }

    async fn texts(
        &mut self,
        sql: &str,
        types: &[u32],
        parameters: Vec<ScalarValue>,
        rows_max: usize,
    ) -> Result<(Vec<String>, Vec<TextRow>)> {
        let (mut rows, mut memory) = (Vec::new(), Memory::new(Account::new(&READS)));
        let columns = self
            .client
            .query_typed(sql, types, parameters, &mut |batch, columns, context| {
                let texts = batch.columns().iter().zip(columns);
                let texts = texts.map(|(array, column)| ColumnText::new(array, &column.ty, &context.formatter()));
                let texts = texts.collect::<Result<Vec<_>>>()?;
                for at in 0..batch.num_rows().min(rows_max - rows.len()) {
                    let text = |column: &ColumnText| {
                        let mut text = Vec::new();
                        column.write(at, &mut text);
                        String::from_utf8_lossy(&text).into_owned()
                    };
                    let row =
                        texts.iter().map(|column| (!column.is_null(at)).then(|| text(column))).collect::<TextRow>();
                    memory.grow(size_of_val(&row[..]) + row.iter().flatten().map(String::len).sum::<usize>())?;
                    rows.push(row);
                }
                Ok(rows.len() < rows_max)
            })
            .await?;
        Ok((columns.iter().map(|column| column.name.clone()).collect(), rows))
    }

    async fn admitted(&mut self, samples: &[InstantSample], time_us: i64) -> Result<AdmittedSamples> {
        let mut memory = Memory::new(Account::new(&WRITES));
        memory.grow(samples.iter().map(|sample| COPIES * sample.labels.encoded().len()).sum())?;
        let histograms = histogram_column(samples, &mut memory)?;
        let [metrics, labels, series] = series_texts(samples)?;
        let name = table::defined(&mut self.client).await?;
        if histograms.is_some() {
            table::admit_histograms(&mut self.client, name).await?;
        }

        let request = Request(axum::http::Request::new(()).into_parts().0);
        let (state, clock) = (&*self.shared.writes, &*self.shared.clock);
        let context = WriteContext { request: &request, role: &self.role, database: &self.database, state, clock };
        let keys = || series.iter().flatten().map(|series| (series, time_us)).collect::<Vec<_>>();
        let refusal = series_limit::admit(&mut self.client, &context, name, Rights::Unchecked, keys).await?;
        let limited = refusal.map(|refusal| {
            let kept = BooleanArray::from_unary(&series, |series| !refusal.series.contains(series));
            (kept, format!("{}; one of those left out is {}", refusal.reason, refusal.example))
        });

        let values = samples
            .iter()
            .map(|sample| (sample.histogram.is_none() && sample.value.to_bits() != STALE_BITS).then_some(sample.value));
        let times = TimestampMicrosecondArray::from_value(time_us, series.len());
        let mut arrays: Vec<ArrayRef> = vec![
            Arc::new(times.with_data_type(PgType::Timestamptz.arrow())),
            Arc::new(metrics),
            Arc::new(labels),
            Arc::new(values.collect::<Float64Array>()),
            Arc::new(series),
        ];
        arrays.extend(histograms);
        if let Some((kept, _)) = &limited {
            METRICS.points_over_limit.add(kept.false_count() as u64);
            for array in &mut arrays {
                *array = filter(array.as_ref(), kept).map_err(|error| Error::internal(error.to_string()))?;
            }
        }
        let columns = COLUMNS.into_iter().chain([HISTOGRAM_COLUMN]).map(|(name, ty)| OutputColumn::computed(name, ty));
        let columns = columns.zip(arrays).collect();
        let points = Points { normalized: Some(samples::LABELS), ..points::with_key(name, columns) };
        Ok(AdmittedSamples { points, refusal: limited.map(|(_, reason)| reason), _memory: memory })
    }
}

/// The columns `metric`, `labels` and `_series`.
fn series_texts(samples: &[InstantSample]) -> Result<[StringArray; 3]> {
    let (mut columns, mut buffer) = ([(); 3].map(|()| StringBuilder::new()), String::new());
    for InstantSample { labels, .. } in samples {
        let Some(texts) = SeriesTexts::print(&mut labels.iter().collect::<Vec<_>>(), &mut buffer) else {
            let text = format!("the series {labels} has no name, or has a NUL character");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
        };
        columns[0].append_value(texts.metric);
        columns[1].append_value(texts.labels);
        columns[2].append_value([texts.metric, texts.key].concat());
    }
    Ok(columns.map(|mut column| column.finish()))
}

/// `None` if no sample is a histogram.
///
/// # Errors
/// `22023` for one that remote write would refuse, such as a difference with negative counts.
fn histogram_column(samples: &[InstantSample], memory: &mut Memory) -> Result<Option<ArrayRef>> {
    if samples.iter().all(|sample| sample.histogram.is_none()) {
        return Ok(None);
    }
    let mut all = Vec::with_capacity(samples.len());
    for sample in samples {
        let bytes = sample
            .histogram
            .as_ref()
            .map(|histogram| histogram.validate().map(|()| histogram.to_bytes()))
            .transpose()?;
        memory.grow(COPIES * bytes.as_ref().map_or(0, Vec::len))?;
        all.push(bytes);
    }
    Ok(Some(Arc::new(all.into_iter().collect::<BinaryArray>())))
}
