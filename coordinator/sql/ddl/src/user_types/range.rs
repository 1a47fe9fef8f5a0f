//! CREATE TYPE … AS RANGE, which creates a multirange type too. The range types of earlier releases get theirs when the upgrade
//! is finalized.

use super::user_type::new_type;
use crate::Context;
use crate::definition::binding;
use crate::errors::{invalid_definition, syntax_error};
use crate::names::checked_name;
use crate::type_names::column_type;
use catalog::temporary::is_temporary;
use catalog::{CatalogChange, CatalogState, TypeDef};
use proto::{Error, Result, boxed};
use service::Notice;
use std::sync::Arc;
use syntax::ast::{DefElem, QualifiedName, TypeName};
use syntax::lexer::NAME_BYTES_MAX;
use tree::derived::Support;
use types::PgType;
use types::pg_type::Partner;
use types::range::RangeType;

/// # Errors
/// `42710` for a name that is taken; `0A000` for a subtype or an option that ranges lack.
pub async fn create(
    session: &mut dyn Context,
    name: &QualifiedName,
    options: &[DefElem<TypeName>],
) -> Result<&'static str> {
    let mut def = new_type(session, name).await?;
    let (mut subtype, mut multirange, mut difference) = (None, None, None);
    for option in options {
        let slot = match option.name.as_str() {
            "subtype" => &mut subtype,
            "multirange_type_name" => &mut multirange,
            "subtype_diff" => &mut difference,
            "subtype_opclass" | "collation" | "canonical" => return Err(refused(&option.name.to_uppercase())),
            other => return Err(syntax_error(format!("type attribute \"{other}\" not recognized"))),
        };
        if slot.replace(&option.value).is_some() {
            return Err(option.location.mark(syntax_error("conflicting or redundant options")));
        }
    }
    let subtype = subtype.ok_or_else(|| syntax_error("type attribute \"subtype\" is required"))?;
    let catalog = session.catalog().await;
    let range = range_over(&column_type(session, &catalog, subtype)?)?;
    def.ty.range = Some(range);
    if let Some(written) = difference {
        def.subtype_diff = Some(subtype_diff(session, written, range.subtype()).await?);
    }
    let (schema, name) = match multirange.map(|written| written.name.schema_and_name()) {
        Some((schema, name)) => (session.target_schema(schema.as_deref()).await?, checked_name(name)?),
        None => (def.schema.clone(), default_name(session, &catalog, &def)),
    };
    let multirange = pair(session, &mut def, schema, name);
    session.change(CatalogChange::CreateEnum(def)).await?;
    session.change(CatalogChange::CreateEnum(multirange)).await?;
    Ok("CREATE TYPE")
}

/// The range types of all databases that should have a multirange type, and have none.
pub fn without_multirange(catalog: &CatalogState) -> Vec<&Arc<TypeDef>> {
    let types = catalog.databases().flat_map(|database| catalog.user_types(&database.name));
    types.filter(|def| def.ty.range.is_some() && def.ty.partner.is_none() && !is_temporary(&def.schema)).collect()
}

/// For one of [`without_multirange`].
///
/// # Errors
/// When the transaction refuses a change.
#[boxed]
pub async fn add_multirange(session: &mut dyn Context, oid: u32) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(former) = catalog.type_by_oid(oid).filter(|def| def.ty.partner.is_none()) else { return Ok(()) };
    let (mut def, name) = (TypeDef::clone(former), default_name(session, &catalog, former));
    let multirange = pair(session, &mut def, former.schema.clone(), name);
    session.change(CatalogChange::AlterEnum(def)).await?;
    session.change(CatalogChange::CreateEnum(multirange)).await
}

/// Gives the range type a multirange type, and returns the definition of that.
fn pair(session: &dyn Context, range: &mut TypeDef, schema: String, name: String) -> TypeDef {
    range.ty.partner = Some(Box::new(Partner { oid: session.new_oid(), array_oid: session.new_oid(), name }));
    let ty = range.ty.counterpart().expect("it has a partner now");
    TypeDef { ty, schema, subtype_diff: None, ..range.clone() }
}

/// The name that PostgreSQL gives. It fails if that is taken. Earlier releases did not, so we add a number instead.
fn default_name(session: &mut dyn Context, catalog: &CatalogState, range: &TypeDef) -> String {
    let cut = |name: &str, bytes: usize| name[..name.floor_char_boundary(bytes)].to_owned();
    let with_suffix = |name: &str, suffix: &str| cut(name, NAME_BYTES_MAX - suffix.len()) + suffix;
    let (database, schema, own) = (&range.database, &range.schema, &range.ty.name);
    let mut name = match own.contains("range") {
        true => with_suffix(&own.replacen("range", "multirange", 1), ""),
        false => with_suffix(own, "_multirange"),
    };
    let is_taken = |name: &str| {
        name == own
            || catalog.find_user_type(database, schema, name).is_some()
            || catalog.find_domain(database, schema, name).is_some()
            || catalog.relation(database, schema, name).is_some()
    };
    if is_taken(&name) {
        let mut numbered = (1_u32..).map(|number| with_suffix(&name, &number.to_string()));
        let free = numbered.find(|other| !is_taken(other)).expect("numbers do not end");
        session.notice(Notice::notice(format!("\"{name}\" is taken, so the multirange type is named \"{free}\"")));
        name = free;
    }
    name
}

fn range_over(subtype: &PgType) -> Result<RangeType> {
    RangeType::CONTINUOUS.into_iter().find(|range| range.subtype().same_as(subtype)).ok_or_else(|| {
        let names = RangeType::CONTINUOUS.map(|range| range.subtype().internal_name()).join(", ");
        refused(&format!("the subtype {subtype}")).hint(format!("The subtype must be one of {names}."))
    })
}

async fn subtype_diff(session: &mut dyn Context, written: &TypeName, subtype: &PgType) -> Result<Support> {
    let bounds = [subtype.clone(), subtype.clone()];
    let found = binding(session, |environment| binder::find_support(&written.name, &bounds, &[], environment)).await?;
    let demand = |what: &str| {
        invalid_definition(format!("range subtype diff function {}({subtype}, {subtype}) must {what}", written.name))
    };
    if found.result != PgType::Float8 {
        return Err(demand("return type double precision"));
    }
    let catalog = session.catalog().await;
    let own = if let Support::Routine(oid) = found.function { catalog.function(oid) } else { None };
    match own {
        Some(own) if own.volatility != 'i' => Err(demand("be immutable")),
        // The type would go with it when the session ends.
        Some(own) if is_temporary(&own.schema) => {
            Err(refused("a temporary function as its SUBTYPE_DIFF").hint("Create the function in a permanent schema."))
        }
        _ => Ok(found.function),
    }
}

fn refused(option: &str) -> Error {
    Error::unsupported(format!("a range type with {option}"))
        .hint("Define the range only by a SUBTYPE that a built-in range has, or store the bounds in two columns.")
}
