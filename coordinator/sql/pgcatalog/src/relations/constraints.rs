//! Constraints in `pg_constraint`, as SQL, and in `information_schema`.

use super::cells::{char, int, yes_or_no};
use super::model::{Index, indexes, schema_oid};
use super::{Maker, Viewer, domains, oids, partitions};
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use crate::{Catalogs, lookups, quote_ident};
use definitions::{CheckDef, Constraint, ForeignKeyDef, KeyDef, KeyKind, ReferenceAction, TableDef};
use proto::ColumnId;
use types::PgType;

/// Its oid in `pg_constraint`.
pub fn constraint_oid(constraint: Constraint<'_>) -> u32 {
    if constraint.has_index() { oids::constraint(constraint.oid()) } else { constraint.oid() }
}

pub(super) fn pg_constraint(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = domains::constraints(fill, catalog);
    for table in &fill.selection.tables(catalog) {
        for constraint in table.constraints() {
            let mut values = vec![
                ("oid", int(constraint_oid(constraint))),
                ("conname", Value::text(constraint.name())),
                ("connamespace", Value::Int(schema_oid(catalog, &table.schema))),
                ("convalidated", Value::Bool(constraint.is_validated())),
                ("condeferrable", Value::Bool(constraint.is_deferred().is_some())),
                ("condeferred", Value::Bool(constraint.is_deferred() == Some(true))),
                ("conrelid", int(table.id.0)),
                ("connoinherit", Value::Bool(!matches!(constraint, Constraint::Check(_)))),
            ];
            if let Some(index) = index_of(table, constraint) {
                let positions = index.columns.iter().map(|(position, _)| Value::Int(*position as i64));
                values.extend([("conindid", int(index.oid)), ("conkey", Value::array(positions))]);
            }
            let (kind, parent): (_, fn(u32) -> u32) = match constraint {
                Constraint::Key(_) | Constraint::Exclusion(_) => {
                    let letter = |kind| if kind == KeyKind::Primary { 'p' } else { 'u' };
                    (constraint.key_kind().map_or('x', letter), oids::constraint)
                }
                Constraint::Check(check) => {
                    values.push(("conbin", Value::text(catalog.expression_text(&check.condition, Some(table), false))));
                    ('c', |_| 0)
                }
                Constraint::ForeignKey(key) => {
                    values.extend(foreign_key_values(table, key, catalog.table(key.references).as_deref()));
                    ('f', |oid| oid)
                }
            };
            values.push(("contype", char(kind)));
            values.extend(partitions::inheritance(table, constraint.oid(), parent));
            rows.push(fill.row(values));
        }
        rows.extend(super::not_null::rows(fill, catalog, table));
    }
    rows.iter_mut().for_each(|row| fill.set(row, "conenforced", Value::Bool(true)));
    rows
}

fn index_of(table: &TableDef, constraint: Constraint<'_>) -> Option<Index> {
    indexes(table).into_iter().find(|index| index.oid == constraint.oid())
}

fn foreign_key_values(table: &TableDef, key: &ForeignKeyDef, other: Option<&TableDef>) -> [(&'static str, Value); 8] {
    let positions = |of: Option<&TableDef>, ids: &[ColumnId]| {
        Value::array(ids.iter().filter_map(|id| of?.position(*id)).map(|at| Value::Int(at as i64 + 1)))
    };
    [
        ("confrelid", int(key.references.0)),
        ("conindid", int(other.and_then(|other| key_over(other, &key.referenced)).unwrap_or(0))),
        ("confupdtype", char(action_code(key.on_update))),
        ("confdeltype", char(action_code(key.on_delete))),
        ("confmatchtype", char('s')),
        ("conkey", positions(Some(table), &key.columns)),
        (
            "confdelsetcols",
            if key.set_on_delete.is_empty() { Value::Null } else { positions(Some(table), &key.set_on_delete) },
        ),
        ("confkey", positions(other, &key.referenced)),
    ]
}

/// The unique key over these columns, in whatever order.
pub(super) fn key_over(table: &TableDef, columns: &[ColumnId]) -> Option<u32> {
    let is_over =
        |key: &&KeyDef| key.columns.len() == columns.len() && key.columns.iter().all(|id| columns.contains(id));
    table.keys.iter().find(is_over).map(|key| key.oid)
}

fn action_code(action: ReferenceAction) -> char {
    match action {
        ReferenceAction::NoAction => 'a',
        ReferenceAction::Restrict => 'r',
        ReferenceAction::Cascade => 'c',
        ReferenceAction::SetNull => 'n',
        ReferenceAction::SetDefault => 'd',
    }
}

/// `PRIMARY KEY (a, b)`, for a constraint of a table or a domain.
pub(crate) fn constraint_definition(catalogs: &Catalogs, oid: i64, pretty: bool) -> Option<String> {
    let (system, oid) = (catalogs.system(), u32::try_from(oid).ok()?);
    let of_check = |check: &CheckDef, table: Option<&TableDef>| {
        format!("CHECK ({})", system.expression_text(&check.condition, table, pretty))
    };
    let selection = lookups::by_oid(system, oid);
    let (tables, domains) = (selection.tables(system), selection.domains(system));
    let found =
        tables.iter().find_map(|table| Some((table, table.constraints().find(|it| constraint_oid(*it) == oid)?)));
    let Some((table, constraint)) = found else {
        return domains
            .iter()
            .flat_map(|domain| &domain.checks)
            .find(|it| it.oid == oid)
            .map(|it| of_check(it, None) + if it.is_unvalidated { " NOT VALID" } else { "" })
            .or_else(|| super::not_null::definition(system, oid));
    };
    let index = index_of(table, constraint);
    let item = |at: usize, with_order: bool| index.as_ref()?.item(system, table, at, with_order, pretty);
    let validity = if constraint.is_validated() { "" } else { " NOT VALID" };
    let timing =
        constraint.is_deferred().map_or("", |is| if is { " DEFERRABLE INITIALLY DEFERRED" } else { " DEFERRABLE" });
    Some(match constraint {
        Constraint::Check(check) => of_check(check, Some(table)) + validity,
        Constraint::ForeignKey(key) => {
            foreign_key_definition(catalogs, table, key, &*system.table(key.references)?) + validity
        }
        Constraint::Exclusion(index) if constraint.key_kind().is_none() => {
            let operators = index.exclusion.iter().enumerate();
            let items = operators.map(|(at, operator)| Some(format!("{} WITH {}", item(at, true)?, operator.symbol())));
            let condition = index.condition.as_ref().map(|it| system.expression_text(it, Some(table), pretty));
            let condition = condition.map_or(String::new(), |condition| format!(" WHERE ({condition})"));
            format!(
                "EXCLUDE USING {} ({}){condition}{timing}",
                index.method,
                items.collect::<Option<Vec<_>>>()?.join(", ")
            )
        }
        Constraint::Key(_) | Constraint::Exclusion(_) => {
            let kind = match constraint {
                _ if constraint.key_kind() == Some(KeyKind::Primary) => "PRIMARY KEY",
                Constraint::Key(key) if key.has_equal_nulls => "UNIQUE NULLS NOT DISTINCT",
                _ => "UNIQUE",
            };
            format!("{kind} ({}){timing}", (0..).map_while(|at| item(at, false)).collect::<Vec<_>>().join(", "))
        }
    })
}

/// `FOREIGN KEY (a) REFERENCES t(id) ON DELETE CASCADE`.
fn foreign_key_definition(catalogs: &Catalogs, table: &TableDef, key: &ForeignKeyDef, other: &TableDef) -> String {
    let names = |of: &TableDef, ids: &[ColumnId]| {
        let names = ids.iter().filter_map(|id| of.column_by_id(*id)).map(|column| quote_ident(&column.name));
        names.collect::<Vec<_>>().join(", ")
    };
    let action = |event: &str, action: ReferenceAction| match action {
        ReferenceAction::NoAction => String::new(),
        ReferenceAction::Restrict => format!(" ON {event} RESTRICT"),
        ReferenceAction::Cascade => format!(" ON {event} CASCADE"),
        ReferenceAction::SetNull => format!(" ON {event} SET NULL"),
        ReferenceAction::SetDefault => format!(" ON {event} SET DEFAULT"),
    };
    let relation = catalogs.object_name(&PgType::Regclass, other.id.0.into());
    let set =
        if key.set_on_delete.is_empty() { String::new() } else { format!(" ({})", names(table, &key.set_on_delete)) };
    let actions = action("UPDATE", key.on_update) + &action("DELETE", key.on_delete) + &set;
    let deferred = if key.deferred {
        " DEFERRABLE INITIALLY DEFERRED"
    } else if key.deferrable {
        " DEFERRABLE"
    } else {
        ""
    };
    let (own, others) = (names(table, &key.columns), names(other, &key.referenced));
    format!("FOREIGN KEY ({own}) REFERENCES {relation}({others}){actions}{deferred}")
}

/// The relations of `information_schema`.
pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "table_constraints" => |fill, catalog| of_each_table(fill, catalog, may_change, table_constraints),
        "check_constraints" => |fill, catalog| of_each_table(fill, catalog, owns, check_constraints),
        "key_column_usage" => |fill, catalog| of_each_table(fill, catalog, |_, _| true, key_column_usage),
        "referential_constraints" => |fill, catalog| of_each_table(fill, catalog, may_change, referential_constraints),
        "constraint_column_usage" => |fill, catalog| of_each_table(fill, catalog, |_, _| true, constraint_column_usage),
        _ => return None,
    })
}

fn may_change(viewer: &Viewer, table: &TableDef) -> bool {
    viewer.may_change(table.id.0)
}

fn owns(viewer: &Viewer, table: &TableDef) -> bool {
    viewer.acts_as(&table.owner)
}

fn of_each_table(
    fill: &Filler,
    catalog: &dyn SystemCatalog,
    is_shown: fn(&Viewer, &TableDef) -> bool,
    rows: fn(&TableDef, &ViewInputs<'_>) -> Vec<Row>,
) -> Vec<Row> {
    let tables = fill.selection.tables(catalog);
    let source = ViewInputs { viewer: Viewer::of(catalog), fill, catalog };
    tables.iter().filter(|table| is_shown(&source.viewer, table)).flat_map(|table| rows(table, &source)).collect()
}

/// What the rows are made of.
struct ViewInputs<'a> {
    viewer: Viewer<'a>,
    fill: &'a Filler,
    catalog: &'a dyn SystemCatalog,
}

/// What each row begins with.
fn named(table: &TableDef, constraint: &str, catalog: &dyn SystemCatalog) -> [(&'static str, Value); 3] {
    [
        ("constraint_catalog", Value::text(catalog.current_database())),
        ("constraint_schema", Value::text(&table.schema)),
        ("constraint_name", Value::text(constraint)),
    ]
}

fn table_named(table: &TableDef, catalog: &dyn SystemCatalog) -> [(&'static str, Value); 3] {
    [
        ("table_catalog", Value::text(catalog.current_database())),
        ("table_schema", Value::text(&table.schema)),
        ("table_name", Value::text(&table.name)),
    ]
}

/// PRIMARY KEY and UNIQUE: name, kind and columns.
fn unique_keys(table: &TableDef) -> impl Iterator<Item = (&str, &'static str, Vec<ColumnId>)> {
    table.constraints().filter_map(|key| {
        let kind = if key.key_kind()? == KeyKind::Primary { "PRIMARY KEY" } else { "UNIQUE" };
        Some((key.name(), kind, key.key_columns()?))
    })
}

/// NOT NULL is a CHECK to the standard: its name as PostgreSQL makes it up, and the column.
fn not_null<'a>(table: &'a TableDef, catalog: &dyn SystemCatalog) -> impl Iterator<Item = (String, &'a str)> {
    let schema = schema_oid(catalog, &table.schema);
    let columns = table.columns.iter().enumerate().filter(|(_, column)| !column.nullable);
    columns.map(move |(at, column)| (format!("{schema}_{}_{}_not_null", table.id.0, at + 1), &*column.name))
}

fn table_constraints(table: &TableDef, from: &ViewInputs<'_>) -> Vec<Row> {
    let ViewInputs { fill, catalog, .. } = *from;
    let not_null = not_null(table, catalog).collect::<Vec<_>>();
    let not_null = not_null.iter().map(|(name, _)| (&**name, "CHECK", (false, false)));
    let keys = unique_keys(table).map(|(name, kind, _)| {
        let deferred = table.constraint(name).and_then(Constraint::is_deferred);
        (name, kind, (deferred.is_some(), deferred == Some(true)))
    });
    let checks = table.checks.iter().map(|check| (&*check.name, "CHECK", (false, false)));
    let foreign = table.foreign_keys.iter().map(|key| (&*key.name, "FOREIGN KEY", (key.is_deferrable(), key.deferred)));
    let rows = keys.chain(checks).chain(foreign).chain(not_null).map(|(name, kind, (deferrable, deferred))| {
        let rest = [
            ("constraint_type", Value::text(kind)),
            ("is_deferrable", yes_or_no(deferrable)),
            ("initially_deferred", yes_or_no(deferred)),
            ("enforced", yes_or_no(true)),
            (
                "nulls_distinct",
                if kind == "UNIQUE" {
                    yes_or_no(table.key(name).is_none_or(|key| !key.has_equal_nulls))
                } else {
                    Value::Null
                },
            ),
        ];
        fill.row(named(table, name, catalog).into_iter().chain(table_named(table, catalog)).chain(rest))
    });
    rows.collect()
}

fn check_constraints(table: &TableDef, from: &ViewInputs<'_>) -> Vec<Row> {
    let ViewInputs { fill, catalog, .. } = *from;
    let checks = table.checks.iter().map(|check| {
        (check.name.clone(), format!("({})", catalog.expression_text(&check.condition, Some(table), false)))
    });
    let not_null = not_null(table, catalog).map(|(name, column)| (name, format!("{column} IS NOT NULL")));
    let rows = checks.chain(not_null).map(|(name, clause)| {
        let clause = ("check_clause", Value::text(clause));
        fill.row(named(table, &name, catalog).into_iter().chain([clause]))
    });
    rows.collect()
}

/// The unique key of the other table that a foreign key refers to.
fn unique_key<'a>(key: &ForeignKeyDef, table: &'a TableDef) -> Option<(&'a str, Vec<ColumnId>)> {
    let same = |columns: &[ColumnId]| {
        columns.len() == key.referenced.len() && columns.iter().all(|column| key.referenced.contains(column))
    };
    unique_keys(table).find(|(_, _, columns)| same(columns)).map(|(name, _, columns)| (name, columns))
}

fn key_column_usage(table: &TableDef, from: &ViewInputs<'_>) -> Vec<Row> {
    let ViewInputs { fill, catalog, .. } = *from;
    let row = |name: &str, place: usize, column: &ColumnId, referred: Option<usize>| {
        let position = table.columns.iter().position(|own| own.id == *column)?;
        let column = from.viewer.sees_column(table.id.0, position).then(|| &table.columns[position])?;
        let place_in = |place: usize| Value::Int(place as i64 + 1);
        let rest = [
            ("column_name", Value::text(&column.name)),
            ("ordinal_position", place_in(place)),
            ("position_in_unique_constraint", referred.map_or(Value::Null, place_in)),
        ];
        Some(fill.row(named(table, name, catalog).into_iter().chain(table_named(table, catalog)).chain(rest)))
    };
    let mut rows = Vec::new();
    for (name, _, columns) in unique_keys(table) {
        rows.extend(columns.iter().enumerate().filter_map(|(place, column)| row(name, place, column, None)));
    }
    for key in &table.foreign_keys {
        let other = catalog.table(key.references);
        let unique = other.as_ref().and_then(|other| unique_key(key, other));
        let place_there = |place: usize| unique.as_ref()?.1.iter().position(|column| *column == key.referenced[place]);
        let columns = key.columns.iter().enumerate();
        rows.extend(columns.filter_map(|(place, column)| row(&key.name, place, column, place_there(place))));
    }
    rows
}

fn referential_constraints(table: &TableDef, from: &ViewInputs<'_>) -> Vec<Row> {
    let ViewInputs { fill, catalog, .. } = *from;
    let rule = |action: ReferenceAction| {
        Value::text(match action {
            ReferenceAction::NoAction => "NO ACTION",
            ReferenceAction::Restrict => "RESTRICT",
            ReferenceAction::Cascade => "CASCADE",
            ReferenceAction::SetNull => "SET NULL",
            ReferenceAction::SetDefault => "SET DEFAULT",
        })
    };
    let rows = table.foreign_keys.iter().map(|key| {
        let other = catalog.table(key.references);
        let unique =
            other.as_ref().and_then(|other| unique_key(key, other)).map_or(Value::Null, |(name, _)| Value::text(name));
        let rest = [
            ("unique_constraint_catalog", Value::text(catalog.current_database())),
            ("unique_constraint_schema", other.map_or(Value::Null, |other| Value::text(&other.schema))),
            ("unique_constraint_name", unique),
            ("match_option", Value::text("NONE")),
            ("update_rule", rule(key.on_update)),
            ("delete_rule", rule(key.on_delete)),
        ];
        fill.row(named(table, &key.name, catalog).into_iter().chain(rest))
    });
    rows.collect()
}

/// The columns that a constraint reads: of a foreign key, those that it refers to.
fn constraint_column_usage(table: &TableDef, from: &ViewInputs<'_>) -> Vec<Row> {
    let ViewInputs { fill, catalog, .. } = *from;
    let row = |name: &str, of: &TableDef, column: &ColumnId| {
        let column = ("column_name", Value::text(&of.column_by_id(*column).filter(|_| owns(&from.viewer, of))?.name));
        Some(fill.row(table_named(of, catalog).into_iter().chain([column]).chain(named(table, name, catalog))))
    };
    let mut rows = Vec::new();
    for (name, _, columns) in unique_keys(table) {
        rows.extend(columns.iter().filter_map(|column| row(name, table, column)));
    }
    for key in &table.foreign_keys {
        let Some(other) = catalog.table(key.references) else {
            continue;
        };
        rows.extend(key.referenced.iter().filter_map(|column| row(&key.name, &other, column)));
    }
    rows
}
