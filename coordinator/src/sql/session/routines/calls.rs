//! Calls within a statement, in expressions and in FROM.

use super::arguments::{
    Places, Uses, cast, expression, expression_mut, find, is_constant, is_simple, typed_arguments, value_of,
};
use super::{hygiene, inlining};
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::expression::{any_part, calls_over_rows, has_query};
use crate::sql::session::write::{parsed_expr, parsed_query, quoted};
use catalog::{CatalogState, FunctionDef};
use engine::PgType;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArguments, Ident, ObjectName, Query, Select, SelectItem,
    SetExpr, Statement, TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins, VisitorMut,
};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::print;
use syntax::walk::{visit_mut, visit_relations};

/// Functions that call each other. One that calls itself has no end here.
const DEPTH_MAX: usize = 20;

/// Puts queries in the place of calls.
pub(super) struct Calls<'a> {
    session: &'a Session,
    catalog: &'a CatalogState,
    /// Only types are wanted.
    describes: bool,
    /// The table that the statement writes several rows of.
    written: Option<&'a str>,
    depth: usize,
    /// How many there were.
    count: usize,
    /// The statement's WITH queries.
    taken: BTreeSet<String>,
    /// How many of the statements and SELECTs around the current place go over rows.
    over_rows: usize,
}

impl<'a> Calls<'a> {
    pub fn new(session: &'a Session, catalog: &'a CatalogState, describes: bool, written: Option<&'a str>) -> Self {
        Calls { session, catalog, describes, written, depth: 0, count: 0, taken: BTreeSet::new(), over_rows: 0 }
    }

    /// Whether there were any.
    pub fn replace_in(mut self, statement: &mut Statement) -> Result<bool> {
        self.taken = hygiene::names_of_with(&*statement);
        self.over_rows = matches!(statement, Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_)).into();
        if self.depth > DEPTH_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        match visit_mut(statement, &mut self) {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) => Ok(self.count > 0),
        }
    }

    /// In PostgreSQL a volatile function sees the rows that its caller has written so far. A part of the statement does not.
    fn check_unwritten(&self, def: &FunctionDef, query: &Statement) -> Result<()> {
        let Some(written) = self.written.filter(|_| def.volatility == 'v') else { return Ok(()) };
        let reads = |name: &ObjectName| match object_name(name).1 == written {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        };
        if visit_relations(query, reads).is_continue() {
            return Ok(());
        }
        let call =
            format!("a call of the VOLATILE function {}, which reads the table that is written", def.signature());
        Err(Error::unsupported(call)
            .hint("Declare it STABLE: it then sees the rows as they were before the statement."))
    }

    fn find(&self, name: &ObjectName, count: usize) -> Result<Option<Arc<FunctionDef>>> {
        find(self.session, self.catalog, name, count)
    }

    /// The function's query, without calls in it.
    fn body(&self, def: &FunctionDef) -> Result<Query> {
        let known = self.session.functions.known.get(&def.oid);
        let itself = || Error::unsupported(format!("the function {}, which calls itself", def.signature()));
        let query = known.ok_or_else(itself)?.1.as_ref().map_err(Clone::clone)?;
        let mut statement = Statement::Query(Box::new(Query::clone(query)));
        self.check_unwritten(def, &statement)?;
        let within = Calls::new(self.session, self.catalog, self.describes, self.written);
        Calls { depth: self.depth + 1, ..within }.replace_in(&mut statement)?;
        let Statement::Query(mut query) = statement else {
            return Err(Error::internal("a function's query reads back as one"));
        };
        hygiene::qualify(self.session, self.catalog, &mut query, &self.taken)?;
        Ok(*query)
    }

    /// Puts values in the places of arguments. Those that are computed are computed once, in a relation beside the query:
    /// the names in them would mean something else within it.
    fn filled(
        &mut self,
        query: &mut Query,
        values: Vec<Expr>,
        inline: impl Fn(usize, &Expr) -> bool,
    ) -> Result<Option<TableFactor>> {
        self.count += 1;
        // Calls that are alike read alike, so that one in GROUP BY is known again.
        let mut named = DefaultHasher::new();
        values.iter().for_each(|value| print(value).hash(&mut named));
        let beside = format!("{}{}.{:x}", hygiene::ARGUMENTS, self.depth, named.finish());
        let mut computed = Vec::new();
        let places = values.into_iter().enumerate().map(|(at, value)| {
            if inline(at, &value) {
                return Ok(value);
            }
            if calls_over_rows(&value) {
                let what = "an aggregate, a window function or a set-returning function as this argument of a \
                            user-defined function";
                return Err(Error::unsupported(what).hint("Compute the argument in a sub-query, and pass its column."));
            }
            let column = format!("a{at}");
            let alias = Ident::with_quote('"', column.clone());
            computed.push(SelectItem::ExprWithAlias { expr: value, alias });
            parsed_expr(&format!("{}.{}", quoted(&beside), quoted(&column)))
        });
        let places = places.collect::<Result<Vec<_>>>()?;
        let _ = visit_mut(query, &mut Places(&places));
        if computed.is_empty() {
            return Ok(None);
        }
        let mut relation = parsed_query(&format!("SELECT 1 FROM (SELECT 1) AS {}", quoted(&beside)))?;
        let SetExpr::Select(select) = relation.body.as_mut() else { return Ok(None) };
        let mut relation = select.from.remove(0).relation;
        if let TableFactor::Derived { subquery, .. } = &mut relation
            && let SetExpr::Select(select) = subquery.body.as_mut()
        {
            select.projection = computed;
        }
        Ok(Some(relation))
    }

    /// Of a function that is no query: something of its type, where nothing runs.
    fn described(&mut self, def: &FunctionDef, args: &[FunctionArg]) -> Result<Expr> {
        if !self.describes {
            return Err(inlining::refusal(def));
        }
        self.count += 1;
        let ty = def.columns.first().map_or(PgType::Text, |(_, ty)| ty.clone());
        let mut value = parsed_expr("CASE WHEN false THEN NULL END")?;
        if let (Expr::Case { conditions, .. }, Some(test)) = (&mut value, test_of_arguments(def, args)?) {
            conditions[0].condition = test;
        }
        cast(value, &ty)
    }

    fn scalar(&mut self, def: &FunctionDef, args: &[FunctionArg]) -> Result<Expr> {
        if def.is_procedure {
            let error = Error::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is a procedure", def.signature()));
            return Err(error.hint("To call a procedure, use CALL."));
        }
        if !def.is_query() && (self.describes || !inlining::is_candidate(def)) {
            return self.described(def, args);
        }
        let values = typed_arguments(def, args)?;
        let mut query = self.body(def)?;
        let is_expression = expression(&query).is_some_and(|value| !calls_over_rows(value));
        // In a sub-query the names of an argument could mean its columns.
        let takes_names = is_expression && !expression(&query).is_some_and(has_query);
        let mut uses = vec![usize::from(def.strict); values.len()];
        let _ = visit_mut(&mut query, &mut Uses(&mut uses));
        if !is_expression {
            query = hygiene::first_row(query)?;
        }
        let is_column = |part: &Expr| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let gets_column = values.iter().any(|value| !has_query(value) && any_part(value, is_column));
        if def.strict {
            let any = (1..=values.len()).map(|at| format!("${at} IS NULL")).collect::<Vec<_>>().join(" OR ");
            if !any.is_empty() {
                let mut guarded = parsed_query(&format!("SELECT CASE WHEN {any} THEN NULL ELSE (SELECT 1) END"))?;
                if let Some(Expr::Case { else_result: Some(otherwise), .. }) = expression_mut(&mut guarded) {
                    **otherwise = value_of(query);
                }
                query = guarded;
            }
        }
        let beside = self.filled(&mut query, values, |at, value| {
            is_constant(value) || takes_names && (uses[at] <= 1 || is_simple(value))
        })?;
        let value = match beside {
            None => value_of(query),
            Some(relation) => {
                let mut around = parsed_query("SELECT 1")?;
                if let SetExpr::Select(select) = around.body.as_mut() {
                    select.projection = vec![SelectItem::UnnamedExpr(value_of(query))];
                    select.from = vec![TableWithJoins { relation, joins: Vec::new() }];
                }
                Expr::Subquery(Box::new(around))
            }
        };
        if self.over_rows > 0 {
            hygiene::check_runs_for_each_row(def, &value, gets_column)?;
        }
        cast(value, &def.columns[0].1)
    }

    /// Of a function that is no query: no rows, with its columns.
    fn described_rows(
        &mut self,
        def: &FunctionDef,
        args: &[FunctionArg],
        alias: Option<TableAlias>,
    ) -> Result<TableFactor> {
        if !self.describes {
            return Err(Error::unsupported("a function in PL/pgSQL but in the FROM of the statement itself"));
        }
        self.count += 1;
        let item = |(name, ty): &(String, PgType)| format!("CAST(NULL AS {}) AS {}", ty.in_sql(), quoted(name));
        let items = def.columns.iter().map(item).collect::<Vec<_>>().join(", ");
        let test = test_of_arguments(def, args)?.map_or_else(String::new, |test| format!(" AND ({})", print(&test)));
        relation_of(def, &format!("(SELECT {items} WHERE false{test})"), alias)
    }

    fn rows(&mut self, def: &FunctionDef, args: &[FunctionArg], alias: Option<TableAlias>) -> Result<TableFactor> {
        if !def.is_query() {
            return self.described_rows(def, args, alias);
        }
        let values = typed_arguments(def, args)?;
        let mut query = self.body(def)?;
        if !def.returns_set {
            query = hygiene::first_row(query)?;
        }
        if def.strict {
            return Err(Error::unsupported("a STRICT function in FROM"));
        }
        let beside = self.filled(&mut query, values, |_, value| is_constant(value))?;
        let items = def
            .columns
            .iter()
            .enumerate()
            .map(|(at, (name, ty))| format!("CAST(q.c{at} AS {}) AS {}", ty.in_sql(), quoted(name)));
        let items = items.collect::<Vec<_>>().join(", ");
        let columns = (0..def.columns.len()).map(|at| format!("c{at}")).collect::<Vec<_>>().join(", ");
        let lateral = beside.is_some();
        let rows = format!("{}(SELECT 1) AS q({columns})", if lateral { "LATERAL " } else { "" });
        // One that returns no set gives a row also when its query finds none.
        let from = match (def.returns_set, lateral) {
            (true, false) => rows,
            (true, true) => format!("(SELECT 1) AS one CROSS JOIN {rows}"),
            (false, _) => format!("(SELECT 1) AS one LEFT JOIN {rows} ON true"),
        };
        let mut around = parsed_query(&format!("SELECT {items} FROM {from}"))?;
        if let SetExpr::Select(select) = around.body.as_mut() {
            let TableWithJoins { relation, joins } = &mut select.from[0];
            if let Some(beside) = beside {
                *relation = beside;
            }
            if let TableFactor::Derived { subquery, .. } = joins.first_mut().map_or(relation, |join| &mut join.relation)
            {
                **subquery = query;
            }
        }
        let name = Ident::with_quote('"', def.name.clone());
        let mut alias = alias.unwrap_or(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
        // A value in FROM has the name of its relation.
        if !def.names_columns && !def.has_out && alias.columns.is_empty() {
            alias.columns = vec![TableAliasColumnDef { name: alias.name.clone(), data_type: None }];
        }
        Ok(TableFactor::Derived { lateral, subquery: Box::new(around), alias: Some(alias), sample: None })
    }

    fn called(&mut self, expr: &mut Expr) -> Result<()> {
        let Expr::Function(call) = expr else { return Ok(()) };
        let FunctionArguments::List(list) = &call.args else { return Ok(()) };
        let Some(def) = self.find(&call.name, list.args.len())? else { return Ok(()) };
        if call.over.is_some()
            || call.filter.is_some()
            || list.duplicate_treatment.is_some()
            || !list.clauses.is_empty()
        {
            let text = format!("{} is neither a window function nor an aggregate function", def.signature());
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
        }
        if def.returns_set {
            return Err(Error::unsupported("a function that returns rows outside of FROM"));
        }
        *expr = self.scalar(&def, &list.args)?;
        Ok(())
    }

    fn called_in_from(&mut self, factor: &mut TableFactor) -> Result<()> {
        let (name, args, alias, ordinality) = match &*factor {
            TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => {
                (name, &args.args, alias, *with_ordinality)
            }
            TableFactor::Function { name, args, alias, with_ordinality, .. } => (name, args, alias, *with_ordinality),
            _ => return Ok(()),
        };
        let Some(def) = self.find(name, args.len())? else { return Ok(()) };
        if ordinality {
            return Err(Error::unsupported("WITH ORDINALITY of a function of one's own"));
        }
        *factor = self.rows(&def, args, alias.clone())?;
        Ok(())
    }

    /// A column has the name of the function that gives it.
    fn name(&self, items: &mut [SelectItem]) {
        for item in items {
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let mut inner = &*expr;
            while let Expr::Nested(next) | Expr::Cast { expr: next, .. } = inner {
                inner = next;
            }
            if let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = inner
                && matches!(self.find(name, list.args.len()), Ok(Some(_)))
            {
                let alias = Ident::with_quote('"', object_name(name).1);
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
        }
    }

    fn name_all(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Select(select) => self.name(&mut select.projection),
            SetExpr::SetOperation { left, .. } => self.name_all(left),
            _ => {}
        }
    }
}

/// A condition with the arguments in it, which give parameters their types.
fn test_of_arguments(def: &FunctionDef, args: &[FunctionArg]) -> Result<Option<Expr>> {
    let tests = typed_arguments(def, args)?.into_iter().map(|value| Expr::IsNull(Box::new(value)));
    let and = |left, right| Expr::BinaryOp { left: Box::new(left), op: BinaryOperator::And, right: Box::new(right) };
    Ok(tests.reduce(and))
}

/// What a function gives, under the name it has in FROM.
pub(super) fn relation_of(def: &FunctionDef, relation: &str, alias: Option<TableAlias>) -> Result<TableFactor> {
    let name = Ident::with_quote('"', def.name.clone());
    let mut alias = alias.unwrap_or(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
    // A value in FROM has the name of its relation.
    if !def.names_columns && !def.has_out && alias.columns.is_empty() {
        alias.columns = vec![TableAliasColumnDef { name: alias.name.clone(), data_type: None }];
    }
    let query = parsed_query(&format!("SELECT 1 FROM {relation} {}", print(&alias)))?;
    match *query.body {
        SetExpr::Select(mut select) if !select.from.is_empty() => Ok(select.from.remove(0).relation),
        _ => Err(Error::internal("a relation reads back as one")),
    }
}

fn flow(done: Result<()>) -> ControlFlow<Error> {
    done.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

impl VisitorMut for Calls<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.name_all(&mut query.body);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.over_rows += usize::from(!select.from.is_empty());
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.over_rows -= usize::from(!select.from.is_empty());
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(self.called(expr))
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        flow(self.called_in_from(factor))
    }
}
