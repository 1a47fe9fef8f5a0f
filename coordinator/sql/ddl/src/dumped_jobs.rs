//! Adds the jobs of a dump (`pgcatalog::dump`). Anybody can write a label, so a job is checked as if a function had been asked for it.

use crate::Context;
use crate::errors::{duplicate_object, invalid_value, no_privilege, not_allowed, wrong_object};
use catalog::{Action, Call, CatalogChange, CatalogState, CronCommand, Job, Relation, Right, Span, Tag};
use pgcatalog::{JobsLabel, dump};
use proto::{Error, Result, SqlState};
use service::Notice;
use types::TimeZone;

/// The catalog holds all of a job. This leaves room for the longest command of `pg_cron`.
const JOB_BYTES_MAX: usize = 8 << 20;

/// # Errors
/// `22023` for an interval that is not positive, `0A000` for months and days together.
pub fn check_interval(interval: Span) -> Result<()> {
    if interval.length_us() <= 0 {
        return Err(invalid_value("schedule interval must be positive"));
    }
    if interval.months != 0 && (interval.days != 0 || interval.micros != 0) {
        return Err(not_allowed("month intervals cannot have day or time component")
            .hint("Use either whole months, or days and smaller units."));
    }
    Ok(())
}

/// Gives a hypertable or a continuous aggregate its policies.
pub(crate) async fn load_policies(session: &mut dyn Context, found: Relation<'_>, label: JobsLabel) -> Result<()> {
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    let catalog = session.catalog().await;
    let partials = catalog.aggregates().get(&found.id()).map(|aggregate| aggregate.partials);
    let table = partials.unwrap_or(found.id());
    if catalog.table_by_id(table).is_none_or(|table| table.hypertable.is_none()) {
        return Err(wrong_object(format!("\"{}\" is not a hypertable or a continuous aggregate", found.name())));
    }
    if let Some(function) = label.integer_now {
        session.change(CatalogChange::SetIntegerNow { table, function }).await?;
    }
    for job in label.jobs {
        if job.own_place().is_some() || (matches!(job.action, Action::Refresh { .. }) && partials.is_none()) {
            return Err(malformed());
        }
        let now = session.catalog().await;
        if now.jobs_with(Tag::Uses(table.0)).any(|other| other.action.conflicts_with(&job.action)) {
            return Err(duplicate_object(format!("\"{}\" already has such a policy", found.name())));
        }
        let lacks_tier = matches!(job.action, Action::Tiering(_)) && session.cluster().tier().await.is_err();
        add(session, Job { table: Some(table), ..job }, lacks_tier).await?;
    }
    Ok(())
}

/// Adds the jobs that call procedures of this schema, or those of `pg_cron`.
pub(crate) async fn load_others(session: &mut dyn Context, schema: &str, label: JobsLabel) -> Result<()> {
    let (catalog, own_database) = (session.catalog().await, session.database().to_owned());
    let user = session.current_user().to_owned();
    // `pg_dump --clean` drops neither the schema `public` nor the jobs of a procedure.
    let known = catalog.jobs_with(Tag::Database(&own_database)).map(|job| without_state(job)).collect::<Vec<_>>();
    for mut job in label.jobs {
        if dump::schema_of(&job) != Some(schema) {
            return Err(malformed());
        }
        check_may_schedule(&catalog, (&user, &own_database), schema, &job)?;
        if let Action::Call(Call { database, owner, .. }) | Action::Cron(CronCommand { database, owner, .. }) =
            &mut job.action
        {
            database.clone_from(&own_database);
            // The option --no-owner does not reach into a label.
            if session.check_member_of(owner).await.is_err() {
                let text =
                    format!("a job of role \"{owner}\" now belongs to role \"{user}\", and runs with its rights");
                session.notice(Notice::warning(SqlState::WARNING, text));
                owner.clone_from(&user);
            }
        }
        if !known.contains(&without_state(&job)) {
            add(session, Job { table: None, ..job }, false).await?;
        }
    }
    Ok(())
}

fn without_state(job: &Job) -> Job {
    Job { scheduled: false, paused_by: None, next_start_us: None, ..dump::portable(job) }
}

/// A dump creates the schema `cron` and its jobs before the extension, which only a superuser may create.
fn check_may_schedule(catalog: &CatalogState, (user, database): (&str, &str), schema: &str, job: &Job) -> Result<()> {
    let may = match job.cron() {
        None => catalog.may_in_schema(user, database, schema, Right::Create),
        Some(command) => {
            command.other_database.is_none()
                && catalog.has_extension(database, "pg_cron")
                && catalog.may_in_schema(user, database, schema, Right::Usage)
        }
    };
    match may || catalog.is_superuser(user) {
        true => Ok(()),
        false => Err(no_privilege(format!("permission denied for schema {schema}"))),
    }
}

/// As after a restore, a job that may delete is paused. So is one that `cannot_run` here.
async fn add(session: &mut dyn Context, mut job: Job, cannot_run: bool) -> Result<()> {
    let zone = job.time_zone.as_deref().map_or(Ok(TimeZone::UTC), TimeZone::parse)?;
    match job.cron().map(|command| jobs::next_cron_start(&command.schedule, session.caller().now_us, None, &zone)) {
        Some(next_start_us) => job.next_start_us = Some(next_start_us?),
        None => check_interval(job.schedule_interval)?,
    }
    if let Some(config) = job.config(0) {
        types::normalize_jsonb(&config)?;
    }
    if !serde_json::to_string(&job).is_ok_and(|text| text.len() <= JOB_BYTES_MAX) {
        return Err(malformed());
    }
    job.id = session.cluster().new_job_id();
    if job.is_unsafe_in_copy() || (job.scheduled && cannot_run) {
        let catalog = session.catalog().await;
        job = job.paused("a restore");
        session.notice(Notice::warning(SqlState::WARNING, catalog.pause_note(&job)));
    }
    session.change(CatalogChange::AddJob(job)).await
}

fn malformed() -> Error {
    invalid_value("malformed label of jobs")
}
