//! Finds the rows of a file that the table has already, before any is written, and decides whether the import may go on.
//!
//! `identity` says which rows are the same, and `probes` whether the table has any near the file's times.
//! The server converts the file's values to the table's types, and sends the stored rows
//! of the file's extent. `matching` pairs the two by sorting them. So each side is read once, in whatever order the file is, and
//! the role needs no table to stage rows in. The price is 48 bytes of temporary space for each row of either side.

mod identity;
mod matching;
mod probes;

pub use matching::{Verdict, Verdicts};

use super::connection::{Connection, SqlError};
use super::extent::Extent;
use super::input::{Input, PART_ROWS, Row, batches};
use super::notes::Earlier;
use super::options::{Action, LoadOptions};
use super::target::Target;
use anyhow::{Context, bail};
use futures::TryStreamExt;
use identity::Identity;
use matching::{Counts, Hashes, Matching};
use proto::SqlState;
use std::collections::BTreeSet;
use tokio::task::block_in_place;

const READ_OTHERWISE: &str = "the file was loaded before with other columns or values, as another --time-zone gives them, so its rows \
    could be stored twice. Delete those rows first, and say --duplicates skip to load the rows that the table lacks";

const LABELS_CORRECTED: &str = "the table has the file's first rows already, with the same times and numbers but another text. If that \
    text is a correction, say --duplicates replace, and --key with the columns that identify a row. If it names another series, say \
    --duplicates skip to add all but equal rows";
/// So many rows show whether a file has only given stored rows another label.
const LABELED_ROWS: usize = 100;

#[derive(Default)]
pub struct Comparison {
    /// Without them, all rows count as new.
    pub verdicts: Option<Verdicts>,
    /// The places of the key's columns.
    pub key: Vec<usize>,
    /// The table may have rows that the role could not compare.
    pub is_partial: bool,
    /// The verdicts hold only if the role finds the rows that it adds, with the key that it gave them. The writer must check that.
    pub needs_proof: bool,
    /// How many of the file's rows are not new.
    pub found_count: u64,
    /// Lines for the report.
    pub remarks: Vec<String>,
}

/// The parts of `earlier` are those that an interrupted import has left in the table.
///
/// # Errors
/// 23505 if the user has to choose, 42501 if the role may not read what the flags need, and the server's.
pub async fn compare(
    connection: &mut dyn Connection,
    target: &Target,
    input: &Input,
    options: &LoadOptions,
    earlier: &Earlier,
    temporary_bytes_max: usize,
) -> anyhow::Result<Comparison> {
    let (action, given, loaded) = (options.action(), options.key_in(&input.outline.columns)?, &earlier.parts);
    if action == Some(Action::Add) {
        return Ok(Comparison::default());
    }
    let mut parts = (input.parts)();
    let mut part = parts.try_next().await?;
    let Some(first_rows) = &part else { return Ok(Comparison::default()) };
    let (near, is_keyless) = (probes::near(target, &input.outline), given.is_none() && target.key.is_none());
    let new_columns = match &near {
        Some(near) if is_keyless => probes::new_columns(connection, target, near, first_rows).await?,
        _ => Vec::new(),
    };
    let identity = block_in_place(|| Identity::new(target, given, first_rows, &new_columns));
    let mut comparison = limits(target, &identity, options)?;
    // With a key and a flag, the rows of the file are also compared with each other.
    let is_requested = !is_keyless && *options != LoadOptions::default();
    let near =
        near.as_deref().filter(|_| target.time.is_some_and(|at| identity.columns().contains(&at))).unwrap_or("true");
    if !target.can_read(identity.columns()) || !is_requested && probes::count(connection, target, near, 1).await? == 0 {
        return Ok(comparison);
    }

    connection.run("SET extra_float_digits = 1; SET DateStyle = ISO").await?;
    if action.is_none() && are_labels_corrected(connection, target, &identity, input, first_rows).await? {
        bail!(SqlError::new(SqlState::UNIQUE_VIOLATION, format!("nothing was loaded: {LABELS_CORRECTED}")));
    }
    let mut matching = Matching::new(loaded, action == Some(Action::Replace), temporary_bytes_max);
    let mut extent = Extent::new(target, identity.columns());
    let mut period = target.time.filter(|_| is_keyless).map(|at| Extent::new(target, &[at]));
    let may_be_changed = target.has_trigger && !target.enforces_key() && target.can_read(&comparison.key);
    let timed = Vec::from_iter(target.time.filter(|at| may_be_changed && target.can_read(&[*at])));
    let mut same_times = Extent::new(target, &timed);
    while let Some(rows) = part {
        for rows in batches(&rows) {
            let converted = target.convert(connection, rows, |row, values| {
                extent.add(values);
                period.iter_mut().for_each(|period| period.add(values));
                same_times.add(values);
                matching.add_from_file(row.number, identity.hashes(values))
            });
            converted.await.with_context(|| input.outline.lines(rows))?;
        }
        part = parts.try_next().await?;
    }
    read_stored(connection, target, extent, &identity, &mut matching).await?;
    let (mut counts, verdicts) = block_in_place(|| matching.finish())?;
    if !is_keyless {
        counts.similar = 0;
    }
    let found_count = matching::VERDICTS.into_iter().map(|verdict| counts.of(verdict)).sum::<u64>();
    let is_misread = earlier.was_read_otherwise && action.is_none() && found_count < input.outline.rows_count;
    let doubt = question(&counts, target, &identity, action, earlier.is_noted);
    if let Some(question) = doubt.or_else(|| is_misread.then(|| READ_OTHERWISE.to_owned())) {
        bail!(SqlError::new(SqlState::UNIQUE_VIOLATION, format!("nothing was loaded: {question}")));
    }
    comparison.remarks.extend(remarks(&counts, target, &identity, action));
    // The likely key can be wrong, so the stored rows that it has ruled out are reported too.
    let (matched, rows_count) = (counts.of(Verdict::Stored) + counts.similar, input.outline.rows_count);
    if let Some(period) = period.filter(|_| matched < rows_count && loaded.is_empty())
        && let count @ 1.. = probes::count_in(connection, target, period, rows_count).await?.saturating_sub(matched)
    {
        comparison.remarks.push(format!(
            "the table has at least {count} rows from the same period that differ from the file's in {}. They count as other \
             rows; if they are the same, --key must name the columns that identify a row",
            identity.names(target)
        ));
    }
    if may_be_changed {
        // Further rows of these times may be the file's own, which the trigger has changed.
        let own_count = found_count + (loaded.len() * PART_ROWS) as u64;
        comparison.needs_proof |= probes::count_in(connection, target, same_times, own_count + 1).await? > own_count;
    }
    Ok(Comparison { verdicts: Some(verdicts), found_count, ..comparison })
}

/// Refuses flags that cannot be obeyed, and warns of what the role cannot see.
fn limits(target: &Target, identity: &Identity, options: &LoadOptions) -> anyhow::Result<Comparison> {
    let action = options.action();
    if action == Some(Action::Replace) && identity.key.is_none() {
        let example = identity.is_likely_unique.then(|| format!(", as in --key {}", identity.names(target)));
        bail!("--duplicates replace needs --key with the columns that identify a row{}", example.unwrap_or_default());
    }
    let key = identity.key.clone().unwrap_or_else(|| (0..target.columns.len()).collect());
    let is_enforced = target.key.as_ref().is_some_and(|own| own.iter().all(|at| key.contains(at)));
    let hidden = key.iter().map(|at| &target.columns[*at]).find(|column| !column.is_readable);
    let limit = hidden.map(|column| format!("this role may not read the column \"{}\"", column.name));
    let needs_reading = match action {
        Some(Action::Replace) => true,
        Some(_) => !target.has_arbiters || !is_enforced && !options.key.is_empty(),
        None => !is_enforced && !options.key.is_empty(),
    };
    if let Some(limit) = limit.as_ref().filter(|_| needs_reading) {
        let text = format!(
            "{limit}, so it cannot find the rows that are there already. It needs SELECT on the columns of --key; \
             for skipping, a unique key on the table is enough"
        );
        bail!(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
    }
    let warning = match limit {
        Some(limit) => Some(format!(
            "warning: {limit}, so rows that are there already may be added a second time. \
             GRANT SELECT or a unique key on the table prevents that"
        )),
        None => {
            target.has_policies.then(|| "rows that row-level security hides from this role are not compared".into())
        }
    };
    let (is_partial, remarks) = (warning.is_some(), Vec::from_iter(warning.filter(|_| !is_enforced)));
    let needs_proof = target.has_policies && action.is_some() && hidden.is_none() && !target.enforces_key();
    Ok(Comparison { verdicts: None, key, is_partial, needs_proof, found_count: 0, remarks })
}

/// A label with one value in all rows may name the file's series, or be a correction. Another series would have other readings.
async fn are_labels_corrected(
    connection: &mut dyn Connection,
    target: &Target,
    identity: &Identity,
    input: &Input,
    rows: &[Row],
) -> anyhow::Result<bool> {
    let Some(identity) = identity.but_for_doubtful_labels(target).filter(|it| target.can_read(it.columns())) else {
        return Ok(false);
    };
    let (rows, loaded) = (&rows[..rows.len().min(LABELED_ROWS)], BTreeSet::new());
    let (mut matching, mut extent) =
        (Matching::new(&loaded, false, usize::MAX), Extent::new(target, identity.columns()));
    for rows in batches(rows) {
        let converted = target.convert(connection, rows, |row, values| {
            extent.add(values);
            matching.add_from_file(row.number, identity.hashes(values))
        });
        converted.await.with_context(|| input.outline.lines(rows))?;
    }
    read_stored(connection, target, extent, &identity, &mut matching).await?;
    let (counts, _) = block_in_place(|| matching.finish())?;
    Ok(2 * counts.similar > rows.len() as u64)
}

async fn read_stored(
    connection: &mut dyn Connection,
    target: &Target,
    extent: Extent<'_>,
    identity: &Identity,
    matching: &mut Matching<'_>,
) -> anyhow::Result<()> {
    let values =
        target.list(|_, own| if own.is_readable { own.comparable(&own.stored()) } else { "NULL::text".into() });
    let sees_all = target.columns.iter().all(|column| column.is_readable);
    // Values that the role may not read are equal to no others.
    let mut add = |row: &[Option<&str>]| {
        let hashes = identity.hashes(row);
        matching.add_stored(if sees_all { hashes } else { Hashes { values: 0, ..hashes } })
    };
    for condition in extent.conditions() {
        let query = format!("SELECT {values} FROM {} AS t WHERE {condition}", target.name);
        connection.read(&query, Vec::new(), &mut add).await?;
    }
    Ok(())
}

/// Why the import cannot go on without another flag. If the file `is_noted`, equal rows are its own.
fn question(
    counts: &Counts,
    target: &Target,
    identity: &Identity,
    action: Option<Action>,
    is_noted: bool,
) -> Option<String> {
    let [stored, changed, contradicted, several] =
        [Verdict::Stored, Verdict::Changed, Verdict::Contradicted, Verdict::ReplacesSeveral].map(|it| counts.of(it));
    let (key, similar) = (identity.names(target), counts.similar);
    let has_unknown_values = target.has_other_columns || target.columns.iter().any(|column| !column.is_readable);
    // An overlap is a run of rows with times, on which the file and the table agree. Other rows can be equal by chance.
    let may_be_chance = !is_noted && identity.key.is_none() && (target.time.is_none() || counts.isolated * 2 > stored);
    Some(match action {
        Some(Action::Replace) if counts.ambiguous > 0 || several > 0 && has_unknown_values => format!(
            "{several} rows would each replace several rows of the table, which {key} does not tell apart. \
             Name more columns with --key, or delete those rows first"
        ),
        None if changed > 0 => format!(
            "{} rows are in the table already, and {changed} of them have the same {key} but other values. \
             Say --duplicates skip to keep the table's values, or --duplicates replace to take the file's",
            stored + changed
        ),
        None if contradicted > 0 => format!(
            "{contradicted} rows have the {key} of another row of the file, but other values. Name more columns with --key, \
             or say --duplicates skip to keep the first of such rows, or --duplicates replace to keep the last"
        ),
        None if similar > 0 && identity.is_likely_unique => format!(
            "{} rows are in the table already by their {key}, and {similar} of them have other values. \
             Say --key {key} --duplicates replace to take the file's values, --key {key} --duplicates skip to keep the \
             table's, or --duplicates add to add all rows",
            stored + similar
        ),
        None if similar > 0 => format!(
            "{similar} rows have the {key} of rows in the table, but other values. If they are corrections, say --duplicates \
             replace, and --key with the columns that identify a row. Otherwise say --duplicates skip to add all but equal rows"
        ),
        None if stored > 0 && may_be_chance => format!(
            "{stored} rows are in the table already, or equal to rows there by chance. \
             Say --duplicates skip to leave them out, or --duplicates add to add all rows"
        ),
        _ => return None,
    })
}

/// What becomes of the rows that are not simply new.
fn remarks(counts: &Counts, target: &Target, identity: &Identity, action: Option<Action>) -> Vec<String> {
    let key = identity.names(target);
    let advice = if action.is_none() && identity.key.is_none() {
        " as with --duplicates skip; --again would add them too"
    } else {
        ""
    };
    let (changed, kept) = match action {
        Some(Action::Replace) => ("which are replaced", "last"),
        _ => ("and are skipped", "first"),
    };
    let remark = |verdict: Verdict| {
        let count = Some(counts.of(verdict)).filter(|count| *count > 0)?;
        Some(match verdict {
            Verdict::Stored => format!("{count} rows are in the table already, and are skipped{advice}"),
            Verdict::Changed => format!("{count} rows are in the table already with other values, {changed}"),
            Verdict::ReplacesSeveral => format!("{count} rows each replace several rows with the same {key}"),
            Verdict::Repeated => format!("{count} rows repeat another row of the file, and are skipped"),
            Verdict::Contradicted => format!(
                "warning: {count} rows have the {key} of another row of the file, but other values; only the {kept} counts"
            ),
        })
    };
    let similar = (counts.similar > 0).then(|| {
        let unique = if identity.is_likely_unique { key.as_str() } else { "COLUMNS" };
        format!(
            "warning: {} rows are added although the table has their {key} already, with other values. \
             If they are corrections, import the file with --key {unique} --duplicates replace",
            counts.similar
        )
    });
    matching::VERDICTS.into_iter().filter_map(remark).chain(similar).collect()
}
