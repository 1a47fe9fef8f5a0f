//! Texts pass hash joins dictionary-encoded. A column of the build side is itself the dictionary, so what the operators
//! above do with a text is done once for each of its rows.

use super::{Join, Method, SpillingJoinExec};
use crate::joins::definition::{JoinDef, RIGHT};
use crate::operators::dictionary::{coded_type, over_codes};
use crate::operators::filter::sieve::with_schema;
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::physical_expr::{conjunction, split_conjunction};
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties};
use lowering::in_turn::{in_turn, unguarded};
use proto::{Shortcut, Shortcuts, in_place};
use semantics::plans::{Plan, replace_up};
use std::any::Any;
use std::sync::Arc;

/// In what a join differs from the planned one.
#[derive(Clone, Default)]
pub(super) struct Codes {
    pub probe: Option<Plan>,
    pub properties: Option<Arc<PlanProperties>>,
}

/// Puts in the joins that can take and give codes. That does not pay for the few rows of a run in place.
pub(crate) fn prepared(plan: Plan, shortcuts: Shortcuts) -> Result<Plan> {
    if !shortcuts.allows(Shortcut::Dictionaries) || in_place::is_active() {
        return Ok(plan);
    }
    replace_up(plan, |node| {
        let has_texts = || node.children().iter().any(|side| side.schema().fields().iter().any(is_text));
        let method = Method::of(node, shortcuts).filter(|it| it.is_own && !it.is_by_range && has_texts());
        Ok(method.map(|method| SpillingJoinExec::plan(Arc::clone(node), method, Some(Codes::default()))))
    })
}

impl SpillingJoinExec {
    /// `None` unless `plan` was [`prepared`].
    pub fn for_codes(plan: &Plan) -> Option<&SpillingJoinExec> {
        (plan.as_ref() as &dyn Any).downcast_ref::<SpillingJoinExec>().filter(|own| own.join.codes.is_some())
    }

    /// The same with codes for the texts of its result, unless that has none.
    pub fn giving_codes(&self) -> Option<Plan> {
        let properties = Some(with_schema(self.properties(), coded_schema(&self.schema())?));
        Some(self.with_codes(Codes { properties, ..self.join.codes.clone()? }))
    }

    pub fn over_codes(&self, probe: Plan) -> Plan {
        self.with_codes(Codes { probe: Some(probe), ..self.join.codes.clone().unwrap_or_default() })
    }

    fn with_codes(&self, codes: Codes) -> Plan {
        SpillingJoinExec::plan(Arc::clone(&self.join.planned), self.join.method, Some(codes))
    }
}

impl Join {
    /// The definition, with keys for the probe side as it comes, and with a condition that reads codes.
    pub(super) fn coded_definition(&self) -> Result<JoinDef> {
        let mut join = self.definition();
        if self.codes.is_none() {
            return Ok(join);
        }
        for key in &mut join.keys[RIGHT] {
            *key = over_codes(key, &self.input(RIGHT).schema(), true)?;
        }
        if let Some(filter) = &mut join.filter
            && let Some(schema) = coded_schema(filter.schema())
        {
            let parts = split_conjunction(filter.expression()).into_iter();
            let parts = parts.map(|part| over_codes(unguarded(part), &schema, false)).collect::<Result<Vec<_>>>()?;
            *filter = JoinFilter::new(in_turn(&conjunction(parts)), filter.column_indices().to_vec(), schema);
        }
        Ok(join)
    }
}

fn is_text(field: &FieldRef) -> bool {
    *field.data_type() == DataType::Utf8
}

/// `None` if it has no text.
fn coded_schema(schema: &Schema) -> Option<SchemaRef> {
    let fields = schema.fields().iter().map(|field| match is_text(field) {
        true => Arc::new(field.as_ref().clone().with_data_type(coded_type())),
        false => Arc::clone(field),
    });
    schema.fields().iter().any(is_text).then(|| Arc::new(Schema::new(fields.collect::<Vec<_>>())))
}
