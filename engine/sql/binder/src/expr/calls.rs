//! Calls of functions: their arguments, the choice of a signature, and set-returning functions in a select list.

use crate::Binder;
use crate::errors::{self, no_function, type_name};
use crate::scope::{Clause, Role};
use crate::unsupported::{left_out, vector_arithmetic, with_hint};
use proto::{Error, Result};
use syntax::ast::{self, Const, Expr as Written, ExprKind as Form, FuncArg};
use tree::signatures::{Argument, CallForm, Formula, Kind, Passed, Resolved, Unresolved, resolve_function};
use tree::{Call, Column, Expr, ExprKind, SetCall, Volatility};
use types::{Extension, PgType};

/// The schemas in which PostgreSQL, TimescaleDB and its toolkit keep the functions that are built in here.
pub(crate) const FUNCTION_SCHEMAS: [&str; 8] = [
    "pg_catalog",
    "information_schema",
    "public",
    "seriatim",
    "_timescaledb_functions",
    "_timescaledb_internal",
    "timescaledb_experimental",
    "toolkit_experimental",
];

/// An argument as it was written.
pub(crate) struct Given {
    pub name: Option<String>,
    pub value: Expr,
    /// It is the array after VARIADIC.
    pub is_variadic: bool,
}

pub(crate) struct BoundCall {
    pub call: Call,
    pub ty: PgType,
    /// The named columns of its result, if it has such.
    pub columns: Vec<(String, PgType)>,
}

/// What a name with arguments has turned out to be.
pub(crate) enum Called {
    Function(BoundCall),
    /// A form of SQL that only looks like a call, or a call that is converted to a domain.
    Value(Expr),
}

impl Given {
    pub fn unnamed(value: Expr) -> Given {
        Given { name: None, value, is_variadic: false }
    }

    /// Whether it has neither a name nor VARIADIC.
    pub fn is_plain(&self) -> bool {
        self.name.is_none() && !self.is_variadic
    }
}

/// The elements of a VARIADIC array of strings or of whole numbers are the arguments. Any other array would bring its elements to one type.
fn spread_elements(argument: &FuncArg) -> Option<&[Written]> {
    fn is_whole(value: &Written) -> bool {
        match &value.kind {
            Form::PrefixOp { schema: None, op, arg } if op == "+" => is_whole(arg),
            _ => super::whole_number(value).is_some(),
        }
    }
    let (Form::ArrayExpr(all), true) = (&argument.value.kind, argument.is_variadic) else { return None };
    let is_string = |value: &Written| matches!(value.kind, Form::Const(Const::String(_)));
    (!argument.value.is_parenthesized && !all.is_empty() && (all.iter().all(is_string) || all.iter().all(is_whole)))
        .then_some(all)
}

pub(crate) fn signature_arguments(given: &[Given]) -> Vec<Argument<'_>> {
    let arguments = given.iter().map(|given| Argument { name: given.name.as_deref(), ty: &given.value.ty });
    arguments.collect()
}

fn choose(name: &str, given: &[Given], form: CallForm) -> std::result::Result<Resolved, Unresolved> {
    let mut arguments = signature_arguments(given);
    match resolve_function(name, &arguments, form) {
        // As an extension, an untyped literal is text where nothing else decides a polymorphic type.
        Err(Unresolved::Polymorphic) => {
            arguments.iter_mut().filter(|it| *it.ty == PgType::Unknown).for_each(|it| it.ty = &PgType::Text);
            resolve_function(name, &arguments, form).map_err(|_| Unresolved::Polymorphic)
        }
        resolved => resolved,
    }
}

pub(super) fn is_callable(name: &str, given: &[Given]) -> bool {
    choose(name, given, CallForm::default()).is_ok()
}

/// `name(integer, b => text)`
pub(crate) fn described(name: &str, given: &[Given]) -> String {
    let types = given.iter().map(|given| match given.name.as_deref() {
        None => type_name(&given.value.ty),
        Some(name) => format!("{name} => {}", type_name(&given.value.ty)),
    });
    format!("{name}({})", types.collect::<Vec<_>>().join(", "))
}

impl Binder<'_> {
    pub(super) fn function(&mut self, function: &ast::FuncCall) -> Result<Expr> {
        let name = self.function_name(&function.name)?;
        let arguments = self.arguments(&function.args)?;
        if function.has_clauses() {
            return self.aggregate_or_window(&name, arguments, function);
        }
        let called = self.written_call(&function.name, &name, arguments)?;
        self.value_of_call(called)
    }

    /// A name in a schema without built-in functions stays whole, so that no signature has it.
    pub(crate) fn function_name(&self, name: &ast::QualifiedName) -> Result<String> {
        Ok(match self.qualified(name.parts())? {
            // These leave their common names to users' functions.
            (Some(schema), name) if !tree::signatures::functions(&format!("{schema}.{name}")).is_empty() => {
                format!("{schema}.{name}")
            }
            // pgcrypto has its own copy of `gen_random_uuid`.
            (Some(schema), name)
                if (tree::signatures::is_of_extension(&name) || name == "gen_random_uuid")
                    && self.environment.catalog.holds_extensions(&schema) =>
            {
                name
            }
            (Some(schema), name)
                if !FUNCTION_SCHEMAS.contains(&schema.as_str()) && !self.is_installed(Some(&schema), &name) =>
            {
                format!("{schema}.{name}")
            }
            // In other schemas these names mean PostgreSQL's function, or a user's.
            (Some(schema), name) if schema.starts_with("_timescaledb_") => match name.as_str() {
                "to_timestamp" => "from_unix_microseconds".to_owned(),
                "to_interval" => "usec_to_interval".to_owned(),
                _ => name,
            },
            (_, name) => name,
        })
    }

    /// Whether an extension in this schema, or else in the search path, has a function of this name.
    pub(crate) fn is_installed(&self, schema: Option<&str>, function: &str) -> bool {
        let extension = tree::signatures::functions(function).iter().find_map(|own| own.extension);
        extension.is_some_and(|own| self.environment.catalog.has_extension(schema, own))
    }

    pub(crate) fn arguments(&mut self, written: &[FuncArg]) -> Result<Vec<Given>> {
        let mut given: Vec<Given> = Vec::with_capacity(written.len());
        for argument in written {
            let (name, is_variadic) = (argument.name.as_ref().map(|name| name.value.clone()), argument.is_variadic);
            if name.is_none() && !is_variadic && given.last().is_some_and(|before| before.name.is_some()) {
                return Err(errors::syntax("positional argument cannot follow named argument"));
            }
            if let Some(name) = name.as_ref().filter(|_| given.iter().any(|before| before.name == name)) {
                return Err(errors::syntax(format!("argument name \"{name}\" used more than once")));
            }
            match spread_elements(argument).filter(|_| given.iter().all(Given::is_plain)) {
                Some(elements) => given.extend(self.expressions(elements)?.into_iter().map(Given::unnamed)),
                None => given.push(Given { name, value: self.expression(&argument.value)?, is_variadic }),
            }
        }
        // JDBC has a parameter of type `void` for the result of a call. PostgreSQL leaves it out of the arguments.
        given.retain(|it| !(it.value.ty == PgType::Void && matches!(it.value.kind, tree::ExprKind::Parameter(_))));
        Ok(given)
    }

    pub(crate) fn call(&mut self, name: &str, arguments: Vec<Given>) -> Result<Called> {
        match super::special::is_special(name, &arguments) {
            true => self.special_call(name, arguments).map(Called::Value),
            false => {
                let bound = self.resolve(name, arguments, CallForm::default())?;
                let implementation = bound.call.function.implementation;
                match tree::signatures::formulas().get(implementation).filter(|_| implementation != name) {
                    Some(formula) => self.expanded(name, formula, bound.call.args).map(Called::Value),
                    None => self.with_own_subscripts(bound),
                }
            }
        }
    }

    /// The formula in the place of a call. It must not compute a volatile argument twice.
    fn expanded(&mut self, name: &str, formula: &Formula, args: Vec<Expr>) -> Result<Expr> {
        let is_repeated = |number: usize| formula.sql.matches(&format!("${number}")).count() > 1;
        if args.iter().zip(1..).any(|(arg, number)| arg.volatility() == Volatility::Volatile && is_repeated(number)) {
            return Err(
                Error::unsupported(format!("a volatile argument of {name}")).hint("Compute it in a subquery in FROM.")
            );
        }
        self.formula(name, formula, args.into_iter().map(Given::unnamed).collect())
    }

    /// A call that the binder itself makes for some form of SQL.
    pub(crate) fn call_by_name(&mut self, name: &str, arguments: Vec<Expr>) -> Result<Expr> {
        let called = self.call(name, arguments.into_iter().map(Given::unnamed).collect())?;
        self.value_of_call(called)
    }

    /// The call of a signature, even where the name is also that of a special form.
    pub(super) fn builtin_call(&mut self, name: &str, arguments: Vec<Expr>) -> Result<BoundCall> {
        self.resolve(name, arguments.into_iter().map(Given::unnamed).collect(), CallForm::default())
    }

    pub(crate) fn resolve(&mut self, name: &str, given: Vec<Given>, form: CallForm) -> Result<BoundCall> {
        let mut given = self.third_argument(name, given)?;
        let variadic = given.last().is_some_and(|last| last.is_variadic);
        if variadic && given.last().is_some_and(|last| !matches!(last.value.ty, PgType::Array(_) | PgType::Unknown)) {
            return Err(errors::mismatch("VARIADIC argument must be an array"));
        }
        let mut resolved = choose(name, &given, CallForm { variadic, casts: self.implicit_casts(), ..form });
        // As an extension, the NULL of `sum(NULL)` is a number.
        if let (Err(Unresolved::Ambiguous), [only]) = (&resolved, &mut given[..])
            && only.value == Expr::null(PgType::Unknown)
        {
            only.value.ty = PgType::Float8;
            resolved = choose(name, &given, form).map_err(|_| Unresolved::Ambiguous);
            given[0].value.ty = PgType::Unknown;
        }
        if let Err(Unresolved::Polymorphic) = resolved
            && let Some(error) = super::ranges::lacking_multirange(&given)
        {
            return Err(error);
        }
        let resolved = resolved.map_err(|why| {
            let refusal = left_out(name, || self.environment.catalog.has_extension(None, Extension::PostGis))
                .or_else(|| vector_arithmetic(name, given.iter().map(|given| &given.value.ty)));
            refusal.unwrap_or_else(|| with_hint(no_function(&described(name, &given), why), name))
        })?;
        self.apply(resolved, given.into_iter().map(|given| given.value).collect(), variadic)
    }

    /// Puts the arguments in the order and the types of the signature.
    pub(super) fn apply(&mut self, resolved: Resolved, given: Vec<Expr>, variadic: bool) -> Result<BoundCall> {
        let mut given = given.into_iter().map(Some).collect::<Vec<_>>();
        let mut args = Vec::with_capacity(resolved.arguments.len());
        for (passed, ty) in &resolved.arguments {
            args.push(match passed {
                Passed::Given(at) => self.convert(given[*at].take().expect("an argument is passed once"), ty)?,
                Passed::Default(Some(text)) => self.read(text, ty)?,
                Passed::Default(None) => Expr::null(ty.clone()),
            });
        }
        if super::text_search::uses_default_configuration(resolved.function) {
            return self.with_default_configuration(resolved.function.name, args);
        }
        self.unrepeatable_count += usize::from(resolved.function.volatility == Volatility::Volatile);
        // A `character(n)` gets its blanks from its type, so `max` must keep the length.
        let ty = match (resolved.result, &args[..]) {
            (PgType::Bpchar(None), [only]) if matches!(only.ty, PgType::Bpchar(_)) => only.ty.clone(),
            (ty, _) => ty,
        };
        let call = Call { function: resolved.function.into(), args, variadic };
        Ok(BoundCall { call, ty, columns: resolved.columns })
    }

    pub(crate) fn value_of_call(&mut self, called: Called) -> Result<Expr> {
        let mut bound = match called {
            Called::Value(value) => return Ok(value),
            Called::Function(bound) => bound,
        };
        self.add_json_casts(&mut bound.call)?;
        let name = bound.call.function.name;
        match bound.call.function.kind {
            _ if bound.ty == PgType::Record => {
                let message = "function returning record called in context that cannot accept type record";
                Err(errors::not_allowed(message).hint("Call it in FROM: SELECT * FROM f() AS t (a integer, b text)."))
            }
            Kind::Scalar | Kind::Rows if populates(&bound.call) => {
                let domain = self.domain_of(&bound.call.args[0]);
                let row = if bound.call.function.kind == Kind::Rows {
                    self.set_columns(bound)?
                } else {
                    Expr::new(bound.ty, ExprKind::Call(bound.call))
                };
                Ok(row.checked(domain))
            }
            Kind::Scalar | Kind::Operator => Ok(Expr::new(bound.ty, ExprKind::Call(bound.call))),
            Kind::Aggregate | Kind::OrderedSet => self.aggregate_column(super::aggregates::plain(bound.call), bound.ty),
            Kind::Window => Err(errors::wrong_object(format!("window function {name} requires an OVER clause"))),
            Kind::Rows => self.set_columns(bound),
        }
    }

    /// A set-returning function becomes columns of its level, after the functions that its arguments call.
    fn set_columns(&mut self, bound: BoundCall) -> Result<Expr> {
        match self.level().clause {
            Clause::Select | Clause::GroupBy => {}
            Clause::Function => {
                return Err(errors::not_allowed("set-returning functions must appear at top level of FROM")
                    .hint("Move the set-returning function into a LATERAL item of FROM, and use its column."));
            }
            clause => {
                let message = format!("set-returning functions are not allowed in {}", clause.name());
                return Err(Error::new(proto::SqlState::FEATURE_NOT_SUPPORTED, message)
                    .hint("Move the set-returning function into a LATERAL item of FROM, and use its column."));
            }
        }
        let after = |role| if let Role::Set(position) = role { position + 1 } else { 0 };
        let position = self.roles_read(&bound.call.args, self.depth()).into_iter().map(after).max().unwrap_or(0);
        if self.level().sets.len() == position {
            self.level().sets.push(Vec::new());
        }
        let is_repeatable = bound.call.function.routine().is_none_or(|own| own.volatility != Volatility::Volatile);
        let is_stable = is_repeatable && bound.call.args.iter().all(|arg| arg.volatility() != Volatility::Volatile);
        let known = self.level().sets[position].iter().find(|set| is_stable && set.call == bound.call).cloned();
        let set = known.unwrap_or_else(|| {
            let set = self.set_call(bound.call, &bound.ty, bound.columns, Role::Set(position));
            self.level().sets[position].push(set.clone());
            set
        });
        let mut fields = set.columns.iter().map(Column::read).collect::<Vec<_>>();
        Ok(match fields.len() {
            1 => fields.remove(0),
            _ => Expr::new(bound.ty, ExprKind::Row { fields, presence: Some(Box::new(Expr::boolean(true))) }),
        })
    }

    /// Without `columns` it has one, which is named after the function.
    pub(crate) fn set_call(
        &mut self,
        call: Call,
        ty: &PgType,
        mut columns: Vec<(String, PgType)>,
        role: Role,
    ) -> SetCall {
        if columns.is_empty() {
            columns.push((call.function.label().to_owned(), ty.clone()));
        }
        SetCall { call, columns: columns.into_iter().map(|(name, ty)| self.new_column(name, ty, role)).collect() }
    }
}

/// Whether it makes rows from JSON. Nothing has checked the domains of their fields.
pub(crate) fn populates(call: &Call) -> bool {
    call.function.name.contains("_populate_record")
}
