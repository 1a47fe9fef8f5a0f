//! Whole files, from their bytes to the values that would be written. `cases.txt` has most of them.

use crate::options::ReadOptions;
use crate::plan::Plan;
use crate::source::InputFile;
use clap::Parser;
use std::io::{Cursor, Write};

fn options(flags: &str) -> ReadOptions {
    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct Flags {
        #[command(flatten)]
        read: ReadOptions,
    }
    let words = flags.split('"').enumerate().flat_map(|(at, part)| part.split(move |c| c == ' ' && at % 2 == 0));
    Flags::try_parse_from(words.filter(|word| !word.is_empty())).unwrap().read
}

/// The report, and the table: a line of names with their types, and then the rows.
fn read(bytes: &[u8], flags: &str) -> anyhow::Result<(String, Vec<String>)> {
    read_for_table(bytes, flags, &[])
}

fn read_for_table(bytes: &[u8], flags: &str, columns: &[(&str, &str)]) -> anyhow::Result<(String, Vec<String>)> {
    let existing = columns.iter().map(|(name, ty)| ((*name).to_owned(), (*ty).to_owned())).collect();
    let (mut file, options) = (tempfile::NamedTempFile::new()?, ReadOptions { existing, ..options(flags) });
    file.write_all(bytes)?;
    let (mut report, mut lines) = (String::new(), Vec::new());
    for source in InputFile::all_in(file.path(), "file", &options)? {
        let plan = Plan::of(source, &options)?;
        report += &plan.described();
        let mark = |name: &String| if plan.time_column.as_ref() == Some(name) { "*" } else { "" };
        let columns = plan.columns.iter().map(|own| format!("{}{} {}", mark(&own.name), own.name, own.sql_type));
        lines.push(columns.collect::<Vec<_>>().join("|").replace("double precision", "float"));
        for row in plan.first_rows(usize::MAX)? {
            lines.push(row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|"));
        }
    }
    Ok((report, lines))
}

#[test]
fn files_are_read_as_they_were_meant_or_the_flag_is_named() {
    let cases = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/src/cases.txt")).unwrap();
    let mut failures = Vec::new();
    for case in cases.split("\n== ").skip(1) {
        let mut parts = case.split("\n=>");
        let (title, text) = parts.next().unwrap().split_once('\n').unwrap();
        for ((flags, wanted), line_end) in
            parts.flat_map(|run| ["\n", "\r\n"].map(|end| (run.split_once('\n').unwrap(), end)))
        {
            let (phrases, table) = wanted.trim_end().lines().partition::<Vec<_>, _>(|line| line.starts_with("~ "));
            let read = read(text.replace('\n', line_end).as_bytes(), flags);
            let (said, found) = read.unwrap_or_else(|error| (format!("{error:#}"), Vec::new()));
            if found != table || phrases.iter().any(|phrase| !said.contains(&phrase[2..])) {
                failures.push(format!("== {title}{flags}\n{said}\n{}", found.join("\n")));
            }
        }
    }
    failures.dedup();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let header = "time,device,temp,rain\n";
    let rows = "2026-03-01 00:00,a,21.5,1\n2026-03-14 00:10,b,-3.25,2\n2026-03-14 00:20,b,,4\n";
    let clean = format!("{header}{rows}");
    let forms = [
        clean.replace('\n', "\r"),
        clean.replace(',', ";").replace('.', ","),
        clean.replace(',', "\t"),
        clean.replace("2026-03-01", "1.3.2026").replace("2026-03-14", "14.3.2026"),
        clean.replace("2026-03-01", "3/1/2026").replace("2026-03-14", "3/14/2026"),
        clean.replace("device,", " Device ,"),
        clean.replace(",,", ",unavailable,"),
        clean.replace(",,", ",---,").replace(',', "   "),
        clean.replace(",1\n", &format!(",1\n{header}")),
        format!("{header}{}", rows.replace('\n', ",\n")),
        format!("{clean}Total,,18.25,7\n"),
        format!("{clean}\ntemp: in the shade\nrain: in \"mm\", daily\n"),
        format!("Weather,,,\n\n{clean},,,\n"),
        format!("# Exported: 2020-02-03\nVersion 3\n\n{clean}"),
        format!("Meter,17,,\nFrom,2026-03-01,,\n,,,\n{clean}"),
        format!("Where,,What,\n{clean}"),
        format!("{header},-,°C,\n{rows}"),
        format!("TOA5,roof,CR6,3,OS,a.CR6,9,Daily\n{header}TS,,Deg C,mm\n,Smp,Avg,Tot\n{rows}"),
        format!("```csv\n{clean}```\n"),
        clean.lines().map(|line| format!("\u{feff}\"{}\n", line.replacen(',', "\",", 1))).collect(),
        format!("sep=,\n{clean}"),
    ];
    let wanted = [
        "*time timestamptz|device text|temp float|rain bigint",
        "2026-03-01 00:00:00+00|a|21.5|1",
        "2026-03-14 00:10:00+00|b|-3.25|2",
        "2026-03-14 00:20:00+00|b||4",
    ];
    let wrong = forms.iter().map(|form| (form, read(form.as_bytes(), "")));
    let wrong = wrong.filter(|(_, read)| !read.as_ref().is_ok_and(|(_, found)| *found == wanted)).collect::<Vec<_>>();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn zipped(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        archive.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

#[test]
fn an_archive_gives_its_largest_table_and_those_like_it() {
    let archive =
        zipped(&[("a.csv", "id,v\n1,20\n"), ("about.txt", "x,y\n1,2\n"), ("b.csv", "id,v\n3,400\n"), ("map.png", "")]);
    let (report, found) = read(&archive, "").unwrap();
    assert_eq!(found, ["id bigint|v bigint", "1|20", "id bigint|v bigint", "3|400"]);
    assert!(report.contains("\"about.txt\"; --rows-in"), "{report}");
    assert!(report.contains("unread: \"map.png\""), "{report}");
    assert_eq!(read(&archive, "--rows-in about.txt").unwrap().1, ["x bigint|y bigint", "1|2"]);
    let months = zipped(&[("jan.csv", "id,v\n1,20\n"), ("feb.csv", "id,v,w\n2,30,40\n")]);
    assert!(format!("{:#}", read(&months, "").unwrap_err()).contains("\"jan.csv\" has most of the columns"));
    let described = zipped(&[("a.csv", "x,y\n1,2\n"), ("readme.txt", "These are the readings\nof a station.\n")]);
    assert_eq!(read(&described, "").unwrap().1, ["x bigint|y bigint", "1|2"]);
}

#[test]
fn a_workbook_keeps_its_times_and_numbers() {
    const OFFICE: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind: &str, to: &str| {
        format!(r#"<Relationships><Relationship Id="a" Type="{OFFICE}/{kind}" Target="{to}"/></Relationships>"#)
    };
    let sheet = r#"<worksheet><sheetData>
        <row r="2"><c r="A2" t="inlineStr"><is><t>From</t></is></c><c r="B2" t="inlineStr"><is><t>Energy</t></is></c></row>
        <row r="3"><c r="A3" s="1"><v>46082.25</v></c><c r="B3"><v>0.30000000000000004</v></c></row></sheetData></worksheet>"#;
    let workbook = zipped(&[
        ("[Content_Types].xml", "<Types/>"),
        ("_rels/.rels", &link("officeDocument", "xl/workbook.xml")),
        ("xl/_rels/workbook.xml.rels", &link("worksheet", "worksheets/sheet1.xml")),
        (
            "xl/workbook.xml",
            &format!(
                r#"<workbook xmlns:r="{OFFICE}"><sheets><sheet name="March" sheetId="1" r:id="a"/></sheets></workbook>"#
            ),
        ),
        ("xl/styles.xml", r#"<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="22"/></cellXfs></styleSheet>"#),
        ("xl/worksheets/sheet1.xml", sheet),
    ]);
    let (report, found) = read(&workbook, "").unwrap();
    assert_eq!(found, ["*from timestamptz|energy float", "2026-03-01 06:00:00+00|0.3"]);
    assert!(report.contains("sheet March: 1 rows, workbook, header in row 2"), "{report}");
}

#[test]
fn accents_are_combined_and_too_many_columns_are_refused_at_once() {
    assert_eq!(read("room,n\nKu\u{308}che,1\n".as_bytes(), "").unwrap().1[1], "K\u{fc}che|1");
    assert!(format!("{:#}", read("1,".repeat(2000).as_bytes(), "").unwrap_err()).contains("at most 1600"));
    assert!(format!("{:#}", read(b"", "").unwrap_err()).contains("no rows"));
}

#[test]
fn a_small_workbook_that_expands_to_gigabytes_is_refused() {
    let content = r#"<table:table table:name="a"><table:table-row table:number-rows-repeated="90000">
        <table:table-cell table:number-columns-repeated="1000" office:value="1"/></table:table-row></table:table>"#;
    let error = read(&zipped(&[("content.xml", content)]), "").unwrap_err();
    assert!(format!("{error:#}").contains("too many cells"), "{error:#}");
}

#[test]
fn strings_and_messages_keep_their_line_ends() {
    assert_eq!(read(b"m s=\"a\nm v=1\" 1773482400\n", "").unwrap().1[1..], ["2026-03-14 10:00:00+00|a\nm v=1"]);
    let (_, log) = read(b"[2026-03-14 10:00:00,5] it failed\n  at main\n[2026-03-14 10:00:01,5] done", "").unwrap();
    assert_eq!(log[1..], ["2026-03-14 10:00:00.5+00|it failed\n  at main", "2026-03-14 10:00:01.5+00|done"]);
}

#[test]
fn another_script_is_not_read_as_western() {
    let (report, found) = read(&encoding_rs::WINDOWS_1251.encode("комната,температура\nкухня,1\n").0, "").unwrap();
    assert_eq!(found[1], "кухня|1");
    assert!(report.contains("windows-1251 is a guess"), "{report}");
}

#[test]
fn a_table_after_a_very_long_preamble_is_not_left_out() {
    let text = format!("day,n\n{}\nv,w,time\n{}", "2026-03-14,1\n".repeat(1000), "1,2,2026-03-14 10:00\n".repeat(1001));
    assert!(format!("{:#}", read(text.as_bytes(), "").unwrap_err()).contains("a longer table follows from line 1003"));
}

#[test]
fn an_existing_table_decides_how_a_file_is_read() {
    let rows =
        |text: &str, columns: &[(&str, &str)]| read_for_table(text.as_bytes(), "", columns).unwrap().1.join("\n");
    assert_eq!(rows("day\n17/06/09", &[("day", "date")]), "day date\n2009-06-17");
    let unnamed = [("column_1", "text"), ("column_2", "text")];
    assert_eq!(rows("#fields\ta\tb\n1\t2\n3\t4", &unnamed), "column_1 text|column_2 text\n1|2\n3|4");
    assert_eq!(rows(r#"{"doc": {"at": "2026-03-14"}}"#, &[("doc", "jsonb")]), "doc jsonb\n{\"at\": \"2026-03-14\"}");
    assert_eq!(
        rows("time,tz\n2026-03-14 10:00,CET", &[("time", "timestamptz"), ("tz", "text")]),
        "time timestamptz|tz text\n2026-03-14 10:00:00+01|CET"
    );
}
