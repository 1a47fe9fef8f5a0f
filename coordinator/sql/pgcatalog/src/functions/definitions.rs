//! Definitions as SQL: `pg_get_indexdef`, `pg_get_viewdef` and their kin.

use super::Eval;
use crate::dump::{self, Step};
use crate::relations::{Index, Parameter, constraint_definition, indexes, parameters, view_definition};
use crate::schema::column_of;
use crate::{Catalogs, ListedFunction, Value, lookups, oids, quote_ident};
use catalog::FunctionDef;
use definitions::{ColumnDef, IndexItem, TableDef, TriggerTiming};
use proto::{Result, TableId};
use std::sync::Arc;
use types::PgType;

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("pg_get_expr", |catalogs, args| {
        let pretty =
            args.get(2).filter(|pretty| pretty.is_true()).and_then(|_| prettified(catalogs, &args[0], &args[1]));
        Ok(pretty.map_or_else(|| args[0].clone(), Value::text))
    }),
    ("pg_get_indexdef", |catalogs, args| {
        let column = args.get(1).and_then(Value::as_int).unwrap_or(0);
        let pretty = args.get(2).is_some_and(Value::is_true);
        Ok(index_definition(catalogs, &args[0], column, pretty))
    }),
    ("pg_get_constraintdef", |catalogs, args| {
        let pretty = args.get(1).is_some_and(Value::is_true);
        Ok(Value::opt_text(args[0].as_int().and_then(|oid| constraint_definition(catalogs, oid, pretty))))
    }),
    ("pg_get_viewdef", |catalogs, args| {
        let oid = args[0].as_int().map_or_else(|| catalogs.object_oid(&PgType::Regclass, args[0].as_str()), Ok)?;
        // A width at which to wrap lines implies `pretty`.
        let pretty = args[1] != Value::Bool(false);
        Ok(u32::try_from(oid).map_or(Value::Null, |oid| view_definition(catalogs.system(), oid, pretty)))
    }),
    ("pg_get_triggerdef", |catalogs, args| {
        let pretty = args.get(1).is_some_and(Value::is_true);
        Ok(Value::opt_text(own_trigger(catalogs, &args[0], pretty).or_else(|| dump_step(catalogs, &args[0]))))
    }),
    ("pg_get_function_result", |catalogs, args| {
        if let Some(own) = own(catalogs, &args[0]) {
            return Ok(if own.is_procedure { Value::Null } else { Value::text(result_of(catalogs, &own)) });
        }
        if let Some(function) = listed(catalogs, &args[0]) {
            return Ok(if function.kind == 'p' { Value::Null } else { Value::text(function.result) });
        }
        let result = catalogs.lookup_value("pg_proc", "oid", &args[0], "prorettype").and_then(|oid| oid.as_int());
        let is_set = catalogs.lookup_value("pg_proc", "oid", &args[0], "proretset").is_some_and(|set| set.is_true());
        let set = if is_set { "SETOF " } else { "" };
        Ok(Value::opt_text(result.map(|oid| format!("{set}{}", catalogs.type_name(oid, -1).as_str()))))
    }),
    ("pg_get_function_arguments", |catalogs, args| function_arguments(catalogs, &args[0], true)),
    ("pg_get_function_identity_arguments", |catalogs, args| function_arguments(catalogs, &args[0], false)),
    ("pg_get_functiondef", |catalogs, args| {
        let Some(own) = own(catalogs, &args[0]) else {
            return Ok(Value::Null);
        };
        if own.derived.is_some() {
            let message = format!("\"{}\" is an aggregate function", own.name);
            return Err(proto::Error::new(proto::SqlState::WRONG_OBJECT_TYPE, message));
        }
        let (schema, name) = (quote_ident(&own.schema), quote_ident(&own.name));
        let arguments = function_arguments(catalogs, &args[0], true)?;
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
            options.extend([" SET ", &quote_ident(name), " TO ", &values.join(", "), "\n"]);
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
        let returns =
            if own.is_procedure { String::new() } else { format!(" RETURNS {}\n", result_of(catalogs, &own)) };
        let returns = format!("{returns} LANGUAGE {}\n{options}", own.language);
        let body = catalogs.system().body_text(&own).unwrap_or_else(|| format!("AS {quote}{}{quote}", own.body));
        Ok(Value::text(format!("{head}{returns}{body}\n")))
    }),
    ("pg_get_function_sqlbody", |catalogs, args| {
        Ok(Value::opt_text(own(catalogs, &args[0]).and_then(|own| catalogs.system().body_text(&own))))
    }),
    ("pg_get_ruledef", |_, _| Ok(Value::Null)),
    ("pg_get_statisticsobjdef_columns", |_, _| Ok(Value::Null)),
    ("pg_get_statisticsobjdef", |_, _| Ok(Value::Null)),
];

/// The catalogs hold an expression as the text that is not pretty. This finds it among those of its table, and prints it again.
fn prettified(catalogs: &Catalogs, text: &Value, relation: &Value) -> Option<String> {
    let system = catalogs.system();
    let table = system.table(proto::TableId(u32::try_from(relation.as_int()?).ok()?))?;
    let indexes = indexes(&table);
    let named = indexes.iter().filter_map(|index| index.named.as_ref());
    let mut expressions = (table.columns.iter().filter_map(ColumnDef::expression))
        .chain(table.checks.iter().map(|check| &check.condition))
        .chain(table.security.policies.iter().flat_map(|policy| policy.conditions()))
        .chain(table.publishing.memberships.iter().flat_map(|own| &own.filter))
        .chain(named.flat_map(|index| index.items.iter().filter_map(IndexItem::expression).chain(&index.condition)));
    let found =
        expressions.find(|expression| system.expression_text(expression, Some(&table), false) == text.as_str())?;
    Some(system.expression_text(found, Some(&table), true))
}

fn relation_name(catalogs: &Catalogs, oid: &Value, only_if_needed: bool) -> String {
    let regclass = types::PgType::Regclass;
    let name = catalogs.object_name(&regclass, oid.as_int().unwrap_or(0));
    if only_if_needed || name.contains('.') {
        return name;
    }
    let schema = catalogs.lookup_value("pg_class", "oid", oid, "relnamespace");
    let schema = schema.and_then(|schema| catalogs.lookup_value("pg_namespace", "oid", &schema, "nspname"));
    schema.map_or(name.clone(), |schema| format!("{}.{name}", quote_ident(schema.as_str())))
}

fn find_index(catalogs: &Catalogs, oid: &Value) -> Option<(Arc<TableDef>, Index)> {
    let is_it = |index: &Index| Some(i64::from(index.oid)) == oid.as_int();
    let of = |table: Arc<TableDef>| indexes(&table).into_iter().find(is_it).map(|index| (table, index));
    lookups::by_oid(catalogs.system(), oid.as_int()?).tables(catalogs.system()).into_iter().find_map(of)
}

fn index_definition(catalogs: &Catalogs, oid: &Value, column: i64, pretty: bool) -> Value {
    let Some((table, index)) = find_index(catalogs, oid) else {
        return Value::Null;
    };
    match usize::try_from(column) {
        Ok(at) if at > 0 => {
            Value::text(index.item(catalogs.system(), &table, at - 1, false, pretty).unwrap_or_default())
        }
        _ => Value::text(index.definition(
            catalogs.system(),
            &table,
            &relation_name(catalogs, &Value::Int(table.id.0.into()), pretty),
            pretty,
        )),
    }
}

fn listed(catalogs: &Catalogs, oid: &Value) -> Option<ListedFunction> {
    let position = oids::function_position(oid.as_int()?)?;
    catalogs.system().functions().into_iter().nth(position)
}

fn own(catalogs: &Catalogs, oid: &Value) -> Option<Arc<FunctionDef>> {
    lookups::routine(catalogs.system(), u32::try_from(oid.as_int()?).ok()?)
}

fn dump_step(catalogs: &Catalogs, oid: &Value) -> Option<String> {
    let (state, oid) = (catalogs.system().state()?, u32::try_from(oid.as_int()?).ok()?);
    let id = TableId(*oids::stored(oid).first().filter(|_| dump::is_dumping(catalogs.system()))?);
    let relation = state.relation_by_id(state.aggregate_in(id).map_or(id, |aggregate| aggregate.view))?;
    let step = Step::all_of(state, relation.id()).into_iter().find(|step| step.oid == oid)?;
    step.statement(state).filter(|_| relation.place().0 == catalogs.system().current_database())
}

fn own_trigger(catalogs: &Catalogs, oid: &Value, pretty: bool) -> Option<String> {
    let tables = lookups::by_oid(catalogs.system(), oid.as_int()?).with_triggers(catalogs.system());
    let all = tables.iter().flat_map(|table| table.triggers.iter().map(move |trigger| (table, trigger)));
    let (table, trigger) = all.into_iter().find(|(_, trigger)| Some(i64::from(trigger.oid)) == oid.as_int())?;
    let function = lookups::routine(catalogs.system(), trigger.function)?;
    let of = table.columns.iter().filter(|column| trigger.columns.contains(&column.id));
    let of = of.map(|column| quote_ident(&column.name)).collect::<Vec<_>>().join(", ");
    let update = if of.is_empty() { "UPDATE".to_owned() } else { format!("UPDATE OF {of}") };
    let events = [
        (trigger.on_insert, "INSERT"),
        (trigger.on_delete, "DELETE"),
        (trigger.on_update, update.as_str()),
        (trigger.on_truncate, "TRUNCATE"),
    ];
    let events = events.into_iter().filter(|(fires, _)| *fires).map(|(_, event)| event).collect::<Vec<_>>();
    let mut tables = String::new();
    for (age, name) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
        tables.extend(name.iter().map(|name| format!(" {age} TABLE AS {}", quote_ident(name))));
    }
    let referencing = if tables.is_empty() { tables } else { format!(" REFERENCING{tables}") };
    let time = trigger.timing();
    let each = if trigger.each_statement { "STATEMENT" } else { "ROW" };
    let when = trigger.condition.as_ref().map_or_else(String::new, |condition| {
        format!(" WHEN ({})", catalogs.system().trigger_condition_text(condition, table, pretty))
    });
    let in_path = catalogs.system().search_path().contains(&function.schema);
    let schema = if in_path { String::new() } else { format!("{}.", quote_ident(&function.schema)) };
    let (name, events) = (quote_ident(&trigger.name), events.join(" OR "));
    let arguments = trigger.arguments.iter().map(|argument| format!("'{}'", argument.replace('\'', "''")));
    let arguments = arguments.collect::<Vec<_>>().join(", ");
    let function = format!("{schema}{}({arguments})", quote_ident(&function.name));
    let table = relation_name(catalogs, &Value::Int(table.id.0.into()), pretty);
    let (kind, timing) = match trigger.constraint {
        None => ("TRIGGER", ""),
        Some(TriggerTiming::NotDeferrable) => ("CONSTRAINT TRIGGER", " NOT DEFERRABLE INITIALLY IMMEDIATE"),
        Some(TriggerTiming::InitiallyImmediate) => ("CONSTRAINT TRIGGER", " DEFERRABLE INITIALLY IMMEDIATE"),
        Some(TriggerTiming::InitiallyDeferred) => ("CONSTRAINT TRIGGER", " DEFERRABLE INITIALLY DEFERRED"),
    };
    Some(format!(
        "CREATE {kind} {name} {time} {events} ON {table}{timing}{referencing} FOR EACH {each}{when} EXECUTE FUNCTION {function}"
    ))
}

/// A type of the user's own is qualified where the search path does not find it.
fn type_text(catalogs: &Catalogs, ty: &PgType, oid: u32, domain: Option<tree::DomainRef>) -> String {
    if let Some(domain) = domain {
        return format!("{}{}", catalogs.type_name(domain.oid.into(), -1).as_str(), "[]".repeat(domain.dimensions));
    }
    if PgType::from_oid(oid).is_some_and(|ty| ty.extension().is_none()) {
        ty.to_string()
    } else {
        catalogs.object_name(&PgType::Regtype, oid.into())
    }
}

fn declaration(catalogs: &Catalogs, parameter: &Parameter) -> String {
    let ty = type_text(catalogs, parameter.ty, parameter.type_oid, parameter.domain);
    if parameter.name.is_empty() { ty } else { format!("{} {ty}", quote_ident(parameter.name)) }
}

fn result_of(catalogs: &Catalogs, own: &FunctionDef) -> String {
    let ty = match (own.row_of, &own.columns[..]) {
        _ if own.names_columns => {
            let columns = parameters(own).into_iter().filter(|parameter| parameter.mode == 't');
            let columns = columns.map(|column| declaration(catalogs, &column)).collect::<Vec<_>>();
            return format!("TABLE({})", columns.join(", "));
        }
        (Some(relation), _) => catalogs.object_name(&PgType::Regclass, relation.0.into()),
        (None, []) => if own.is_trigger { "trigger" } else { "void" }.to_owned(),
        (None, [(_, ty)]) => type_text(catalogs, ty, ty.oid(), own.column_domain(0)),
        (None, _) => "record".to_owned(),
    };
    if own.returns_set { format!("SETOF {ty}") } else { ty }
}

fn function_arguments(catalogs: &Catalogs, oid: &Value, with_defaults: bool) -> Result<Value> {
    if let Some(own) = own(catalogs, oid) {
        let arguments = parameters(&own).into_iter().filter(|parameter| parameter.mode != 't').map(|parameter| {
            let mode = match parameter.mode {
                'o' => "OUT ",
                'b' => "INOUT ",
                'v' => "VARIADIC ",
                _ if own.is_procedure => "IN ",
                _ => "",
            };
            let default = parameter.default.filter(|_| with_defaults);
            let default =
                default.map(|value| format!(" DEFAULT {}", catalogs.system().expression_text(value, None, false)));
            format!("{mode}{}{}", declaration(catalogs, &parameter), default.unwrap_or_default())
        });
        let arguments = arguments.collect::<Vec<_>>();
        return Ok(Value::text(match own.aggregate().and_then(|def| def.direct_count) {
            None => arguments.join(", "),
            Some(0) => format!("ORDER BY {}", arguments.join(", ")),
            Some(count) => format!("{} ORDER BY {}", arguments[..count].join(", "), arguments[count..].join(", ")),
        }));
    }
    if let Some(function) = listed(catalogs, oid) {
        return Ok(Value::text(function.argument_list(with_defaults)));
    }
    let Some(row) = catalogs.lookup("pg_proc", "oid", oid).into_iter().next() else {
        return Ok(Value::Null);
    };
    let names = row[column_of("pg_proc", "proargnames")].elements().to_vec();
    let types = row[column_of("pg_proc", "proargtypes")].elements().to_vec();
    let text = types.iter().enumerate().map(|(at, ty)| {
        let ty = catalogs.type_name(ty.as_int().unwrap_or(0), -1);
        match names.get(at).map(Value::as_str).filter(|name| !name.is_empty()) {
            Some(name) => format!("{} {}", quote_ident(name), ty.as_str()),
            None => ty.as_str().to_owned(),
        }
    });
    let text: Vec<String> = text.collect();
    Ok(Value::text(text.join(", ")))
}
