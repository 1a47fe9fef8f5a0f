//! Results in psql's aligned format, and their comparison with the `output` block of a page. Padding and empty lines are ignored.

use tokio_postgres::SimpleQueryMessage;

/// Matches any text within a line; on a line of its own, any number of lines.
const WILDCARD: &str = "...";

/// What psql prints for one statement, without its command tag.
pub fn printed(messages: &[SimpleQueryMessage]) -> String {
    let (mut rows, mut rows_count) = (Vec::<Vec<&str>>::new(), 0);
    for message in messages {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                rows.push(columns.iter().map(|column| column.name()).collect());
            }
            SimpleQueryMessage::Row(row) => {
                // A value of several lines continues in the lines below.
                let values = (0..row.len()).map(|index| row.get(index).unwrap_or_default()).collect::<Vec<&str>>();
                let height = values.iter().map(|value| value.lines().count()).max().unwrap_or(0);
                for line in 0..height.max(1) {
                    rows.push(
                        values.iter().copied().map(|value| value.lines().nth(line).unwrap_or_default()).collect(),
                    );
                }
                rows_count += 1;
            }
            _ => {}
        }
    }
    let Some(header) = rows.first() else { return String::new() };
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths = (0..header.len()).map(width).collect::<Vec<usize>>();
    let mut lines = Vec::new();
    for row in &rows {
        let cells = row.iter().zip(widths.iter().copied()).map(|(cell, width)| format!(" {cell:width$} "));
        lines.push(cells.collect::<Vec<_>>().join("|"));
    }
    lines.insert(1, widths.iter().map(|width| "-".repeat(width + 2)).collect::<Vec<_>>().join("+"));
    format!("{}\n({rows_count} row{})\n\n", lines.join("\n"), if rows_count == 1 { "" } else { "s" })
}

pub fn agrees(expected: &str, printed: &str) -> bool {
    // A wildcard must not hide an error.
    let errors_count = |text: &str| text.lines().filter(|line| line.starts_with("ERROR:")).count();
    errors_count(expected) == errors_count(printed) && lines_agree(&unpadded(expected), &unpadded(printed))
}

fn unpadded(text: &str) -> Vec<String> {
    text.lines().map(unpadded_line).filter(|line| !line.is_empty()).collect()
}

fn unpadded_line(line: &str) -> String {
    let is_rule = line.contains("--") && line.trim().chars().all(|c| matches!(c, '-' | '+' | '.'));
    if is_rule {
        return "---".to_owned();
    }
    // psql ends a line with `+` when its value continues in the next one.
    let words = |cell: &str| cell.trim_end().trim_end_matches('+').split_whitespace().collect::<Vec<_>>().join(" ");
    line.split('|').map(words).collect::<Vec<_>>().join("|")
}

fn lines_agree(expected: &[String], printed: &[String]) -> bool {
    match expected.split_first() {
        None => printed.is_empty(),
        Some((first, rest)) if first == WILDCARD => (0..=printed.len()).any(|at| lines_agree(rest, &printed[at..])),
        Some((first, rest)) => {
            printed.first().is_some_and(|line| line_agrees(first, line)) && lines_agree(rest, &printed[1..])
        }
    }
}

fn line_agrees(expected: &str, printed: &str) -> bool {
    let Some((start, rest)) = expected.split_once(WILDCARD) else { return expected == printed };
    let Some(after) = printed.strip_prefix(start.trim_end()) else { return false };
    (0..=after.len()).filter_map(|at| after.get(at..)).any(|tail| line_agrees(rest.trim_start(), tail))
}

#[test]
fn wildcards_and_padding_do_not_hide_a_wrong_value() {
    let printed = " node | bytes \n------+-------\n dn1  | 12 kB \n dn2  | 7 kB  \n(2 rows)\n\n";
    assert!(agrees("node | bytes\n---+---\n dn1 | ... kB\n dn2 | 7 kB\n(2 rows)", printed));
    assert!(agrees("...\n dn2 | ...\n...", printed));
    assert!(!agrees("...\n dn2 | 8 kB\n...", printed));
    assert!(!agrees("node | bytes\n---+---\n dn1 | 12 kB\n(2 rows)", printed));
    assert!(!agrees("...", "ERROR:  division by zero\n"));
}
