//! The inner plan of an `Apply` in a template. It has a template of its own, whose parameters are those of the statement. So a run
//! for one outer row is a cached lookup, and finds the outer values as any inner plan does.

use super::Options;
use super::template::{Instance, Template};
use crate::apply::{CachedInner, GenericInner, Logical};
use crate::context::Scope;
use crate::inner_plan::finished;
use crate::parameters::filled_in;
use crate::state::state;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use optimizer::rewrites::stages::Purpose;
use semantics::plans::Plan;
use std::sync::Arc;

pub(super) struct Subquery {
    pub generic: Arc<GenericInner>,
    pub template: Template,
}

impl Subquery {
    /// As [`Template::instance`], but the plan is ready to run. `scope` has the values.
    pub fn instance(&self, scope: &Scope, options: Options<'_>) -> Result<Option<Instance>> {
        let Some(Instance { plan, small }) = self.template.instance(scope.values(), scope, options)? else {
            return Ok(None);
        };
        Ok(Some(Instance { plan: finished(plan, Purpose::OuterRow, scope.shortcuts())?, small }))
    }
}

impl CachedInner for Subquery {
    fn copy(&self, context: &TaskContext) -> Result<Option<Plan>> {
        let instance = self.instance(&scope(context), &|| Arc::clone(context.session_config().options()))?;
        Ok(instance.map(|instance| instance.plan))
    }

    fn logical(&self, context: &TaskContext) -> Result<Logical> {
        let scope = scope(context);
        let plan = filled_in(self.generic.plan.clone(), scope.values())?;
        Ok(Logical { plan, state: state(&scope, &context.runtime_env()) })
    }
}

fn scope(context: &TaskContext) -> Arc<Scope> {
    context.session_config().get_extension().expect("the engine executes with its scope in the config")
}
