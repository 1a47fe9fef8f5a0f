//! Zip archives and workbooks. Their largest table is read, with all others that have the same columns, in any order.

use super::{InputFile, has_table_ending, listed};
use crate::names::{is_made_up, unique_names};
use crate::options::ReadOptions;
use crate::plan::Format;
use crate::record::COLUMNS_MAX;
use anyhow::{Context, ensure};
use calamine::{Cell, Data, DataRef, Reader, SheetType, SheetVisible, Sheets};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Cursor, Read, Write};
use std::path::Path;
use zip::ZipArchive;

pub(super) const SHEET_KIND: &str = "workbook";
/// A workbook is read into memory.
const WORKBOOK_BYTES_MAX: u64 = 256 << 20;

#[derive(PartialEq)]
enum Container {
    Archive,
    Workbook,
}

/// A table, with the name of its sheet or file.
type Named = (String, InputFile);

pub(super) fn open(file: InputFile, options: &ReadOptions) -> anyhow::Result<Vec<InputFile>> {
    let mut room_bytes = options.unpacked_bytes_max.unwrap_or(u64::MAX);
    let mut unread = Vec::new();
    let tables = match container(&file.path)? {
        Some(Container::Archive) => members(&file, options, &mut room_bytes, &mut unread)?,
        Some(Container::Workbook) => sheets(&file, options.rows_in.as_deref(), &mut room_bytes, &mut unread)?,
        None => return Ok(vec![file.converted(options)?]),
    };
    let size = |table: &InputFile| std::fs::metadata(&table.path).map_or(0, |file| file.len());
    let columns = |table: &InputFile| {
        let (_, names, _) = Format::of(table, options).ok()?;
        Some(BTreeSet::from_iter(unique_names(&names, &mut Vec::new())))
    };
    // A description has one column, and may be longer than the table. Its first line need not pass for a header.
    let without_header = ReadOptions { header_line: Some(0), ..options.clone() };
    let is_prose = |table: &InputFile| match columns(table) {
        Some(names) => names.len() == 1,
        None => Format::of(table, &without_header).is_ok_and(|(_, names, _)| names.len() == 1),
    };
    let largest = tables.iter().map(|(_, table)| table).max_by_key(|table| (!is_prose(table), size(table)));
    let wanted = columns(largest.context("there are no tables in it")?);
    let (mut taken, others) = tables.into_iter().partition::<Vec<Named>, _>(|(_, table)| columns(table) == wanted);
    for (name, table) in &others {
        let (Some(own), Some(wanted)) = (columns(table), &wanted) else { continue };
        let shared_count = own.intersection(wanted).filter(|column| !is_made_up(column)).count();
        ensure!(
            2 * shared_count <= own.len().max(wanted.len()),
            "{name:?} has most of the columns of {:?}, but not the same. Import each by itself with --rows-in",
            taken[0].0
        );
    }
    let others = others.into_iter().map(|(name, _)| name).collect::<Vec<_>>();
    for (names, why) in [(others, "with other columns"), (unread, "unread")] {
        if let Some((_, first)) = taken.first_mut().filter(|_| !names.is_empty()) {
            first.notes.push(format!("left out, {why}: {}; --rows-in reads one of them", listed(&names)));
        }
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

fn counted(table: InputFile, room_bytes: &mut u64) -> anyhow::Result<InputFile> {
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

fn members(
    file: &InputFile,
    options: &ReadOptions,
    room_bytes: &mut u64,
    unread: &mut Vec<String>,
) -> anyhow::Result<Vec<Named>> {
    let mut archive = ZipArchive::new(File::open(&file.path)?)?;
    let all =
        archive.file_names().map(|name| name.map(|name| name.into_owned())).collect::<Result<Vec<String>, _>>()?;
    let mut names =
        all.iter().filter(|name| !name.ends_with('/') && !name.starts_with("__MACOSX/")).cloned().collect::<Vec<_>>();
    // With a single file, the flag may name a part of that file.
    let inner =
        options.rows_in.clone().filter(|wanted| names.len() == 1 && choose(&mut names.clone(), wanted).is_err());
    match &options.rows_in {
        Some(_) if inner.is_some() => {}
        Some(wanted) => choose(&mut names, wanted)?,
        None if names.len() > 1 => unread.extend(names.extract_if(.., |name| !has_table_ending(Path::new(name)))),
        None => {}
    }
    names.sort();
    let (options, mut tables) = (ReadOptions { rows_in: inner, ..options.clone() }, Vec::new());
    for (index, name) in all.into_iter().enumerate().filter(|(_, name)| names.binary_search(name).is_ok()) {
        let member = InputFile::temporary(format!("{}, file {name}", file.label), |out| {
            std::io::copy(&mut archive.by_index(index)?, out)?;
            Ok(())
        })?;
        match container(&member.path)? {
            Some(kind) => {
                ensure!(kind == Container::Workbook, "{name} is another archive; unpack the outer one first");
                tables.extend(sheets(&member, options.rows_in.as_deref(), room_bytes, unread)?);
            }
            None => tables.push((name.clone(), counted(member.converted(&options).context(name)?, room_bytes)?)),
        }
    }
    Ok(tables)
}

fn sheets(
    file: &InputFile,
    wanted: Option<&str>,
    room_bytes: &mut u64,
    unread: &mut Vec<String>,
) -> anyhow::Result<Vec<Named>> {
    ensure!(
        std::fs::metadata(&file.path)?.len() <= WORKBOOK_BYTES_MAX,
        "the workbook is larger than {} MiB; save it as CSV",
        WORKBOOK_BYTES_MAX >> 20
    );
    let bytes = std::fs::read(&file.path)?;
    let mut workbook = super::workbook::open(&bytes)?;
    let all = workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let (shown, hidden) =
        all.partition::<Vec<_>, _>(|sheet| wanted.is_some() || sheet.visible == SheetVisible::Visible);
    unread.extend(hidden.iter().map(|sheet| sheet.name.clone()));
    let mut names = shown.iter().map(|sheet| sheet.name.clone()).collect::<Vec<_>>();
    if let Some(wanted) = wanted {
        choose(&mut names, wanted)?;
    }
    let mut tables = Vec::new();
    for name in names {
        let (mut left, mut right) = (usize::MAX, 0);
        visit_cells(&mut workbook, &name, &mut |_, column, _| {
            (left, right) = (left.min(column), right.max(column));
            Ok(())
        })
        .with_context(|| format!("sheet {name}"))?;
        if left > right {
            continue;
        }
        ensure!(
            right - left < COLUMNS_MAX,
            "sheet {name} has more than {COLUMNS_MAX} columns; --rows-in reads another"
        );
        let sheet = InputFile::temporary(format!("{}, sheet {name}", file.label), |out: &mut dyn Write| {
            let (mut line, mut fields) = (0, vec![String::new(); right - left + 1]);
            visit_cells(&mut workbook, &name, &mut |row, column, cell| {
                ensure!(row >= line, "the rows of sheet {name} are out of order; save it again");
                if row > line {
                    out.write_all(fields.join(",").as_bytes())?;
                    // Lines get the numbers of the sheet's rows.
                    (line..row).try_for_each(|_| out.write_all(b"\n"))?;
                    fields.fill(String::new());
                    line = row;
                }
                fields[column - left] = field(cell);
                Ok(())
            })?;
            Ok(writeln!(out, "{}", fields.join(","))?)
        })?;
        tables.push((name, InputFile { kind: Some(SHEET_KIND), separator: Some(b','), ..counted(sheet, room_bytes)? }));
    }
    Ok(tables)
}

/// Visits each filled cell with its row and column. Sheets of xlsx and xlsb are streamed, so a stray cell far away costs no memory.
fn visit_cells(
    workbook: &mut Sheets<Cursor<&[u8]>>,
    name: &str,
    visit: &mut dyn FnMut(usize, usize, &Data) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut streamed = |cell: Cell<DataRef<'_>>| {
        let ((row, column), value) = (cell.get_position(), Data::from(cell.get_value().clone()));
        if matches!(value, Data::Empty) { Ok(()) } else { visit(row as usize, column as usize, &value) }
    };
    if let Sheets::Xlsx(workbook) = workbook {
        let mut cells = workbook.worksheet_cells_reader(name)?;
        while let Some(cell) = cells.next_cell()? {
            streamed(cell)?;
        }
        return Ok(());
    }
    if let Sheets::Xlsb(workbook) = workbook {
        let mut cells = workbook.worksheet_cells_reader(name)?;
        while let Some(cell) = cells.next_cell()? {
            streamed(cell)?;
        }
        return Ok(());
    }
    let cells = workbook.worksheet_range(name)?;
    let rows_above = cells.start().map_or(0, |(row, _)| row as usize);
    for (row, column, value) in cells.used_cells() {
        visit(rows_above + row, column, value)?;
    }
    Ok(())
}

/// A cell as a field of CSV that can be read in one way only.
fn field(cell: &Data) -> String {
    match cell {
        Data::Empty | Data::Error(_) => String::new(),
        Data::String(text) if text.is_empty() => String::new(),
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
            let millis = (time.as_f64().abs() * 86_400_000.0).round() as u64;
            let (seconds, fraction) = (
                millis / 1000,
                if millis.is_multiple_of(1000) { String::new() } else { format!(".{:03}", millis % 1000) },
            );
            let sign = if time.as_f64() < 0.0 { "-" } else { "" };
            format!("{sign}{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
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
