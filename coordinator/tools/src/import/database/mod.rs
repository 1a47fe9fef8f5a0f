//! `seriatim import postgres://…`: a database of a TimescaleDB or a PostgreSQL, into one of the server's.
//!
//! `source` the database at one snapshot · `steps` its definitions, as statements that the queries in `*.sql` make of its
//! catalog · `target` what was done already · `strangers` what others have put there · `rows` the rows of a table, slice by slice.

mod rows;
mod source;
mod steps;
mod strangers;
mod target;

use super::{Import, say};
use anyhow::bail;
use source::SourceDatabase;
use std::collections::BTreeSet;
use steps::Step;
use target::Target;

/// A step may need one behind it, as a view needs a function that reads another view. Chains are never this long.
const PASSES_MAX: usize = 20;

pub fn is_address(text: &str) -> bool {
    ["postgres://", "postgresql://"].iter().any(|scheme| text.starts_with(scheme))
}

/// What was not brought over.
#[derive(Default)]
struct Omissions {
    count: usize,
    /// Those that are missing or incomplete. Nothing more is done about them: no trigger, no privilege, no job.
    relations: BTreeSet<String>,
}

impl Omissions {
    fn add(&mut self, what: &str, why: &str) {
        self.count += 1;
        say(&format!("left out: {}: {}\n", printable(what), printable(why)));
    }

    fn add_step(&mut self, step: &Step, why: &str) {
        self.add(&step.what, why);
        self.relations.extend(step.relation.clone().filter(|_| step.vital));
    }

    fn concern(&self, step: &Step) -> bool {
        step.relation.as_ref().is_some_and(|relation| self.relations.contains(relation))
    }
}

/// Names are the source's text, and mean nothing to a terminal.
fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// # Errors
/// When either side cannot be reached, and at the end when anything was left out.
pub async fn run(address: &str, args: &Import) -> anyhow::Result<()> {
    if args.table.is_some() || args.again || args.files.len() > 1 {
        bail!("a database is brought over whole and once: it takes no --table, no --again and no files beside it");
    }
    let config = args.login.config("seriatim import")?;
    let database = config.get_dbname().unwrap_or_default();
    let source = SourceDatabase::open(address, args.source_ca_file.as_deref(), database).await?;
    say(&format!("{}: {}\n", printable(&source.name), source.version));
    let mut omissions = Omissions::default();
    let before = steps::read(&source, steps::TABLES).await?;
    let definitions = steps::read(&source, steps::DEFINITIONS).await?;
    let access = steps::read(&source, steps::ACCESS).await?;
    let mut tables = rows::tables(&source).await?;
    if let Some(unknown) = args.read.skip.iter().find(|name| tables.iter().all(|table| !table.is_called(name))) {
        bail!("--skip {unknown}: the source has no such table");
    }
    tables.retain(|table| !args.read.skip.iter().any(|name| table.is_called(name)));
    if args.dry_run {
        for step in before.iter().chain(&definitions).chain(&access) {
            match &step.obstacle {
                Some(why) => omissions.add(&step.what, why),
                None => say(&format!("{}\n", printable(&step.what))),
            }
        }
        return Ok(());
    }
    let target = Target::open(&args.login, &source.name).await?;
    say(&target.notes.remark());
    let all = before.iter().chain(&definitions).chain(&access).collect::<Vec<_>>();
    strangers::check(&target.client, &all).await?;
    apply(&target, before, &mut omissions).await?;
    for table in &tables {
        if omissions.relations.contains(&table.name) {
            continue;
        }
        match rows::copy(&source, &target, table).await {
            Ok(Some(count)) => say(&format!("{}: {count} rows\n", printable(&table.name))),
            Ok(None) => say(&format!("{}: was loaded before\n", printable(&table.name))),
            Err(error) => {
                source.recover().await?;
                target.recover().await?;
                omissions.add(&format!("rows of {}", table.name), &format!("{error:#}"));
                omissions.relations.insert(table.name.clone());
            }
        }
    }
    apply(&target, definitions, &mut omissions).await?;
    for view in rows::aggregates(&source).await? {
        if !omissions.relations.contains(&view.name)
            && let Err(error) = rows::refresh(&source, &target, &view).await
        {
            source.recover().await?;
            omissions.add(&format!("history of {}", view.name), &format!("{error:#}"));
        }
    }
    apply(&target, access, &mut omissions).await?;
    match omissions.count {
        0 => Ok(()),
        count => bail!(
            "{count} left out, with all that belongs to a table or view among them; the same command tries those again"
        ),
    }
}

/// Takes the steps in their order, and those that failed again for as long as that gets one further.
async fn apply(target: &Target, mut steps: Vec<Step>, omissions: &mut Omissions) -> anyhow::Result<()> {
    for pass in 1..=PASSES_MAX {
        let (mut failed, mut waiting, mut advanced) = (Vec::new(), BTreeSet::new(), false);
        for step in steps.drain(..) {
            if omissions.concern(&step) {
                continue;
            }
            if let Some(why) = &step.obstacle {
                omissions.add_step(&step, why);
            } else if step.relation.as_ref().is_some_and(|relation| waiting.contains(relation)) {
                failed.push((step, None));
            } else if let Err(why) = target.apply(&step).await? {
                waiting.extend(step.relation.clone().filter(|_| step.vital));
                failed.push((step, Some(why)));
            } else {
                advanced = true;
            }
        }
        if !advanced || pass == PASSES_MAX {
            failed
                .iter()
                .filter_map(|(step, why)| Some((step, why.as_ref()?)))
                .for_each(|(step, why)| omissions.add_step(step, why));
            break;
        }
        steps.extend(failed.into_iter().map(|(step, _)| step));
    }
    Ok(())
}
