//! PREPARE, EXECUTE, DEALLOCATE and their arguments.

use super::cache::parsed_of;
use super::dispatch;
use super::plan::Plan;
use crate::kinds;
use crate::outcomes::done;
use crate::routines::statement::nameless;
use crate::session::Session;
use crate::state::TransactionState;
use arrow::datatypes::Schema;
use binder::{Domains, Environment, Variables, bind_expression};
use catalog::Tag;
use datafusion::scalar::ScalarValue;
use ddl::{base_type, declared_domain};
use functions::error::to_error;
use planner::TextForm;
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, Statement as WireStatement, Statements};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::Parsed;
use syntax::ast::{CreateStmt, DdlStmt, ExecuteStmt, Expr, Ident, PrepareStmt, Statement};
use types::PgType;
use write::RowExpressions;

/// The statement inside is shown by the text of the whole PREPARE.
pub async fn prepare(
    session: &mut Session,
    prepare: &PrepareStmt,
    around: &Parsed,
    text: &Arc<str>,
) -> Result<Outcome> {
    let PrepareStmt { name, types, statement } = prepare;
    let name = name.folded();
    session.client.statements.check_free(&name)?;
    let catalog = session.txn.catalog().await;
    let domains = Domains::of_fields(types.iter().map(|ty| declared_domain(session, &catalog, ty))).fields;
    let variables = Arc::new(Variables { domains: of_parameters(&domains), ..Variables::default() });
    let types = types.iter().map(|ty| base_type(session, &catalog, ty).map(|ty| ty.oid()));
    let types = types.collect::<Result<Vec<_>>>()?;
    let parsed = Parsed { statement: (**statement).clone(), ..around.clone() };
    let declared = declared_types(&mut session.txn, &types).await;
    // What may write has not written yet.
    let wrote = session.txn.wrote.load(Ordering::Relaxed);
    let typed = Box::pin(dispatch::prepare(session, &parsed, &variables, &declared)).await;
    session.txn.wrote.store(wrote, Ordering::Relaxed);
    let typed = typed.map_err(|error| parsed.locate_bound(error))?;
    let interruptible = kinds::is_interruptible(&parsed.statement);
    let wire = WireStatement { text: text.clone(), request: None, interruptible, body: Some(Arc::new(parsed)) };
    let prepared = Prepared { domains, ..typed.into_prepared(wire, session.server.clock.now_us()) };
    session.client.statements.insert(&name, prepared)?;
    done("PREPARE")
}

fn of_parameters(domains: &[Option<tree::DomainRef>]) -> Vec<Domains> {
    domains.iter().copied().map(Domains::of).collect()
}

/// The types that a client has given to parameters. Where there is none, the binder infers it.
pub async fn declared_types(txn: &mut TransactionState, oids: &[u32]) -> Vec<Option<PgType>> {
    let mut types = Vec::with_capacity(oids.len());
    for &oid in oids {
        types.push(match PgType::from_oid(oid) {
            None if oid != 0 => {
                let catalog = txn.catalog().await;
                let found = catalog
                    .types_with(Tag::Oid(oid))
                    .cloned()
                    .chain(catalog.any_type(types::element_of_derived(oid).unwrap_or(oid)));
                let own = found.filter(|def| def.database == txn.database).map(|def| PgType::from(def.ty.clone()));
                own.flat_map(|ty| [PgType::Array(Box::new(ty.clone())), ty]).find(|ty| ty.oid() == oid)
            }
            built_in => built_in.filter(|ty| !ty.is_polymorphic()),
        });
    }
    types
}

pub fn renewed_type(txn: &TransactionState, ty: &PgType) -> Option<PgType> {
    let oid = ty.innermost().0.as_user_type()?.oid;
    let catalog = match &txn.open {
        Some(transaction) => Arc::clone(transaction.try_lock().ok()?.catalog()),
        None => txn.cluster.catalog(),
    };
    let mut renewed = ty.clone();
    tree::replace_type(&mut renewed, &catalog.any_type(oid)?.ty);
    Some(renewed)
}

pub fn execute_columns(statements: &Statements, execute: &ExecuteStmt) -> Option<Vec<OutputColumn>> {
    statements.get(&execute.name.folded()).ok()?.columns.as_ref().map(|columns| columns.to_vec())
}

pub async fn execute(session: &mut Session, execute: &ExecuteStmt) -> Result<Outcome> {
    let name = execute.name.folded();
    let prepared = session.client.statements.get(&name)?.clone();
    let values = constants(session, &name, &execute.arguments, &prepared).await?;
    let Some(parsed) = parsed_of(&prepared.statement) else {
        return Err(Error::internal("a prepared statement keeps its text"));
    };
    let plan = Plan::of(&prepared);
    dispatch::execute(session, &parsed, Variables::NONE, plan, &prepared, values, TextForm::Plain).await
}

/// CREATE TABLE AS EXECUTE. The arguments reach the query as the variables of a routine do.
pub async fn create_table(session: &mut Session, create: &CreateStmt, execute: &ExecuteStmt) -> Result<Outcome> {
    let (name, arguments) = (&execute.name.folded(), &execute.arguments);
    let prepared = session.client.statements.get(name)?.clone();
    let parsed = parsed_of(&prepared.statement);
    let query = match parsed.as_ref().map(|parsed| &parsed.statement) {
        Some(statement) if binder::writes_in_with(statement) && !arguments.is_empty() => {
            return Err(Error::unsupported("CREATE TABLE AS EXECUTE of a query that writes and has parameters")
                .hint("Write the query itself after AS, with the values in it."));
        }
        Some(query @ Statement::Select(_)) => query.clone(),
        _ => return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT")),
    };
    let values = constants(session, name, arguments, &prepared).await?;
    let statement = DdlStmt::CreateTable(CreateStmt { query: Some(query), ..create.clone() });
    let variables = Variables { domains: of_parameters(&prepared.domains), ..nameless(prepared.params.to_vec()) };
    session.nesting.passed = Some((Arc::new(variables), values));
    let outcome = ddl::run(session, &statement).await;
    session.nesting.passed = None;
    outcome
}

/// What constant expressions evaluate to, each as a value of its parameter's type.
async fn constants(session: &mut Session, name: &str, exprs: &[Expr], prepared: &Prepared) -> Result<Vec<ScalarValue>> {
    let (types, domains) = (&prepared.params[..], &prepared.domains);
    if exprs.len() != types.len() {
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let detail = format!("Expected {} parameters but got {}.", types.len(), exprs.len());
        return Err(Error::new(SqlState::SYNTAX_ERROR, message).detail(detail));
    }
    if exprs.is_empty() {
        return Ok(Vec::new());
    }
    let argument = |(at, (expr, ty)): (usize, (&Expr, &PgType)), environment: &Environment| {
        let (passed, domain) = (environment.renewed(ty.clone()), domains.get(at).copied().flatten());
        // The base type of a domain may have modifiers, which a parameter lacks.
        let base = domain.and_then(|own| Some(own.over(&environment.catalog.domain_by_oid(own.oid)?.ty)));
        let ty = &base.map_or_else(|| passed.clone(), |base| environment.renewed(base));
        let bound = bind_expression(expr, Some(ty), environment)?;
        if !bound.parameters.is_empty() {
            return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
        }
        let subquery = |query| Box::new(tree::Subquery { kind: tree::SubqueryKind::Scalar, query });
        let plain = bound.as_expression().cloned();
        let value =
            plain.unwrap_or_else(|| tree::Expr::new(ty.clone(), tree::ExprKind::Subquery(subquery(bound.query))));
        Ok(if domain.is_some() { tree::program::assigned(value.checked(domain), &passed) } else { value })
    };
    let bind =
        |environment: &Environment| exprs.iter().zip(types).enumerate().map(|it| argument(it, environment)).collect();
    let (arguments, _): (Vec<tree::Expr>, _) = write::bound(session, bind).await?;
    let row = proto::batch_of(Arc::new(Schema::empty()), Vec::new(), 1);
    let row = row.map_err(|error| to_error(error.into()))?;
    let values = RowExpressions::new(session, &arguments, &[]).await?.values(Some(session), &row).await?;
    values.iter().map(|value| ScalarValue::try_from_array(value, 0).map_err(to_error)).collect()
}

pub fn deallocate(statements: &mut Statements, name: Option<&Ident>) -> Result<Outcome> {
    let Some(folded) = name.map(Ident::folded) else {
        statements.clear();
        return done("DEALLOCATE ALL");
    };
    statements.get(&folded)?;
    statements.remove(&folded);
    done("DEALLOCATE")
}
