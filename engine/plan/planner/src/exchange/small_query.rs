//! Plans that read little. For a plan over a few thousand rows, dividing the work among streams costs more than the work
//! itself. How much a plan reads is not known before it has run, but a template is run again and again: what its last runs
//! read tells how the next is best run ([`Load`]). Only the speed depends on the guess.

use exec::fragment::metrics::FragmentMetrics;
use parking_lot::Mutex;
use proto::test_mode::Threshold;
use std::sync::Arc;

/// Answers of nodes that read few rows, one after the other, before the next run is expected to be such.
const ANSWERS_MIN: u32 = 2;
/// One stream reads them within milliseconds.
const FEW_ROWS: u64 = 32_768;
/// A row that a scan rejects costs far less. A lookup by an index looks at a whole page for each row that it finds.
const FEW_SCANNED_ROWS: u64 = 4 * FEW_ROWS;

/// An answer of this size and time could have come whole, with room to spare (`FragmentRequest::is_brief`).
const BRIEF_BYTES: u64 = 128 << 10;
/// Tests run unoptimized code on a busy machine.
const BRIEF_US: Threshold<u64> = Threshold { usual: 10_000, in_tests: 30_000 };

pub(super) fn has_few_rows(metrics: &FragmentMetrics) -> bool {
    let yields_few = metrics.operators.iter().filter_map(|operator| operator.rows).all(|rows| rows <= FEW_ROWS);
    yields_few && metrics.rows_most() <= FEW_SCANNED_ROWS
}

/// What one run expects of a fragment, and where it notes what came.
#[derive(Debug, Clone)]
pub(crate) struct Forecast {
    pub load: Arc<Load>,
    /// Nodes run it in one stream, whatever the statement's settings are.
    pub is_small: bool,
}

impl Forecast {
    pub fn is_brief(&self) -> bool {
        self.is_small && self.load.is_brief()
    }
}

/// What the last runs of a plan have read.
#[derive(Debug, Default)]
pub(crate) struct Load(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    /// Answers of few rows since the last of many.
    small: u32,
    /// The most chunks of a node that were read for one of these.
    chunks: usize,
    /// The last one was small and quick.
    is_brief: bool,
}

impl Load {
    /// A node has answered, from so many chunks and with so many bytes.
    pub fn answered(&self, metrics: &FragmentMetrics, chunks: usize, bytes: u64) {
        let mut seen = self.0.lock();
        *seen = match has_few_rows(metrics) {
            true => Seen {
                small: seen.small.saturating_add(1),
                chunks: seen.chunks.max(chunks),
                is_brief: bytes <= BRIEF_BYTES && metrics.elapsed_us <= BRIEF_US.get(),
            },
            false => Seen::default(),
        };
    }

    pub fn is_brief(&self) -> bool {
        self.0.lock().is_brief
    }

    /// Whether a run over so many chunks on a node is likely to read few rows.
    pub fn is_small(&self, chunks: usize) -> bool {
        self.are_small(1, chunks)
    }

    /// The same for a run with so many answers, of which any may be the large one.
    pub fn are_small(&self, answers_count: usize, chunks: usize) -> bool {
        let seen = self.0.lock();
        seen.small as usize >= ANSWERS_MIN as usize * answers_count.max(1) && chunks <= seen.chunks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use exec::fragment::metrics::OperatorMetrics;

    fn metrics(rows: u64) -> FragmentMetrics {
        let name = "FilterExec".to_owned();
        let operator = OperatorMetrics { name, rows: Some(rows), busy_us: None, spilled_bytes: None, scan: None };
        FragmentMetrics { elapsed_us: 0, operators: vec![operator] }
    }

    #[test]
    fn a_plan_is_light_until_one_of_its_runs_is_not() {
        let load = Load::default();
        for answers in 0..ANSWERS_MIN {
            assert!(!load.is_small(1), "after {answers} answers");
            load.answered(&metrics(FEW_ROWS), 2, 0);
        }
        assert!(load.is_small(2));
        assert!(!load.is_small(3), "more chunks may hold more rows");
        assert!(load.is_brief());
        load.answered(&metrics(FEW_ROWS), 2, BRIEF_BYTES + 1);
        assert!(load.is_small(2) && !load.is_brief());
        load.answered(&metrics(FEW_ROWS + 1), 2, 0);
        assert!(!load.is_small(1));
    }
}
