//! What operators are called, in the lines of EXPLAIN and in the reasons that the cut gives.

use datafusion::common::JoinType;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shuffled_rows::ShuffledRows;
use semantics::plans::class::{Classified, Property};
use std::fmt;

/// What an operator is called: `name (detail) using indexes on relation`.
#[derive(Debug, Clone)]
pub struct Title {
    pub(crate) name: String,
    /// What the detail tells, for formats in which everything has a name.
    pub(crate) detail: Option<(&'static str, String)>,
    pub(crate) indexes: Vec<String>,
    pub(crate) relation: Option<String>,
}

impl Title {
    pub fn new(name: impl Into<String>) -> Title {
        Title { name: name.into(), detail: None, indexes: Vec::new(), relation: None }
    }

    pub fn on(self, relation: impl Into<String>) -> Title {
        Title { relation: Some(relation.into()), ..self }
    }

    pub(crate) fn with(self, what: &'static str, detail: impl Into<String>) -> Title {
        Title { detail: Some((what, detail.into())), ..self }
    }

    /// For a scan. It stays as it is if there are none.
    pub(crate) fn using(self, indexes: Vec<String>) -> Title {
        if indexes.is_empty() { self } else { Title { name: "Index Scan".to_owned(), indexes, ..self } }
    }

    pub(crate) fn of_join(method: &str, kind: JoinType) -> Title {
        Title::new(if kind == JoinType::Inner { format!("{method} Join") } else { format!("{method} {kind} Join") })
    }

    /// An operator that PostgreSQL leaves to an extension.
    pub(crate) fn custom(provider: &str) -> Title {
        Title::new("Custom Scan").with("Custom Plan Provider", provider)
    }
}

impl fmt::Display for Title {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if let Some((_, detail)) = &self.detail {
            write!(f, " ({detail})")?;
        }
        if !self.indexes.is_empty() {
            write!(f, " using {}", self.indexes.join(", "))?;
        }
        self.relation.as_ref().map_or(Ok(()), |relation| write!(f, " on {relation}"))
    }
}

/// The operator as PostgreSQL would call it.
pub(crate) fn operator(plan: &dyn ExecutionPlan) -> Title {
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let kind = match aggregate.group_expr().is_empty() {
            true => "Aggregate",
            false => "HashAggregate",
        };
        let step = match aggregate.mode() {
            AggregateMode::Partial => "partial",
            AggregateMode::PartialReduce => "partial, per data node",
            AggregateMode::Final | AggregateMode::FinalPartitioned => "final",
            AggregateMode::Single | AggregateMode::SinglePartitioned => "complete",
        };
        return Title::new(kind).with("Partial Mode", step);
    }
    if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
        let table = scan.source.as_ref().map_or("?", |source| source.shown_name());
        return Title::new("Seq Scan").on(table);
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return Title::of_join("Hash", join.join_type);
    }
    if plan.downcast_ref::<SortExec>().is_some_and(|sort| sort.fetch().is_some()) {
        return Title::new("Sort").with("Sort Method", "top-N");
    }
    if plan
        .downcast_ref::<ShuffledRows>()
        .and_then(|rows| rows.from.as_ref())
        .is_some_and(|from| from.publication.is_some())
    {
        return Title::new("Shared Scan");
    }
    let title = plan.class().title.unwrap_or(plan.name().trim_end_matches("Exec"));
    if plan.has(Property::CustomScan) { Title::custom(title) } else { Title::new(title) }
}
