//! Cost, rows and width in the style of PostgreSQL.

use crate::exchange::estimate::{estimate, of_exchange};
use crate::exchange::remote::{NodePart, RemoteExec};
use datafusion::physical_plan::ExecutionPlan;
use exec::fragment::estimate::Estimate as Rows;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shuffled_rows::ShuffledRows;

/// PostgreSQL's `cpu_tuple_cost`.
const ROW_COST: f64 = 0.01;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Estimate {
    pub cost: f64,
    pub rows: usize,
    pub width: usize,
}

impl Estimate {
    pub fn of(plan: &dyn ExecutionPlan) -> Estimate {
        Estimate::shown(&estimate(plan))
    }

    /// For one node of a fragment, which has its share of the chunks and of the shuffled rows.
    pub fn on_node(plan: &dyn ExecutionPlan, remote: &RemoteExec, part: &NodePart) -> Estimate {
        let own = |leaf: &dyn ExecutionPlan| {
            let share = match leaf.downcast_ref::<ChunkScan>() {
                Some(scan) => {
                    let own = part.scans.iter().find(|chunks| chunks.scan == scan.scan)?;
                    own.chunks.len() as f64 / scan.source.as_ref()?.chunks.len().max(1) as f64
                }
                None if leaf.is::<ShuffledRows>() => 1.0 / remote.fragment.parts.len() as f64,
                None => return of_exchange(leaf),
            };
            let all = estimate(leaf);
            Some(Rows { rows: (all.rows * share).max(1.0), cost: all.cost * share, ..all })
        };
        Estimate::shown(&optimizer::cost::estimate(plan, &own))
    }

    fn shown(rows: &Rows) -> Estimate {
        Estimate {
            cost: rows.cost * ROW_COST,
            rows: rows.rows.round() as usize,
            width: rows.row_bytes().round() as usize,
        }
    }
}
