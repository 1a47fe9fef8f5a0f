//! A plan as EXPLAIN shows it, whatever the format.

use super::estimate::Estimate;
use crate::titles::Title;
use std::time::Duration;

/// A plan and what it took as a whole.
#[derive(Debug, Clone)]
pub struct Explained {
    pub root: PlanNode,
    pub planning: Duration,
    /// `None` when it did not run.
    pub execution: Option<Duration>,
}

/// An operator with those below it.
#[derive(Debug, Clone)]
pub struct PlanNode {
    pub(crate) title: Title,
    pub(crate) estimate: Estimate,
    pub(crate) actual: Option<Actual>,
    /// In the order they are shown. A name may come again.
    pub(crate) properties: Vec<(&'static str, Value)>,
    pub(crate) children: Vec<PlanNode>,
}

#[derive(Debug, Clone)]
pub(crate) struct Actual {
    /// `None`: nobody measured it, or nobody wants to know.
    pub time: Option<Duration>,
    pub rows: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Text(String),
    List(Vec<String>),
    /// A list of which text shows the beginning only.
    Names(Vec<String>),
    Count(u64),
    /// So many of so many.
    Of(u64, u64),
    Bytes(u64),
    Time(Duration),
    Parts(Vec<(&'static str, Value)>),
}

impl PlanNode {
    /// An operator nothing is known of yet.
    pub fn new(title: Title) -> PlanNode {
        let estimate = Estimate::default();
        PlanNode { title, estimate, actual: None, properties: Vec::new(), children: Vec::new() }
    }

    pub fn tell(&mut self, name: &'static str, value: Value) {
        self.properties.push((name, value));
    }

    pub fn tell_text(&mut self, name: &'static str, text: impl Into<String>) {
        self.tell(name, Value::Text(text.into()));
    }

    /// It has run, and gave so many rows.
    pub fn ran(&mut self, rows: u64, time: Option<Duration>) {
        self.actual = Some(Actual { time, rows });
    }

    pub fn over(mut self, child: PlanNode) -> PlanNode {
        self.children.push(child);
        self
    }
}

impl Value {
    /// Those that are not zero.
    pub(crate) fn counts(counts: &[(&'static str, u64)]) -> Option<Value> {
        let shown = counts.iter().filter(|(_, count)| *count > 0);
        let shown = shown.map(|(name, count)| (*name, Value::Count(*count))).collect::<Vec<_>>();
        (!shown.is_empty()).then_some(Value::Parts(shown))
    }
}
