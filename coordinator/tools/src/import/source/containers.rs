//! Zip archives and workbooks. Their largest table is read, with all others that have the same columns.

use super::{Source, has_table_ending, listed};
use crate::import::options::ReadOptions;
use crate::import::plan::Format;
use anyhow::{Context, ensure};
use calamine::{Data, Reader, SheetType, SheetVisible};
use std::fs::File;
use std::io::{Cursor, Read, Write};
use std::path::Path;
use zip::ZipArchive;

/// A workbook is read into memory.
const WORKBOOK_BYTES_MAX: u64 = 256 << 20;

#[derive(PartialEq)]
enum Container {
    Archive,
    Workbook,
}

/// A table, with the name of its sheet or file.
type Named = (String, Source);

pub(super) fn open(file: Source, options: &ReadOptions) -> anyhow::Result<Vec<Source>> {
    let mut room_bytes = options.unpacked_bytes_max.unwrap_or(u64::MAX);
    let tables = match container(&file.path)? {
        Some(Container::Archive) => members(&file, options, &mut room_bytes)?,
        Some(Container::Workbook) => sheets(&file, options.rows_in.as_deref(), &mut room_bytes)?,
        None => return Ok(vec![file.converted(options)?]),
    };
    let size = |(_, table): &&Named| std::fs::metadata(&table.path).map_or(0, |file| file.len());
    let columns = |table: &Source| Format::of(table, options).ok().map(|(_, names, _)| names);
    let wanted = columns(&tables.iter().max_by_key(size).context("there are no tables in it")?.1);
    let (mut taken, others) = tables.into_iter().partition::<Vec<Named>, _>(|(_, table)| columns(table) == wanted);
    if let Some((_, first)) = taken.first_mut().filter(|_| !others.is_empty()) {
        let others = listed(&others.into_iter().map(|(name, _)| name).collect::<Vec<_>>());
        first.notes.push(format!("left out, with other columns: {others}; --rows-in reads one of them"));
    }
    Ok(taken.into_iter().map(|(_, table)| table).collect())
}

fn container(path: &Path) -> anyhow::Result<Option<Container>> {
    let mut start = Vec::new();
    File::open(path)?.take(4).read_to_end(&mut start)?;
    if start != b"PK\x03\x04" {
        return Ok((start == b"\xd0\xcf\x11\xe0").then_some(Container::Workbook));
    }
    let archive = ZipArchive::new(File::open(path)?)?;
    let is_workbook = archive.file_names().flatten().any(|name| name == "[Content_Types].xml" || name == "content.xml");
    Ok(Some(if is_workbook { Container::Workbook } else { Container::Archive }))
}

fn counted(table: Source, room_bytes: &mut u64) -> anyhow::Result<Source> {
    let left = room_bytes.checked_sub(std::fs::metadata(&table.path)?.len());
    *room_bytes = left.context("it holds too much for the console; load it with seriatim import")?;
    Ok(table)
}

/// Keeps only the name that `--rows-in` gives.
fn choose(names: &mut Vec<String>, wanted: &str) -> anyhow::Result<()> {
    let is_it = |name: &String| name.eq_ignore_ascii_case(wanted) || name.ends_with(&format!("/{wanted}"));
    ensure!(names.iter().any(is_it), "there is no {wanted:?} in it, only {}", listed(names));
    names.retain(is_it);
    Ok(())
}

fn members(file: &Source, options: &ReadOptions, room_bytes: &mut u64) -> anyhow::Result<Vec<Named>> {
    let mut archive = ZipArchive::new(File::open(&file.path)?)?;
    let all =
        archive.file_names().map(|name| name.map(|name| name.into_owned())).collect::<Result<Vec<String>, _>>()?;
    let mut names =
        all.iter().filter(|name| !name.ends_with('/') && !name.starts_with("__MACOSX/")).cloned().collect::<Vec<_>>();
    match &options.rows_in {
        Some(wanted) => choose(&mut names, wanted)?,
        None if names.len() > 1 => names.retain(|name| has_table_ending(Path::new(name))),
        None => {}
    }
    names.sort();
    let (options, mut tables) = (ReadOptions { rows_in: None, ..options.clone() }, Vec::new());
    for (index, name) in all.into_iter().enumerate().filter(|(_, name)| names.binary_search(name).is_ok()) {
        let member = Source::temporary(format!("{}, file {name}", file.label), |out| {
            std::io::copy(&mut archive.by_index(index)?, out)?;
            Ok(())
        })?;
        match container(&member.path)? {
            Some(kind) => {
                ensure!(kind == Container::Workbook, "{name} is another archive; unpack the outer one first");
                tables.extend(sheets(&member, None, room_bytes)?);
            }
            None => tables.push((name.clone(), counted(member.converted(&options).context(name)?, room_bytes)?)),
        }
    }
    Ok(tables)
}

fn sheets(file: &Source, wanted: Option<&str>, room_bytes: &mut u64) -> anyhow::Result<Vec<Named>> {
    ensure!(
        std::fs::metadata(&file.path)?.len() <= WORKBOOK_BYTES_MAX,
        "the workbook is larger than {} MiB; save it as CSV",
        WORKBOOK_BYTES_MAX >> 20
    );
    let bytes = std::fs::read(&file.path)?;
    let workbook = calamine::open_workbook_auto_from_rs(Cursor::new(&bytes[..]));
    let mut workbook =
        workbook.ok().context("it is not a workbook that can be read; it may be damaged or have a password")?;
    let all = workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let shown = all.filter(|sheet| wanted.is_some() || sheet.visible == SheetVisible::Visible);
    let mut names = shown.map(|sheet| sheet.name.clone()).collect::<Vec<_>>();
    if let Some(wanted) = wanted {
        choose(&mut names, wanted)?;
    }
    let mut tables = Vec::new();
    for name in names {
        let cells = workbook.worksheet_range(&name).with_context(|| format!("sheet {name}"))?;
        let Some((rows_above, _)) = cells.start() else { continue };
        let sheet = Source::temporary(format!("{}, sheet {name}", file.label), |out: &mut dyn Write| {
            // Lines get the numbers of the sheet's rows.
            out.write_all("\n".repeat(rows_above as usize).as_bytes())?;
            for row in cells.rows() {
                writeln!(out, "{}", row.iter().map(field).collect::<Vec<_>>().join(","))?;
            }
            Ok(())
        })?;
        tables.push((name, Source { kind: Some("workbook"), separator: Some(b','), ..counted(sheet, room_bytes)? }));
    }
    Ok(tables)
}

/// A cell as a field of CSV that can be read in one way only.
fn field(cell: &Data) -> String {
    match cell {
        Data::Empty | Data::Error(_) => String::new(),
        Data::Float(value) => {
            // A spreadsheet shows 15 digits. A fourth decimal says that the point does not separate thousands.
            let shown = format!("{value:.14e}")
                .parse::<f64>()
                .ok()
                .filter(|_| value.fract() != 0.0)
                .unwrap_or(*value)
                .to_string();
            if shown.split_once('.').is_some_and(|(_, fraction)| fraction.len() == 3) { shown + "0" } else { shown }
        }
        Data::DateTime(time) if time.is_duration() || time.as_f64() <= 1.0 => {
            let seconds = (time.as_f64().abs() * 86_400.0).round() as u64;
            let sign = if time.as_f64() < 0.0 { "-" } else { "" };
            format!("{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
        }
        Data::DateTime(time) => match time.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, 0) => format!("{year:04}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, 0) => {
                format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
            }
            (year, month, day, hour, minute, second, millis) => {
                format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{millis:03}")
            }
        },
        // OpenDocument's clock: `PT09H30M00S`.
        Data::DurationIso(text) if text.starts_with("PT") && text.contains('H') && text.contains('M') => {
            text[2..].trim_end_matches('S').replace(['H', 'M'], ":")
        }
        other => format!("\"{}\"", other.to_string().replace('"', "\"\"")),
    }
}
