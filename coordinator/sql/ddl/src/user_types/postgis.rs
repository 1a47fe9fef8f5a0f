//! What comes and goes with the extension `postgis`. These are ordinary objects, because schemas grant rights on them, add rows and
//! refer to them. `pgcatalog::extensions` names them for dumps.

use crate::Context;
use futures::TryStreamExt;
use proto::Result;
use syntax::ast::Statement;
use types::{Extension, quote_ident};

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
        "DROP VIEW IF EXISTS {schema}.geometry_columns, {schema}.geography_columns; DROP TABLE IF EXISTS {schema}.spatial_ref_sys"
    );
    run(session, functions.concat() + &relations).await
}

async fn run(session: &mut dyn Context, script: String) -> Result<()> {
    for parsed in syntax::parse(&script)? {
        if let Statement::Ddl(statement) = &parsed.statement {
            session.define(statement).await.map_err(proto::Error::without_location)?;
        } else if let (_, Some(mut rows)) = session.select(&parsed.statement, true).await? {
            while rows.try_next().await?.is_some() {}
        }
    }
    Ok(())
}
