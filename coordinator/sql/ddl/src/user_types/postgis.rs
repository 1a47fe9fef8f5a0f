//! What comes and goes with the extension `postgis`. These are ordinary objects, because schemas grant rights on them, add rows and
//! refer to them. `pgcatalog::extensions` names them for dumps.

use crate::Context;
use catalog::{CatalogChange, CatalogState, FunctionDef, Relation, Tag};
use proto::Result;
use syntax::ast::{DdlStmt, FunctionOption, Ident, Statement, VariableSetStmt};
use types::{Extension, quote_ident};

/// The setting with which a routine finds no user's function, operator, cast or type unless it names one.
const BUILTINS_ONLY: &str = "seriatim.builtins_only";
const RELATIONS: [&str; 3] = ["spatial_ref_sys", "geometry_columns", "geography_columns"];

/// The parameters before the name of a table, and the variable that stands in for a missing one.
const QUALIFIERS: [(&str, &str); 3] =
    [("", "schema_name text;"), ("schema_name varchar, ", ""), ("catalog_name varchar, schema_name varchar, ", "")];

/// What each function knows about the column that it is given.
const VARIABLES: &str = "
    relation regclass := pg_catalog.concat_ws('.', pg_catalog.quote_ident(nullif(schema_name::text, '')), pg_catalog.quote_ident(table_name::text));
    full_name text := (SELECT pg_catalog.concat_ws('.', relnamespace::regnamespace, relname, column_name) FROM pg_catalog.pg_class WHERE oid = relation);";

pub async fn install(session: &mut dyn Context, schema: &str) -> Result<()> {
    let (relations, functions) =
        include_str!("postgis.sql").split_once("-- Functions.").expect("the script has two parts");
    let functions = QUALIFIERS.map(|(parameters, variable)| {
        functions.replace("@qualifiers@", parameters).replace("@variables@", &[variable, VARIABLES].concat())
    });
    run(session, [relations, &functions.concat()].concat().replace("@schema@", &quote_ident(schema))).await
}

pub async fn remove(session: &mut dyn Context) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(schema) = catalog.home_of(session.database(), Extension::PostGis).map(quote_ident) else { return Ok(()) };
    let functions = QUALIFIERS.map(|(parameters, _)| {
        format!(
            "DROP FUNCTION IF EXISTS {schema}.addgeometrycolumn({parameters}varchar, varchar, integer, varchar, integer, boolean),
                {schema}.dropgeometrycolumn({parameters}varchar, varchar),
                {schema}.updategeometrysrid({parameters}varchar, varchar, integer);"
        )
    });
    let relations = format!(
        "DROP FUNCTION IF EXISTS {schema}.find_srid(varchar, varchar, varchar);
        DROP VIEW IF EXISTS {schema}.geometry_columns, {schema}.geography_columns; DROP TABLE IF EXISTS {schema}.spatial_ref_sys"
    );
    run(session, functions.concat() + &relations).await
}

/// Whether it is one of the extension's relations.
pub fn is_member(catalog: &CatalogState, relation: Relation<'_>) -> bool {
    let (database, schema, name) = relation.place();
    catalog.home_of(database, Extension::PostGis) == Some(schema) && RELATIONS.contains(&name)
}

/// The changes that confine the functions to built-in objects, where release 0.5 has created them without that setting.
pub fn unconfined_functions(catalog: &CatalogState) -> Vec<CatalogChange> {
    let mut changes = Vec::new();
    for database in catalog.databases() {
        let Some(schema) = catalog.home_of(&database.name, Extension::PostGis) else { continue };
        for def in catalog.functions_with(Tag::Schema(&database.name, schema)) {
            if def.body.contains(VARIABLES) && def.settings.iter().all(|(name, _)| name != BUILTINS_ONLY) {
                let mut confined = FunctionDef::clone(def);
                confined.settings.push((BUILTINS_ONLY.to_owned(), "on".to_owned()));
                changes.push(CatalogChange::AlterFunction(confined));
            }
        }
    }
    changes
}

/// The script finds only built-in objects, and so does each function that it creates.
async fn run(session: &mut dyn Context, script: String) -> Result<()> {
    let mut statements = syntax::parse(&script)?.into_iter().map(|parsed| parsed.statement).collect::<Vec<_>>();
    for statement in &mut statements {
        if let Statement::Ddl(definition) = statement
            && let DdlStmt::CreateFunction(create) = &mut **definition
        {
            let setting = VariableSetStmt::Set { name: Ident::new(BUILTINS_ONLY), value: "on".to_owned() };
            create.options.push(FunctionOption::Set(setting));
        }
    }
    session.run_own_script(&statements).await.map_err(proto::Error::without_location)
}
