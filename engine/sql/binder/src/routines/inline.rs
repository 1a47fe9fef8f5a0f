//! Puts the bodies of routines in the places of their calls, so that they run on the nodes and their conditions exclude chunks.
//!
//! A call ends in one of three ways:
//! - Its body takes its place. That is an expression, a sub-query of which the first row counts, or a query in FROM.
//! - It gets a [`Program`], which any node can run: a body in PL/pgSQL without SQL, or an expression whose arguments must not be
//!   computed twice.
//! - It stays as it is, and the session runs the routine. This is always right, and it is the way out of recursion, of bodies
//!   that grow too large, and of anything whose effects depend on how often or when it is computed.
//!
//! Every routine is looked up here, which checks the right to execute it and makes the plan depend on its definition.

use super::call_places::call_places;
use super::calls::named;
use super::seal::{sealed_rows, sealed_value};
use super::substitute::{Facts, Ids, first_value, guarded_rows, guarded_value, substitute, uses};
use super::template::{Form, Template};
use super::{Routine, elements, fold};
use crate::{BoundQuery, Environment, Visibility};
use proto::{Error, Result, TableId};
use std::borrow::Cow;
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use tree::program::{Step, Target};
use tree::{Body, Call, Distinct, Expr, ExprKind, FromEntry, FromItem, Program, Query, RelationName, Rows, Volatility};

/// Bodies within bodies. The session runs those that are deeper.
pub(super) const DEPTH_MAX: usize = 16;
/// The parts of a body, with those of the bodies within it.
pub(super) const BODY_PARTS_MAX: usize = 2000;
/// The parts of an argument that is computed wherever the body reads it.
const REPEATED_PARTS_MAX: usize = 24;

/// The query as it is to be lowered. With `keeps_calls`, every call that the session can run stays as it is.
///
/// # Errors
/// `42501` without the right to execute one of its routines; those of binding their bodies; `0A000` if a volatile one
/// reads [`BoundQuery::written`].
pub fn inline<'a>(bound: &'a BoundQuery, environment: &Environment, keeps_calls: bool) -> Result<Cow<'a, BoundQuery>> {
    if !Facts::of_query(&bound.query).calls_routine {
        return Ok(Cow::Borrowed(bound));
    }
    let environment = &environment.seeing(Visibility::All);
    let attempt = |queries| {
        let (mut inliner, mut inlined) = (Inliner::new(environment, Ids::after(&bound.query), queries), bound.clone());
        (inliner.written, inliner.keeps_calls) = (bound.written, keeps_calls);
        inliner.query(&mut inlined.query)?;
        inlined.reads_clock |= inliner.reads_clock;
        Ok::<_, Error>(inlined)
    };
    // RETURNING reads the snapshot of its statement, but a volatile function in it sees the rows that were written.
    let mut is_returning = false;
    bound.query.visit_queries(&mut |query| {
        is_returning |= query.sources().iter().any(|source| source.rows == Rows::Relation(RelationName::CHANGED));
    });
    if is_returning {
        return attempt(Queries::NotVolatile).map(Cow::Owned);
    }
    let inlined = attempt(Queries::All)?;
    Ok(Cow::Owned(if Facts::of_query(&inlined.query).has_effects { attempt(Queries::NotVolatile)? } else { inlined }))
}

/// As [`inline`], for an expression without sub-queries. It gets none.
///
/// # Errors
/// As [`inline`].
pub fn inline_expression(expr: &mut Expr, environment: &Environment) -> Result<()> {
    let environment = environment.seeing(Visibility::All);
    Inliner::new(&environment, Ids::default(), Queries::None).expression(expr)
}

/// The functions whose bodies may become sub-queries.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Queries {
    All,
    /// A volatile function must see what other calls of the statement have written.
    NotVolatile,
    None,
}

pub(super) struct Inliner<'a> {
    pub environment: &'a Environment<'a>,
    pub ids: Ids,
    pub queries: Queries,
    pub keeps_calls: bool,
    pub written: Option<TableId>,
    /// The routines whose bodies are being inlined, the innermost last.
    pub open: Vec<u32>,
    pub known: Vec<Rc<Template>>,
    /// How many casts to domains are being expanded, and how many the outermost one has led to.
    domains_depth: usize,
    nested_domains_count: usize,
    pub reads_clock: bool,
    /// The catalog is that of [`crate::Catalog::inside`].
    pub is_inside: bool,
    /// How many bodies have been bound in such a catalog.
    pub insides_count: usize,
    /// The [`call_places`] that have not been reached yet.
    call_places: HashSet<*const Expr>,
}

impl<'a> Inliner<'a> {
    pub(super) fn new(environment: &'a Environment<'a>, ids: Ids, queries: Queries) -> Inliner<'a> {
        Inliner {
            environment,
            ids,
            queries,
            keeps_calls: false,
            written: None,
            open: Vec::new(),
            known: Vec::new(),
            domains_depth: 0,
            nested_domains_count: 0,
            reads_clock: false,
            is_inside: false,
            insides_count: 0,
            call_places: HashSet::new(),
        }
    }

    pub(super) fn query(&mut self, query: &mut Query) -> Result<()> {
        // What an aggregate stores depends on which of its calls are inlined.
        if !self.environment.catalog.defines_aggregate() {
            self.call_places.extend(call_places(query));
        }
        query.expressions_mut().into_iter().try_for_each(|expr| self.expression(expr))?;
        self.set_calls(query)
    }

    /// Arguments come before their calls, and no part is looked at twice.
    pub(super) fn expression(&mut self, expr: &mut Expr) -> Result<()> {
        if self.call_places.remove(&std::ptr::from_ref::<Expr>(expr)) {
            let outer = std::mem::replace(&mut self.queries, Queries::None);
            let inlined = self.expression(expr);
            self.queries = outer;
            return inlined;
        }
        expr.children_mut().into_iter().try_for_each(|child| self.expression(child))?;
        match &mut expr.kind {
            ExprKind::Subquery(subquery) => self.query(&mut subquery.query)?,
            ExprKind::Checked(value, domain) => *expr = self.checked(Expr::clone(value), *domain)?,
            ExprKind::Call(call) if elements::is_over_elements(call) => {
                let mut inner = Inliner::new(self.environment, Ids::default(), Queries::None);
                (inner.open, inner.written) = (self.open.clone(), self.written);
                *expr = elements::compiled(call, &expr.ty, self.environment, &mut |expr| inner.expression(expr))?;
                self.reads_clock |= inner.reads_clock;
            }
            ExprKind::Call(call) => {
                if let Some(value) = self.value(call)? {
                    *expr = value;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The check of a domain may cast to further domains, or to its own.
    fn checked(&mut self, value: Expr, domain: Option<tree::DomainRef>) -> Result<Expr> {
        self.environment.catalog.check_interrupt()?;
        self.nested_domains_count = if self.domains_depth == 0 { 0 } else { self.nested_domains_count + 1 };
        if self.domains_depth > DEPTH_MAX || self.nested_domains_count > BODY_PARTS_MAX {
            return Err(Error::new(
                proto::SqlState::STATEMENT_TOO_COMPLEX,
                "the constraints of a domain cast to too many domains",
            ));
        }
        let mut checked = crate::domains::expand(value, domain, self.environment)?;

        self.domains_depth += 1;
        self.expression(&mut checked)?;
        self.domains_depth -= 1;
        Ok(checked)
    }

    /// The calls in FROM, and those of a select list that return rows or aggregate them.
    fn set_calls(&mut self, query: &mut Query) -> Result<()> {
        query.with.iter_mut().try_for_each(|cte| self.set_calls(&mut cte.query))?;
        if let Body::SetOperation(operation) = &mut query.body {
            self.set_calls(&mut operation.left)?;
            self.set_calls(&mut operation.right)?;
        }
        for set in query.set_calls_mut() {
            self.template(&mut set.call)?;
        }
        for call in query.aggregates_mut() {
            let Some(oid) = call.function.routine().map(|routine| routine.oid) else { continue };
            let mut inner = Inliner::new(self.environment, Ids::default(), Queries::None);
            (inner.open, inner.keeps_calls, inner.written) = (self.open.clone(), self.keeps_calls, self.written);
            let (function, reads_clock) =
                fold::compiled(oid, call, self.environment, &mut |expr| inner.expression(expr))?;
            call.function = function;
            self.reads_clock |= reads_clock || inner.reads_clock;
        }
        query.sources_mut().into_iter().try_for_each(|source| self.source(source))?;
        self.selected_set(query)
    }

    /// `SELECT f()` has the rows of `SELECT * FROM f()`, where the body can take the place of the call.
    fn selected_set(&mut self, query: &mut Query) -> Result<()> {
        let Body::Select(select) = &mut query.body else { return Ok(()) };
        let is_bare = select.from.is_none()
            && select.grouping.is_none()
            && select.windows.is_empty()
            && !matches!(select.distinct, Distinct::On(_))
            && [&select.filter, &select.having, &select.qualify].iter().all(|clause| clause.is_none());
        let [level] = &select.sets[..] else { return Ok(()) };
        let [set] = &level[..] else { return Ok(()) };
        if !is_bare || self.environment.catalog.defines_aggregate() {
            return Ok(());
        }
        let (name, columns) = (set.call.function.label().to_owned(), set.columns.clone());
        let rows = Rows::Functions { calls: vec![set.clone()], ordinality: false };
        let mut source = FromEntry { name, rows, columns, presence: None };
        self.source(&mut source)?;
        if matches!(source.rows, Rows::Query(_)) {
            (select.from, select.sets) = (Some(FromItem::Source(Box::new(source))), Vec::new());
        }
        Ok(())
    }

    fn source(&mut self, source: &mut FromEntry) -> Result<()> {
        let set = match &mut source.rows {
            Rows::Query(query) => return self.set_calls(query),
            Rows::Functions { calls, ordinality: false } if calls.len() == 1 => &mut calls[0],
            _ => return Ok(()),
        };
        let Some(template) = self.template(&mut set.call)? else { return Ok(()) };
        let (routine, args) = (&template.routine, &set.call.args);
        let types = routine.column_types();
        // A stored call knows the columns that a table's row had then.
        if types.len() != set.columns.len() || !types.iter().zip(&set.columns).all(|(ty, own)| ty.same_as(&own.ty)) {
            return Ok(());
        }
        match &template.form {
            Form::Query(body) | Form::Sealed(body) if routine.returns_set => {
                let mut rows = self.ids.renumbered(body);
                if routine.strict {
                    rows = guarded_rows(rows, args, &mut self.ids);
                }
                let rows = match template.form {
                    Form::Sealed(_) => sealed_rows(rows, &self.uncomputed(args), &mut self.ids),
                    _ => Some(rows),
                };
                if let Some(mut rows) = rows.filter(|rows| self.takes_query(routine, &rows.expressions(), body, args)) {
                    rows.expressions_mut().into_iter().for_each(|expr| substitute(expr, args));
                    source.rows = Rows::Query(rows);
                }
            }
            _ if routine.returns_set => {}
            _ => {
                let mut call = set.call.clone();
                let value = self.value(&mut call)?;
                let computed = call.function.routine().is_some_and(|own| own.program.is_some());
                let call = computed.then(|| Expr::new(routine.result.clone(), ExprKind::Call(call)));
                if let Some(value) = value.or(call) {
                    source.rows = Rows::Query(self.ids.select(vec![value], None, None));
                }
            }
        }
        Ok(())
    }

    /// What takes the place of a call that returns one value. Without that, the call may have got a program.
    fn value(&mut self, call: &mut Call) -> Result<Option<Expr>> {
        // It was inlined before, and only its program still knows its collation.
        if call.function.routine().is_some_and(|own| own.program.is_some()) {
            return Ok(None);
        }
        let Some(template) = self.template(call)? else { return Ok(None) };
        let routine = &template.routine;
        let body = match &template.form {
            Form::Query(body) | Form::Sealed(body) if routine.column_types() == [routine.result.clone()] => body,
            Form::Program(program) => {
                give_program(call, routine, Arc::clone(program));
                return Ok(None);
            }
            _ => return Ok(None),
        };
        let rows = self.ids.renumbered(body);
        let value = first_value(rows, &mut self.ids);
        let mut value = if routine.strict { guarded_value(value, &call.args) } else { value };
        if matches!(template.form, Form::Sealed(_)) {
            let Some(sealed) = sealed_value(value, &self.uncomputed(&call.args), &mut self.ids) else {
                return Ok(None);
            };
            value = sealed;
        }
        let facts = Facts::of(&value);
        let fits = |(position, arg): (usize, &Expr)| match uses(&[&value], position) {
            0 => !Facts::of(arg).is_volatile,
            1 => true,
            _ => is_repeatable(arg),
        };
        let takes_query = || self.takes_query(routine, &[&value], body, &call.args);
        if call.args.iter().enumerate().all(fits) && (!facts.has_query || takes_query()) {
            substitute(&mut value, &call.args);
            return Ok(Some(value));
        }
        if !facts.has_query && !facts.calls_host {
            let slots = routine.parameters.iter().map(|parameter| parameter.ty.clone()).collect();
            give_program(call, routine, Arc::new(returning(&routine.name, routine.strict, slots, value)));
        }
        Ok(None)
    }

    /// A sub-query may be computed once for many rows, or for rows that do not need it. Its arguments may be computed for each
    /// of its own rows. `replacement` is what has been made of the `body` for this call, and still has its parameters.
    fn takes_query(&self, routine: &Routine, replacement: &[&Expr], body: &Query, args: &[Expr]) -> bool {
        let is_allowed = match self.queries {
            Queries::All => true,
            Queries::NotVolatile => routine.volatility != Volatility::Volatile,
            Queries::None => false,
        };
        let is_pure = |facts: Facts| !facts.is_volatile && !facts.calls_session;
        let fits = |(position, arg): (usize, &Expr)| {
            let count = uses(&body.expressions(), position) + usize::from(routine.strict);
            is_repeatable(arg) || (count.max(uses(replacement, position)) <= 1 && is_pure(Facts::of(arg)))
        };
        is_allowed && is_pure(Facts::of_query(body)) && args.iter().enumerate().all(fits)
    }

    /// The parameters whose arguments are not values yet, and so may fail. A column may stand for any expression, and so does a
    /// parameter of a body that is being inlined.
    fn uncomputed(&self, args: &[Expr]) -> Vec<Expr> {
        let is_value = |arg: &Expr| match arg.kind {
            ExprKind::Constant(_) => true,
            ExprKind::Parameter(_) => self.open.is_empty(),
            _ => false,
        };
        let others = args.iter().enumerate().filter(|(_, arg)| !is_value(arg));
        others.map(|(position, arg)| Expr::new(arg.ty.clone(), ExprKind::Parameter(position))).collect()
    }
}

/// A program is bound for the collation of the call, so it does not take its name.
fn give_program(call: &mut Call, routine: &Routine, program: Arc<Program>) {
    call.args.truncate(routine.parameters.len());
    call.function = named(routine, Some(program));
}

/// The program of a function whose body is this value.
pub(super) fn returning(name: &str, strict: bool, mut slots: Vec<types::PgType>, value: Expr) -> Program {
    let result = slots.len();
    slots.push(value.ty.clone());
    let steps = vec![Step::Assign { target: Target::slot(result), value: 0 }, Step::End];
    Program {
        name: name.to_owned(),
        signature: None,
        strict,
        slots,
        result,
        steps,
        expressions: vec![value],
        element_depth: 0,
    }
}

/// Whether it may be computed as often as the body reads it: it is small, and always the same.
fn is_repeatable(arg: &Expr) -> bool {
    let facts = Facts::of(arg);
    facts.parts_count <= REPEATED_PARTS_MAX
        && !(facts.is_volatile || facts.has_query || facts.calls_routine || facts.calls_session)
}
