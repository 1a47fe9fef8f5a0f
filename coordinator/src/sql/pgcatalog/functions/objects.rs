//! What an OID means: names, definitions, comments, sizes.

use super::super::run::{Context, column_of};
use super::super::value::Value;
use super::Eval;
use crate::sql::pgcatalog::acl;
use crate::sql::pgcatalog::relations::{Index, indexes, oids, serial_sequence, tables_with_partials};
use crate::sql::pgcatalog::system::{Bytes, ListedFunction};
use catalog::FunctionDef;
use engine::{PgType, ReferenceAction, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::sync::Arc;
use types::Enumeration;

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("pg_table_is_visible(oid) bool", |ctx, args| visible(ctx, "pg_class", "relname", "relnamespace", &args[0])),
    ("pg_type_is_visible(oid) bool", |ctx, args| visible(ctx, "pg_type", "typname", "typnamespace", &args[0])),
    ("pg_function_is_visible(oid) bool", |ctx, args| in_path(ctx, "pg_proc", "pronamespace", &args[0])),
    ("pg_collation_is_visible(oid) bool", |ctx, args| in_path(ctx, "pg_collation", "collnamespace", &args[0])),
    ("pg_operator_is_visible(oid) bool", |ctx, args| in_path(ctx, "pg_operator", "oprnamespace", &args[0])),
    ("pg_opclass_is_visible(oid) bool", |ctx, args| in_path(ctx, "pg_opclass", "opcnamespace", &args[0])),
    ("pg_opfamily_is_visible(oid) bool", |ctx, args| in_path(ctx, "pg_opfamily", "opfnamespace", &args[0])),
    ("pg_conversion_is_visible(oid) bool", |ctx, args| in_path(ctx, "pg_conversion", "connamespace", &args[0])),
    ("pg_statistics_obj_is_visible(oid) bool", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_config_is_visible(oid) bool", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_dict_is_visible(oid) bool", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_parser_is_visible(oid) bool", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_template_is_visible(oid) bool", |_, _| Ok(Value::Bool(false))),
    ("~format_type(oid, int4) text", |ctx, args| {
        Ok(match args[0].as_int() {
            Some(0) => Value::text("-"),
            Some(oid) => ctx.type_name(oid, args[1].as_int().unwrap_or(-1)),
            None => Value::Null,
        })
    }),
    ("pg_get_userbyid(oid) name", |ctx, args| {
        let name = ctx.lookup_value("pg_authid", "oid", &args[0], "rolname");
        Ok(name.unwrap_or_else(|| Value::text(format!("unknown (OID={})", args[0].as_int().unwrap_or(0)))))
    }),
    // Stored expressions are kept as SQL text.
    ("pg_get_expr(text*, oid, bool?) text", |ctx, args| match &args[0] {
        Value::Text(sql) => Ok(Value::text(with_type_names(ctx, sql))),
        other => Ok(other.clone()),
    }),
    ("pg_get_indexdef(oid, int4?, bool?) text", |ctx, args| {
        let column = args.get(1).and_then(Value::as_int).unwrap_or(0);
        let pretty = args.get(2).is_some_and(Value::is_true);
        Ok(index_definition(ctx, &args[0], column, pretty))
    }),
    ("pg_get_constraintdef(oid, bool?) text", |ctx, args| {
        let pretty = args.get(1).is_some_and(Value::is_true);
        Ok(constraint_definition(ctx, &args[0], pretty))
    }),
    ("pg_get_viewdef(regclass, any?) text", |ctx, args| {
        let Some(oid) = args[0].as_int() else { return Ok(Value::Null) };
        let view = ctx.catalog.views().into_iter().find(|view| view.oid as i64 == oid).map(|view| view.sql);
        let stored = || {
            let table = ctx.catalog.tables().into_iter().find(|table| i64::from(table.id.0) == oid)?;
            table.query.as_ref().map(|query| query.sql.clone())
        };
        let sql = view.or_else(stored).map(|sql| with_type_names(ctx, &sql));
        Ok(Value::opt_text(sql.map(|sql| format!(" {};", sql.trim().trim_end_matches(';')))))
    }),
    ("pg_get_triggerdef(oid, bool?) text", |ctx, args| {
        let pretty = args.get(1).is_some_and(Value::is_true);
        if let Some(text) = own_trigger(ctx, &args[0], pretty) {
            return Ok(Value::text(with_type_names(ctx, &text)));
        }
        let Some(table) = ctx.lookup_value("pg_trigger", "oid", &args[0], "tgrelid") else { return Ok(Value::Null) };
        let table = relation_name(ctx, &table, pretty);
        Ok(Value::text(format!(
            "CREATE TRIGGER ts_insert_blocker BEFORE INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION \
             _timescaledb_functions.insert_blocker()"
        )))
    }),
    ("pg_get_function_result(oid) text", |ctx, args| {
        if let Some(own) = own(ctx, &args[0]) {
            return Ok(if own.is_procedure { Value::Null } else { Value::text(result_of(&own)) });
        }
        if let Some(function) = listed(ctx, &args[0]) {
            return Ok(if function.kind == 'p' { Value::Null } else { Value::text(function.result) });
        }
        let result = ctx.lookup_value("pg_proc", "oid", &args[0], "prorettype").and_then(|oid| oid.as_int());
        Ok(result.map_or(Value::Null, |oid| ctx.type_name(oid, -1)))
    }),
    ("pg_get_function_arguments(oid) text", |ctx, args| function_arguments(ctx, &args[0], true)),
    ("pg_get_function_identity_arguments(oid) text", |ctx, args| function_arguments(ctx, &args[0], false)),
    ("pg_get_functiondef(oid) text", |ctx, args| {
        let Some(own) = own(ctx, &args[0]) else { return Ok(Value::Null) };
        let (schema, name) = (super::quote_ident(&own.schema), super::quote_ident(&own.name));
        let arguments = function_arguments(ctx, &args[0], true)?;
        let volatility =
            [('i', " IMMUTABLE"), ('s', " STABLE")].into_iter().find(|(letter, _)| *letter == own.volatility);
        let (strict, definer) =
            (if own.strict { " STRICT" } else { "" }, if own.is_definer { " SECURITY DEFINER" } else { "" });
        let options = [volatility.map_or("", |(_, word)| word), strict, definer].concat();
        let mut options = if options.is_empty() { options } else { options + "\n" };
        for (name, value) in &own.settings {
            let values = match name.as_str() {
                "search_path" => value.split(", ").map(|schema| schema.trim_matches('"')).collect(),
                _ => vec![value.as_str()],
            };
            let values = values.iter().map(|value| format!("'{}'", value.replace('\'', "''"))).collect::<Vec<_>>();
            options.extend([" SET ", &super::quote_ident(name), " TO ", &values.join(", "), "\n"]);
        }
        let quote = if own.is_procedure {
            "$procedure$"
        } else if own.body.contains("$function$") {
            "$function_body$"
        } else {
            "$function$"
        };
        let kind = if own.is_procedure { "PROCEDURE" } else { "FUNCTION" };
        let head = format!("CREATE OR REPLACE {kind} {schema}.{name}({})\n", arguments.as_str());
        let returns = if own.is_procedure { String::new() } else { format!(" RETURNS {}\n", result_of(&own)) };
        let returns = format!("{returns} LANGUAGE {}\n{options}", own.language);
        Ok(Value::text(format!("{head}{returns}AS {quote}{}{quote}\n", own.body)))
    }),
    ("pg_get_function_sqlbody(oid) text", |_, _| Ok(Value::Null)),
    ("pg_get_ruledef(oid, bool?) text", |_, _| Ok(Value::Null)),
    ("pg_get_partkeydef(oid) text", |_, _| Ok(Value::Null)),
    ("pg_get_partition_constraintdef(oid) text", |_, _| Ok(Value::Null)),
    ("pg_get_statisticsobjdef_columns(oid) text", |_, _| Ok(Value::Null)),
    ("pg_get_statisticsobjdef(oid) text", |_, _| Ok(Value::Null)),
    ("pg_get_serial_sequence(text, text) text", |ctx, args| {
        let text = args[0].as_str();
        let missing = || Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{text}\" does not exist"));
        let table = ctx.find_class(text)?.and_then(|oid| u32::try_from(oid).ok()).ok_or_else(missing)?;
        let found = serial_sequence(ctx.catalog, TableId(table), args[1].as_str());
        Ok(found.map_or(Value::Null, Value::text))
    }),
    ("pg_sequence_last_value(regclass) int8", |ctx, args| {
        let sequences = ctx.catalog.sequences();
        let found = sequences.iter().find(|(sequence, _)| Some(i64::from(sequence.id.0)) == args[0].as_int());
        let last = found.filter(|(_, position)| position.is_called).map(|(_, position)| position.last);
        Ok(last.map_or(Value::Null, Value::Int))
    }),
    ("pg_get_replica_identity_index(regclass) regclass", |_, _| Ok(Value::Null)),
    ("pg_partition_root(regclass) regclass", |_, _| Ok(Value::Null)),
    ("obj_description(oid, name?) text", |ctx, args| {
        let class = args.get(1).map(|class| class.as_str().to_owned());
        description(ctx, "pg_description", &args[0], class, 0)
    }),
    ("col_description(oid, int4) text", |ctx, args| {
        description(ctx, "pg_description", &args[0], Some("pg_class".to_owned()), args[1].as_int().unwrap_or(0))
    }),
    ("shobj_description(oid, name) text", |ctx, args| {
        let class = args[1].as_str().to_owned();
        let found = ctx.lookup("pg_shdescription", "objoid", &args[0]);
        let class = super::super::schema::find(None, &class).map(|def| def.oid as i64);
        let row = found.into_iter().find(|row| row[1].as_int() == class);
        Ok(row.map_or(Value::Null, |row| row[2].clone()))
    }),
    ("pg_relation_is_publishable(regclass) bool", |ctx, args| {
        let kind = ctx.lookup_value("pg_class", "oid", &args[0], "relkind");
        Ok(kind.map_or(Value::Null, |kind| Value::Bool(kind.as_str() == "r")))
    }),
    ("pg_relation_is_updatable(regclass, bool) int4", |_, _| Ok(Value::Int(0))),
    ("pg_column_is_updatable(regclass, int2, bool) bool", |_, _| Ok(Value::Bool(false))),
    ("pg_relation_filenode(regclass) oid", |_, _| Ok(Value::Null)),
    ("pg_relation_filepath(regclass) text", |_, _| Ok(Value::Null)),
    ("pg_table_size(regclass) int8", |ctx, args| size(ctx, &args[0], |bytes| bytes.table)),
    ("pg_relation_size(regclass, text?) int8", |ctx, args| size(ctx, &args[0], |bytes| bytes.table)),
    ("pg_indexes_size(regclass) int8", |ctx, args| size(ctx, &args[0], |bytes| bytes.index)),
    ("pg_total_relation_size(regclass) int8", |ctx, args| size(ctx, &args[0], |bytes| bytes.table + bytes.index)),
    ("pg_tablespace_location(oid) text", |_, _| Ok(Value::text(""))),
    ("pg_tablespace_size(text*) int8", |_, _| Ok(Value::Null)),
    ("pg_size_pretty(any) text", |_, args| Ok(args[0].as_int().map_or(Value::Null, |n| Value::text(size_pretty(n))))),
    ("to_regclass(text) regclass", |ctx, args| Ok(ctx.find_class(args[0].as_str())?.map_or(Value::Null, Value::Int))),
    ("to_regtype(text) regtype", |ctx, args| Ok(ctx.find_type(args[0].as_str())?.map_or(Value::Null, Value::Int))),
    ("to_regproc(text) regproc", |ctx, args| {
        Ok(ctx.lookup_value("pg_proc", "proname", &args[0], "oid").unwrap_or(Value::Null))
    }),
    ("to_regnamespace(text) regnamespace", |ctx, args| {
        Ok(ctx.lookup_value("pg_namespace", "nspname", &args[0], "oid").unwrap_or(Value::Null))
    }),
    ("to_regrole(text) regrole", |ctx, args| {
        Ok(ctx.lookup_value("pg_authid", "rolname", &args[0], "oid").unwrap_or(Value::Null))
    }),
    ("acldefault(\"char\", oid) text[]", |ctx, args| {
        let owner = ctx.lookup_value("pg_authid", "oid", &args[1], "rolname");
        let owner =
            owner.map_or_else(|| args[1].as_int().unwrap_or_default().to_string(), |name| name.as_str().to_owned());
        Ok(Value::texts(acl::default(args[0].as_str().chars().next().unwrap_or('c'), &owner)))
    }),
    ("pg_index_column_has_property(regclass, int4, text) bool", |_, args| {
        Ok(Value::Bool(args[2].as_str() == "orderable"))
    }),
    ("pg_stat_get_numscans(oid) int8", |_, _| Ok(Value::Int(0))),
    ("pg_stat_get_live_tuples(oid) int8", |_, _| Ok(Value::Int(0))),
    ("pg_stat_get_dead_tuples(oid) int8", |_, _| Ok(Value::Int(0))),
    ("pg_stat_get_tuples_inserted(oid) int8", |_, _| Ok(Value::Int(0))),
    ("pg_stat_get_tuples_returned(oid) int8", |_, _| Ok(Value::Int(0))),
];

fn visible(ctx: &mut Context, relation: &str, name: &str, namespace: &str, oid: &Value) -> Result<Value> {
    let Some(row) = ctx.lookup(relation, "oid", oid).into_iter().next() else { return Ok(Value::Null) };
    Ok(Value::Bool(ctx.is_visible(relation, name, namespace, &row)))
}

/// Objects whose names may be overloaded: in the path is visible enough.
fn in_path(ctx: &mut Context, relation: &str, namespace: &str, oid: &Value) -> Result<Value> {
    let Some(schema) = ctx.lookup_value(relation, "oid", oid, namespace) else { return Ok(Value::Null) };
    Ok(Value::Bool(ctx.search_path_oids().iter().any(|path| Some(*path) == schema.as_int())))
}

/// Stored SQL with the names of its enums, qualified where the search path would not find them.
fn with_type_names(ctx: &Context, sql: &str) -> String {
    let name_of = |oid: u32| {
        let def = ctx.catalog.enums().into_iter().find(|def| def.ty.oid == oid)?;
        let name = super::quote_ident(&def.ty.name);
        let in_path = ctx.catalog.search_path().contains(&def.schema);
        Some(if in_path { name } else { format!("{}.{name}", super::quote_ident(&def.schema)) })
    };
    Enumeration::shown_as(sql, &name_of).into_owned()
}

fn relation_name(ctx: &mut Context, oid: &Value, only_if_needed: bool) -> String {
    let regclass = engine::PgType::Regclass;
    let name = ctx.reg_text(&regclass, oid.as_int().unwrap_or(0)).unwrap_or_default();
    if only_if_needed || name.contains('.') {
        return name;
    }
    let schema = ctx.lookup_value("pg_class", "oid", oid, "relnamespace");
    let schema = schema.and_then(|schema| ctx.lookup_value("pg_namespace", "oid", &schema, "nspname"));
    schema.map_or(name.clone(), |schema| format!("{}.{name}", super::quote_ident(schema.as_str())))
}

fn index_definition(ctx: &mut Context, oid: &Value, column: i64, pretty: bool) -> Value {
    let is_it = |index: &Index| Some(i64::from(index.oid)) == oid.as_int();
    let of = |table: Arc<TableDef>| indexes(&table).into_iter().find(is_it).map(|index| (table, index));
    let Some((table, index)) = ctx.catalog.tables().into_iter().find_map(of) else { return Value::Null };
    let definition = match usize::try_from(column) {
        Ok(at) if at > 0 => Value::text(index.item(&table, at - 1, false).unwrap_or_default()),
        _ => Value::text(index.definition(&table, &relation_name(ctx, &Value::Int(table.id.0.into()), pretty))),
    };
    Value::text(with_type_names(ctx, definition.as_str()))
}

/// `FOREIGN KEY (a) REFERENCES t(id) ON DELETE CASCADE`.
fn foreign_key_definition(ctx: &mut Context, oid: &Value) -> Option<String> {
    let tables = ctx.catalog.tables();
    let of = |table: &Arc<TableDef>| {
        let key = table.foreign_keys.iter().find(|key| Some(i64::from(key.oid)) == oid.as_int())?;
        Some((Arc::clone(table), key.clone()))
    };
    let (table, key) = tables.iter().find_map(of)?;
    let other = tables.iter().find(|other| other.id == key.references)?;
    let names = |of: &TableDef, ids: &[ColumnId]| {
        let names = ids.iter().filter_map(|id| of.column_by_id(*id)).map(|column| super::quote_ident(&column.name));
        names.collect::<Vec<_>>().join(", ")
    };
    let action = |event: &str, action: ReferenceAction| match action {
        ReferenceAction::NoAction => String::new(),
        ReferenceAction::Restrict => format!(" ON {event} RESTRICT"),
        ReferenceAction::Cascade => format!(" ON {event} CASCADE"),
        ReferenceAction::SetNull => format!(" ON {event} SET NULL"),
        ReferenceAction::SetDefault => format!(" ON {event} SET DEFAULT"),
    };
    let relation = relation_name(ctx, &Value::Int(other.id.0.into()), true);
    let actions = action("UPDATE", key.on_update) + &action("DELETE", key.on_delete);
    let deferred = if key.deferred {
        " DEFERRABLE INITIALLY DEFERRED"
    } else if key.deferrable {
        " DEFERRABLE"
    } else {
        ""
    };
    let (own, others) = (names(&table, &key.columns), names(other, &key.referenced));
    Some(format!("FOREIGN KEY ({own}) REFERENCES {relation}({others}){actions}{deferred}"))
}

/// A condition as PostgreSQL shows it: with parentheses around each operation, but in short for people.
pub(crate) fn enclosed(condition: &str, pretty: bool) -> String {
    if !pretty && is_operation(condition) { format!("({condition})") } else { condition.to_owned() }
}

/// Whether an expression is more than a name or a call.
fn is_operation(text: &str) -> bool {
    let (mut depth, mut quote) = (0_usize, None);
    text.chars().any(|c| {
        match (quote, c) {
            (Some(open), _) if open == c => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, ' ') => return depth == 0,
            (None, _) => {}
        }
        false
    })
}

/// `PRIMARY KEY (a, b)`.
fn constraint_definition(ctx: &mut Context, oid: &Value, pretty: bool) -> Value {
    let Some(row) = ctx.lookup("pg_constraint", "oid", oid).into_iter().next() else { return Value::Null };
    let of = |name| row[column_of("pg_constraint", name)].clone();
    if of("contype").as_str() == "f" {
        return foreign_key_definition(ctx, oid).map_or(Value::Null, Value::text);
    }
    if of("contype").as_str() == "c" {
        let condition = of("conbin");
        let condition = with_type_names(ctx, condition.as_str());
        return Value::text(format!("CHECK ({})", enclosed(&condition, pretty)));
    }
    let kind = if of("contype").as_str() == "p" { "PRIMARY KEY" } else { "UNIQUE" };
    let index = of("conindid");
    let columns = (1..=of("conkey").elements().len() as i64).map(|at| index_definition(ctx, &index, at, false));
    let columns = columns.map(|column| column.as_str().to_owned()).collect::<Vec<_>>();
    Value::text(format!("{kind} ({})", columns.join(", ")))
}

fn listed(ctx: &Context, oid: &Value) -> Option<ListedFunction> {
    let position = oids::function_position(oid.as_int()?)?;
    ctx.catalog.functions().into_iter().nth(position)
}

fn own(ctx: &Context, oid: &Value) -> Option<Arc<FunctionDef>> {
    ctx.catalog.routines().into_iter().find(|own| Some(i64::from(own.oid)) == oid.as_int())
}

fn own_trigger(ctx: &mut Context, oid: &Value, pretty: bool) -> Option<String> {
    let tables = ctx.catalog.tables();
    let all = tables.iter().flat_map(|table| table.triggers.iter().map(move |trigger| (table, trigger)));
    let (table, trigger) = all.into_iter().find(|(_, trigger)| Some(i64::from(trigger.oid)) == oid.as_int())?;
    let function = ctx.catalog.routines().into_iter().find(|own| own.oid == trigger.function)?;
    let of = table.columns.iter().filter(|column| trigger.columns.contains(&column.id));
    let of = of.map(|column| super::quote_ident(&column.name)).collect::<Vec<_>>().join(", ");
    let update = if of.is_empty() { "UPDATE".to_owned() } else { format!("UPDATE OF {of}") };
    let events = [(trigger.on_insert, "INSERT"), (trigger.on_delete, "DELETE"), (trigger.on_update, update.as_str())];
    let events = events.into_iter().filter(|(fires, _)| *fires).map(|(_, event)| event).collect::<Vec<_>>();
    let time = if trigger.after { "AFTER" } else { "BEFORE" };
    let each = if trigger.each_statement { "STATEMENT" } else { "ROW" };
    let when =
        trigger.condition.as_ref().map_or_else(String::new, |text| format!(" WHEN ({})", enclosed(text, pretty)));
    let in_path = ctx.catalog.search_path().contains(&function.schema);
    let schema = if in_path { String::new() } else { format!("{}.", super::quote_ident(&function.schema)) };
    let (name, events) = (super::quote_ident(&trigger.name), events.join(" OR "));
    let arguments = trigger.arguments.iter().map(|argument| format!("'{}'", argument.replace('\'', "''")));
    let arguments = arguments.collect::<Vec<_>>().join(", ");
    let function = format!("{schema}{}({arguments})", super::quote_ident(&function.name));
    let table = relation_name(ctx, &Value::Int(table.id.0.into()), pretty);
    Some(format!("CREATE TRIGGER {name} {time} {events} ON {table} FOR EACH {each}{when} EXECUTE FUNCTION {function}"))
}

fn typed(name: &str, ty: &PgType) -> String {
    if name.is_empty() { ty.to_string() } else { format!("{} {ty}", super::quote_ident(name)) }
}

fn result_of(own: &FunctionDef) -> String {
    match &own.columns[..] {
        columns if own.names_columns => {
            let columns = columns.iter().map(|(name, ty)| typed(name, ty)).collect::<Vec<_>>();
            format!("TABLE({})", columns.join(", "))
        }
        [_, _, ..] if own.has_out => format!("{}record", if own.returns_set { "SETOF " } else { "" }),
        [] => if own.is_trigger { "trigger" } else { "void" }.to_owned(),
        [(_, ty), ..] => format!("{}{ty}", if own.returns_set { "SETOF " } else { "" }),
    }
}

fn function_arguments(ctx: &mut Context, oid: &Value, with_defaults: bool) -> Result<Value> {
    if let Some(own) = own(ctx, oid) {
        let arguments = own.arguments.iter().map(|argument| {
            let default = argument.default.as_ref().filter(|_| with_defaults);
            let mode = if own.is_procedure { "IN " } else { "" };
            mode.to_owned()
                + &typed(&argument.name, &argument.ty)
                + &default.map_or_else(String::new, |text| format!(" DEFAULT {text}"))
        });
        let out = own.columns.iter().filter(|_| own.has_out).map(|(name, ty)| format!("OUT {}", typed(name, ty)));
        return Ok(Value::text(arguments.chain(out).collect::<Vec<_>>().join(", ")));
    }
    if let Some(function) = listed(ctx, oid) {
        return Ok(Value::text(function.argument_list(with_defaults)));
    }
    let Some(row) = ctx.lookup("pg_proc", "oid", oid).into_iter().next() else { return Ok(Value::Null) };
    let names = row[column_of("pg_proc", "proargnames")].elements().to_vec();
    let types = row[column_of("pg_proc", "proargtypes")].elements().to_vec();
    let text = types.iter().enumerate().map(|(at, ty)| {
        let ty = ctx.type_name(ty.as_int().unwrap_or(0), -1);
        match names.get(at).map(Value::as_str).filter(|name| !name.is_empty()) {
            Some(name) => format!("{} {}", super::quote_ident(name), ty.as_str()),
            None => ty.as_str().to_owned(),
        }
    });
    let text: Vec<String> = text.collect();
    Ok(Value::text(text.join(", ")))
}

fn description(ctx: &mut Context, relation: &str, oid: &Value, class: Option<String>, sub: i64) -> Result<Value> {
    let class = class.and_then(|class| super::super::schema::find(None, &class)).map(|def| def.oid as i64);
    let rows = ctx.lookup(relation, "objoid", oid);
    let found = rows
        .into_iter()
        .find(|row| row[2].as_int() == Some(sub) && class.is_none_or(|class| row[1].as_int() == Some(class)));
    Ok(found.map_or(Value::Null, |row| row[3].clone()))
}

fn size(ctx: &mut Context, oid: &Value, part: fn(Bytes) -> u64) -> Result<Value> {
    if let Value::Text(name) = oid {
        return Ok(chunk_bytes_by_name(ctx, name).map_or(Value::Null, |bytes| Value::Int(part(bytes) as i64)));
    }
    let Some(oid) = oid.as_int() else { return Ok(Value::Null) };
    for table in ctx.catalog.tables() {
        if table.id.0 as i64 == oid {
            return Ok(Value::Int(part(ctx.catalog.table_bytes(table.id)) as i64));
        }
        if let Some(chunk) = ctx.catalog.chunks(table.id).iter().find(|chunk| oids::chunk(chunk.id) as i64 == oid) {
            return Ok(Value::Int(part(ctx.catalog.chunk_bytes(chunk)) as i64));
        }
    }
    let known = !ctx.lookup("pg_class", "oid", &Value::Int(oid)).is_empty();
    Ok(if known { Value::Int(0) } else { Value::Null })
}

/// `show_chunks` and its kin give a chunk as its qualified name: those of continuous aggregates are not in `pg_class`.
fn chunk_bytes_by_name(ctx: &Context, name: &str) -> Option<Bytes> {
    tables_with_partials(ctx.catalog).into_iter().find_map(|table| {
        let hypertable = table.hypertable.as_ref()?;
        let name = name.strip_prefix(hypertable.chunk_schema.as_str())?.strip_prefix('.')?;
        let chunks = name.starts_with(&hypertable.chunk_prefix).then(|| ctx.catalog.chunks(table.id))?;
        chunks.iter().find(|chunk| chunk.name(hypertable) == name).map(|chunk| ctx.catalog.chunk_bytes(chunk))
    })
}

/// Halves round away from zero; a unit is used up to ten times the next.
pub(crate) fn size_pretty(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
    let (mut size, mut unit) = (bytes, 0);
    // One bit more than the unit is kept, for the rounding.
    let mut doubled = false;
    let limit = |doubled: bool| if doubled { 20 * 1024 - 1 } else { 10 * 1024 };
    while size.unsigned_abs() >= limit(doubled) && unit < UNITS.len() - 1 {
        size >>= if doubled { 10 } else { 9 };
        doubled = true;
        unit += 1;
    }
    if doubled {
        size = if size > 0 { (size + 1) / 2 } else { (size - 1) / 2 };
    }
    format!("{size} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::size_pretty;

    /// From PostgreSQL 15: `SELECT pg_size_pretty(…::bigint)`.
    #[test]
    fn sizes_print_as_postgres_prints_them() {
        let cases = [(0, "0 bytes"), (8192, "8192 bytes"), (10239, "10239 bytes"), (10240, "10 kB"), (16384, "16 kB")];
        for (bytes, text) in cases {
            assert_eq!(size_pretty(bytes), text);
        }
        assert_eq!(size_pretty(10 * 1024 * 1024 - 1), "10 MB");
        assert_eq!(size_pretty(3_145_728), "3072 kB");
        assert_eq!(size_pretty(1 << 40), "1024 GB");
    }
}
