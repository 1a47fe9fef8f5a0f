//! Loads a routine for the inliner: binds its body, inlines the calls in it, and decides in which form it can be used.

use super::calls::named;
use super::flatten::{Unused, flattened};
use super::inline::{BODY_PARTS_MAX, DEPTH_MAX, Inliner, Queries};
use super::substitute::Facts;
use super::{Routine, RoutineBody, bind_body};
use crate::coerce::with_dimensions;
use crate::collation::passed;
use proto::{Error, Result};
use std::rc::Rc;
use std::sync::Arc;
use tree::{Call, Expr, ExprKind, Program, Query, Rows, StoredRelation, Volatility};

/// Of a program that is flattened inside its routine. Each read of a variable repeats its query, and a single call would take much
/// longer for more of them than the session does.
const SUBQUERIES_MAX: usize = 6;

/// A routine with its body, in which all calls are inlined already.
pub(super) struct Template {
    pub routine: Arc<Routine>,
    pub form: Form,
}

pub(super) enum Form {
    Query(Box<Query>),
    /// A query that may read what its caller may not.
    Sealed(Box<Query>),
    Program(Arc<Program>),
    Session,
}

impl Inliner<'_> {
    /// Also brings the call up to date. `None` for a built-in function.
    pub(super) fn template(&mut self, call: &mut Call) -> Result<Option<Rc<Template>>> {
        let Some(oid) = call.function.routine().map(|routine| routine.oid) else { return Ok(None) };
        passed::name_marked(&mut call.args);
        let is_for = |known: &&Rc<Template>| {
            known.routine.oid == oid
                && known.routine.collation == passed::named_after(known.routine.parameters.len(), &call.args)
                && has_types(&known.routine, &call.args)
                && has_dimensions(&known.routine, &call.args)
        };
        let template = match self.known.iter().find(is_for) {
            Some(known) => Rc::clone(known),
            None => self.load(oid, &call.args)?,
        };
        for (parameter, arg) in template.routine.parameters.iter().zip(&call.args) {
            tree::row_types::check_fit(&arg.ty, &parameter.ty)?;
        }
        call.function = named(&template.routine, None);
        Ok(Some(template))
    }

    fn load(&mut self, oid: u32, args: &[Expr]) -> Result<Rc<Template>> {
        self.environment.catalog.check_interrupt()?;
        let mut routine = self.environment.catalog.routine(oid)?.called_with(args)?;
        if let Some(collation) = passed::named_after(routine.parameters.len(), args) {
            Arc::make_mut(&mut routine).collation = Some(collation);
        }
        // Dimensions are part of a type here, so a body is bound for those of its arguments.
        let is_as_declared = has_dimensions(&routine, args);
        if !is_as_declared {
            for (own, arg) in Arc::make_mut(&mut routine).parameters.iter_mut().zip(args) {
                own.ty = with_dimensions(&own.ty, arg.ty.innermost().1);
            }
        }
        if is_as_declared && (self.keeps_calls || self.open.contains(&oid) || self.open.len() >= DEPTH_MAX) {
            return Ok(Rc::new(Template { routine, form: Form::Session }));
        }
        let refusal =
            Error::unsupported(format!("an array with other dimensions than function {} declares", routine.name))
                .hint("Declare the argument with one [] for each dimension, or as anyarray.");
        if self.open.contains(&oid) || self.open.len() >= DEPTH_MAX {
            return Err(refusal);
        }
        self.open.push(oid);
        let loaded = self.body(&routine);
        self.open.pop();
        let (form, parts_count) = loaded?;
        let form = if parts_count > BODY_PARTS_MAX { Form::Session } else { form };
        if !is_as_declared && !matches!(form, Form::Query(_)) {
            return Err(refusal);
        }
        let template = Rc::new(Template { routine, form });
        self.known.push(Rc::clone(&template));
        Ok(template)
    }

    /// Also tells how many parts it has.
    pub(super) fn body(&mut self, routine: &Routine) -> Result<(Form, usize)> {
        match self.environment.catalog.routine_body(routine, self.environment)? {
            RoutineBody::Query(written) => {
                let context = format!("SQL function \"{}\" during inlining", routine.name);
                let bound = bind_body(routine, &written, self.environment);
                let bound = bound.map_err(|error| error.without_location().context(context))?;
                self.reads_clock |= bound.reads_clock;
                let query = self.ids.renumbered(&bound.query);
                self.query_form(routine, query)
            }
            // A view may lock rows, and flattening leaves out a query whose result is not used.
            RoutineBody::Program(program)
                if routine.volatility == Volatility::Volatile
                    && program.expressions.iter().any(|expr| self.reads_view(expr)) =>
            {
                Ok((Form::Session, 0))
            }
            RoutineBody::Program(program) if program.expressions.iter().any(|expr| Facts::of(expr).has_query) => {
                self.flat_form(routine, &program)
            }
            RoutineBody::Program(written) => {
                let (mut program, mut needs_host) = (Program::clone(&written), false);
                for expr in &mut program.expressions {
                    match self.expression(expr) {
                        // The session reports the error when the call is reached, where a handler may catch it.
                        Err(error) if written.has_handlers() && error.code != proto::SqlState::QUERY_CANCELED => {
                            return Ok((Form::Session, 0));
                        }
                        inlined => inlined?,
                    }
                    let facts = Facts::of(expr);
                    needs_host |= facts.calls_host || facts.has_query;
                }
                let count: usize = program.expressions.iter().map(parts_count).sum();
                match needs_host {
                    false => Ok((Form::Program(Arc::new(program)), count)),
                    true if self.is_inside => self.flat_form(routine, &written),
                    true => Ok((Form::Session, 0)),
                }
            }
            RoutineBody::Inside => self.inside_form(routine),
            RoutineBody::Statements => Ok((Form::Session, 0)),
        }
    }

    fn flat_form(&mut self, routine: &Routine, program: &Program) -> Result<(Form, usize)> {
        let unused = if self.is_inside { Unused::Computed } else { Unused::Dropped };
        let Some(value) = flattened(program, routine.parameters.len(), unused, &mut self.ids) else {
            return Ok((Form::Session, 0));
        };
        let mut subqueries_count = 0;
        value.visit(&mut |part| subqueries_count += usize::from(matches!(part.kind, ExprKind::Subquery(_))));
        if self.is_inside && subqueries_count > SUBQUERIES_MAX {
            return Ok((Form::Session, 0));
        }
        let query = self.ids.select(vec![value], None, None);
        self.query_form(routine, query)
    }

    fn reads_view(&self, expr: &Expr) -> bool {
        let mut found = false;
        expr.visit_queries(&mut |query| {
            for source in query.sources() {
                let Rows::Relation(name) = &source.rows else { continue };
                found |= matches!(self.environment.catalog.writable(name), Ok(Some(crate::Writable::View(_))));
            }
        });
        found
    }

    fn query_form(&mut self, routine: &Routine, mut query: Query) -> Result<(Form, usize)> {
        self.query(&mut query)?;
        self.check_unread(routine, &query)?;
        // Only the session finds out whether PromQL reads the table that is written.
        if routine.volatility == Volatility::Volatile && evaluates_promql(&query) {
            return Ok((Form::Session, 0));
        }
        let count = query.expressions().into_iter().map(parts_count).sum();
        Ok((Form::Query(Box::new(query)), count))
    }

    /// In PostgreSQL a volatile function sees the rows that its caller has written so far. Here they are written afterwards.
    fn check_unread(&self, routine: &Routine, body: &Query) -> Result<()> {
        if routine.volatility != Volatility::Volatile {
            return Ok(());
        }
        let (catalog, mut is_read) = (self.environment.catalog, false);
        body.visit_queries(&mut |query| {
            for source in query.sources() {
                if let Rows::Relation(name) = &source.rows
                    && let Some(StoredRelation::Id { id, .. }) = catalog.stored_relation(name)
                {
                    // Otherwise the session runs the body, as a query of its own.
                    if self.queries != Queries::NotVolatile {
                        catalog.note_volatile_read(id);
                    }
                    is_read |= self.written == Some(id);
                }
            }
        });
        if !is_read {
            return Ok(());
        }
        let call = format!("a call of the VOLATILE function {}, which reads the table that is written", routine.name);
        Err(Error::unsupported(call)
            .hint("Declare it STABLE: it then sees the rows as they were before the statement."))
    }
}

/// A program counts at each of its calls, because it is compiled for each.
fn parts_count(expr: &Expr) -> usize {
    let mut count = 0;
    expr.visit(&mut |part| {
        count += 1;
        if let ExprKind::Call(call) = &part.kind
            && let Some(program) = call.function.routine().and_then(|routine| routine.program.as_ref())
        {
            count += program.expressions.iter().map(parts_count).sum::<usize>();
        }
    });
    count
}

fn evaluates_promql(body: &Query) -> bool {
    let mut found = false;
    body.visit_queries(&mut |query| {
        for source in query.sources() {
            let Rows::Functions { calls, .. } = &source.rows else { continue };
            found |= calls.iter().any(tree::SetCall::evaluates_promql);
        }
    });
    found
}

/// A polymorphic routine has a template for each combination of types.
fn has_types(routine: &Routine, args: &[Expr]) -> bool {
    args.iter().zip(&routine.parameters).all(|(arg, own)| arg.ty.without_modifiers() == own.ty)
}

fn has_dimensions(routine: &Routine, args: &[Expr]) -> bool {
    args.iter().zip(&routine.parameters).all(|(arg, own)| arg.ty.innermost().1 == own.ty.innermost().1)
}
