//! Binds a body that needs no session as a whole, so that the engine can run it over batches.

use super::first_row::first_row;
use crate::plpgsql::body::{Body, Operation, Output, SlotType, Sql, Visible};
use crate::plpgsql::site::{Meaning, Operand, Site, Wanted, parameter_type};
use crate::plpgsql::{compile, failure};
use binder::{Domains, Environment, RoutineBody, Visibility, bind_body, bind_query, bind_type};
use catalog::{CatalogState, FunctionDef, Gate};
use ddl::routines::{self, plain_query};
use functions::sequences::is_of_sequences;
use proto::{Result, SqlState};
use std::sync::Arc;
use syntax::ast;
use syntax::plpgsql::{Expression, VariableType};
use tree::program::{Step, Target};
use tree::{Expr, ExprKind, Program, Volatility};
use types::PgType;

/// As [`binder::Catalog::routine_body`]. `is_inside`: the environment has the catalog of [`binder::Catalog::inside`] this routine.
pub fn routine_body(
    catalog: &CatalogState,
    routine: &binder::Routine,
    is_inside: bool,
    environment: &Environment,
) -> Result<RoutineBody> {
    let def = routines::called_in(routines::existing(catalog, routine.oid)?, routine.collation);
    let is_checked = |domain: &tree::DomainRef| {
        let found = environment.catalog.domain_by_oid(domain.oid);
        found.is_none_or(|it| !it.nullable || !it.checks.is_empty() || it.elements.is_some())
    };
    let fields = def.field_domains(def.row_of);
    let body = match def.language.as_str() {
        _ if def.has_environment() && !is_inside => Some(RoutineBody::Inside),
        "sql" if def.column_domains.iter().flatten().any(is_checked) => None,
        "sql" if fields.iter().flatten().any(is_checked) => routines::query_of(&def)?
            .filter(|query| has_domains(routine, query, fields, environment))
            .map(RoutineBody::Query),
        "sql" => routines::query_of(&def)?.map(RoutineBody::Query),
        _ if def.returns_record() => None,
        // Only the session checks that the result has as many dimensions as the argument has given it.
        _ if def.is_polymorphic() && routine.parameters.iter().any(|own| own.ty.innermost().1 > 1) => None,
        _ => {
            let types = routine.parameters.iter().map(|own| own.ty.clone()).collect::<Vec<_>>();
            program(&*routines::called_with(Arc::clone(&def), &types)?, is_inside, environment).filter(|body| {
                catalog.allows(Gate::Handlers) || !matches!(body, RoutineBody::Program(own) if own.has_handlers())
            })
        }
    };
    Ok(body.unwrap_or(RoutineBody::Statements))
}

/// Whether the body may only lack something that a dump creates later, or its search path. Any other error of an immutable function
/// counts at once, since a continuous aggregate would silently store no partials if it could not inline that function.
pub fn awaits_objects(routine: &binder::Routine, body: &RoutineBody, environment: &Environment) -> bool {
    let RoutineBody::Query(query) = body else { return false };
    bind_body(routine, query, environment)
        .is_err_and(|error| error.code == SqlState::UNDEFINED_TABLE || routine.volatility != Volatility::Immutable)
}

/// Whether the rows of the query have these domains already. Otherwise only the session can check them.
fn has_domains(
    routine: &binder::Routine,
    query: &ast::SelectStmt,
    domains: &[Option<tree::DomainRef>],
    environment: &Environment,
) -> bool {
    let variables = routine.variables();
    bind_query(query, &[], &Environment { variables: &variables, ..*environment }).is_ok_and(|bound| {
        bound.domains.len() == domains.len()
            && domains.iter().zip(&bound.domains).all(|(wanted, given)| wanted.is_none() || wanted == given)
    })
}

/// The function as a program, if it is one. It may still call routines and functions of the coordinator, and it may have
/// sub-queries, which a node can run only if the binder makes one expression of it.
fn program(def: &FunctionDef, is_inside: bool, environment: &Environment) -> Option<RoutineBody> {
    if def.is_procedure || def.is_trigger || def.returns_set {
        return None;
    }
    let body = compile::function(def).ok()?;
    let Some((program, reads_clock)) = bound_as(def, &body, is_inside, environment) else {
        return (!is_inside && matches!(queries(&body, true), Some(Some(_)))).then_some(RoutineBody::Inside);
    };
    let mut stays = reads_clock;
    for expr in &program.expressions {
        // The names of objects and the numbers of sequences are the coordinator's.
        expr.visit(&mut |part| {
            stays |= part.ty.innermost().0.is_object();
            stays |= matches!(&part.kind, ExprKind::Call(call) if is_of_sequences(call.function.implementation));
        });
    }
    (!stays).then(|| RoutineBody::Program(Arc::new(program)))
}

/// Also tells whether a constant was `'now'` or the like. An expression that is wrong fails when it is reached.
pub fn bound(def: &FunctionDef, body: &Body, environment: &Environment) -> Option<(Program, bool)> {
    bound_as(def, body, false, environment)
}

/// As [`bound`]. Outside of its routine, to bind a name counts as a read of its table by the calling statement, which then needs
/// the right to it. So only inside may a body name tables in its declarations and in its branches, and read whole rows.
fn bound_as(def: &FunctionDef, body: &Body, is_inside: bool, environment: &Environment) -> Option<(Program, bool)> {
    let environment = &environment.seeing(Visibility::All);
    let Output::Slots(output) = &body.output else { return None };
    let [result] = output[..] else { return None };
    if !is_inside && body.sites.iter().any(|site| names_table(site, environment)) {
        return None;
    }
    let queries = queries(body, is_inside).filter(|queries| queries.is_none() || !def.is_trigger)?;
    // A record that is set once after its declaration has one type. Only a body with queries is flattened, which sees whether it is set.
    let has_one_type = |slot: usize| is_inside && queries.is_some() && assignments_count(body, slot) == 2;
    if body.slots.iter().enumerate().any(|(at, slot)| slot.is_record && !has_one_type(at)) {
        return None;
    }
    let mut lookups = Vec::new();
    let mut slots = body.slots.iter().map(|slot| slot.ty.clone()).collect::<Vec<_>>();
    let (mut steps, mut expressions, mut reads_clock) = (body.steps_without_savepoints(), Vec::new(), false);
    // The sites are in the order of their steps, so each variable has its type before it is used.
    for (at, step) in steps.iter_mut().enumerate() {
        if let Some((_, (written, visible, row))) = queries.iter().flatten().find(|(own, _)| *own == at) {
            let variables = body.variables(*visible, &slots, parameter_type);
            let bound = bind_query(written, &[], &Environment { variables: &variables, ..*environment }).ok()?;
            reads_clock |= bound.reads_clock;
            if !is_inside && bound.query.columns.len() != 1 {
                return None;
            }
            let (record, found) = first_row(bound.query, environment.catalog)?;
            let domains = Domains::of_fields(bound.domains.iter().copied()).with_collations(bound.collations);
            slots[*row] = SlotType { base: record.ty.clone(), domains };
            lookups.push((at, [(*row, record), (body.found, found)]));
        }
        let Some(site) = step.expression().map(|number| &body.sites[number]) else { continue };
        expressions.push(match site.bind(body, &slots, environment) {
            Ok((Meaning::Expression(expr, is_of_now), domains)) => {
                reads_clock |= is_of_now;
                if let (Step::Assign { target, .. }, true) = (&*step, site.sets_type()) {
                    slots[target.slot] = SlotType { base: expr.ty.clone(), domains };
                }
                expr
            }
            Ok((Meaning::Query(bound, _), domains)) => {
                let tree::Body::Select(mut select) = bound.query.body else { return None };
                if queries.is_none()
                    || !select.sets.is_empty()
                    || select.grouping.is_some()
                    || !select.windows.is_empty()
                {
                    return None;
                }
                reads_clock |= bound.reads_clock;
                let value = select.outputs.pop()?.value;
                if let (Step::Assign { target, .. }, true) = (&*step, site.sets_type()) {
                    slots[target.slot] = SlotType { base: value.ty.clone(), domains };
                }
                value
            }
            Err(error) if error.code == SqlState::QUERY_CANCELED || queries.is_some() => return None,
            Err(error) => {
                *step = failure(error);
                Expr::null(PgType::Bool)
            }
        });
    }
    // The two assignments of each SELECT INTO stand after the other steps, so that no step moves.
    let mut reads_found = false;
    for expr in expressions.iter().chain(lookups.iter().map(|(_, [(_, record), _])| record)) {
        expr.visit(&mut |part| reads_found |= part.kind == ExprKind::Parameter(body.found));
    }
    for (at, assigned) in lookups {
        steps[at] = Step::Jump(steps.len());
        for (slot, value) in assigned.into_iter().filter(|(slot, _)| reads_found || *slot != body.found) {
            steps.push(Step::Assign { target: Target::slot(slot), value: expressions.len() });
            expressions.push(value);
        }
        steps.push(Step::Jump(at + 1));
    }
    let slots = slots.into_iter().map(|slot| slot.base).collect();
    let (name, signature) = (def.name.clone(), Some(def.signature()));
    Some((
        Program { name, signature, strict: def.strict, slots, result, steps, expressions, element_depth: 0 },
        reads_clock,
    ))
}

/// A SELECT INTO by its step: the query, the variables that it sees, and the slot of its row.
type Lookup = (usize, (Box<ast::SelectStmt>, Visible, usize));

/// `None` if the body needs a session. Otherwise its SELECT INTOs, if it has these or sub-queries. Without `is_inside`, all must come
/// before the first branch.
fn queries(body: &Body, is_inside: bool) -> Option<Option<Vec<Lookup>>> {
    let (mut lookups, mut has_query, mut has_branched) = (Vec::new(), false, false);
    let steps = body.steps_without_savepoints();
    for (at, step) in steps.iter().enumerate() {
        if let Step::Session(operation) = step {
            let Operation::Run { sql: Sql::Written { sql, visible, .. }, row: Some(row), strict: false } =
                &body.operations[*operation]
            else {
                return None;
            };
            lookups.push((at, (plain_query(sql.parse().ok()?)?, *visible, *row)));
        }
        if matches!(step, Step::Session(_)) || step.expression().is_some_and(|site| has_subquery(&body.sites[site])) {
            has_query = (is_inside || !has_branched).then_some(true)?;
        }
        has_branched |= !matches!(step, Step::Assign { .. } | Step::Session(_));
    }
    // The error of a query that is part of another could not be caught.
    if has_query && steps.iter().any(|step| matches!(step, Step::Guard(_))) {
        return None;
    }
    let counts_rows =
        body.sites.iter().any(|site| matches!(site.source, Operand::Slot(slot) if slot == body.row_count));
    (!has_query || !counts_rows).then(|| has_query.then_some(lookups))
}

fn assignments_count(body: &Body, slot: usize) -> usize {
    body.steps.iter().filter(|step| matches!(step, Step::Assign { target, .. } if target.slot == slot)).count()
}

fn has_subquery(site: &Site) -> bool {
    let is_query = |node: ast::Node| matches!(node, ast::Node::SelectStmt(_));
    let has_query = |written: &Expression| written.as_ref().is_ok_and(|expr| ast::Node::Expr(expr).any(is_query));
    match &site.source {
        Operand::Written(value) => has_query(value),
        Operand::Part { target, value } => has_query(target) || has_query(value),
        _ => false,
    }
}

/// Binding such a declaration would count as a read of the table by the calling statement.
fn names_table(site: &Site, environment: &Environment) -> bool {
    let Wanted::Declared(written) = &site.wanted else { return false };
    let bare = if let VariableType::Collated(bare, _) = written { &**bare } else { written };
    !matches!(bare, VariableType::Named(Ok(ty)) if bind_type(ty, environment).is_ok())
}
