//! A group as the evaluator runs it.

use crate::context::Context;
use crate::schedule::Grid;
use crate::selectors::{self, Selector};
use alerting::Kind;
use catalog::{Job, RuleDef, RuleGroup};
use frontend::http::OwnSession;
use proto::Result;
use std::sync::Arc;

/// It outlasts a failover, whose delay a wait would double.
const SQL_GAP_MS: i64 = 30_000;

pub(crate) struct Group {
    pub job: Arc<Job>,
    pub def: RuleGroup,
    pub grid: Grid,
    pub rules: Vec<Rule>,
}

pub(crate) struct Rule {
    pub id: i64,
    pub def: alerting::Rule,
    pub selectors: Vec<Selector>,
}

impl Group {
    pub fn of(job: Arc<Job>) -> Group {
        let def = job.rules().expect("only the jobs of groups get a runner").clone();
        let grid = Grid::new(&def.file, &def.name, job.schedule_interval.length_us() / 1000);
        let rules = def.rules.iter().cloned().map(|rule| {
            let RuleDef { id, is_recording, name, expr, for_ms, keep_firing_for_ms, labels, annotations } = rule;
            let selectors = if def.is_sql { Vec::new() } else { selectors::of(&expr) };
            let kind = if is_recording { Kind::Recording } else { Kind::Alerting };
            let def = alerting::Rule { kind, name, expr, line: 0, for_ms, keep_firing_for_ms, labels, annotations };
            Rule { id, def, selectors }
        });
        let rules = rules.collect();
        Group { job, def, grid, rules }
    }

    /// No tick precedes it.
    pub fn start_ms(&self) -> i64 {
        self.job.initial_start_us.unwrap_or_default().div_euclid(1000)
    }

    /// After a longer gap, it waits for late rows. A SQL group has no offset by default, but records nothing that could be wrong.
    pub fn harmless_gap_ms(&self) -> i64 {
        self.def.query_offset_ms.max(if self.def.is_sql { SQL_GAP_MS } else { 0 })
    }

    /// A session of its owner.
    pub fn open(&self, context: &Context) -> Result<OwnSession> {
        context.open(&self.def.owner, &self.def.database, &[("application_name", self.job.application_name().as_str())])
    }
}
