//! The plan of a statement of any kind, with the types of its parameters and results.

use super::cache::{Shape, SharedPlan, lacks_constants, parsed_of};
use super::explain::ExplainPlan;
use crate::dml;
use crate::query::locking::LockingPlan;
use crate::renewal::Renewal;
use datafusion::scalar::ScalarValue;
use service::{OutputColumn, Prepared};
use std::sync::Arc;
use syntax::Parsed;
use types::PgType;
use write::{QueryPlan, WritePlan};

/// What preparing a statement found out, kept for its execution.
pub enum Plan {
    Query(Arc<QueryPlan>),
    /// One that is shared, and the values of its parameters.
    Shared {
        shape: Arc<Shape>,
        values: Arc<[ScalarValue]>,
        renewal: Renewal<WritePlan>,
        /// The statement with its own constants, and its plan, while the shape does not hold.
        unshared: Renewal<(Arc<Parsed>, Plan)>,
    },
    Write(Arc<WritePlan>, Renewal<WritePlan>),
    /// A DELETE of a continuous aggregate is planned anew for each run, with these variables of its routine.
    Erase(Arc<binder::Variables>),
    /// Of the query that an UPDATE of TimescaleDB's table of jobs stands for.
    JobUpdate(Arc<QueryPlan>),
    With(Arc<dml::WithPlan>),
    Locking(Arc<LockingPlan>),
    Explain(Arc<ExplainPlan>),
    /// Of the query that a cursor is declared for.
    Cursor(Arc<QueryPlan>),
    /// For each output of the procedure, the parameter that is passed for it, if it is one.
    Call(Vec<Option<usize>>),
    /// Nothing worth keeping.
    Utility,
}

impl Plan {
    pub fn of(prepared: &Prepared) -> Option<&Plan> {
        prepared.body.as_ref()?.downcast_ref()
    }
}

/// The plan of a write, and the statement that it was made of. `None` if it causes a warning or names a database.
pub fn write_of(prepared: &Prepared) -> Option<(&Arc<WritePlan>, Arc<Parsed>)> {
    let found = match Plan::of(prepared)? {
        Plan::Write(plan, _) if !lacks_constants(&prepared.statement) => (plan, parsed_of(&prepared.statement)?),
        Plan::Shared { shape, .. } if let SharedPlan::Write(plan) = &shape.plan => (plan, Arc::clone(&shape.parsed)),
        _ => return None,
    };
    Some(found).filter(|(_, parsed)| parsed.warnings.is_empty() && parsed.databases.is_empty())
}

pub struct Typed {
    pub params: Vec<PgType>,
    /// `None` when the statement returns no rows.
    pub columns: Option<Vec<OutputColumn>>,
    pub plan: Plan,
}

impl Typed {
    pub fn into_prepared(self, statement: service::Statement, made_us: i64) -> Prepared {
        let (params, columns) = (self.params.into(), self.columns.map(Into::into));
        let (domains, known_id) = (Vec::new(), Arc::default());
        Prepared { statement, params, domains, columns, made_us, known_id, body: Some(Arc::new(self.plan)) }
    }

    pub fn utility(columns: Option<Vec<OutputColumn>>) -> Typed {
        Typed { params: Vec::new(), columns, plan: Plan::Utility }
    }
}
