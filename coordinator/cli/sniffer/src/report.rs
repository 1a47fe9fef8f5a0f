//! What was understood of a file, for people.

use crate::plan::{Format, Plan};
use crate::record::SPACES;
use anyhow::Context;

impl Plan {
    pub fn described(&self) -> String {
        let mut lines = vec![format!("{}: {} rows, {}", self.source.label, self.rows, self.described_format())];
        lines.extend(self.notes.iter().map(|note| format!("  {note}")));
        let width = self.columns.iter().map(|column| column.name.chars().count()).max().unwrap_or(0);
        for column in &self.columns {
            let role = (self.time_column.as_ref() == Some(&column.name)).then_some("the time column");
            let remarks =
                role.into_iter().chain(column.remarks.iter().map(String::as_str)).collect::<Vec<_>>().join("; ");
            lines.push(format!("  {:width$}  {:16}  {remarks}", column.name, column.sql_type).trim_end().to_owned());
            lines.extend(
                column.timeline.iter().flat_map(|timeline| timeline.described()).map(|line| format!("      {line}")),
            );
        }
        lines.join("\n") + "\n"
    }

    fn described_format(&self) -> String {
        let encoding = self.source.contents.encoding.name();
        match (&self.format, self.source.kind) {
            (Format::Text(layout), kind) => {
                let header = layout
                    .header_line
                    .map_or("no header".to_owned(), |line| format!("header in {} {line}", self.line()));
                match (kind, layout.separator) {
                    (Some(kind), _) => format!("{kind}, {header}"),
                    (None, b'\t') => format!("separated by tabs, {encoding}, {header}"),
                    (None, SPACES) => format!("separated by spaces, {encoding}, {header}"),
                    (None, separator) => format!("separated by \"{}\", {encoding}, {header}", char::from(separator)),
                }
            }
            (_, Some(kind)) => kind.to_owned(),
            (Format::Objects(_), None) => format!("JSON, {encoding}"),
            (Format::Parquet, None) => "Parquet".to_owned(),
        }
    }

    /// The first rows as they would be written.
    pub fn first_rows(&self, count: usize) -> anyhow::Result<Vec<Vec<Option<String>>>> {
        let mut shown = Vec::new();
        for row in self.rows()?.take(count) {
            let row = row?;
            let values = self.columns.iter().map(|column| column.value_in(&row)).collect::<anyhow::Result<Vec<_>>>();
            shown.push(values.with_context(|| format!("{} {}", self.line(), row.line))?);
        }
        Ok(shown)
    }
}
