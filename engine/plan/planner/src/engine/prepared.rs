//! A prepared statement: its lowered plan, what that depends on, and its cached plans.

use crate::bindable::Bindable;
use crate::constant_rows::ConstantRows;
use crate::context::{Dependencies, QueryContext, Relation, Scope};
use crate::plan_cache::PlanCache;
use crate::prepare::OutputColumn;
use datafusion::common::ScalarValue;
use datafusion::common::metadata::{FieldMetadata, ScalarAndMetadata};
use datafusion::logical_expr::LogicalPlan;
use definitions::{Settings, SettingsKey};
use functions::casts::cast::convert_scalar;
use functions::error::from_datafusion;
use proto::{Error, Result, SqlState};
use semantics::host;
use semantics::plans::{any_expr, any_node};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tree::RelationName;
use types::{PgType, Zone};

/// So many answers in a row are likely to include all of one run.
const SMALL_ANSWERS_MIN: u64 = 16;

/// A statement whose names and types are known. `run` plans it anew when its relations have changed, or when the plan holds
/// settings or a time that are not those of the run. It is cheap to clone.
#[derive(Clone)]
pub struct Prepared {
    pub(super) query: Arc<dyn Bindable>,
    pub(super) plan: Arc<LogicalPlan>,
    pub(super) params: Arc<[PgType]>,
    pub(super) columns: Arc<[OutputColumn]>,
    pub(super) dependencies: Arc<Dependencies>,
    /// What it looked up, for a run in the same breath.
    pub(super) fresh: Option<Arc<Scope>>,
    pub(super) cache: Arc<PlanCache>,
    /// The answers of nodes that have read few rows for it, since the last that has read many.
    pub(super) small_answers: Arc<AtomicU64>,
    /// Those under which `plan` was made. Its constants are always read in their zone and styles.
    pub(super) settings: Arc<SettingsKey>,
    /// The `now()` under which `plan` was made, if that matters.
    pub(super) now_us: Option<i64>,
    /// Lowering needs the values of its parameters, as for the offset of a window frame. `plan` only tells its columns then.
    pub(super) reads_parameters: bool,
    /// The memory for optimizing its plan.
    pub(super) plan_bytes: usize,
    /// The lists that were taken out of `query`, and the relations that stand for them. These have rows only in the copy of a run.
    pub(super) constants: Option<Arc<Constants>>,
    pub(super) relations: Vec<(RelationName, Relation)>,
    /// Other statements share its cached plans.
    pub(super) is_kept: bool,
}

/// What was taken out of a prepared query.
pub(super) struct Constants {
    pub rows: ConstantRows,
    /// The query as it was bound.
    pub whole: Arc<dyn Bindable>,
}

impl Prepared {
    /// The types of `$1 …`.
    pub fn params(&self) -> &[PgType] {
        &self.params
    }

    pub fn columns(&self) -> &[OutputColumn] {
        &self.columns
    }

    /// Whether it calls a function that the session's task must answer.
    pub fn calls_session(&self) -> bool {
        any_node(&self.plan, |node| any_expr(node, host::calls_session) || crate::prometheus::calls_session(node))
    }

    /// Whether a second run at the same snapshot has no effect.
    pub fn may_repeat(&self) -> bool {
        !self.calls_session() && !any_node(&self.plan, |node| any_expr(node, |expr| expr.is_volatile()))
    }

    /// Whether it is expected to read few rows, and any replica will do. Each replica has its own `ctid`s and addresses, which
    /// a later statement must find again.
    pub fn is_small_read(&self) -> bool {
        self.small_answers.load(Ordering::Relaxed) >= SMALL_ANSWERS_MIN
            && !self.dependencies.reads_ctids
            && !self.dependencies.locks_rows()
    }

    pub fn dependencies(&self) -> &Dependencies {
        &self.dependencies
    }

    /// As [`Dependencies::hold`].
    pub fn is_current(&self, context: &QueryContext) -> bool {
        self.dependencies.hold(context)
    }

    /// For sessions that would have prepared it under the same settings, and run it again and again.
    pub fn shared(self) -> Prepared {
        let cache = if self.is_kept { Arc::clone(&self.cache) } else { Arc::new(PlanCache::expecting_runs()) };
        Prepared { fresh: None, cache, ..self }
    }

    pub(super) fn holds_for(&self, settings: &Settings) -> bool {
        !self.reads_parameters
            && self.settings.is_of(settings)
            && self.now_us.is_none_or(|now_us| now_us == settings.now_us)
    }

    /// A statement that is run as it was prepared keeps what it looked up; a later run looks again.
    pub(super) fn scope(&self, context: &QueryContext) -> Arc<Scope> {
        let same =
            |fresh: &&Arc<Scope>| (fresh.context.query, fresh.context.snapshot) == (context.query, context.snapshot);
        let mut scope =
            self.fresh.as_ref().filter(same).map_or_else(|| Scope::new(context), |fresh| fresh.continued(context));
        // It decides the types of columns, which the client has been told.
        scope.context.settings.decimal_extract = self.settings.settings().decimal_extract;
        scope.finishing = self.query.finishing();
        scope.small_answers = Some(Arc::clone(&self.small_answers));
        self.relations.iter().cloned().for_each(|(name, relation)| scope.bring(name, relation));
        Arc::new(scope)
    }

    /// Values in the types of its parameters. One such as a `jsonb` is a text to Arrow, so it takes its type along as a constant does.
    pub(super) fn typed(&self, values: &[ScalarValue]) -> Result<Vec<ScalarAndMetadata>> {
        let types = self.params();
        if values.len() != types.len() {
            let message = format!(
                "bind message supplies {} parameters, but the statement requires {}",
                values.len(),
                types.len()
            );
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let typed = values.iter().zip(types).map(|(value, ty)| {
            let value = match ty {
                PgType::Numeric(_) => convert_scalar(value, &ty.arrow(), Zone::UTC, 0),
                _ if value.data_type() == ty.arrow() => Ok(value.clone()),
                _ => value.cast_to(&ty.arrow()),
            };
            let metadata = (ty.has_own_text() || matches!(ty, PgType::Bpchar(_)))
                .then(|| FieldMetadata::new_from_field(&ty.field("", true)));
            Ok(ScalarAndMetadata::new(value.map_err(from_datafusion)?, metadata))
        });
        typed.collect()
    }
}
