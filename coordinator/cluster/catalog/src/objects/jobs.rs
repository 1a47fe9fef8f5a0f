//! Jobs: what is done again and again, to hypertables or as users have written it, and when; and what became of their runs.

use super::rules::RuleGroup;
use proto::TableId;
use serde::{Deserialize, Serialize};
use types::{TimeZone, format_interval};

/// TimescaleDB keeps the numbers below for its own jobs.
pub const FIRST_USER_JOB: u32 = 1000;
/// Where TimescaleDB has its own.
const FUNCTIONS: &str = "_timescaledb_functions";

pub const CHUNKS_MAX_OPTION: &str = "maxchunks_to_compress";

/// One about a table runs as its owner and goes with it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Job {
    pub id: u32,
    /// What the user calls it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub table: Option<TableId>,
    pub action: Action,
    /// Further keys in the configuration of a policy about chunks, with their values in JSON.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<(String, String)>,
    pub schedule_interval: Span,
    /// Zero: without limit.
    pub max_runtime: Span,
    /// Negative: without limit.
    pub max_retries: i32,
    pub retry_period: Span,
    /// Not paused.
    pub scheduled: bool,
    /// What has paused it, such as `a restore`. The status reminds of the job until somebody sets `scheduled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_by: Option<String>,
    /// Starts at `initial_start_us` and whole intervals later; else an interval after the last run ended.
    pub fixed_schedule: bool,
    pub initial_start_us: Option<i64>,
    /// Whose clock the days and months of a fixed schedule follow; UTC when none.
    pub time_zone: Option<String>,
    /// As set by hand, for one run; `None` and nothing known of earlier runs: at once.
    pub next_start_us: Option<i64>,
}

impl Job {
    /// A job that is due at once, and has no limit on its run time or its retries.
    pub fn new(id: u32, table: Option<TableId>, action: Action, schedule_interval: Span, retry_period: Span) -> Job {
        Job {
            id,
            table,
            action,
            schedule_interval,
            retry_period,
            name: None,
            options: Vec::new(),
            max_runtime: Span::default(),
            max_retries: -1,
            scheduled: true,
            paused_by: None,
            fixed_schedule: false,
            initial_start_us: None,
            time_zone: None,
            next_start_us: None,
        }
    }

    /// The database and the owner of a job that is about no table.
    pub fn own_place(&self) -> Option<(&String, &String)> {
        match &self.action {
            Action::Call(Call { database, owner, .. })
            | Action::Backup(BackupPolicy { database, owner, .. })
            | Action::Rules(RuleGroup { database, owner, .. })
            | Action::Cron(CronCommand { database, owner, .. }) => Some((database, owner)),
            _ => None,
        }
    }

    /// Whether the restore of a cluster pauses it. A copy must not delete the rows that were asked for, write to the backups of its
    /// original, or page anybody. A user's procedure may do anything.
    pub fn is_unsafe_in_copy(&self) -> bool {
        match self.action {
            Action::Retention(_) | Action::Call(_) | Action::Backup(_) | Action::Rules(_) | Action::Cron(_) => {
                self.scheduled
            }
            Action::Compression(_) | Action::Refresh { .. } | Action::Tiering(_) => false,
        }
    }

    /// Whether TimescaleDB has such jobs: policies of tables, and users' procedures.
    pub fn is_of_timescaledb(&self) -> bool {
        self.table.is_some() || matches!(self.action, Action::Call(_))
    }

    pub fn backup(&self) -> Option<&BackupPolicy> {
        if let Action::Backup(policy) = &self.action { Some(policy) } else { None }
    }

    pub fn cron(&self) -> Option<&CronCommand> {
        if let Action::Cron(command) = &self.action { Some(command) } else { None }
    }

    /// How many chunks one run may take.
    pub fn chunks_max(&self) -> usize {
        let given = self
            .options
            .iter()
            .find(|(key, _)| key == CHUNKS_MAX_OPTION)
            .and_then(|(_, value)| value.trim_matches('"').parse().ok());
        given.filter(|count| *count > 0).unwrap_or(usize::MAX)
    }

    pub fn rules(&self) -> Option<&RuleGroup> {
        if let Action::Rules(group) = &self.action { Some(group) } else { None }
    }

    /// As TimescaleDB writes it, in the order of jsonb: shorter keys first.
    pub fn config(&self, hypertable: u32) -> Option<String> {
        let (key, age) = match &self.action {
            Action::Call(call) => return call.config.clone(),
            // Every role sees every job, but not every group or command.
            Action::Rules(_) | Action::Cron(_) => return None,
            Action::Backup(BackupPolicy { keep, name, encrypted, skip_unavailable: skips, .. }) => {
                return Some(format!(
                    r#"{{"keep": {keep}, "name": "{name}", "encrypted": {encrypted}, "skip_unavailable": {skips}}}"#
                ));
            }
            Action::Refresh { start, end, options } => {
                let [start, end] = [start, end].map(|age| age.map_or_else(|| "null".to_owned(), |age| age.json()));
                let all =
                    vec![("start_offset", start), ("end_offset", end), ("mat_hypertable_id", hypertable.to_string())];
                return Some(jsonb_object(all, options));
            }
            Action::Retention(age @ Age::SinceMade(_)) => ("drop_created_before", age),
            Action::Retention(age) => ("drop_after", age),
            Action::Compression(age @ Age::SinceMade(_)) => ("compress_created_before", age),
            Action::Compression(age) => ("compress_after", age),
            Action::Tiering(age) => ("move_after", age),
        };
        Some(jsonb_object(vec![(key, age.json()), ("hypertable_id", hypertable.to_string())], &self.options))
    }

    pub fn application_name(&self) -> String {
        if let Some(name) = &self.name {
            return format!("{name} [{}]", self.id);
        }
        match self.action {
            Action::Retention(_) => format!("Retention Policy [{}]", self.id),
            Action::Compression(_) => format!("Compression Policy [{}]", self.id),
            Action::Tiering(_) => format!("Tiering Policy [{}]", self.id),
            Action::Refresh { .. } => format!("Refresh Continuous Aggregate Policy [{}]", self.id),
            Action::Backup(_) => format!("Backup Policy [{}]", self.id),
            Action::Rules(_) => format!("Rule Group [{}]", self.id),
            Action::Cron(_) => format!("pg_cron [{}]", self.id),
            Action::Call(_) => format!("User-Defined Action [{}]", self.id),
        }
    }

    /// Its schema and name.
    pub fn procedure(&self) -> (&str, &str) {
        match &self.action {
            Action::Retention(_) => (FUNCTIONS, "policy_retention"),
            Action::Compression(_) => (FUNCTIONS, "policy_compression"),
            Action::Tiering(_) => (FUNCTIONS, "policy_movechunk_to_s3"),
            Action::Refresh { .. } => (FUNCTIONS, "policy_refresh_continuous_aggregate"),
            Action::Call(call) => (&call.schema, &call.name),
            Action::Backup(_) => ("seriatim", "policy_backup"),
            Action::Rules(_) => ("seriatim", "evaluate_rules"),
            Action::Cron(_) => ("cron", "schedule"),
        }
    }

    /// What looks at its configuration.
    pub fn check(&self) -> Option<(&str, String)> {
        let (schema, name) = self.procedure();
        match &self.action {
            Action::Call(call) => call.check.as_ref().map(|(schema, name)| (schema.as_str(), name.clone())),
            Action::Backup(_) | Action::Rules(_) | Action::Cron(_) => None,
            _ => Some((schema, format!("{name}_check"))),
        }
    }
}

fn jsonb_object<'a>(mut members: Vec<(&'a str, String)>, options: &'a [(String, String)]) -> String {
    members.extend(options.iter().map(|(key, value)| (key.as_str(), value.clone())));
    members.sort_by_key(|(key, _)| (key.len(), *key));
    let members = members.iter().map(|(key, value)| format!("\"{key}\": {value}")).collect::<Vec<_>>();
    format!("{{{}}}", members.join(", "))
}

impl Job {
    /// The job, paused with a reminder that names the `cause`.
    pub fn paused(&self, cause: &str) -> Job {
        Job { scheduled: false, paused_by: Some(cause.to_owned()), ..self.clone() }
    }
}

impl crate::CatalogState {
    /// Tells the operator that the job is paused, and how to resume it.
    pub fn pause_note(&self, job: &Job) -> String {
        let (id, purpose) = (job.id, self.job_purpose(job));
        let place = self.job_owner(job).map(|(database, _)| format!(" in database {database}")).unwrap_or_default();
        format!("job {id} ({purpose}) is paused; alter_job({id}, scheduled => true){place} resumes it")
    }

    /// What a job does, in the names of its user: `refresh of hourly`.
    pub fn job_purpose(&self, job: &Job) -> String {
        let table = job.table.and_then(|id| self.table_by_id(id)).map_or("", |table| self.shown_name(table));
        match &job.action {
            Action::Retention(_) => format!("retention of {table}"),
            Action::Compression(_) => format!("compression of {table}"),
            Action::Tiering(_) => format!("tiering of {table}"),
            Action::Refresh { .. } => format!("refresh of {table}"),
            Action::Call(call) => format!("call of {}", call.name),
            Action::Backup(_) => "backup".to_owned(),
            Action::Cron(_) => "command of pg_cron".to_owned(),
            Action::Rules(_) => "evaluation of rules".to_owned(),
        }
    }
}

/// Backs up the whole cluster. The servers know the destination and the key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// The one that lists the job.
    pub database: String,
    pub owner: String,
    /// Of its folder in the destination. It has only letters, digits, `_` and `-`.
    pub name: String,
    /// How many backups are kept at least.
    pub keep: u32,
    pub encrypted: bool,
    pub skip_unavailable: bool,
}

/// SQL that runs on a schedule of `pg_cron`, which takes the place of the job's intervals.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CronCommand {
    /// The one that lists the job.
    pub database: String,
    /// Where it runs, if not there.
    pub other_database: Option<String>,
    pub owner: String,
    pub schedule: String,
    pub sql: String,
}

impl CronCommand {
    pub fn runs_in(&self) -> &String {
        self.other_database.as_ref().unwrap_or(&self.database)
    }
}

/// A procedure or function of a user's, looked for by its name each time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub database: String,
    /// As whom it runs.
    pub owner: String,
    pub schema: String,
    pub name: String,
    /// As `jsonb` writes it.
    pub config: Option<String>,
    /// Schema and name of what looks at a new configuration.
    #[serde(default)]
    pub check: Option<(String, String)>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct JobRun {
    /// Counts the job's runs.
    pub number: u64,
    pub start_us: i64,
    pub finish_us: i64,
    /// SQLSTATE and message.
    pub error: Option<(String, String)>,
}

/// What became of a job's runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct JobRuns {
    /// Of the run under way. All else is about those that ended.
    #[serde(default)]
    pub running_since_us: Option<i64>,
    pub last_start_us: Option<i64>,
    pub last_success_us: Option<i64>,
    /// Whether the last run was one.
    pub last_succeeded: Option<bool>,
    pub last_duration_us: Option<i64>,
    pub successes_count: u64,
    pub failures_count: u64,
    pub failures_in_a_row: u32,
    /// After the last run.
    pub next_start_us: Option<i64>,
    /// The job's own next start that it follows; when the job has another one by now, that counts.
    pub follows_us: Option<i64>,
}

impl JobRuns {
    pub fn count(&self) -> u64 {
        self.successes_count + self.failures_count
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Drops the chunks that are older.
    Retention(Age),
    /// Seals the chunks that are older and marks them as compressed.
    Compression(Age),
    Call(Call),
    Backup(BackupPolicy),
    /// Refreshes the aggregate whose partials the job's table holds, between these ages. `None`: without a bound.
    Refresh {
        start: Option<Age>,
        end: Option<Age>,
        /// Further keys of its configuration, with their values in JSON. They are only shown.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        options: Vec<(String, String)>,
    },
    /// The evaluator runs it, and not the scheduler. Its ticks leave no trace in the catalog.
    Rules(RuleGroup),
    /// Queues the chunks that are older for the tier, and those that have changed there.
    Tiering(Age),
    Cron(CronCommand),
}

impl Action {
    /// Of policies.
    pub fn age(&self) -> Option<Age> {
        match self {
            Action::Retention(age) | Action::Compression(age) | Action::Tiering(age) => Some(*age),
            Action::Call(_) | Action::Backup(_) | Action::Refresh { .. } | Action::Rules(_) | Action::Cron(_) => None,
        }
    }

    /// Whether one table cannot have both policies: they are of one kind, and are not refreshes of separate windows.
    pub fn conflicts_with(&self, other: &Action) -> bool {
        let is_before = |start: &Option<Age>, end: &Option<Age>| {
            start.zip(*end).is_none_or(|(start, end)| start.length() > end.length())
        };
        match (self, other) {
            (Action::Refresh { start, end, .. }, Action::Refresh { start: other_start, end: other_end, .. }) => {
                is_before(start, other_end) && is_before(other_start, end)
            }
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}

/// When a chunk is old.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Age {
    /// Its rows are.
    OfRows(Span),
    /// It was made that long ago, whatever its rows say.
    SinceMade(Span),
    /// Its rows are, by a time column of integers.
    Units(i64),
}

impl Age {
    /// In the units of the time column.
    pub fn length(&self) -> i64 {
        match self {
            Age::OfRows(span) | Age::SinceMade(span) => span.length_us(),
            Age::Units(units) => *units,
        }
    }

    fn json(&self) -> String {
        match self {
            Age::OfRows(span) | Age::SinceMade(span) => {
                format!("\"{}\"", format_interval(span.months, span.days, span.micros))
            }
            Age::Units(units) => units.to_string(),
        }
    }

    /// The time that is so old at `now`.
    pub fn before(&self, now: i64) -> i64 {
        match self {
            Age::OfRows(span) | Age::SinceMade(span) => span.before(now, &TimeZone::UTC),
            Age::Units(units) => now.saturating_sub(*units),
        }
    }
}

/// An interval as PostgreSQL keeps it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

impl Span {
    pub const fn of_micros(micros: i64) -> Span {
        Span { months: 0, days: 0, micros }
    }

    /// Length with months of 30 days, as PostgreSQL compares intervals.
    pub fn length_us(&self) -> i64 {
        const DAY_US: i64 = 86_400_000_000;
        let days = i64::from(self.months) * 30 + i64::from(self.days);
        days.saturating_mul(DAY_US).saturating_add(self.micros)
    }

    /// Saturates.
    pub fn after(&self, us: i64, zone: &TimeZone) -> i64 {
        zone.shift(us, self.months, self.days, self.micros).unwrap_or(i64::MAX)
    }

    /// Saturates.
    pub fn before(&self, us: i64, zone: &TimeZone) -> i64 {
        let (months, days) = (self.months.saturating_neg(), self.days.saturating_neg());
        zone.shift(us, months, days, self.micros.saturating_neg()).unwrap_or(i64::MIN)
    }
}
