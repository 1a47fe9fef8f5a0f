//! CREATE OPERATOR and CREATE CAST, and what they share with CREATE AGGREGATE. `function` alters and drops all three.

use super::function_signature::{Parameters, invalid, parameters, type_of};
use super::{function, routines};
use crate::access::type_usage;
use crate::errors::{duplicate_object, invalid_definition, no_privilege, syntax_error, wrong_object};
use crate::names::checked_name;
use crate::{Context, definition};
use binder::FoundSupport;
use catalog::{CatalogChange, CatalogState, FunctionDef, Grants, temporary};
use proto::{Error, Result, SqlState};
use syntax::ast::{
    CastContext, CastMethod, DefArg, DefElem, FunctionParameter, ObjectType, ObjectWithArgs, QualifiedName, TypeName,
};
use tree::Coercion;
use tree::derived::{Derived, OperatorHints, Support, estimators};
use tree::signatures::is_listed_cast;
use types::{Category, PgType};

/// `sort1` is an old way to say `merges`.
const OPERATOR_OPTIONS: &str =
    "function procedure leftarg rightarg commutator negator restrict join hashes merges sort1";

pub(super) struct Options<'a>(&'a [DefElem<DefArg>]);

impl<'a> Options<'a> {
    /// `known` has blanks between its names.
    pub fn checked(kind: &str, written: &'a [DefElem<DefArg>], known: &str) -> Result<Options<'a>> {
        match written.iter().find(|option| known.split(' ').all(|name| name != option.name)) {
            Some(other) => Err(syntax_error(format!("{kind} attribute \"{}\" not recognized", other.name))),
            None => Ok(Options(written)),
        }
    }

    /// `sfunc1` is an old spelling of `sfunc`, and so on.
    pub fn get(&self, name: &str) -> Option<&'a DefArg> {
        self.0.iter().rev().find(|option| option.name.trim_end_matches('1') == name).map(|option| &option.value)
    }

    /// A type or a function.
    pub fn name(&self, name: &str) -> Result<Option<TypeName>> {
        match self.get(name) {
            None => Ok(None),
            Some(DefArg::Name(written)) => Ok(Some(written.clone())),
            Some(DefArg::Text(text)) => Ok(Some(TypeName::named(QualifiedName::of(&[text])))),
            Some(_) => Err(syntax_error(format!("argument of {name} must be a name"))),
        }
    }

    pub fn text(&self, name: &str) -> Option<String> {
        Some(match self.get(name)? {
            DefArg::None => "true".to_owned(),
            DefArg::Name(TypeName { name, .. }) | DefArg::Operator(name) => name.last().folded(),
            DefArg::Text(text) => text.clone(),
        })
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.text(name).is_some_and(|text| !["false", "off", "0"].contains(&text.to_lowercase().as_str()))
    }
}

/// A routine with these parameters that still lacks its result and its functions. A cast has no name.
pub(super) async fn declared(
    session: &mut dyn Context,
    tag: &str,
    name: Option<&QualifiedName>,
    written: &[FunctionParameter],
) -> Result<FunctionDef> {
    session.check_writable(tag)?;
    let catalog = session.catalog().await;
    let (schema, name) = match name.map(QualifiedName::schema_and_name) {
        Some((schema, _)) if temporary::is_named(schema.as_deref()) => return Err(only_permanent()),
        Some((schema, name)) => (session.target_schema(schema.as_deref()).await?, checked_name(name)?),
        None => (FunctionDef::CASTS.0.to_owned(), FunctionDef::CASTS.1.to_owned()),
    };
    let Parameters { arguments, is_variadic, .. } = parameters(session, &catalog, written, false)?;
    let def = FunctionDef {
        oid: session.new_oid(),
        database: session.database().to_owned(),
        schema,
        name,
        owner: session.current_user().to_owned(),
        arguments,
        columns: Vec::new(),
        column_domains: Vec::new(),
        names_domains: true,
        row_domains: Vec::new(),
        row_collations: Vec::new(),
        returns_set: false,
        names_columns: false,
        has_out: false,
        volatility: 'i',
        strict: false,
        language: "internal".to_owned(),
        is_procedure: false,
        is_trigger: false,
        is_variadic,
        row_of: None,
        has_columns_of_call: false,
        collation: None,
        is_definer: false,
        settings: Vec::new(),
        body: String::new(),
        stored: None,
        is_quoted: false,
        grants: Grants::of_new_function(),
        derived: None,
    };
    type_usage::check_arguments(&catalog, session.current_user(), &def).map(|()| def)
}

pub(super) fn completed(
    catalog: &CatalogState,
    def: FunctionDef,
    result: PgType,
    derived: Derived,
) -> Result<FunctionDef> {
    let functions = derived.routines().into_iter().filter_map(|oid| catalog.function(oid));
    if functions.map(|own| &own.schema).chain([&def.schema]).any(|schema| temporary::is_temporary(schema)) {
        return Err(only_permanent());
    }
    // Nothing would follow the table when that is changed.
    if matches!(derived, Derived::Cast { .. }) && result.has_fields() {
        return Err(Error::unsupported("a row of a table as the target of a cast").hint("Use a composite type."));
    }
    let def = FunctionDef { columns: vec![(def.name.clone(), result)], derived: Some(derived), ..def };
    let is_temporary = |id| catalog.relation_by_id(id).is_some_and(|own| temporary::is_temporary(own.place().1));
    if def.derived_from().named.into_iter().any(is_temporary) {
        return Err(only_permanent());
    }
    function::check_determined(&def).map(|()| def)
}

fn only_permanent() -> Error {
    Error::unsupported("an aggregate, operator or cast that is temporary or has a temporary function or state")
        .hint("Create it and all that it needs in a permanent schema.")
}

async fn support(session: &mut dyn Context, written: &TypeName, types: &[PgType]) -> Result<FoundSupport> {
    definition::binding(session, |environment| binder::find_support(&written.name, types, &[], environment)).await
}

pub(super) fn argument_types(def: &FunctionDef) -> Vec<PgType> {
    def.arguments.iter().map(|argument| argument.ty.clone()).collect()
}

pub async fn create_operator(
    session: &mut dyn Context,
    name: &QualifiedName,
    options: &[DefElem<DefArg>],
) -> Result<&'static str> {
    const TAG: &str = "CREATE OPERATOR";
    let options = Options::checked("operator", options, OPERATOR_OPTIONS)?;
    let missing = |what: &str| invalid(format!("operator {what} must be specified"));
    let function = options.name("function")?.or(options.name("procedure")?).ok_or_else(|| missing("function"))?;
    let right = options.name("rightarg")?.ok_or_else(|| missing("right argument type"))?;
    let operands =
        options.name("leftarg")?.into_iter().chain([right]).map(FunctionParameter::unnamed).collect::<Vec<_>>();
    let def = declared(session, TAG, Some(name), &operands).await?;
    let catalog = session.catalog().await;
    check_no_domains(session, &catalog, "an operator", &operands)?;
    let FoundSupport { function, result, .. } = support(session, &function, &argument_types(&def)).await?;
    type_usage::check_result_of(&catalog, session.current_user(), &function)?;
    let (commutator, negator) = (options.text("commutator"), options.text("negator"));
    if commutator.is_some() && operands.len() == 1 {
        return Err(invalid("only binary operators can have commutators".to_owned()));
    }
    if negator.is_some() && result != PgType::Bool {
        return Err(invalid("only boolean operators can have negators".to_owned()));
    }
    let (hashes, merges) = (options.is_on("hashes"), options.is_on("merges") || options.get("sort").is_some());
    let hints = with_estimators(OperatorHints { hashes, merges, ..OperatorHints::default() }, &options, &def, &result)?;
    let def = completed(&catalog, def, result, Derived::Operator { function, commutator, negator, hints })?;
    session.change(CatalogChange::CreateFunction(def)).await.map(|()| TAG)
}

pub async fn alter_operator(
    session: &mut dyn Context,
    operator: &ObjectWithArgs,
    options: &[DefElem<DefArg>],
) -> Result<&'static str> {
    const TAG: &str = "ALTER OPERATOR";
    session.check_writable(TAG)?;
    let (options, catalog) = (Options::checked("operator", options, "restrict join")?, session.catalog().await);
    let found = function::found_as(session, &catalog, ObjectType::Operator, operator)?;
    let old = found.ok_or_else(|| function::missing_as(ObjectType::Operator, operator))?;
    function::check_owner(session, &old).await?;
    let mut def = FunctionDef::clone(&old);
    if let Some(Derived::Operator { hints, .. }) = &mut def.derived {
        *hints = with_estimators(hints.clone(), &options, &old, &old.result())?;
    }
    session.change(CatalogChange::AlterFunction(def)).await.map(|()| TAG)
}

/// Sets those that the options name, and checks that the hints suit the operator.
fn with_estimators(
    mut hints: OperatorHints,
    options: &Options,
    def: &FunctionDef,
    result: &PgType,
) -> Result<OperatorHints> {
    for (option, estimator) in [("restrict", &mut hints.restrict), ("join", &mut hints.join)] {
        *estimator = match options.text(option) {
            None => continue,
            Some(name) if name == "none" => None,
            Some(name) if estimators(option == "join").any(|known| known == name) => Some(Support::Builtin(name)),
            Some(name) => {
                let message = format!("function {name} does not exist as a {option} estimator");
                return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
            }
        };
    }
    let is_for_joins = hints.join.is_some() || hints.hashes || hints.merges;
    if is_for_joins && def.arguments.len() == 1 {
        return Err(invalid("only binary operators can hash, merge join or have join selectivity".to_owned()));
    }
    if (is_for_joins || hints.restrict.is_some()) && *result != PgType::Bool {
        return Err(invalid("only boolean operators can hash, merge join or have selectivity".to_owned()));
    }
    Ok(hints)
}

/// Calls are resolved by base types, so it would apply to all values of those.
fn check_no_domains(
    session: &dyn Context,
    catalog: &CatalogState,
    what: &str,
    types: &[FunctionParameter],
) -> Result<()> {
    let is_domain = |own: &FunctionParameter| {
        binder::user_type_name(&own.type_name)
            .is_some_and(|name| session.caller().find_domain(catalog, &name.schema_and_name()).is_some())
    };
    match types.iter().any(is_domain) {
        true => {
            Err(Error::unsupported(format!("{what} of a domain"))
                .hint("Name the domain's base type, or call a function."))
        }
        false => Ok(()),
    }
}

pub async fn create_cast(
    session: &mut dyn Context,
    cast: &ObjectWithArgs,
    method: &CastMethod,
    context: Option<CastContext>,
) -> Result<&'static str> {
    const TAG: &str = "CREATE CAST";
    let Some(types @ [_, target]) = cast.args.as_deref() else { return Err(Error::internal("a cast has two types")) };
    let def = declared(session, TAG, None, &types[..1]).await?;
    let catalog = session.catalog().await;
    check_no_domains(session, &catalog, "a cast", types)?;
    let (source, target) = (def.arguments[0].ty.clone(), type_of(session, &catalog, &target.type_name)?);
    if let Some(ty) =
        [&source, &target].into_iter().find(|ty| ty.is_polymorphic() || matches!(ty, PgType::Record | PgType::Unknown))
    {
        return Err(wrong_object(format!("data type {ty} is a pseudo-type")));
    }
    let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Json);
    let function = match method {
        CastMethod::Function(wanted) => Some(cast_function(session, &catalog, wanted, &source, &target)?),
        CastMethod::Binary if !session.is_superuser().await => {
            return Err(no_privilege("must be superuser to create a cast WITHOUT FUNCTION"));
        }
        CastMethod::Binary if !(is_text(&source) && is_text(&target)) => {
            return Err(Error::unsupported(format!("a cast from {source} to {target} WITHOUT FUNCTION"))
                .hint("Values are not stored as in PostgreSQL. Use WITH INOUT or WITH FUNCTION."));
        }
        CastMethod::Binary | CastMethod::InOut => None,
    };
    let context = match context {
        Some(CastContext::Implicit) => Coercion::Implicit,
        Some(CastContext::Assignment) => Coercion::Assignment,
        None => Coercion::Explicit,
    };
    let derived = Derived::Cast { function, is_binary: *method == CastMethod::Binary, context };
    let def = completed(&catalog, def, target.clone(), derived)?;
    check_cast_owner(session, &def).await?;
    type_usage::check_result(&catalog, session.current_user(), &def)?;
    if source.same_as(&target) {
        return Err(invalid_definition("source data type and target data type are the same"));
    }
    if is_listed_cast(&source, &target) {
        return Err(duplicate_object(format!("cast from type {source} to type {target} already exists")));
    }
    session.change(CatalogChange::CreateFunction(def)).await.map(|()| TAG)
}

fn cast_function(
    session: &dyn Context,
    catalog: &CatalogState,
    wanted: &ObjectWithArgs,
    source: &PgType,
    target: &PgType,
) -> Result<Support> {
    let Some(def) = function::found(session, catalog, wanted)? else {
        if tree::signatures::functions(&wanted.name.last().folded()).is_empty() {
            return Err(function::missing(wanted));
        }
        return Err(Error::unsupported("a cast by a built-in function").hint("Call it from a function of your own."));
    };
    let def = routines::existing(catalog, def.oid)?;
    let fits =
        |own: &PgType, ty: &PgType| own.same_as(ty) || [own, ty].iter().all(|ty| ty.category() == Category::String);
    Err(invalid_definition(match &argument_types(&def)[..] {
        _ if def.kind() != "function" => "cast function must be a normal function",
        _ if def.returns_set => "cast function must not return a set",
        [] | [_, _, _, _, ..] => "cast function must take one to three arguments",
        [first, ..] if !fits(first, source) && !first.is_polymorphic() => {
            "argument of cast function must match or be binary-coercible from source data type"
        }
        [_, second, ..] if *second != PgType::Int4 => "second argument of cast function must be type integer",
        [_, _, third] if *third != PgType::Bool => "third argument of cast function must be type boolean",
        _ if !fits(&def.result(), target) => {
            "return data type of cast function must match or be binary-coercible to target data type"
        }
        _ => return Ok(Support::Routine(def.oid)),
    }))
}

/// A cast belongs to the owners of its two types. Built-in types belong to the superusers.
pub(super) async fn check_cast_owner(session: &mut dyn Context, cast: &FunctionDef) -> Result<()> {
    let (catalog, source, target) = (session.catalog().await, &cast.arguments[0].ty, &cast.result());
    for oid in [source, target].map(|ty| ty.innermost().0.oid()) {
        let of_table = || catalog.relation_by_id(proto::TableId(oid)).map(|own| own.owner().to_owned());
        if let Some(owner) = catalog.type_by_oid(oid).map(|own| own.owner.clone()).or_else(of_table)
            && session.check_owner_of("type", "", &owner).await.is_ok()
        {
            return Ok(());
        }
    }
    if session.is_superuser().await {
        Ok(())
    } else {
        Err(no_privilege(format!("must be owner of type {source} or type {target}")))
    }
}
