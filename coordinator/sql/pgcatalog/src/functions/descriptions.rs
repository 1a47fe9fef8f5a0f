//! `pg_describe_object`, which names an object of any kind in words.

use super::Eval;
use crate::schema::{self, column_of};
use crate::{Catalogs, Value, quote_ident};
use proto::{Error, Result};
use types::PgType;

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[("pg_describe_object", describe_object)];

/// Objects outside schemas: the catalog, the column with the name, and the words before the name.
const PLAIN: &[(&str, &str, &str)] = &[
    ("pg_am", "amname", "access method"),
    ("pg_authid", "rolname", "role"),
    ("pg_database", "datname", "database"),
    ("pg_extension", "extname", "extension"),
    ("pg_foreign_data_wrapper", "fdwname", "foreign-data wrapper"),
    ("pg_foreign_server", "srvname", "server"),
    ("pg_language", "lanname", "language"),
    ("pg_namespace", "nspname", "schema"),
    ("pg_publication", "pubname", "publication"),
    ("pg_tablespace", "spcname", "tablespace"),
];

/// The same for the parts of a relation, with the column that has the relation.
const PARTS: &[(&str, &str, &str, &str)] = &[
    ("pg_constraint", "conname", "constraint", "conrelid"),
    ("pg_policy", "polname", "policy", "polrelid"),
    ("pg_rewrite", "rulename", "rule", "ev_class"),
    ("pg_trigger", "tgname", "trigger", "tgrelid"),
];

fn describe_object(catalogs: &Catalogs, args: &[Value]) -> Result<Value> {
    let class_oid = args[0].as_int().unwrap_or(0);
    if class_oid == 0 {
        return Ok(Value::Null);
    }
    let unknown = || {
        Error::unsupported(format!("describing the objects of class {class_oid}"))
            .hint("Read the name from the object's catalog.")
    };
    let is_class = |def: &&schema::RelationDef| {
        i64::from(def.oid) == class_oid && def.schema == schema::PG_CATALOG && def.index_of("oid").is_some()
    };
    let class = schema::relations().iter().find(is_class).ok_or_else(unknown)?.name.as_str();
    let Some(row) = catalogs.lookup(class, "oid", &args[1]).pop() else { return Ok(Value::Null) };
    let cell = |column: &str| row[column_of(class, column)].clone();
    let printed = |ty: PgType, column: &str| catalogs.object_name(&ty, cell(column).as_int().unwrap_or(0));
    let in_schema = |name: String, namespace: &str| match cell(namespace).as_int() {
        Some(oid) if catalogs.search_path_oids().contains(&oid) => name,
        _ => format!("{}.{name}", printed(PgType::Regnamespace, namespace)),
    };
    let of_method = |[name, namespace, method]: [&str; 3]| {
        let method = catalogs.lookup_value("pg_am", "oid", &cell(method), "amname").unwrap_or(Value::Null);
        format!("{} for access method {}", in_schema(quote_ident(cell(name).as_str()), namespace), method.as_str())
    };
    let published = |member: String, column: &str| {
        let name = catalogs.lookup_value("pg_publication", "oid", &cell(column), "pubname")?;
        Some(format!("publication of {member} in publication {}", name.as_str()))
    };
    Ok(Value::opt_text(match class {
        "pg_class" => relation(catalogs, &args[1], args[2].as_int().unwrap_or(0)),
        "pg_attrdef" => relation(catalogs, &cell("adrelid"), cell("adnum").as_int().unwrap_or(0))
            .map(|column| format!("default value for {column}")),
        "pg_proc" => Some(format!("function {}", printed(PgType::Regprocedure, "oid"))),
        "pg_type" => Some(format!("type {}", printed(PgType::Regtype, "oid"))),
        "pg_cast" => Some(format!(
            "cast from {} to {}",
            printed(PgType::Regtype, "castsource"),
            printed(PgType::Regtype, "casttarget")
        )),
        "pg_operator" => {
            let name = in_schema(cell("oprname").as_str().to_owned(), "oprnamespace");
            let is_prefix = cell("oprkind").as_str() == "l";
            let left = if is_prefix { "NONE".to_owned() } else { printed(PgType::Regtype, "oprleft") };
            Some(format!("operator {name}({left},{})", printed(PgType::Regtype, "oprright")))
        }
        "pg_publication_rel" => relation(catalogs, &cell("prrelid"), 0).and_then(|table| published(table, "prpubid")),
        "pg_publication_namespace" => {
            published(format!("schema {}", printed(PgType::Regnamespace, "pnnspid")), "pnpubid")
        }
        "pg_opclass" => Some(format!("operator class {}", of_method(["opcname", "opcnamespace", "opcmethod"]))),
        "pg_opfamily" => Some(format!("operator family {}", of_method(["opfname", "opfnamespace", "opfmethod"]))),
        _ if let Some((_, name, words, owner)) = PARTS.iter().find(|(own, ..)| *own == class) => {
            // The constraint of a domain has no relation.
            let owner = relation(catalogs, &cell(owner), 0).map_or_else(String::new, |owner| format!(" on {owner}"));
            Some(format!("{words} {}{owner}", cell(name).as_str()))
        }
        _ => {
            let (_, name, words) = PLAIN.iter().find(|(own, ..)| *own == class).ok_or_else(unknown)?;
            Some(format!("{words} {}", cell(name).as_str()))
        }
    }))
}

/// Or one of its columns, unless that number is zero.
fn relation(catalogs: &Catalogs, oid: &Value, column: i64) -> Option<String> {
    let kind = match catalogs.lookup_value("pg_class", "oid", oid, "relkind")?.as_str() {
        "i" | "I" => "index",
        "S" => "sequence",
        "v" => "view",
        "m" => "materialized view",
        "c" => "composite type",
        "f" => "foreign table",
        _ => "table",
    };
    let whole = format!("{kind} {}", catalogs.object_name(&PgType::Regclass, oid.as_int()?));
    if column == 0 {
        return Some(whole);
    }
    let (number_at, name_at) = (column_of("pg_attribute", "attnum"), column_of("pg_attribute", "attname"));
    let columns = catalogs.lookup("pg_attribute", "attrelid", oid);
    let found = columns.iter().find(|row| row[number_at].as_int() == Some(column))?;
    Some(format!("column {} of {whole}", found[name_at].as_str()))
}
