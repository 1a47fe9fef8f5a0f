//! Streams files of line protocol. A first pass finds their policies and types, and a second one sends the points. The values of a
//! field keep their order, because an export lists one that was overwritten before the one that replaced it.
//!
//! After an interruption, a pass between these two finds how many of the noted steps are still stored. All later points are sent.

use super::fields::{Keys, Kind, Placement};
use super::footprint::{Footprint, entry};
use super::merger::Merger;
use super::progress::Progress;
use super::report::{Report, Tally, list_left_out, say};
use super::sender::Sender;
use super::target::Target;
use super::windows::{HOUR_NS, share, shown};
use crate::import::Import;
use crate::import::table::Table;
use anyhow::{Context, anyhow, bail, ensure};
use lineprotocol::export::{Section, is_statement};
use lineprotocol::{Line, Lines, OPEN_STRING};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Read};
use std::ops::Range;
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

const POINT_BYTES_MAX: usize = 16 << 20;
/// A point is parsed again at each line that may end one of its strings.
const PARSES_MAX: usize = 1000;
/// Of all measurements together.
const KEYS_MAX: usize = 1_000_000;
/// At least so many points lie between two notes.
const STEP_POINTS: i64 = 200_000;
/// Today's times in any other unit are below this one.
const TIME_NS_MIN: i64 = 60 * 24 * HOUR_NS;
const NO_TIME: i64 = i64::MIN;
const CHANGED: &str = "the file has changed during the import";

/// What the first pass has found.
#[derive(Default)]
struct Survey {
    /// By their policies and names.
    measurements: BTreeMap<String, BTreeMap<String, Found>>,
    databases: BTreeSet<String>,
    keys_count: usize,
    points_count: i64,
}

struct Found {
    keys: Keys,
    first_ns: i64,
    last_ns: i64,
    values_count: usize,
}

/// For each measurement, by its policy and name: where its values go, and how many fields it has.
type Placements<'a> = BTreeMap<&'a str, BTreeMap<&'a str, (Placement, usize)>>;

/// The second pass.
struct Copier<'a> {
    target: Target<'a>,
    sender: Sender,
    progress: Progress,
    report: Report,
    merger: Option<Merger>,
    /// The numbers of the points that this run sends.
    due: Range<i64>,
    /// Those that have been read since the last note.
    step: Range<i64>,
    footprint: Footprint,
}

/// What a pass knows apart from the points.
#[derive(Default)]
struct Pass {
    digest: Xxh3,
    unread: Tally,
    policies: BTreeSet<String>,
}

pub async fn run(args: &Import) -> anyhow::Result<()> {
    let (mut target, mut survey) = (Target::open(args).await?, Survey::default());
    let sender = if args.dry_run { None } else { Some(target.sender(1).await?) };
    let first = Pass::run(args, async |section, line| survey.add(section, line)).await?;
    if args.dry_run || survey.points_count == 0 {
        list_left_out(&first.unread);
    }
    survey.check(args)?;
    ensure!(
        args.points.default_policy.as_ref().is_none_or(|chosen| first.policies.contains(chosen)),
        "--default-policy names no policy of the export"
    );
    let source = format!("{:032x} {}", first.digest.digest128(), args.read.unit_ns()?.unwrap_or(1));
    let mut progress = Progress::read(&mut target, &source, "points").await?;
    let mut placements = Placements::new();
    for (policy, measurements) in &survey.measurements {
        let is_default = policy.is_empty() || policy == args.points.default_policy.as_deref().unwrap_or("autogen");
        let schema = target.schema_of(policy, is_default).await?;
        for (name, Found { keys, first_ns, last_ns, values_count }) in measurements {
            let table = Table { schema: schema.clone(), name: name.clone() };
            say(&format!("{}: {values_count} values, from {} to {}", table.sql(), shown(*first_ns), shown(*last_ns)));
            let columns = target.check(&table, *first_ns).await?;
            placements
                .entry(policy.as_str())
                .or_default()
                .insert(name.as_str(), (Placement::new(&table, keys, &columns)?, keys.fields.len()));
        }
    }
    let Some(sender) = sender else { return Ok(()) };
    let (start, earlier) = stored_points(&mut target, &progress, &placements).await?;
    // A step that is sent again may overwrite the values of later ones.
    progress.forget_after(&mut target, start).await?;
    let (mut report, mut position) = (Report::new()?, 0);
    report.tally = Tally { earlier, ..first.unread };
    let (due, step, footprint) = (start..survey.points_count, start..start, Footprint::default());
    let mut copier = Copier { target, sender, progress, report, merger: None, due, step, footprint };
    let second = Pass::run(args, async |section, line| {
        position += 1;
        if position > start {
            let (placement, fields_count) = placement_of(&placements, section, line)?;
            copier.add(placement, line.fields.len() == 1 && *fields_count > 1, line).await?;
        }
        Ok(())
    });
    let outcome = match second.await {
        Ok(second) if second.digest.digest128() == first.digest.digest128() => copier.end_step().await,
        Ok(_) => Err(anyhow!(CHANGED)),
        Err(error) => Err(error),
    };
    copier.report.finish(outcome)
}

/// How many of the first points an interrupted run has stored that are still there, and how many values they have.
async fn stored_points(
    target: &mut Target<'_>,
    progress: &Progress,
    placements: &Placements<'_>,
) -> anyhow::Result<(i64, u64)> {
    let (mut step, mut footprint, args) = (progress.step_at(0), Footprint::default(), target.args);
    let (mut position, mut stored) = (0, (0, 0));
    if step.is_some() {
        let pass = Pass::run(args, async |section, line| {
            let Some((end, seal)) = step else { return Ok(()) };
            let (placement, _) = placement_of(placements, section, line)?;
            placement.fit(line)?;
            footprint.add(&placement.route, line);
            position += 1;
            if position == end {
                let done = std::mem::take(&mut footprint);
                step = None;
                if done.seal(target).await? == Some(seal) {
                    (step, stored) = (progress.step_at(end), (end, stored.1 + done.values_count));
                }
            }
            Ok(())
        });
        pass.await?;
    }
    Ok(stored)
}

fn placement_of<'a>(
    placements: &'a Placements<'_>,
    section: &Section,
    line: &Line<'_>,
) -> anyhow::Result<&'a (Placement, usize)> {
    placements.get(section.policy.as_str()).and_then(|all| all.get(&*line.measurement)).context(CHANGED)
}

impl Copier<'_> {
    /// A line `is_partial` if later ones may have the other fields of its point.
    async fn add(&mut self, placement: &Placement, is_partial: bool, line: &mut Line<'_>) -> anyhow::Result<()> {
        placement.fit(line)?;
        let route = &placement.route;
        if let Some(merger) = self.merger.take_if(|merger| !is_partial || !merger.takes(route, line)) {
            merger.send(&mut self.sender).await?;
        }
        if self.merger.is_none() && self.step.end - self.step.start >= STEP_POINTS {
            self.end_step().await?;
        }
        self.step.end += 1;
        self.footprint.add(route, line);
        match is_partial {
            true => self.merger.get_or_insert_with(|| Merger::new(route, line)).add(line),
            false => self.sender.push_line(route, line).await,
        }
    }

    async fn end_step(&mut self) -> anyhow::Result<()> {
        if let Some(merger) = self.merger.take() {
            merger.send(&mut self.sender).await?;
        }
        let tally = self.sender.finish().await?;
        let footprint = std::mem::take(&mut self.footprint);
        if self.step.end == self.due.end {
            // Notes only continue an import that was interrupted.
            self.progress.forget_after(&mut self.target, 0).await?;
        } else if tally.left_out.is_empty()
            && let Some(seal) = footprint.seal(&mut self.target).await?
        {
            self.progress.note(&mut self.target, &self.step, seal).await?;
        }
        self.report.advance(tally, share(&self.due, self.step.end));
        self.step.start = self.step.end;
        Ok(())
    }
}

impl Survey {
    fn add(&mut self, section: &Section, line: &Line<'_>) -> anyhow::Result<()> {
        if !self.databases.contains(&section.database) {
            self.databases.insert(section.database.clone());
        }
        let new = || Found { keys: Keys::default(), first_ns: i64::MAX, last_ns: i64::MIN, values_count: 0 };
        let found = entry(entry(&mut self.measurements, &section.policy, BTreeMap::new), &line.measurement, new);
        let Keys { fields, tags } = &mut found.keys;
        let known_count = fields.len() + tags.len();
        for (name, value) in &line.fields {
            entry(fields, name, BTreeSet::new).insert(Kind::of(value));
        }
        for (name, _) in &line.tags {
            if !tags.contains(&**name) {
                tags.insert(name.to_string());
            }
        }
        self.keys_count += fields.len() + tags.len() - known_count;
        (found.first_ns, found.last_ns) = (found.first_ns.min(line.time_ns), found.last_ns.max(line.time_ns));
        found.values_count += line.fields.len();
        self.points_count += 1;
        ensure!(
            self.keys_count + self.databases.len() <= KEYS_MAX,
            "the measurements have more than {KEYS_MAX} tags and fields"
        );
        Ok(())
    }

    fn check(&self, args: &Import) -> anyhow::Result<()> {
        ensure!(self.points_count > 0, "there are no points to import");
        let databases = sniffer::listed(&self.databases.iter().cloned().collect::<Vec<_>>());
        ensure!(
            self.databases.len() == 1,
            "the points of the databases {databases} would overwrite each other; choose one with --from-database"
        );
        let is_early = self
            .measurements
            .values()
            .flat_map(BTreeMap::values)
            .all(|found| (0..TIME_NS_MIN).contains(&found.last_ns));
        ensure!(
            !is_early || args.read.unit_ns()?.is_some(),
            "as nanoseconds, all times are in 1970; say --time-format unix, unix-ms, unix-us or unix-ns"
        );
        Ok(())
    }
}

impl Pass {
    /// Visits the points that the flags select. Reading blocks this task, but not those that post.
    async fn run(
        args: &Import,
        mut visit: impl AsyncFnMut(&Section, &mut Line<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<Pass> {
        let mut pass = Pass::default();
        for path in &args.files {
            ensure!(path.is_file(), "{} is not a file; --points reads its input twice", path.display());
            pass.read(path, args, &mut visit).await.with_context(|| path.display().to_string())?;
        }
        Ok(pass)
    }

    async fn read(
        &mut self,
        path: &Path,
        args: &Import,
        visit: &mut impl AsyncFnMut(&Section, &mut Line<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let (mut input, unit_ns, wanted_ns) =
            (sniffer::unpacked(path)?, args.read.unit_ns()?.unwrap_or(1), args.points.times_ns());
        ensure!(
            !matches!(input.fill_buf()?, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..] | [0, ..]),
            "it is UTF-16 or no text; convert it to UTF-8"
        );
        let (mut text, mut section, mut parses_count, mut previous_ns) = (Vec::new(), Section::default(), 0, 0);
        let (mut first, mut last) = (1_u64, 0);
        loop {
            let start = text.len();
            if Read::take(&mut input, POINT_BYTES_MAX as u64).read_until(b'\n', &mut text)? == 0 {
                ensure!(text.is_empty(), "line {first}: {OPEN_STRING}");
                return Ok(());
            }
            ensure!(
                text.len() < POINT_BYTES_MAX,
                "the point in line {first} has more than {} MiB",
                POINT_BYTES_MAX >> 20
            );
            last += 1;
            if start > 0 && !has_bare_quote(&text[start..]) {
                continue;
            }
            parses_count += 1;
            let mut line = Line::default();
            let is_wanted = args.points.from_database.as_ref().is_none_or(|wanted| *wanted == section.database);
            let fault = match Lines::new(&text, Some(unit_ns), NO_TIME).read(&mut line) {
                None => {
                    section.read_comment(&text);
                    ensure!(self.policies.len() < KEYS_MAX, "there are more than {KEYS_MAX} retention policies");
                    self.policies.insert(section.policy.clone());
                    None
                }
                Some(Err(OPEN_STRING)) if parses_count < PARSES_MAX => continue,
                Some(Err(OPEN_STRING)) => bail!("line {first}: {OPEN_STRING}"),
                Some(_) if !is_wanted || is_statement(&text) => None,
                Some(Err(why)) => Some(why),
                Some(Ok(())) if line.time_ns == NO_TIME => Some("a point has no time"),
                Some(Ok(())) if !text.ends_with(b"\n") && (0..previous_ns / 5).contains(&line.time_ns) => {
                    Some("the file ends within a time")
                }
                Some(Ok(())) => {
                    previous_ns = line.time_ns;
                    if wanted_ns.contains(&line.time_ns) {
                        visit(&section, &mut line).await?;
                    }
                    None
                }
            };
            if let Some(why) = fault {
                let example = format!("line {first}: {}", String::from_utf8_lossy(&text));
                self.unread.leave_out(&format!("{}: {why}", path.display()), line.fields.len().max(1) as u64, &example);
            }
            self.digest.update(&text);
            drop(line);
            text.clear();
            (first, parses_count) = (last + 1, 0);
        }
    }
}

fn has_bare_quote(line: &[u8]) -> bool {
    let mut is_escaped = false;
    line.iter().any(|byte| {
        let is_bare = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_bare
    })
}
