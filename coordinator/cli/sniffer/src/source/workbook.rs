//! Opens a workbook. The sheets of xls and ods become full rectangles in memory, so their size is checked first.

use anyhow::{Context, bail, ensure};
use calamine::{Sheets, Xls, XlsError, XlsOptions};
use std::io::{BufRead, BufReader, Cursor, Read};
use zip::ZipArchive;

/// Of all sheets, with the empty cells among the filled ones.
const CELLS_MAX: usize = 10_000_000;
/// Text counts as one more cell for so many bytes.
const CELL_BYTES: usize = 32;
/// Of an XML tag with the text that follows it.
const TAG_BYTES_MAX: u64 = 16 << 20;
const TOO_LARGE: &str = "its sheets span too many cells; save it as xlsx or CSV";
const UNREADABLE: &str = "it is not a workbook that can be read; it may be damaged or have a password";

pub(super) fn open(bytes: &[u8]) -> anyhow::Result<Sheets<Cursor<&[u8]>>> {
    if !bytes.starts_with(b"PK") {
        let mut options = XlsOptions::default();
        options.max_cells = CELLS_MAX;
        return match Xls::new_with_options(Cursor::new(bytes), options) {
            Ok(workbook) => Ok(Sheets::Xls(workbook)),
            Err(XlsError::CellLimitExceeded { .. }) => bail!(TOO_LARGE),
            Err(_) => bail!(UNREADABLE),
        };
    }
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    if let Ok(content) = archive.by_name("content.xml") {
        check_ods(BufReader::new(content))?;
    }
    calamine::open_workbook_auto_from_rs(Cursor::new(bytes)).ok().context(UNREADABLE)
}

/// Adds up what the repeated rows, cells and spaces would expand to. Empty ones at the edges cost nothing.
fn check_ods(mut content: impl BufRead) -> anyhow::Result<()> {
    let [mut row, mut column, mut width, mut row_repeats, mut copies] = [0_usize; 5];
    let [mut sheet_cells, mut earlier_cells, mut text_bytes] = [0_usize; 3];
    let mut piece = Vec::new();
    while Read::take(&mut content, TAG_BYTES_MAX).read_until(b'<', &mut piece)? > 0 {
        ensure!((piece.len() as u64) < TAG_BYTES_MAX, TOO_LARGE);
        let tag = String::from_utf8_lossy(&piece);
        let count =
            |name: &str| attribute(&tag, name).and_then(|value| value.parse::<usize>().ok()).unwrap_or(1).max(1);
        let mut length = tag.split_once('>').map_or(0, |(_, text)| text.len().saturating_sub(1));
        match tag.split(|c: char| c.is_whitespace() || c == '>').next().unwrap_or_default() {
            "/table:table" => {
                earlier_cells += sheet_cells;
                (row, width, sheet_cells, copies) = (0, 0, 0, 0);
            }
            "table:table-row" => {
                row_repeats = count("table:number-rows-repeated");
                (row, column, copies) = (row.saturating_add(row_repeats), 0, 0);
            }
            "table:table-cell" | "table:covered-table-cell" | "table:table-cell/" | "table:covered-table-cell/" => {
                let repeats = count("table:number-columns-repeated");
                (column, copies) = (column.saturating_add(repeats), 0);
                if tag.contains("value") || tag.contains("table:formula") {
                    (width, copies) = (width.max(column), repeats.saturating_mul(row_repeats));
                    sheet_cells = row.saturating_mul(width);
                    for name in ["table:formula", "office:string-value", "office:date-value", "office:time-value"] {
                        length += attribute(&tag, name).map_or(0, str::len);
                    }
                }
            }
            "text:s" => length = length.saturating_add(count("text:c")),
            _ => {}
        }
        text_bytes = text_bytes.saturating_add(length.saturating_mul(copies));
        ensure!(sheet_cells.saturating_add(earlier_cells + text_bytes / CELL_BYTES) <= CELLS_MAX, TOO_LARGE);
        piece.clear();
    }
    Ok(())
}

fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
    let quoted = tag.split(name).skip(1).find_map(|rest| rest.trim_start().strip_prefix('='))?.trim_start();
    quoted.split(quoted.chars().next()?).nth(1)
}
