//! The rows inside a single JSON document, as web APIs return them. Every value that has the `shape` of rows is a candidate, and
//! the candidates with one path are a part. The largest part with times is taken, unless another is as likely to be meant.

use super::shape::{Lists, Members, Shape, is_list_of_names, lists_in};
use super::{InputFile, json_string, listed, write_object};
use crate::names::{is_bookkeeping, plain_name};
use crate::objects::{self, OBJECT_BYTES_MAX, has_time, is_nested, items, parts, string};
use crate::options::ReadOptions;
use crate::record::COLUMNS_MAX;
use crate::time::{moment, stated_zone};
use anyhow::{Context, bail, ensure};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{Read, Write};
use std::rc::Rc;

const DEPTH_MAX: usize = 8;
/// So many series of an array are looked into.
const SERIES_MAX: usize = 1000;
/// The objects of a file are series, rather than rows with a list, if they hold this many rows on average.
const SERIES_ROWS_MIN: usize = 10;
/// The likeliest ones, which are compared with each other.
const PARTS_MAX: usize = 2000;
/// Of a member that is repeated in each row of its series.
const LABEL_BYTES_MAX: usize = 1000;

#[derive(Clone, Default)]
struct Place {
    /// Member names with dots between them. The series of one array have the same, and `*` stands for members that are alike.
    path: String,
    /// What tells its series from the others.
    labels: Rc<Members>,
    depth: usize,
}

struct Candidate<'a> {
    place: Place,
    shape: Rc<Shape<'a>>,
}

#[derive(Default)]
struct Search<'a> {
    candidates: Vec<Candidate<'a>>,
    zone: Option<String>,
    /// The paths of all members that were passed, and whether they are labels.
    members: BTreeMap<String, bool>,
    dates: BTreeSet<String>,
}

#[derive(Default)]
struct Part<'a> {
    path: &'a str,
    candidates: Vec<&'a Candidate<'a>>,
    rows_count: usize,
    has_times: bool,
}

/// The file itself if its objects are the rows.
pub(super) fn rows_of(mut file: InputFile, options: &ReadOptions) -> anyhow::Result<InputFile> {
    let (mut bytes, wanted) = (Vec::new(), options.rows_in.as_deref());
    file.text()?.take(OBJECT_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    let whole = std::str::from_utf8(&bytes).unwrap_or_default();
    let text = unwrapped(whole);
    if objects::check(text).is_err() {
        ensure!(wanted.is_none(), "--rows-in needs a single JSON document of at most {} MiB", OBJECT_BYTES_MAX >> 20);
        return Ok(file);
    }
    if !objects::begins(whole) {
        file = InputFile::temporary(file.label, |out| Ok(out.write_all(text.as_bytes())?))?;
    }
    // Objects whose members are the columns of the table are its rows, whatever they hold.
    let top = if text.starts_with('[') { items(text).first().copied().unwrap_or_default() } else { text };
    if wanted.is_none()
        && top.starts_with('{')
        && !options.existing.is_empty()
        && parts(top).iter().all(|(name, value)| {
            options
                .existing(&plain_name(name))
                .is_some_and(|(_, ty)| !is_nested(value) || ty.starts_with("json") || ty == "ARRAY")
        })
    {
        return Ok(file);
    }
    let mut search = Search::default();
    search.visit(text, &Place::default(), &Lists::new());
    let mut all = search.parts();
    all.sort_by_key(|part| (Some(part.path) != wanted, Reverse((part.has_times, part.rows_count))));
    all.truncate(PARTS_MAX);
    let chosen = match wanted {
        Some(".") => None,
        Some(wanted) => Some(
            all.iter()
                .find(|part| part.path == wanted)
                .with_context(|| format!("{wanted:?} has no rows, but these have: {}", sizes(all.iter())))?,
        ),
        None => choose(&all, text, options)?,
    };
    let others =
        sizes(all.iter().filter(|other| !other.path.is_empty() && chosen.is_none_or(|part| !part.includes(other))));
    let others = (!others.is_empty()).then(|| format!("--rows-in also takes {others}"));
    let Some(part) = chosen else {
        file.notes.extend(others);
        return Ok(file);
    };
    let mut notes =
        Vec::from_iter((!part.path.is_empty()).then(|| format!("the rows are those of the member {:?}", part.path)));
    let mut rows = InputFile::temporary(file.label, |out| {
        part.candidates.iter().try_for_each(|own| own.write(search.date_for(own), out))
    })?;
    if let Some((_, date)) = search.date_for(part.candidates[0]) {
        notes.push(format!("their times of day get the date that the document gives them, at first {date}"));
    }
    let left_out = search.left_out(part);
    notes.extend((!left_out.is_empty()).then(|| format!("left out: the members {}", listed(&left_out))));
    rows.notes.extend(notes.into_iter().chain(others));
    Ok(InputFile { kind: Some("JSON"), stated_zone: search.zone.clone(), ..rows })
}

/// `None` if the objects at the top are the rows. `all` has the likeliest part first.
fn choose<'a>(all: &'a [Part<'a>], text: &str, options: &ReadOptions) -> anyhow::Result<Option<&'a Part<'a>>> {
    // Objects may have lists among their members and still be the rows.
    let is_detail = |part: &Part<'_>| {
        all.iter().any(|outer| {
            part.is_within(outer)
                && (outer.path.is_empty() || outer.has_times && outer.rows_count > 1 || !part.has_times)
                && part.rows_count < SERIES_ROWS_MIN * outer.rows_count
                && (outer.has_times || !part.has_times || part.rows_count < 2 * outer.rows_count)
        })
    };
    let likely = all.iter().filter(|part| !is_detail(part)).collect::<Vec<_>>();
    // A table that exists says which part is meant.
    let filled_count = |part: &Part<'_>| {
        let names = part.candidates[0]
            .row(0)
            .into_iter()
            .map(|(name, _)| plain_name(&name))
            .filter(|name| !options.is_skipped(name));
        let (known, unknown) = names.partition::<Vec<_>, _>(|name| options.existing(name).is_some());
        (known.len(), unknown.is_empty())
    };
    let fitting = likely
        .iter()
        .rev()
        .max_by_key(|part| filled_count(part))
        .filter(|part| 2 * filled_count(part).0 > options.existing.len() && filled_count(part).1);
    let Some(best) = fitting.or(likely.first()).copied() else { return Ok(None) };
    let is_rival = |other: &&&Part<'_>| match other.has_times {
        _ if best.includes(other) || other.is_within(best) => false,
        true if best.is_within(other) => other.rows_count >= SERIES_ROWS_MIN && other.path.is_empty(),
        true => other.rows_count == best.rows_count && best.rows_count > 1,
        false => other.rows_count >= SERIES_ROWS_MIN * best.rows_count,
    };
    if let Some(rival) = likely.iter().find(is_rival).filter(|_| options.existing.is_empty()) {
        let rest = all.iter().filter(|other| other.path != best.path && other.path != rival.path);
        bail!(
            "which part of it has the rows? Say --rows-in with one of {}",
            sizes([best, rival].into_iter().chain(rest))
        );
    }
    let shape = &best.candidates[0].shape;
    let is_top = match (best.path.is_empty(), text.starts_with('[')) {
        (true, true) => shape.rows.first().is_some_and(|row| row.starts_with('{')),
        (true, false) => {
            !best.has_times
                && parts(text).iter().any(|(_, value)| !is_nested(value))
                && best.rows_count < SERIES_ROWS_MIN
        }
        (false, is_array) => {
            !best.has_times && (if is_array { all.iter().any(|part| part.path.is_empty()) } else { has_time(text) })
        }
    };
    let is_one_row = is_top && (text.starts_with('{') || items(text).len() == 1);
    if is_one_row
        && options.existing.is_empty()
        && all.iter().any(|part| !part.path.is_empty() && part.rows_count >= SERIES_ROWS_MIN)
    {
        bail!(
            "which part of it has the rows? Say --rows-in . for a single row, or --rows-in with one of {}",
            sizes(all.iter())
        );
    }
    Ok((!is_top).then_some(best))
}

fn sizes<'a>(all: impl Iterator<Item = &'a Part<'a>>) -> String {
    let size = |part: &Part<'_>| {
        format!("{:?} ({} rows)", if part.path.is_empty() { "." } else { part.path }, part.rows_count)
    };
    all.take(10).map(size).collect::<Vec<_>>().join(", ")
}

/// Without the comments above it, the fence that chats put around it, and the call of JSONP.
pub(super) fn unwrapped(text: &str) -> &str {
    let mut text = text.trim().trim_end_matches('`');
    while text.starts_with(['#', '/', '`']) {
        text = text.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
    }
    let argument = text.trim_start_matches(|c: char| c.is_alphanumeric() || "_.$".contains(c)).strip_prefix('(');
    argument.map_or(text, |argument| argument.trim_end_matches([')', ';'])).trim()
}

fn leads_to(outer: &str, inner: &str) -> bool {
    inner.strip_prefix(outer).is_some_and(|rest| outer.is_empty() || rest.is_empty() || rest.starts_with(['.', '[']))
}

impl Part<'_> {
    fn is_within(&self, outer: &Part<'_>) -> bool {
        self.path.strip_prefix(outer.path).is_some_and(|rest| rest.starts_with("[]"))
    }

    fn includes(&self, other: &Part<'_>) -> bool {
        self.candidates.iter().any(|own| Rc::ptr_eq(&own.shape, &other.candidates[0].shape))
    }
}

impl Place {
    fn member(&self, name: &str) -> Place {
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) };
        Place { path, labels: Rc::clone(&self.labels), depth: self.depth + 1 }
    }

    fn labelled(&self, path: String, labels: impl IntoIterator<Item = (String, String)>) -> Place {
        Place { path, labels: Rc::new(self.labels.iter().cloned().chain(labels).collect()), depth: self.depth + 1 }
    }
}

impl<'a> Search<'a> {
    fn visit(&mut self, value: &'a str, place: &Place, siblings: &Lists<'a>) {
        match value.as_bytes().first().filter(|_| place.depth <= DEPTH_MAX) {
            Some(b'[') => self.visit_array(items(value), place, siblings),
            Some(b'{') => self.visit_object(value, place),
            _ => {}
        }
    }

    fn add(&mut self, place: &Place, shape: Shape<'a>) {
        self.candidates.push(Candidate { place: place.clone(), shape: Rc::new(shape) });
    }

    fn visit_array(&mut self, rows: Vec<&'a str>, place: &Place, siblings: &Lists<'a>) {
        if rows.is_empty() || !rows.iter().all(|row| is_nested(row)) {
            return;
        }
        // An array that has arrays of objects is a list of series. An object may come first and describe them.
        let is_series = |row: &str| row.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('{'));
        if rows.iter().any(|row| is_series(row)) {
            let has_envelope = rows[0].starts_with('{');
            for row in rows {
                let suffix = match (has_envelope, row.starts_with('{')) {
                    (false, _) => "",
                    (true, true) => "[0]",
                    (true, false) => "[]",
                };
                self.visit(row, &place.labelled(place.path.clone() + suffix, []), siblings);
            }
            return;
        }
        let zone = self.zone.clone();
        for series in rows.iter().filter(|row| rows.len() <= SERIES_MAX && row.starts_with('{')) {
            let mut own = parts(series);
            own.retain(|(_, value)| rows.len() > 1 && !value.starts_with('[') && value.len() <= LABEL_BYTES_MAX);
            let inner = place.labelled(
                format!("{}[]", place.path),
                own.iter().map(|(name, value)| (name.clone(), (*value).to_owned())),
            );
            self.members.extend(own.iter().map(|(name, _)| (inner.member(name).path, true)));
            self.visit(series, &inner, &Lists::new());
        }
        // The zone of one row is not that of the document.
        if rows.len() > 1 && has_time(rows[0]) {
            self.zone = zone;
        }
        self.add(place, Shape::of_array(rows, siblings));
    }

    fn visit_object(&mut self, object: &'a str, place: &Place) {
        let members = parts(object);
        if let Some(shape) = Shape::of_object(&members) {
            let has_series = shape.rows.first().is_some_and(|row| objects::begins(row) && row.starts_with('['));
            self.add(place, shape);
            if !has_series {
                return;
            }
        }
        if members.len() > COLUMNS_MAX {
            return;
        }
        let mut lists = Lists::new();
        lists_in(object, DEPTH_MAX / 2, &mut lists);
        let own =
            lists.iter().filter(|(name, _)| !is_list_of_names(name) && members.iter().any(|(own, _)| own == name));
        if let Some(count) = own.map(|(_, values)| values.len()).max() {
            let lists = lists
                .iter()
                .filter(|(name, values)| values.len() == count && !is_list_of_names(name))
                .cloned()
                .collect::<Lists<'a>>();
            if lists.len() > 1 {
                self.add(place, Shape { lists, ..Shape::default() });
            }
        }
        // Members are alike if the rest of their paths and their columns are the same. Sums of days are not like readings with clocks.
        let mut alike = BTreeMap::<(String, Vec<String>, bool), Vec<(&str, usize)>>::new();
        for (name, value) in &members {
            let (inner, start) = (place.member(name), self.candidates.len());
            self.members.entry(inner.path.clone()).or_default();
            if !is_nested(value) && *value != "null" {
                self.zone = self.zone.take().or_else(|| stated_zone(name, &string(value)));
                self.dates.extend(date_in(name, value));
            }
            self.visit(value, &inner, &lists);
            for (at, found) in self
                .candidates
                .iter()
                .enumerate()
                .skip(start)
                .filter(|(_, found)| !found.place.path.contains('*') && found.shape.has_times())
            {
                let (row, rest) = (found.shape.row(0), found.place.path[inner.path.len()..].to_owned());
                let mut times = row.iter().filter_map(|(_, value)| moment::in_any_order(&string(value)));
                let has_days = times.next().is_some_and(|time| !time.has_time);
                let columns = row.iter().map(|(name, _)| name.clone()).collect();
                alike.entry((rest, columns, has_days)).or_default().push((name, at));
            }
        }
        // Only one group can have a path, and within an array some series might lack its twin.
        let groups = alike
            .iter()
            .filter(|(_, group)| place.labels.is_empty() && group.iter().any(|(name, _)| *name != group[0].0));
        if let Some(((rest, ..), group)) =
            groups.max_by_key(|(_, group)| group.iter().map(|(_, at)| self.candidates[*at].shape.len()).sum::<usize>())
        {
            for (name, at) in group {
                let found = &self.candidates[*at];
                let place =
                    found.place.labelled(place.member("*").path + rest, [("series".to_owned(), json_string(name))]);
                self.candidates.push(Candidate { place, shape: Rc::clone(&found.shape) });
            }
        }
    }

    fn parts(&self) -> Vec<Part<'_>> {
        let mut all = BTreeMap::new();
        for own in &self.candidates {
            let path = own.place.path.as_str();
            let part = all.entry(path).or_insert_with(|| Part {
                path,
                has_times: own.shape.has_times() || own.shape.clock().is_some(),
                ..Part::default()
            });
            part.rows_count += own.shape.len();
            part.candidates.push(own);
        }
        all.into_values().collect()
    }

    /// For rows that have only a time of day: its name, and the only date of their series or else of the document.
    fn date_for(&self, candidate: &Candidate<'_>) -> Option<(String, String)> {
        let own =
            candidate.place.labels.iter().filter_map(|(name, value)| date_in(name, value)).collect::<BTreeSet<_>>();
        let dates = if own.is_empty() { &self.dates } else { &own };
        let date = dates.first().filter(|_| dates.len() == 1 && !candidate.shape.has_times())?;
        Some((candidate.shape.clock()?, date.clone()))
    }

    /// The outermost members of which nothing gets into the rows.
    fn left_out(&self, part: &Part<'_>) -> Vec<String> {
        let shapes = part.candidates.iter().map(|own| Rc::as_ptr(&own.shape)).collect::<HashSet<_>>();
        let mut taken = BTreeSet::new();
        let mut seen = HashSet::new();
        for Candidate { place, shape } in self
            .candidates
            .iter()
            .filter(|own| shapes.contains(&Rc::as_ptr(&own.shape)) && seen.insert(&own.place.path))
        {
            let parent = place.path.rsplit_once('.').map_or("", |(parent, _)| parent);
            let is_used = |path: &&String| {
                let (outer, name) = path.rsplit_once('.').unwrap_or(("", path));
                outer == parent && shape.siblings.iter().any(|own| own == name)
                    || leads_to(&place.path, path) && shape.lists.iter().any(|(own, _)| own == name)
            };
            taken.extend(self.members.keys().filter(is_used).map(String::as_str));
            taken.extend((!shape.rows.is_empty() || !shape.keys.is_empty()).then_some(place.path.as_str()));
        }
        let mut left_out = Vec::<&str>::new();
        for (path, is_label) in &self.members {
            if left_out.iter().rev().take(DEPTH_MAX).all(|outer| !leads_to(outer, path))
                && taken.iter().all(|own| !leads_to(own, path) && !leads_to(path, own))
            {
                if *is_label {
                    taken.insert(path);
                } else {
                    left_out.push(path);
                }
            }
        }
        left_out.into_iter().map(str::to_owned).collect()
    }
}

fn date_in(name: &str, value: &str) -> Option<String> {
    Some(string(value)).filter(|text| {
        moment::in_any_order(text).is_some_and(|date| !date.has_time) && !is_bookkeeping(&plain_name(name))
    })
}

impl Candidate<'_> {
    fn row(&self, at: usize) -> Members {
        let (mut row, mut taken) = ([self.shape.row(at), self.place.labels.to_vec()].concat(), HashSet::new());
        for (place, (name, _)) in row.iter_mut().enumerate() {
            if !taken.insert(name.clone()) {
                *name = format!("{name}_{}", place + 1);
            }
        }
        row
    }

    fn write(&self, clock_and_date: Option<(String, String)>, out: &mut dyn Write) -> anyhow::Result<()> {
        for at in 0..self.shape.len() {
            let mut row = self.row(at);
            for (name, value) in &mut row {
                *value = match &clock_and_date {
                    Some((clock, date)) if clock == name => json_string(&format!("{date} {}", string(value))),
                    // Each row is one line. A string has no raw line ends.
                    _ => value.replace(['\r', '\n'], " "),
                };
            }
            write_object(out, &row)?;
        }
        Ok(())
    }
}
