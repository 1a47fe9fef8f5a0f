//! Runs the branches of a UNION ALL one after the other, and not all at once, if any calls below it can see each other's effects.
//! ```text
//! SELECT nextval('s') UNION ALL SELECT currval('s')
//! Union a, b   =>   UnionInTurn a, b
//! ```
//! It is valid when no operator relies yet on the streams of the union or on their order.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::union::UnionExec;
use semantics::host::Effects;
use semantics::plans::union_in_turn::in_turn;
use semantics::plans::{Plan, TreeWalk, replace_up};
use std::sync::Arc;

pub fn run_unions_in_turn(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    replace_up(plan, |node| Ok((node.is::<UnionExec>() && needs_order(node)?).then(|| in_turn(Arc::clone(node)))))
}

fn needs_order(union: &Plan) -> Result<bool> {
    let mut effects = Effects::default();
    union.apply(|node| {
        node.apply_expressions(&mut |expr| {
            effects.add(expr);
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(effects.have_write() && effects.need_row_order())
}
