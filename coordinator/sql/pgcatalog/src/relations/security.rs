//! Row-level policies, and the views of the standard on who was granted what.

use super::Maker;
use super::cells::{char, int, yes_or_no};
use super::model::{What, classes, role_oid};
use crate::acl;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::TableDef;
use definitions::policy::{PolicyCommand, PolicyDef};

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_policy" => |fill, catalog| each_policy(fill, catalog, stored_policy),
        "pg_policies" => |fill, catalog| each_policy(fill, catalog, shown_policy),
        "table_privileges" | "role_table_grants" => |fill, catalog| relation_grants(fill, catalog, false),
        "column_privileges" | "role_column_grants" => |fill, catalog| relation_grants(fill, catalog, true),
        "routine_privileges" | "role_routine_grants" => routine_grants,
        "udt_privileges" | "role_udt_grants" => composite_grants,
        "usage_privileges" | "role_usage_grants" => usage_grants,
        _ => return None,
    })
}

fn each_policy(
    fill: &Filler,
    catalog: &dyn SystemCatalog,
    row: fn(&Filler, &dyn SystemCatalog, &TableDef, &PolicyDef) -> Row,
) -> Vec<Row> {
    let tables = fill.selection.tables(catalog);
    tables
        .iter()
        .flat_map(|table| table.security.policies.iter().map(move |policy| row(fill, catalog, table, policy)))
        .collect()
}

fn command(policy: &PolicyDef) -> (char, &'static str) {
    match policy.command {
        PolicyCommand::All => ('*', "ALL"),
        PolicyCommand::Select => ('r', "SELECT"),
        PolicyCommand::Insert => ('a', "INSERT"),
        PolicyCommand::Update => ('w', "UPDATE"),
        PolicyCommand::Delete => ('d', "DELETE"),
    }
}

fn condition(catalog: &dyn SystemCatalog, table: &TableDef, condition: Option<&tree::Stored>) -> Value {
    Value::opt_text(condition.map(|condition| catalog.expression_text(condition, Some(table), false)))
}

fn stored_policy(fill: &Filler, catalog: &dyn SystemCatalog, table: &TableDef, policy: &PolicyDef) -> Row {
    let everybody = policy.roles.is_empty().then_some(0);
    fill.row([
        ("oid", int(policy.oid)),
        ("polname", Value::text(&policy.name)),
        ("polrelid", int(table.id.0)),
        ("polcmd", char(command(policy).0)),
        ("polpermissive", Value::Bool(policy.is_permissive)),
        (
            "polroles",
            Value::array(policy.roles.iter().map(|role| role_oid(catalog, role)).chain(everybody).map(Value::Int)),
        ),
        ("polqual", condition(catalog, table, policy.using.as_ref())),
        ("polwithcheck", condition(catalog, table, policy.check.as_ref())),
    ])
}

fn shown_policy(fill: &Filler, catalog: &dyn SystemCatalog, table: &TableDef, policy: &PolicyDef) -> Row {
    let mut roles =
        policy.roles.iter().map(String::as_str).chain(policy.roles.is_empty().then_some("public")).collect::<Vec<_>>();
    roles.sort_unstable();
    fill.row([
        ("schemaname", Value::text(&table.schema)),
        ("tablename", Value::text(&table.name)),
        ("policyname", Value::text(&policy.name)),
        ("permissive", Value::text(if policy.is_permissive { "PERMISSIVE" } else { "RESTRICTIVE" })),
        ("roles", Value::texts(roles)),
        ("cmd", Value::text(command(policy).1)),
        ("qual", condition(catalog, table, policy.using.as_ref())),
        ("with_check", condition(catalog, table, policy.check.as_ref())),
    ])
}

/// A row for each privilege among the items that concerns the session's role. `object` has the other columns. The views
/// `role_…_grants` leave out what the role has only as one of everybody.
fn granted(
    fill: &Filler,
    catalog: &dyn SystemCatalog,
    owner: &str,
    items: &[String],
    object: &[(&str, Value)],
) -> Vec<Row> {
    let (user, mut rows) = (catalog.current_user(), Vec::new());
    let is_own = |role: &str| catalog.has_privilege(&user, "role", role, "USAGE", false);
    let shows_public = !fill.def.name.starts_with("role_");
    for one in items.iter().flat_map(|item| acl::exploded(item)) {
        let is_grantee = if one.grantee.is_empty() { shows_public } else { is_own(&one.grantee) };
        if is_grantee || is_own(&one.grantor) {
            let mut row = fill.row([
                ("is_grantable", yes_or_no(one.is_grantable || one.grantee == owner)),
                ("grantee", Value::text(if one.grantee.is_empty() { "PUBLIC" } else { &one.grantee })),
                ("grantor", Value::text(one.grantor)),
                ("privilege_type", Value::text(one.privilege)),
            ]);
            object.iter().for_each(|(name, value)| fill.set(&mut row, name, value.clone()));
            rows.push(row);
        }
    }
    rows
}

fn relation_grants(fill: &Filler, catalog: &dyn SystemCatalog, of_columns: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    for class in classes(&fill.selection, catalog).into_iter().filter(|class| matches!(class.kind, 'r' | 'p' | 'v')) {
        let columns = match &class.what {
            What::Table(table) => table.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>(),
            What::View(columns) => columns.iter().map(|column| column.name.clone()).collect(),
            _ => continue,
        };
        let items = catalog.acl(class.oid, None).unwrap_or_else(|| acl::default('r', &class.owner));
        let object = |last| {
            let place = [
                ("table_catalog", catalog.current_database()),
                ("table_schema", class.schema.clone()),
                ("table_name", class.name.clone()),
            ];
            place.into_iter().chain(last).map(|(name, text)| (name, Value::text(text))).collect::<Vec<_>>()
        };
        if !of_columns {
            for mut row in granted(fill, catalog, &class.owner, &items, &object(None)) {
                let is_select = row.iter().any(|value| *value == Value::text("SELECT"));
                fill.set(&mut row, "with_hierarchy", yes_or_no(is_select));
                rows.push(row);
            }
            continue;
        }
        let others = ["DELETE", "TRUNCATE", "TRIGGER"].map(Value::text);
        for (place, name) in columns.into_iter().enumerate() {
            let items = [items.clone(), catalog.acl(class.oid, Some(place)).unwrap_or_default()].concat();
            let mut of_column = granted(fill, catalog, &class.owner, &items, &object(Some(("column_name", name))));
            of_column.retain(|row| !others.contains(&row[6]));
            let firsts = (0..of_column.len()).filter(|at| !of_column[..*at].contains(&of_column[*at]));
            rows.extend(firsts.map(|at| of_column[at].clone()));
        }
    }
    rows
}

fn routine_grants(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.routines(catalog) {
        let items = catalog.acl(own.oid, None).unwrap_or_else(|| acl::default('f', &own.owner));
        let object = [
            ("specific_catalog", catalog.current_database()),
            ("specific_schema", own.schema.clone()),
            ("specific_name", format!("{}_{}", own.name, own.oid)),
            ("routine_catalog", catalog.current_database()),
            ("routine_schema", own.schema.clone()),
            ("routine_name", own.name.clone()),
        ];
        rows.extend(granted(fill, catalog, &own.owner, &items, &object.map(|(name, text)| (name, Value::text(text)))));
    }
    rows
}

/// Of composite types, and of the row types of relations.
fn composite_grants(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (types, row_types) = (fill.selection.user_types(catalog), fill.selection.row_types(catalog));
    let types = types.iter().filter(|own| own.ty.fields.is_some());
    let types = types.map(|own| (own.ty.oid, &own.schema, &own.ty.name, &own.owner));
    let row_types = row_types.iter().map(|own| (own.oid, &own.schema, &own.name, &own.owner));
    let mut rows = Vec::new();
    for (oid, schema, name, owner) in types.chain(row_types) {
        let items = catalog.type_acl(oid).unwrap_or_else(|| acl::default('T', owner));
        let object = [
            ("udt_catalog", Value::text(catalog.current_database())),
            ("udt_schema", Value::text(schema)),
            ("udt_name", Value::text(name)),
            ("privilege_type", Value::text("TYPE USAGE")),
        ];
        rows.extend(granted(fill, catalog, owner, &items, &object));
    }
    rows
}

/// Of domains and sequences. As in PostgreSQL, a sequence has no rows until something is granted on it.
fn usage_grants(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::<Row>::new();
    let mut add = |kind: &str, schema: &str, name: &str, owner: &str, items: Vec<String>| {
        let object = [
            ("object_catalog", Value::text(catalog.current_database())),
            ("object_schema", Value::text(schema)),
            ("object_name", Value::text(name)),
            ("object_type", Value::text(kind)),
        ];
        rows.extend(granted(fill, catalog, owner, &items, &object));
    };
    for own in fill.selection.domains(catalog) {
        let items = catalog.type_acl(own.oid).unwrap_or_else(|| acl::default('T', &own.owner));
        add("DOMAIN", &own.schema, &own.name, &own.owner, items);
    }
    for own in fill.selection.sequences(catalog) {
        add("SEQUENCE", &own.schema, &own.name, &own.owner, catalog.acl(own.id.0, None).unwrap_or_default());
    }
    // The last columns are the privilege, and whether it can be passed on.
    rows.retain(|row| row[row.len() - 2] == Value::text("USAGE"));
    rows
}
