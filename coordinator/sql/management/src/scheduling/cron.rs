//! The functions of `pg_cron`, which make and change ordinary jobs.

use super::policies::{add_job, new_job};
use crate::arguments::{Arguments, void};
use crate::host::Host;
use catalog::{Action, CatalogChange, CronCommand, Job, Right, Span, Tag};
use ddl::errors::{invalid_value, no_privilege, no_schema, undefined_object};
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use types::TimeZone;

/// For a command and its name together. The catalog holds them.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// A job of the same name and owner is replaced.
pub fn schedule(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let all = jobs(host)?;
    if let Some(name) = ["job_name", "schedule", "command"].iter().find(|it| args.takes(it) && args.text(it).is_none())
    {
        return Err(invalid_value(format!("{name} can not be NULL")));
    }
    let (name, owner) =
        (given(args, "job_name"), given(args, "username").unwrap_or(host.session.current_user()).to_owned());
    if let Some((job, command)) =
        all.iter().find(|(job, own)| name.is_some() && job.name.as_deref() == name && own.owner == owner)
    {
        let changed = with_arguments(host, args, job, CronCommand { other_database: None, ..command.clone() })?;
        host.change(CatalogChange::AlterJob(changed))?;
        return Ok(vec![vec![Value::Int(job.id.into())]]);
    }
    let database = host.session.database().to_owned();
    let command = CronCommand { database, other_database: None, owner, schedule: String::new(), sql: String::new() };
    let job =
        Job { name: name.map(str::to_owned), ..new_job(host, None, Action::Cron(command.clone()), Span::default()) };
    let job = with_arguments(host, args, &job, command)?;
    add_job(host, job)
}

pub fn alter(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (job, command) = owned(host, args)?;
    let changed = with_arguments(host, args, &job, command)?;
    host.change(CatalogChange::AlterJob(changed))?;
    Ok(vec![void()])
}

pub fn unschedule(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (job, _) = owned(host, args)?;
    host.change(CatalogChange::DropJob(job.id))?;
    Ok(vec![vec![Value::Bool(true)]])
}

/// Those of this database, if the session may change any.
fn jobs(host: &mut Host<'_>) -> Result<Vec<(Arc<Job>, CronCommand)>> {
    let (catalog, database) = (host.catalog(), host.session.database());
    if !catalog.has_extension(database, "pg_cron") {
        return Err(no_schema("cron").hint("Create the extension pg_cron."));
    }
    if !catalog.may_in_schema(host.session.current_user(), database, "cron", Right::Usage) {
        return Err(no_privilege("permission denied for schema cron"));
    }
    host.session.check_writable("this function")?;
    Ok(catalog
        .jobs_with(Tag::Database(database))
        .filter_map(|job| Some((Arc::clone(job), job.cron()?.clone())))
        .collect())
}

/// A name means a job of the role itself. A superuser may give the number of any job.
fn owned(host: &mut Host<'_>, args: &Arguments) -> Result<(Arc<Job>, CronCommand)> {
    let (mut all, catalog, user) = (jobs(host)?.into_iter(), host.catalog(), host.session.current_user());
    let (found, shown) = if args.takes("job_name") {
        let name = args.text("job_name").unwrap_or_default();
        (all.find(|(job, own)| job.name.as_deref() == Some(name) && own.owner == user), format!("'{name}'"))
    } else {
        let id = args.int("job_id")?.unwrap_or_default();
        (
            all.find(|(job, own)| i64::from(job.id) == id && (own.owner == user || catalog.is_superuser(user))),
            id.to_string(),
        )
    };
    found.ok_or_else(|| undefined_object(format!("could not find valid entry for job {shown}")))
}

fn given<'a>(args: &'a Arguments, name: &str) -> Option<&'a str> {
    args.takes(name).then(|| args.text(name))?
}

/// What the arguments leave out stays as it is.
fn with_arguments(host: &mut Host<'_>, args: &Arguments, job: &Job, mut command: CronCommand) -> Result<Job> {
    if given(args, "username").or(given(args, "database")).is_some() {
        host.check_superuser("choose the role or the database of a job")?;
    }
    for (name, field) in
        [("schedule", &mut command.schedule), ("command", &mut command.sql), ("username", &mut command.owner)]
    {
        given(args, name).into_iter().for_each(|text| text.clone_into(field));
    }
    command.other_database = given(args, "database")
        .map(str::to_owned)
        .or(command.other_database)
        .filter(|other| *other != command.database);
    if command.sql.len() + job.name.as_ref().map_or(0, String::len) > TEXT_BYTES_MAX {
        let text = format!("the command of a job cannot exceed {} MiB", TEXT_BYTES_MAX >> 20);
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint("Put it into a procedure."));
    }
    let catalog = host.catalog();
    catalog.database(command.runs_in())?;
    if !catalog.role(&command.owner)?.login {
        return Err(no_privilege(format!("role \"{}\" can not log in", command.owner)));
    }
    let time_zone = host.session.caller().variables.show("cron.timezone").ok().filter(|name| !name.is_empty());
    let zone = time_zone.as_deref().map_or(Ok(TimeZone::UTC), TimeZone::parse)?;
    let next_start_us = Some(jobs::next_cron_start(&command.schedule, host.session.caller().now_us, None, &zone)?);
    let scheduled = if args.takes("active") { args.bool("active", job.scheduled) } else { job.scheduled };
    let paused_by = job.paused_by.clone().filter(|_| !scheduled);
    Ok(Job { action: Action::Cron(command), time_zone, next_start_us, scheduled, paused_by, ..job.clone() })
}
