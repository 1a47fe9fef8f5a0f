//! A shared subplan is cut once, and its rows are kept where its last operator runs. Each reader gets a leaf that knows that plan.

use super::cutter::{Cutter, checked};
use super::placement::Piece;
use crate::exchange::estimate::estimate;
use crate::exchange::shuffle::{ExchangeInput, Publication};
use datafusion::common::Result;
use datafusion::config::OptimizerOptions;
use datafusion::physical_plan::ExecutionPlan;
use exec::fragment::shuffled_rows::{ShuffledFrom, ShuffledRows};
use exec::operators::{conditions_in_turn, on_coordinator, runnable};
use exec::shuffle::{SpoolExec, SpoolScan};
use semantics::plans::Plan;
use std::sync::Arc;

impl Cutter<'_> {
    pub fn place_shared(&mut self, spool: &SpoolExec) -> Result<Piece> {
        if !self.shared.contains_key(&spool.number) {
            let leaf = self.leaf_for(spool)?;
            self.shared.insert(spool.number, leaf);
        }
        self.place(Arc::clone(&self.shared[&spool.number]))
    }

    fn leaf_for(&mut self, spool: &SpoolExec) -> Result<Plan> {
        let (width, estimate) = (spool.streams(), estimate(spool));
        let spooled = |plan: Plan| SpoolExec::plan(spool.number, plan, width);
        let Piece { plan, shards } = self.place(Arc::clone(&spool.input))?;
        let Some(shards) = shards else { return Ok(SpoolScan::plan(spooled(self.finished(plan)?), estimate)) };
        let producer = Arc::new(self.ship(spooled(plan), &shards.nodes, "")?);
        let producer = self.finished(producer)?;
        let instead = SpoolScan::plan(spooled(Arc::clone(&producer)), estimate);
        let (number, readers) = (self.scope.next_scan(), shards.nodes.iter().cloned().collect());
        let publication =
            Publication::new(ExchangeInput { number, producer, readers, width, exchanges: false, few: None });
        let from = ShuffledFrom {
            producer: instead,
            shards,
            exchanges: false,
            few: None,
            publication: Some(Arc::new(publication)),
        };
        Ok(Arc::new(ShuffledRows::new(number, spool.schema(), width, Some(from))))
    }

    /// The steps that the rest of the plan takes later, and that do not look into a leaf.
    fn finished(&self, plan: Plan) -> Result<Plan> {
        let (plan, shortcuts) =
            (checked(self.told(plan)?, &OptimizerOptions::default(), false)?, self.scope.shortcuts());
        runnable(on_coordinator(conditions_in_turn(plan)?, shortcuts)?, shortcuts)
    }
}
