//! Streams files of line protocol. A first pass finds their policies and types, and a second one sends the points. They keep their
//! order, because an export lists a point that was overwritten before the one that replaced it.

use super::fields::{Keys, Kind, Placement};
use super::report::{Report, Tally, list_left_out, say};
use super::target::Target;
use super::windows::{HOUR_NS, shown};
use crate::import::Import;
use crate::import::table::Table;
use anyhow::{Context, bail, ensure};
use lineprotocol::export::{Section, is_statement};
use lineprotocol::{Line, Lines, OPEN_STRING};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Read};
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

const POINT_BYTES_MAX: usize = 16 << 20;
/// A point is parsed again at each line that may end one of its strings.
const PARSES_MAX: usize = 1000;
/// Of all measurements together.
const KEYS_MAX: usize = 1_000_000;
/// So many points lie between two notes.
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
    /// How many points come before its first.
    position: i64,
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
    // The tables that no earlier run has written to, with the positions of their first points.
    let (mut placements, mut unwritten) = (BTreeMap::<_, BTreeMap<_, _>>::new(), Vec::new());
    for (policy, measurements) in &survey.measurements {
        let is_default = policy.is_empty() || policy == args.points.default_policy.as_deref().unwrap_or("autogen");
        let schema = target.schema_of(policy, is_default).await?;
        for (name, Found { keys, first_ns, last_ns, values_count, position }) in measurements {
            let table = Table { schema: schema.clone(), name: name.clone() };
            say(&format!("{}: {values_count} values, from {} to {}", table.sql(), shown(*first_ns), shown(*last_ns)));
            let columns = target.check(&table, *first_ns).await?;
            let own = target.mark(&source, &table.sql(), Some(&table)).await?;
            unwritten.extend((own.earlier == 0).then_some((*position, own)));
            placements
                .entry(policy.as_str())
                .or_default()
                .insert(name.as_str(), Placement::new(&table, keys, &columns)?);
        }
    }
    let Some(mut sender) = sender else { return Ok(()) };
    let (mut mark, mut report, mut position) = (target.mark(&source, "points", None).await?, Report::new()?, 0);
    if unwritten.iter().any(|(first, _)| *first < mark.position) {
        // A table that an earlier run has filled was dropped.
        target.forget(&mut mark).await?;
    }
    (report.earlier, report.tally) = (mark.earlier, first.unread);
    let start = mark.position.max(0);
    let second = Pass::run(args, async |section, line| {
        position += 1;
        if position > start {
            let placement =
                placements.get(section.policy.as_str()).and_then(|all| all.get(&*line.measurement)).context(CHANGED)?;
            placement.fit(line)?;
            sender.push_line(&placement.route, line).await?;
            if position % STEP_POINTS == 0 || position == survey.points_count {
                let tally = sender.finish().await?;
                for (_, mut own) in unwritten.extract_if(.., |(first, _)| *first < position).collect::<Vec<_>>() {
                    target.note(&mut own, Some(position), &tally).await?;
                }
                target.note(&mut mark, Some(position), &tally).await?;
                report.advance(tally, (position - start) as f64 / (survey.points_count - start) as f64);
            }
        }
        Ok(())
    });
    let outcome = second
        .await
        .and_then(|second| (second.digest.digest128() == first.digest.digest128()).then_some(()).context(CHANGED));
    report.finish(outcome)
}

impl Survey {
    fn add(&mut self, section: &Section, line: &Line<'_>) -> anyhow::Result<()> {
        if !self.databases.contains(&section.database) {
            self.databases.insert(section.database.clone());
        }
        let new = || Found {
            keys: Keys::default(),
            first_ns: i64::MAX,
            last_ns: i64::MIN,
            values_count: 0,
            position: self.points_count,
        };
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

/// Copies the name only if it is new.
fn entry<'a, T>(map: &'a mut BTreeMap<String, T>, name: &str, new: impl FnOnce() -> T) -> &'a mut T {
    if !map.contains_key(name) {
        map.insert(name.to_owned(), new());
    }
    map.get_mut(name).expect("it has just been inserted")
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
