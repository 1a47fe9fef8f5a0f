//! `load_rules` and `remove_rules`, and what `alter_job` may change of a group.

use super::policies::new_job;
use crate::arguments::Arguments;
use crate::host::{Host, wait};
use alerting::{Group, Kind, Language, Rule, VALUE_COLUMN};
use catalog::{Action, CatalogChange, Job, RuleDef, RuleGroup, Span};
use cluster::locks::Mode;
use ddl::errors::{invalid_value, no_privilege, undefined_object};
use functions::options::QueryMemory;
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState, TableId};
use service::Notice;
use std::sync::Arc;
use syntax::Parsed;
use syntax::ast::Statement;
use types::PgType;

const NAME_BYTES_MAX: usize = 255;
/// These limits are for one database. Every server keeps the catalog in memory, and each group is a task of the leader.
const GROUPS_MAX: usize = 2_000;
const RULES_MAX: usize = 20_000;
const TEXT_BYTES_MAX: usize = 32 << 20;

/// Replaces the groups of a file. A group keeps its job, and a rule its alerts, if the file has it again.
pub fn load(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (database, owner) = (host.session.database().to_owned(), host.session.current_user().to_owned());
    let catalog = host.catalog();
    if !catalog.may_load_rules(&owner, &database) {
        return Err(no_privilege("permission denied for function load_rules")
            .hint("A superuser can run GRANT EXECUTE ON FUNCTION seriatim.load_rules TO role."));
    }
    catalog.check_rules_can_run(&owner, &database)?;
    let file = file_name(args)?;
    let text = args.text("yaml").ok_or_else(|| invalid_value("yaml cannot be NULL"))?;
    let groups = QueryMemory::default().allowance().run(|| alerting::parse_file(text))??;
    let (mut formers, count) = (own_jobs(host, file)?, groups.len());
    for rule in groups.iter().filter(|group| group.language == Language::Sql).flat_map(|group| &group.rules) {
        check_sql_rule(host, file, rule, &formers)?;
    }

    for (position, group) in (1..).zip(groups) {
        let is_same = |job: &Arc<Job>| job.rules().is_some_and(|former| former.name == group.name);
        let former = formers.iter().position(is_same).map(|at| formers.swap_remove(at));
        let (rules, keeps_any) = with_ids(host, &group, former.as_ref().and_then(|job| job.rules()));
        let schedule_interval = Span::of_micros(group.interval_ms.saturating_mul(1000));
        let action = Action::Rules(RuleGroup {
            database: database.clone(),
            owner: owner.clone(),
            file: file.to_owned(),
            position,
            name: group.name,
            is_sql: group.language == Language::Sql,
            query_offset_ms: group.query_offset_ms,
            limit: group.limit,
            rules: Arc::new(rules),
        });
        let now_us = Some(host.session.caller().now_us);
        match former {
            Some(former) => {
                // Without a kept rule, no row says when the last tick was.
                let initial_start_us = if keeps_any { former.initial_start_us } else { now_us };
                let job = Job { action, schedule_interval, initial_start_us, ..Job::clone(&former) };
                if job != *former {
                    host.change(CatalogChange::AlterJob(job))?;
                }
            }
            None => {
                let job = new_job(host, None, action, schedule_interval);
                host.change(CatalogChange::AddJob(Job { fixed_schedule: true, initial_start_us: now_us, ..job }))?;
            }
        }
    }
    formers.iter().try_for_each(|job| host.change(CatalogChange::DropJob(job.id)))?;
    check_size(host)?;
    Ok(vec![vec![Value::Int(count as i64)]])
}

pub fn remove(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let file = file_name(args)?;
    let jobs = own_jobs(host, file)?;
    if jobs.is_empty() && !args.bool("if_exists", false) {
        return Err(undefined_object(format!("no rules were loaded as \"{file}\"")));
    }
    jobs.iter().try_for_each(|job| host.change(CatalogChange::DropJob(job.id)))?;
    Ok(vec![vec![Value::Int(jobs.len() as i64)]])
}

/// The group's job after `alter_job`. The ticks of a pause are not made up.
pub(crate) fn altered(former: &Job, mut job: Job, now_us: i64) -> Result<Job> {
    let Job { scheduled, schedule_interval, name, paused_by, .. } = job.clone();
    if job != (Job { scheduled, schedule_interval, name, paused_by, ..former.clone() }) {
        return Err(unalterable());
    }
    if scheduled && !former.scheduled {
        job.initial_start_us = Some(now_us);
    }
    Ok(job)
}

pub(crate) fn unalterable() -> Error {
    Error::unsupported("this change to a group of rules")
        .hint("alter_job can change scheduled, schedule_interval and job_name. For anything else, load the file again.")
}

fn file_name(args: &Arguments) -> Result<&str> {
    let is_valid = |name: &&str| (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    let invalid = || invalid_value(format!("the name of a rule file must be one line of 1 to {NAME_BYTES_MAX} bytes"));
    args.text("name").filter(is_valid).ok_or_else(invalid)
}

/// Agents create their tables later, and grants follow. So a missing table or privilege only gets a warning, unless the rule
/// would replace one that works.
fn check_sql_rule(host: &mut Host<'_>, file: &str, rule: &Rule, formers: &[Arc<Job>]) -> Result<()> {
    let Err(error) = check_query(host, &rule.expr) else { return Ok(()) };
    let message = format!("line {}: {}", rule.line, error.message);
    let error = Error { message, position: None, ..error.without_location() };
    if ![SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME, SqlState::INSUFFICIENT_PRIVILEGE]
        .contains(&error.code)
    {
        return Err(error);
    }
    let groups = formers.iter().filter_map(|job| job.rules()).filter(|group| group.is_sql);
    let namesakes = groups.flat_map(|group| group.rules.iter()).filter(|former| former.name == rule.name);
    let queries = namesakes.map(|former| former.expr.as_str()).collect::<Vec<_>>();
    if !queries.contains(&rule.expr.as_str()) && queries.iter().any(|query| check_query(host, query).is_ok()) {
        return Err(error.detail(format!("It would replace the rule {}, which works.", rule.name)));
    }
    host.notice(Notice::warning(error.code, format!("rule {} of {file} cannot run yet: {}", rule.name, error.message)));
    Ok(())
}

/// Binds the query as the evaluator will, and runs nothing.
fn check_query(host: &mut Host<'_>, text: &str) -> Result<()> {
    let parsed = syntax::parse(text)?;
    let query = match &parsed[..] {
        [Parsed { statement: statement @ Statement::Select(query), .. }] if !binder::writes_in_with(statement) => query,
        _ => return Err(invalid_value("the expression of a SQL rule must be one query that only reads")),
    };
    let bound = wait(host.session.bind_as_after_login(query, &[Some(PgType::Timestamptz)]))?;
    if bound.parameters.len() > 1 {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "the only parameter of a SQL rule is $1"));
    }
    let columns = &bound.query.columns;
    if let Some(value) = columns.iter().find(|column| column.name == VALUE_COLUMN)
        && matches!(
            value.ty.unlimited(),
            PgType::Bool | PgType::Interval | PgType::Date | PgType::Timestamp | PgType::Timestamptz
        )
    {
        let text = format!("column \"{VALUE_COLUMN}\" must be a number, but is of type {}", value.ty);
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
    }
    alerting::check_columns(&columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>())
}

/// The jobs of a file, once other transactions that load or remove rules in this database have ended.
///
/// # Errors
/// `42501` if the file is another role's.
fn own_jobs(host: &mut Host<'_>, file: &str) -> Result<Vec<Arc<Job>>> {
    host.session.check_writable("this function")?;
    let database = host.session.database().to_owned();
    let key = TableId(host.catalog().database(&database)?.oid);
    wait(host.session.lock(&[(key, Mode::ShareUpdateExclusive)]))?;
    wait(host.session.look_anew())?;
    let (catalog, mut jobs) = (host.catalog(), Vec::new());
    for (job, group) in catalog.rule_groups().filter(|(_, group)| group.database == database && group.file == file) {
        wait(host.session.check_owner_of("rule file", &format!("\"{file}\""), &group.owner))?;
        jobs.push(Arc::clone(job));
    }
    Ok(jobs)
}

/// Each rule takes the id of the first unused former rule with its name and labels. Also returns whether any has.
fn with_ids(host: &Host<'_>, group: &Group, former: Option<&RuleGroup>) -> (Vec<RuleDef>, bool) {
    let former = former.filter(|former| former.is_sql == (group.language == Language::Sql));
    let mut unused = former.iter().flat_map(|former| former.rules.iter()).collect::<Vec<_>>();
    let formers_count = unused.len();
    let rules = group.rules.iter().cloned().map(|rule| {
        let Rule { kind, name, expr, for_ms, keep_firing_for_ms, labels, annotations, .. } = rule;
        let is_recording = kind == Kind::Recording;
        let same =
            unused.iter().position(|old| old.is_recording == is_recording && old.name == name && old.labels == labels);
        let id = same.map_or_else(|| (host.session.server().rng.next_u64() >> 1) as i64, |at| unused.remove(at).id);
        RuleDef { id, is_recording, name, expr, for_ms, keep_firing_for_ms, labels, annotations }
    });
    let rules = rules.collect();
    (rules, unused.len() < formers_count)
}

fn check_size(host: &mut Host<'_>) -> Result<()> {
    let catalog = host.catalog();
    let groups = catalog.rule_groups().filter(|(_, group)| group.database == host.session.database());
    let groups = groups.map(|(_, group)| group).collect::<Vec<_>>();
    let rules = || groups.iter().flat_map(|group| group.rules.iter());
    let bytes = rules().map(|rule| {
        let pairs = rule.labels.iter().chain(&rule.annotations).map(|(name, value)| name.len() + value.len());
        rule.name.len() + rule.expr.len() + pairs.sum::<usize>()
    });
    if groups.len() <= GROUPS_MAX && rules().count() <= RULES_MAX && bytes.sum::<usize>() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    let text_mib = TEXT_BYTES_MAX >> 20;
    let text = format!("a database can have at most {GROUPS_MAX} groups, {RULES_MAX} rules and {text_mib} MiB of them");
    Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text))
}
