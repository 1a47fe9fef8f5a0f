//! Binds a body that needs no session as a whole, so that the engine can run it over batches.

use super::body::{Body, Output};
use super::compile;
use super::compiler::failure;
use super::site::{Meaning, Site, Source, Wanted, named_type};
use binder::Environment;
use catalog::FunctionDef;
use functions::sequences::is_of_sequences;
use proto::SqlState;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::ast;
use syntax::parse::procedure::parse_expression;
use syntax::walk::visit_expressions;
use tree::program::Step;
use tree::{Expr, ExprKind, Program};
use types::PgType;

/// The function as a program for any node, if it is one. It may still call routines and functions of the coordinator.
pub fn program(def: &FunctionDef, environment: &Environment) -> Option<Arc<Program>> {
    if def.is_procedure || def.is_trigger || def.returns_set || def.has_environment() {
        return None;
    }
    let (program, reads_clock) = bound(def, &compile::function(def).ok()?, environment)?;
    let mut stays = reads_clock;
    for expr in &program.expressions {
        // The names of objects and the numbers of sequences are the coordinator's.
        expr.visit(&mut |part| {
            stays |= part.ty.innermost().0.is_object();
            stays |= matches!(&part.kind, ExprKind::Call(call) if is_of_sequences(call.function.implementation));
        });
    }
    (!stays).then(|| Arc::new(program))
}

/// Also tells whether a constant was `'now'` or the like. An expression that is wrong fails when it is reached.
pub(super) fn bound(def: &FunctionDef, body: &Body, environment: &Environment) -> Option<(Program, bool)> {
    let Output::Slots(output) = &body.output else { return None };
    let [result] = output[..] else { return None };
    let has_fixed_types = body.slots.iter().all(|slot| !slot.is_record);
    if !has_fixed_types || !body.operations.is_empty() || body.sites.iter().any(|site| reads_table(site, environment)) {
        return None;
    }
    let mut slots = body.slots.iter().map(|slot| slot.ty.clone()).collect::<Vec<_>>();
    let (mut steps, mut expressions, mut reads_clock) = (body.steps.clone(), Vec::new(), false);
    // The sites are in the order of their steps, so each variable has its type before it is used.
    for step in &mut steps {
        let Some(site) = step.expression().map(|number| &body.sites[number]) else { continue };
        expressions.push(match site.bind(body, &slots, environment) {
            Ok(Meaning::Expression(expr, is_of_now)) => {
                reads_clock |= is_of_now;
                if let (Step::Assign { target, .. }, true) = (&*step, site.sets_type()) {
                    slots[target.slot] = expr.ty.clone();
                }
                expr
            }
            Ok(Meaning::Query(..)) => return None,
            Err(error) if error.code == SqlState::QUERY_CANCELED => return None,
            Err(error) => {
                *step = failure(error);
                Expr::null(PgType::Bool)
            }
        });
    }
    let (name, signature) = (def.name.clone(), Some(def.signature()));
    Some((Program { name, signature, strict: def.strict, slots, result, steps, expressions }, reads_clock))
}

/// Binding such a site would count as a read of the table by the calling statement.
fn reads_table(site: &Site, environment: &Environment) -> bool {
    let is_query = |part: &ast::Expr| match part {
        ast::Expr::Subquery(_) | ast::Expr::Exists { .. } | ast::Expr::InSubquery { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let has_query = |text: &str| parse_expression(text).is_ok_and(|expr| visit_expressions(&expr, is_query).is_break());
    matches!(&site.source, Source::Text(text) if has_query(text))
        || matches!(&site.wanted, Wanted::Declared(ty) if ty.contains('%') || named_type(ty, environment).is_err())
}
