//! Tables that cross the product's usual thresholds, and the queries whose plans depend on these.
//!
//! They come after the rest of a history, because most of its statements would take too long on them.

use super::History;
use super::schema::{FIXED_VALUES, Layout, Table};
use crate::histories::markup::{ours, theirs};
use crate::histories::step::{Kind, Step};

/// At most 500,000 rows are broadcast. More than that are left after the `DELETE`.
const FACTS_COUNT: usize = 520_000;
/// Keys count as wide from one megabyte on.
const LABELS_COUNT: usize = 20_000;
const QUERIES_COUNT: usize = 16;

impl History<'_> {
    pub(super) fn large_tables(&mut self) {
        let space = self.dice.pick(&["", ", 'tag'"]);
        // The short interval gives more than 128 slices of time.
        let options = format!("chunk_time_interval => interval '{}'", self.dice.pick(&["2 days", "40 minutes"]));
        let first = self.dice.below(FACTS_COUNT);
        self.commands([
            ours("RESET seriatim.shuffle"),
            "CREATE TABLE facts (id int NOT NULL, k int, tag text, time timestamptz NOT NULL, label int)".to_owned(),
            ours(format!("SELECT create_distributed_hypertable('facts', 'time'{space}, {options})")),
            format!(
                "INSERT INTO facts SELECT {FIXED_VALUES}, nullif(n % ({LABELS_COUNT} + 11), 7) \
                 FROM generate_series(1, {FACTS_COUNT}) n"
            ),
            format!(
                "CREATE TABLE labels AS SELECT n id, n % 5 k, md5(n::text) || md5('a' || n % 99) tag \
                 FROM generate_series(1, {LABELS_COUNT}) n"
            ),
            theirs("ANALYZE facts, labels"),
        ]);
        self.commands(self.dice.percent(50).then(|| ours("SELECT reorder_chunk(c) FROM show_chunks('facts') c")));
        let removal = format!("DELETE FROM facts WHERE id BETWEEN {first} AND {first} + 9000");
        self.steps.push(Step::simple(Kind::Write, removal));
        let facts = Table::new("facts".to_owned(), Layout::Plain, Vec::new(), "tag", FACTS_COUNT);
        for _ in 0..QUERIES_COUNT {
            let sql = self.draw().report_on("large", &facts, "facts");
            self.steps.extend(sql.map(|sql| Step::simple(Kind::Query, sql)));
        }
    }
}
