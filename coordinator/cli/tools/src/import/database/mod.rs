//! `seriatim import postgres://…`: a database of a TimescaleDB or a PostgreSQL, into one of the server's.
//!
//! 1. The `source` writes its definitions as `steps`. The `target` notes which are done, and must hold nothing of `strangers`.
//! 2. The tables are created, and their `rows` are copied until the `contents` have the same `digest` at a new snapshot. To `follow` a
//!    source that is being written to is another way to that state.
//! 3. The other definitions follow, then the buckets of continuous `aggregates` with their `history`, then privileges and jobs.
//! 4. Both `catalogs` are compared. Whatever is missing or different is among the `omissions`.
//! 5. The writers can start. Only then are checks and foreign keys validated, because that reads all rows.
//!
//! Steps and `writes` that call other roles' code run in a `sandbox`. The `expressions` of generated columns are compared by themselves.

mod aggregates;
mod catalogs;
mod contents;
mod digest;
mod expressions;
mod follow;
mod history;
mod omissions;
mod range_column;
mod rows;
mod sandbox;
mod source;
mod steps;
mod strangers;
mod target;
mod writes;

use super::connection::texts;
use super::{Import, printable, say, spreading};
use aggregates::Aggregate;
use anyhow::bail;
use catalogs::{Catalogs, Scope};
use omissions::{Omissions, Verdict};
use source::SourceDatabase;
use std::collections::BTreeSet;
use steps::Step;
use target::{Applied, Attempt, Target};

/// A step may need one behind it, as a view needs a function that reads another view. Chains are never this long.
const PASSES_MAX: usize = 20;

const PAUSED_JOBS: &str = "SELECT job_id::text, CASE WHEN hypertable_name IS NULL THEN proc_name::text \
        ELSE pg_catalog.replace(proc_name::text, 'policy_', '') || ' of ' || hypertable_name::text END, pg_catalog.current_database()::text \
    FROM timescaledb_information.jobs j WHERE NOT scheduled ORDER BY j.job_id";

pub fn is_address(text: &str) -> bool {
    ["postgres://", "postgresql://"].iter().any(|scheme| text.starts_with(scheme))
}

/// Names in a form that is the same on both sides. Each quotes its own keywords, and writes `public` where its own built-in objects hide one.
fn unqualified(names: &str) -> String {
    names.replace('"', "").replace("public.", "")
}

/// # Errors
/// When either side cannot be reached, and at the end when anything was left out or differs.
pub async fn run(address: &str, args: &Import) -> anyhow::Result<()> {
    if args.table.is_some() || args.load != Default::default() || args.files.len() > 1 {
        bail!(
            "a database is brought over whole and once: it takes no --table, --again, --key or --duplicates, and no files beside it"
        );
    }
    let config = args.login.config("seriatim import")?;
    let database = config.get_dbname().unwrap_or_default();
    let source = SourceDatabase::open(address, args.source_ca_file.as_deref(), database).await?;
    say(&format!("{}: {}\n", printable(&source.name), source.version));
    let tables = if args.read.skip.is_empty() { Vec::new() } else { rows::tables(&source).await? };
    if let Some(unknown) = args.read.skip.iter().find(|name| tables.iter().all(|table| !table.is_called(name))) {
        bail!("--skip {unknown}: the source has no such table");
    }
    if args.follow {
        follow::check(&source, args).await?;
    }
    if args.dry_run {
        return Box::pin(list(&source, args)).await;
    }
    let mut target = Target::open(&args.login, &source.name).await?;
    say(&target.notes.remark());
    if args.follow {
        Box::pin(follow::follow(&source, target, args)).await
    } else if args.finish {
        Box::pin(follow::finish(&source, target, args)).await
    } else if args.abandon {
        Box::pin(follow::abandon(&source, target, args)).await
    } else if follow::is_under_way(&target).await? {
        bail!("this database follows that source; go on with --follow, --finish or --abandon")
    } else {
        Box::pin(import(&source, &mut target, args)).await
    }
}

/// The source's definitions at one snapshot.
struct Plan {
    tables: Vec<Step>,
    roles: Vec<Step>,
    definitions: Vec<Step>,
    access: Vec<Step>,
    work: Vec<Step>,
    validations: Vec<Step>,
    catalogs: Catalogs,
}

impl Plan {
    /// Names what cannot be copied.
    async fn read(source: &SourceDatabase, omissions: &mut Omissions) -> anyhow::Result<Plan> {
        let tables = omissions.possible(steps::read_tables(source).await?);
        let roles = omissions.possible(steps::read(source, steps::ROLES).await?);
        let definitions = omissions.possible(steps::read(source, steps::DEFINITIONS).await?);
        let access = omissions.possible(steps::read(source, steps::ACCESS).await?);
        let work = omissions.possible(steps::read(source, steps::WORK).await?);
        let validations = steps::read(source, steps::VALIDATIONS).await?;
        let catalogs = Catalogs::read(source).await?;
        catalogs.name_others(source, omissions).await?;
        Ok(Plan { tables, roles, definitions, access, work, validations, catalogs })
    }

    fn steps(&self) -> Vec<&Step> {
        [&self.tables, &self.roles, &self.definitions, &self.access, &self.work, &self.validations]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// What is left of an import that no longer needs the source.
struct Remainder {
    validations: Vec<Step>,
    omissions: Omissions,
}

impl Remainder {
    /// Tells the user that the writers' pause is over, and returns the outcome of the whole import.
    async fn conclude(mut self, target: &Target) -> anyhow::Result<()> {
        if self.omissions.outcome().is_ok() {
            say("the copy is complete, and the writers can start here\n");
        }
        // The report has named the constraints and the tables that are left out.
        self.validations.retain(|step| target.is_due(step) && !step.needs.iter().any(|name| self.omissions.has(name)));
        if !self.validations.is_empty() {
            say("validating checks and foreign keys; writers need not wait for that\n");
        }
        apply(target, &self.validations, &mut self.omissions).await?;
        self.omissions.outcome()
    }
}

/// Says what an import would do.
async fn list(source: &SourceDatabase, args: &Import) -> anyhow::Result<()> {
    let mut omissions = Omissions::default();
    let plan = Plan::read(source, &mut omissions).await?;
    for step in plan.steps() {
        say(&format!("{}\n", printable(&step.what)));
    }
    announce(source, None, args, &mut omissions).await.map(drop)
}

/// Copies what no earlier run has copied.
async fn import(source: &SourceDatabase, target: &mut Target, args: &Import) -> anyhow::Result<()> {
    let mut omissions = Omissions::default();
    let plan = Plan::read(source, &mut omissions).await?;
    strangers::check(&target.client, &plan.steps()).await?;
    let aggregates = announce(source, Some(&*target), args, &mut omissions).await?;
    apply(target, &plan.tables, &mut omissions).await?;
    let histories = aggregates.iter().filter_map(Aggregate::trial).collect::<Vec<_>>();
    try_out(target, &plan, &histories, &omissions).await?;
    writes::prepare(source, target).await?;
    contents::copy(source, target, &args.read.skip, &mut omissions).await?;
    let remainder = Box::pin(complete(source, target, args, omissions)).await?;
    remainder.conclude(target).await
}

/// Adds everything but the tables' rows, as it is at the source's open snapshot, which has the same rows.
async fn complete(
    source: &SourceDatabase,
    target: &mut Target,
    args: &Import,
    mut omissions: Omissions,
) -> anyhow::Result<Remainder> {
    let plan = Plan::read(source, &mut omissions).await?;
    strangers::check(&target.client, &plan.steps()).await?;
    if plan.steps().into_iter().any(|step| target.lacks_digest(step)) {
        let why =
            "their expressions, settings and passwords are not compared; to check them, import into an empty server";
        omissions.add(Verdict::Harmless, "definitions that release 0.4 or earlier has copied", why);
    }
    let Plan { tables, roles, definitions, mut access, mut work, mut validations, catalogs } = plan;
    // The source's constraints say nothing about the rows of a skipped table here, so the writers must wait for those.
    let skipped = skipped_tables(source, args).await?;
    work.extend(validations.extract_if(.., |step| step.needs.iter().any(|name| skipped.contains(name))));
    target.forget_dropped_views(&definitions).await?;
    let aggregates = announce(source, Some(&*target), args, &mut omissions).await?;
    apply(target, &tables, &mut omissions).await?;
    apply(target, &roles, &mut omissions).await?;
    catalogs.compare(target, Scope::Roles, &mut omissions).await?;
    apply(target, &definitions, &mut omissions).await?;
    // An aggregate is filled with its owner's rights, and others get theirs once it has its history.
    let grants = aggregates.iter().map(|aggregate| {
        let is_grant = |step: &mut Step| step.relation.as_ref() == Some(&aggregate.name) && !step.vital;
        access.extract_if(.., is_grant).collect::<Vec<_>>()
    });
    let grants = grants.collect::<Vec<_>>();
    apply(target, &access, &mut omissions).await?;
    for (aggregate, grants) in aggregates.iter().zip(grants) {
        let Aggregate { name, source: input, .. } = aggregate;
        if [name, input].iter().all(|relation| !omissions.relations.contains(*relation)) {
            match aggregate.fill(source, target).await {
                Ok(count) => {
                    say(&format!("{}: filled; rows copied: {count}\n", printable(name)));
                    apply(target, &grants, &mut omissions).await?;
                    continue;
                }
                Err(error) => {
                    source.recover().await?;
                    target.recover().await?;
                    omissions.add(Verdict::Refused, &format!("history of {name}"), &format!("{error:#}"));
                }
            }
            // What it dropped would become history here, and stand in the way of the source's.
            let retention = format!("(policy_retention of {input})");
            for job in work.extract_if(.., |step| step.what.ends_with(&retention) && !target.is_done(&step.what)) {
                omissions.add(Verdict::Refused, &job.what, &format!("it waits for the history of {name}"));
            }
        }
        omissions.relations.insert(name.clone());
    }
    apply(target, &work, &mut omissions).await?;
    spreading::suggest(&mut &target.client, None).await;
    contents::check_views(source, target, &mut omissions).await?;
    catalogs.compare(target, Scope::Everything, &mut omissions).await?;
    expressions::compare(source, target, &mut omissions).await?;
    for [id, job, database] in texts::<3>(&mut &target.client, PAUSED_JOBS).await? {
        // A job that differs from the source's may delete what that keeps.
        let state = match omissions.has_difference() {
            true => "paused; leave it so until the differences are settled".to_owned(),
            false => {
                format!("paused; alter_job({id}, scheduled => true) in database {} resumes it", printable(&database))
            }
        };
        say(&format!("job {id} ({}) is {state}\n", printable(&job)));
    }
    Ok(Remainder { validations, omissions })
}

/// The full names of the tables that `--skip` names.
async fn skipped_tables(source: &SourceDatabase, args: &Import) -> anyhow::Result<Vec<String>> {
    let skipped = rows::tables(source).await?.into_iter().filter(|table| table.is_among(&args.read.skip));
    Ok(skipped.map(|table| table.name).collect())
}

/// The rows may take hours, so the first run finds out now what the server will refuse after them.
async fn try_out(target: &Target, plan: &Plan, histories: &[Step], omissions: &Omissions) -> anyhow::Result<()> {
    if !target.is_new() {
        return Ok(());
    }
    let mut trial = omissions.clone();
    trial.attempt = Attempt::Trial;
    target.client.batch_execute("BEGIN").await?;
    for steps in [plan.roles.as_slice(), plan.definitions.as_slice(), histories] {
        apply(target, steps, &mut trial).await?;
    }
    target.recover().await
}

/// Reads the aggregates that are still to be filled, and says what will become of their buckets.
async fn announce(
    source: &SourceDatabase,
    target: Option<&Target>,
    args: &Import,
    omissions: &mut Omissions,
) -> anyhow::Result<Vec<Aggregate>> {
    let skipped = skipped_tables(source, args).await?;
    let aggregates = aggregates::read(source, target, &skipped).await?;
    for aggregate in &aggregates {
        let name = &aggregate.name;
        for remark in aggregate.remarks() {
            omissions.remark(name, &remark);
        }
        if let Some(why) = aggregate.loss() {
            omissions.add(Verdict::Impossible, &format!("history of {name}"), &why);
        }
    }
    Ok(aggregates)
}

/// Takes the steps in their order, and those that failed again for as long as that gets one further.
async fn apply(target: &Target, steps: &[Step], omissions: &mut Omissions) -> anyhow::Result<()> {
    let mut steps = steps.iter().filter(|step| target.is_due(step)).collect::<Vec<_>>();
    for pass in 1..=PASSES_MAX {
        let (mut failed, mut waiting, mut advanced) = (Vec::new(), BTreeSet::<String>::new(), false);
        for step in steps.drain(..) {
            if step.relation.as_ref().is_some_and(|relation| omissions.has(relation)) {
                continue;
            }
            if step.relation.as_ref().is_some_and(|relation| waiting.contains(relation)) {
                failed.push((step, None));
                continue;
            }
            let outcome = match step.needs.iter().find(|name| omissions.has(name) || waiting.contains(*name)) {
                Some(name) => Err(format!("it waits for a remedy for {name}")),
                None => target.apply(step, omissions.attempt).await?,
            };
            match outcome {
                Ok(Applied::Now) => advanced = true,
                Ok(Applied::Before) if step.tracked => {
                    omissions.remark(&step.what, "was here before, and stays as it is")
                }
                Ok(Applied::Before) => {}
                Err(why) => {
                    waiting.insert(step.what.clone());
                    waiting.extend(step.relation.clone().filter(|_| step.vital));
                    failed.push((step, Some(why)));
                }
            }
        }
        if !advanced || pass == PASSES_MAX {
            failed
                .iter()
                .filter_map(|(step, why)| Some((step, why.as_ref()?)))
                .for_each(|(step, why)| omissions.add_step(Verdict::Refused, step, why));
            break;
        }
        steps.extend(failed.into_iter().map(|(step, _)| step));
    }
    Ok(())
}
