//! Bodies that are bound in the catalog of [`Catalog::inside`]: those with `SECURITY DEFINER` or `SET search_path`, and programs whose
//! tables must not count as read by a call that takes another branch.
//!
//! The role and the path decide what the names of such a body mean, and whether it has the rights that it needs. The body then
//! runs in its caller's session, so nothing may be left in it that asks for either. Whatever is not known to be so stays a call, and so
//! does a body with a mistake: the session reports that when it is reached.

use super::Routine;
use super::inline::Inliner;
use super::template::Form;
use crate::{Catalog, Environment};
use proto::{Result, SqlState};
use tree::signatures::Place;
use tree::{BodyRole, Constant, Expr, ExprKind, Function, Query, Reader, RelationName, Rows, Volatility};
use types::PgType;

/// A body means something else inside each of its callers, so they cannot share it. The session runs any further ones.
const INSIDES_MAX: usize = 200;

impl Inliner<'_> {
    pub(super) fn inside_form(&mut self, routine: &Routine) -> Result<(Form, usize)> {
        let outer = self.environment;
        // An aggregate stores partials only if it calls no session, and an earlier release may have decided that.
        if self.insides_count >= INSIDES_MAX || outer.catalog.defines_aggregate() {
            return Ok((Form::Session, 0));
        }
        let mut made = Ok(None);
        let is_answered = outer.catalog.inside(routine.oid, &mut |catalog, role| {
            let environment = Environment { catalog, ..*outer };
            let mut inner = Inliner::new(&environment, std::mem::take(&mut self.ids), self.queries);
            (inner.open, inner.keeps_calls, inner.written) = (self.open.clone(), self.keeps_calls, self.written);
            (inner.is_inside, inner.insides_count) = (true, self.insides_count + 1);
            made = inner.body(routine).map(|(form, count)| for_caller(form, role, catalog).map(|form| (form, count)));
            (self.ids, self.insides_count) = (inner.ids, inner.insides_count);
            self.reads_clock |= inner.reads_clock;
        });
        match made {
            Ok(Some(made)) if is_answered => Ok(made),
            Err(error) if error.code == SqlState::QUERY_CANCELED => Err(error),
            _ => Ok((Form::Session, 0)),
        }
    }
}

/// The body as it can run in its caller's session, if it can.
fn for_caller(form: Form, role: BodyRole, catalog: &dyn Catalog) -> Option<Form> {
    match form {
        Form::Query(mut query) => {
            let tables_count = resolve_tables(&mut query, catalog).filter(|_| is_portable_query(&query, role))?;
            Some(if role == BodyRole::Foreign && tables_count > 0 { Form::Sealed(query) } else { Form::Query(query) })
        }
        Form::Program(program) if program.expressions.iter().all(|expr| is_portable(expr, role)) => {
            Some(Form::Program(program))
        }
        Form::Program(_) | Form::Sealed(_) | Form::Session => None,
    }
}

/// Names each table by its id, and exempts it from the check of the caller's rights. Returns their number, or `None` if the
/// body's role may not read all of one.
fn resolve_tables(query: &mut Query, catalog: &dyn Catalog) -> Option<usize> {
    let (mut count, mut are_open) = (0, true);
    query.visit_queries_mut(&mut |query| {
        for source in query.sources_mut() {
            let Rows::Relation(name) = &mut source.rows else { continue };
            count += 1;
            // A body within this one has been resolved for its own role.
            if matches!(name, RelationName::Id { reader: Reader::System, .. }) {
                continue;
            }
            match catalog.open_table(name) {
                Some(id) => *name = RelationName::unchecked(id),
                None => are_open = false,
            }
        }
    });
    are_open.then_some(count)
}

/// Whether it computes the same under the caller's role and search path.
fn is_portable_query(query: &Query, role: BodyRole) -> bool {
    let mut holds = true;
    query.visit(&mut |part| holds &= is_portable_part(part, role));
    query.visit_queries(&mut |query| {
        holds &= query.set_calls().into_iter().all(|set| is_portable_call(&set.call.function, &set.call.args, role));
        holds &= query.aggregates().into_iter().all(|call| is_portable_call(&call.function, &call.args, role));
    });
    holds
}

/// As [`is_portable_query`], for an expression of a program, which has no sub-queries.
fn is_portable(expr: &Expr, role: BodyRole) -> bool {
    let mut holds = true;
    expr.visit(&mut |part| holds &= is_portable_part(part, role));
    holds
}

fn is_portable_part(part: &Expr, role: BodyRole) -> bool {
    match &part.kind {
        _ if names_objects(&part.ty) => false,
        ExprKind::Call(call) => is_portable_call(&call.function, &call.args, role),
        _ => true,
    }
}

fn is_portable_call(function: &Function, args: &[Expr], role: BodyRole) -> bool {
    if let Some(routine) = function.routine() {
        let mut expressions = routine.program.iter().flat_map(|program| &program.expressions);
        return function.place == Place::Anywhere && expressions.all(|expr| is_portable(expr, role));
    }
    match function.implementation {
        // Sequences, which are volatile, and PromQL check the rights of the session while they run.
        _ if function.place == Place::Anywhere => {
            function.volatility != Volatility::Volatile && !function.name.starts_with("promql")
        }
        "session_user" | "current_database" | "statement_timestamp" => true,
        "current_user" => role == BodyRole::Same,
        // The name of an application's own setting has a dot. No role or path changes that.
        "current_setting" => {
            matches!(args.first().and_then(Expr::as_constant), Some(Constant::Text(name)) if name.contains('.'))
        }
        _ => false,
    }
}

/// The texts of `regclass` and its relatives depend on the search path.
fn names_objects(ty: &PgType) -> bool {
    let (own, _) = ty.innermost();
    own.is_object() || own.row_fields().is_some_and(|fields| fields.iter().any(|(_, ty)| names_objects(ty)))
}
