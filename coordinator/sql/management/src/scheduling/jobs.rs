//! `add_job`, `alter_job`, `pause_job`, `delete_job`, `run_job`, and what an `UPDATE` of `bgw_job` does to each of its rows.

use super::policies::{self, add_job, new_job, time_zone};
use super::{backups, rules};
use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use crate::value::{instant, interval, span};
use catalog::{Action, Age, CHUNKS_MAX_OPTION, Call, CatalogChange, Gate, Job, Span};
use continuous::Commits;
use ddl::errors::{invalid_value, no_privilege, undefined_object};
use ddl::{Upkeep, check_interval};
use definitions::TableDef;
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use service::Notice;
use std::sync::Arc;
use types::PgType;

const MINUTE_US: i64 = 60_000_000;
const CAUSE_BYTES_MAX: usize = 63;

/// A job of this database.
struct Found {
    job: Arc<Job>,
    /// That of a policy.
    table: Option<Arc<TableDef>>,
    owner: String,
}

/// `None` when there is no such job in this database.
fn find(host: &mut Host<'_>, id: i64) -> Option<Found> {
    let catalog = host.catalog();
    let job = catalog.job(u32::try_from(id).ok()?)?.clone();
    let table = job.table.and_then(|table| catalog.table_by_id(table)).cloned();
    let (database, owner) = catalog.job_owner(&job)?;
    let (is_here, owner) = (database == host.session.database(), owner.clone());
    is_here.then_some(Found { job, table, owner })
}

fn not_found(id: i64) -> Error {
    undefined_object(format!("job {id} not found"))
}

/// Whether the number is that of a job which TimescaleDB brings. Migrations tune or pause those, and are told that there is no need.
fn skips_built_in(host: &mut Host<'_>, id: i64) -> bool {
    let detail = match id {
        1 => "Seriatim sends no telemetry.",
        2 | 3 => "Only the latest runs of each job are kept, so their history needs no retention.",
        _ => return false,
    };
    host.notice(Notice::notice(format!("TimescaleDB's own job {id} does not exist here, skipping")).detail(detail));
    true
}

/// The job, which the session's role may do this to.
fn owned(host: &mut Host<'_>, id: i64, verb: &str) -> Result<Found> {
    let found = find(host, id).ok_or_else(|| not_found(id))?;
    host.session.check_writable("this function")?;
    if found.job.backup().is_some() {
        host.check_superuser(&format!("{verb} a backup policy"))?;
    }
    if wait(host.session.check_owner_of("job", "", &found.owner)).is_err() {
        let (user, owner) = (host.session.current_user(), &found.owner);
        let detail = format!("Job {id} is owned by role \"{owner}\" but user \"{user}\" does not belong to that role.");
        let message = format!("insufficient permissions to {verb} job {id}");
        return Err(no_privilege(message).detail(detail));
    }
    Ok(found)
}

pub fn add(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.session.check_writable("this function")?;
    let oid = args.oid("proc").ok_or_else(|| invalid_value("function or procedure cannot be NULL"))?;
    let interval = span(args.argument("schedule_interval"))?;
    let interval = interval.ok_or_else(|| invalid_value("schedule interval cannot be NULL"))?;
    check_interval(interval)?;

    let config = args.text("config").map(str::to_owned);
    config.as_deref().map(object).transpose()?;
    let (schema, name) = procedure(host, oid, &[PgType::Int4, PgType::Jsonb])?;
    let (context, now_us) = (host.session.times()?, host.session.caller().now_us);
    let fixed_schedule = args.bool("fixed_schedule", true);
    let initial_start_us = instant(args.argument("initial_start"), &context)?.or(fixed_schedule.then_some(now_us));
    let (database, owner) = (host.session.database().to_owned(), host.session.current_user().to_owned());
    let job = new_job(host, None, Action::Call(Call { database, owner, schema, name, config, check: None }), interval);
    let job = Job {
        name: job_name(args).map(str::to_owned),
        action: checked(host, args, job.action)?,
        retry_period: Span::of_micros(5 * MINUTE_US),
        scheduled: args.bool("scheduled", true),
        fixed_schedule,
        initial_start_us,
        time_zone: time_zone(args)?,
        next_start_us: initial_start_us,
        ..job
    };
    add_job(host, job)
}

/// The schema and name of what a `regproc` argument names.
///
/// # Errors
/// `42883` when there is none, or it does not take these types.
fn procedure(host: &mut Host<'_>, oid: u32, types: &[PgType]) -> Result<(String, String)> {
    host.routine(oid, types).map(|def| (def.schema.clone(), def.name.clone())).ok_or_else(|| {
        let given = host.catalog().function(oid).map_or_else(|| oid.to_string(), |def| def.name.clone());
        let types = types.iter().map(PgType::to_string).collect::<Vec<_>>().join(", ");
        let hint =
            "A job's procedure takes the job's number and its configuration; its check function, the configuration.";
        Error::new(SqlState::UNDEFINED_FUNCTION, format!("function or procedure {given}({types}) does not exist"))
            .hint(hint)
    })
}

/// With the check function that the arguments name, once that has accepted a new configuration.
fn checked(host: &mut Host<'_>, args: &Arguments, mut action: Action) -> Result<Action> {
    let named = args.oid("check_config");
    let Action::Call(call) = &mut action else {
        return named.map_or(Ok(action), |_| {
            Err(Error::unsupported("a check function of one's own for a policy")
                .hint("Leave check_config out, or schedule a procedure of your own with add_job."))
        });
    };
    if let Some(oid) = named {
        call.check = Some(procedure(host, oid, &[PgType::Jsonb])?);
    }
    if let Some(check) =
        call.check.as_ref().filter(|_| named.is_some() || args.text("config").is_some() || args.takes("config_merge"))
    {
        let (owner, check, config) = (call.owner.clone(), check.clone(), call.config.clone());
        let checking = host.session.keep_up(Upkeep::CheckConfig { owner, check, config }, Commits::Never);
        wait(checking)?;
    }
    Ok(action)
}

pub fn delete(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    if let Some(id) = args.int("job_id")?.filter(|id| !skips_built_in(host, *id)) {
        let Found { job, .. } = owned(host, id, "delete")?;
        host.change(CatalogChange::DropJob(job.id))?;
    }
    Ok(vec![void()])
}

/// Unlike `alter_job`, it makes `seriatim status` remind of the job.
pub fn pause(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let Found { job, .. } = owned(host, job_id(args)?, "alter")?;
    let cause = args.text("paused_by").filter(|cause| (1..=CAUSE_BYTES_MAX).contains(&cause.len()));
    let cause = cause.ok_or_else(|| invalid_value(format!("paused_by must have 1 to {CAUSE_BYTES_MAX} bytes")))?;
    let paused = job.paused(cause);
    host.change(CatalogChange::AlterJob(paused))?;
    Ok(vec![void()])
}

/// Inside the caller's transaction, and without a trace in the job's statistics; as in TimescaleDB. It runs as its owner.
pub fn run(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let id = job_id(args)?;
    if !skips_built_in(host, id) {
        let Found { job, .. } = owned(host, id, "run")?;
        host.afterwards.upkeep.push(Upkeep::Job(job));
    }
    Ok(vec![void()])
}

fn job_name(args: &Arguments) -> Option<&str> {
    args.takes("job_name").then(|| args.text("job_name"))?
}

fn job_id(args: &Arguments) -> Result<i64> {
    let missing = || invalid_value("job ID cannot be NULL");
    args.int("job_id")?.ok_or_else(missing)
}

/// The columns that `alter_job` returns.
const SETTINGS_COUNT: usize = 12;

pub fn alter(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let if_exists = args.bool("if_exists", false);
    let id = if if_exists { args.int("job_id")?.unwrap_or_default() } else { job_id(args)? };
    if skips_built_in(host, id) {
        return Ok(vec![vec![Value::Null; SETTINGS_COUNT]]);
    } else if if_exists && find(host, id).is_none() {
        host.notice(Notice::notice(format!("job {id} not found, skipping")));
        return Ok(vec![vec![Value::Null; SETTINGS_COUNT]]);
    }
    let Found { job, table, .. } = owned(host, id, "alter")?;
    let hypertable = table.as_ref().and_then(|table| Some(table.hypertable.as_ref()?.id)).unwrap_or(0);
    let new = altered(host, args, &job, table.as_deref())?;
    let job = if job.rules().is_some() { rules::altered(&job, new, host.session.caller().now_us)? } else { new };
    host.change(CatalogChange::AlterJob(job.clone()))?;
    let history = jobs::History::of(&host.catalog(), job.id).unwrap_or_default();
    let at = |us: Option<i64>| us.map_or(Value::Null, Value::Timestamp);
    Ok(vec![vec![
        Value::Int(job.id.into()),
        interval(job.schedule_interval),
        interval(job.max_runtime),
        Value::Int(job.max_retries.into()),
        interval(job.retry_period),
        Value::Bool(job.scheduled),
        Value::opt_text(job.config(hypertable)),
        at(history.next_start_us(&job)),
        Value::opt_text(job.check().map(|(schema, name)| format!("{schema}.{name}"))),
        Value::Bool(job.fixed_schedule),
        at(job.initial_start_us),
        Value::opt_text(job.time_zone),
    ]])
}

/// Changes one row of `bgw_job`. `assigned` names the columns of the `SET`, by which a NULL is told from an argument that is left out.
pub fn update(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("update bgw_job")?;
    let Found { job: former, table, owner } = owned(host, job_id(args)?, "alter")?;
    if !former.is_of_timescaledb() {
        return Err(not_found(former.id.into()));
    }
    let mut job = altered(host, args, &former, table.as_deref())?;
    let assigned = args.text("assigned").unwrap_or_default().split(' ');
    for column in assigned.filter(|column| args.takes(column) && args.value(column).is_null()) {
        match (column, &mut job.action) {
            ("initial_start", _) => job.initial_start_us = None,
            ("timezone", _) => job.time_zone = None,
            ("config", Action::Call(call)) => call.config = None,
            _ => {
                let text =
                    format!("null value in column \"{column}\" of relation \"bgw_job\" violates not-null constraint");
                return Err(Error::new(SqlState::NOT_NULL_VIOLATION, text));
            }
        }
    }
    if let Some(oid) = args.oid("owner") {
        let name = host.catalog().role_by_oid(oid).map(|role| role.name.clone());
        let name = name.ok_or_else(|| undefined_object(format!("role with OID {oid} does not exist")))?;
        match &mut job.action {
            Action::Call(call) => call.owner = name,
            _ if name == owner => {}
            _ => {
                return Err(Error::unsupported(format!(
                    "another owner for policy {} than that of its table",
                    former.id
                ))
                .hint("A policy belongs to the owner of its table or aggregate. Change that with ALTER … OWNER TO."));
            }
        }
    }
    if job != *former {
        host.change(CatalogChange::AlterJob(job))?;
    }
    Ok(vec![void()])
}

/// The job with what the arguments say; what they leave out stays.
fn altered(host: &mut Host<'_>, args: &Arguments, job: &Job, table: Option<&TableDef>) -> Result<Job> {
    let context = host.session.times()?;
    let mut job = job.clone();

    if let Some(interval) = span(args.argument("schedule_interval"))? {
        job.cron().map_or_else(|| check_interval(interval), |_| Err(cron_has_no("schedule_interval")))?;
        job.schedule_interval = interval;
    }
    job.max_runtime = span(args.argument("max_runtime"))?.unwrap_or(job.max_runtime);
    if let Some(retries) = args.int("max_retries")? {
        let invalid = |_| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range");
        job.max_retries = i32::try_from(retries).map_err(invalid)?;
    }
    job.retry_period = span(args.argument("retry_period"))?.unwrap_or(job.retry_period);
    job.scheduled = args.bool("scheduled", job.scheduled);
    job.paused_by = job.paused_by.filter(|_| args.value("scheduled").is_null());
    if let Some(config) = new_config(args, &job, table)? {
        job.action = configured(&job, &config, table)?;
        let options =
            object(&config)?.into_iter().filter(|(key, _)| chunk_options(&job.action).contains(&key.as_str()));
        job.options = options.map(|(key, value)| (key, value.to_string())).collect();
        table.map_or(Ok(()), |table| policies::check_window(host, table, &job))?;
    }
    job.action = checked(host, args, job.action)?;
    table.zip(job.action.age()).map_or(Ok(()), |(table, age)| policies::check_age(host, table, age))?;
    job.initial_start_us = instant(args.argument("initial_start"), &context)?.or(job.initial_start_us);
    job.fixed_schedule = args.bool("fixed_schedule", job.fixed_schedule);
    job.name = job_name(args).map(str::to_owned).or(job.name);
    job.time_zone = time_zone(args)?.or(job.time_zone);
    job.next_start_us = instant(args.argument("next_start"), &context)?.or(job.next_start_us);
    Ok(job)
}

/// `config`, or the job's own with the members of `config_merge`.
fn new_config(args: &Arguments, job: &Job, table: Option<&TableDef>) -> Result<Option<String>> {
    match (args.text("config"), args.takes("config_merge").then(|| args.text("config_merge")).flatten()) {
        (Some(_), Some(_)) => Err(invalid_value("cannot specify both config and config_merge")),
        (config, None) => Ok(config.map(str::to_owned)),
        (None, Some(members)) => {
            let own = job.config(table.and_then(|table| Some(table.hypertable.as_ref()?.id)).unwrap_or(0));
            types::jsonb_concat(own.as_deref().unwrap_or("{}"), members).map(Some)
        }
    }
}

/// The keys of [`Job::options`]. Only the limit on chunks has an effect.
fn chunk_options(action: &Action) -> &'static [&'static str] {
    match action {
        Action::Compression(_) => &[CHUNKS_MAX_OPTION, "verbose_log", "recompress", "recompress_unordered", "reindex"],
        Action::Retention(_) => &["verbose_log"],
        _ => &[],
    }
}

/// The action with the age that a configuration names. The hypertable stays.
fn configured(job: &Job, text: &str, table: Option<&TableDef>) -> Result<Action> {
    let config = object(text)?;
    let keys @ [first, second, id] = match &job.action {
        Action::Retention(_) => ["drop_after", "drop_created_before", "hypertable_id"],
        Action::Compression(_) => ["compress_after", "compress_created_before", "hypertable_id"],
        Action::Tiering(_) => ["move_after", "move_after", "hypertable_id"],
        Action::Refresh { .. } => ["start_offset", "end_offset", "mat_hypertable_id"],
        Action::Backup(policy) => return backups::configured(policy, &config).map(Action::Backup),
        Action::Rules(_) => return Err(rules::unalterable()),
        Action::Cron(_) => return Err(cron_has_no("config")),
        Action::Call(call) => return Ok(Action::Call(Call { config: Some(text.to_owned()), ..call.clone() })),
    };
    let is_option = |key: &str| matches!(job.action, Action::Refresh { .. }) && policies::is_refresh_option(key);
    if let Some(other) = config.keys().find(|key| {
        !keys.contains(&key.as_str()) && !is_option(key) && !chunk_options(&job.action).contains(&key.as_str())
    }) {
        return Err(Error::unsupported(format!("\"{other}\" in the config of a job"))
            .hint("Remove that key. For further settings, schedule a procedure of your own with add_job."));
    }
    if config
        .get(id)
        .is_some_and(|id| id.as_u64() != table.and_then(|table| Some(table.hypertable.as_ref()?.id.into())))
    {
        return Err(Error::unsupported("moving a job to another hypertable")
            .hint("Remove the policy, and add one to the other hypertable."));
    }
    let counts_units = table.and_then(TableDef::time_column).is_some_and(|(_, time)| time.ty.arrow().is_integer());
    let age = |key: &str| {
        let Some(value) = config.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
        let span = value.as_str().map(types::parse_interval).transpose()?.map(|(months, days, micros)| Span {
            months,
            days,
            micros,
        });
        let age = match key.ends_with("created_before") {
            true => span.map(Age::SinceMade),
            false if counts_units => value.as_i64().map(Age::Units),
            false => span.map(Age::OfRows),
        };
        age.map(Some).ok_or_else(|| invalid_value(format!("invalid value for \"{key}\" in config for job")))
    };
    let (start, end) = (age(first)?, age(second)?);
    let one = || end.or(start).ok_or_else(|| invalid_value(format!("could not find \"{first}\" in config for job")));
    Ok(match job.action {
        Action::Refresh { .. } => {
            let options = config.iter().filter(|(key, _)| is_option(key));
            Action::Refresh {
                start,
                end,
                options: options.map(|(key, value)| (key.clone(), value.to_string())).collect(),
            }
        }
        Action::Retention(_) => Action::Retention(one()?),
        Action::Tiering(_) => Action::Tiering(one()?),
        Action::Compression(_) => Action::Compression(one()?),
        Action::Call(_) | Action::Backup(_) | Action::Rules(_) | Action::Cron(_) => unreachable!("it has no ages"),
    })
}

fn cron_has_no(setting: &str) -> Error {
    invalid_value(format!("a job of pg_cron has no {setting}")).hint("Use cron.alter_job.")
}

fn object(config: &str) -> Result<serde_json::Map<String, serde_json::Value>> {
    let invalid = |_| invalid_value("config must be a JSON object");
    serde_json::from_str(config).map_err(invalid)
}

/// Migrations call this before they change what a job uses.
pub fn stop_workers(host: &mut Host<'_>, _: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("stop background workers")?;
    host.session.cluster().catalog().require(Gate::StoppedWorkers, "stopping background workers")?;
    set_stopped(host, true)
}

pub fn start_workers(host: &mut Host<'_>, _: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("start background workers")?;
    set_stopped(host, false)
}

/// As in TimescaleDB, this does not wait for the commit, because a migration stops and starts the jobs in one transaction.
fn set_stopped(host: &mut Host<'_>, is_stopped: bool) -> Result<Vec<Row>> {
    host.session.check_writable("stopping or starting background workers")?;
    let (cluster, database) = (Arc::clone(host.session.cluster()), host.session.database().to_owned());
    wait(cluster.change(vec![CatalogChange::stopping_jobs(database, is_stopped)]))?;
    Ok(vec![vec![Value::Bool(true)]])
}
