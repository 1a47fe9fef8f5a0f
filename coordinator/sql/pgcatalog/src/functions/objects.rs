//! What an oid means: names, visibility, comments, properties and sizes.

use super::Eval;
use crate::relations::{Viewer, serial_sequence, tables_with_partials};
use crate::{Bytes, Catalogs, Value, acl, lookups, oids, schema};
use proto::{Error, Result, SqlState, TableId};
use types::PgType;

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("pg_table_is_visible", |catalogs, args| visible(catalogs, "pg_class", "relname", "relnamespace", &args[0])),
    ("pg_type_is_visible", |catalogs, args| visible(catalogs, "pg_type", "typname", "typnamespace", &args[0])),
    ("pg_function_is_visible", |catalogs, args| in_path(catalogs, "pg_proc", "pronamespace", &args[0])),
    ("pg_collation_is_visible", |catalogs, args| in_path(catalogs, "pg_collation", "collnamespace", &args[0])),
    ("pg_operator_is_visible", |catalogs, args| in_path(catalogs, "pg_operator", "oprnamespace", &args[0])),
    ("pg_opclass_is_visible", |catalogs, args| in_path(catalogs, "pg_opclass", "opcnamespace", &args[0])),
    ("pg_opfamily_is_visible", |catalogs, args| in_path(catalogs, "pg_opfamily", "opfnamespace", &args[0])),
    ("pg_conversion_is_visible", |catalogs, args| in_path(catalogs, "pg_conversion", "connamespace", &args[0])),
    ("pg_statistics_obj_is_visible", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_config_is_visible", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_dict_is_visible", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_parser_is_visible", |_, _| Ok(Value::Bool(false))),
    ("pg_ts_template_is_visible", |_, _| Ok(Value::Bool(false))),
    ("format_type", |catalogs, args| {
        Ok(match args[0].as_int() {
            Some(0) => Value::text("-"),
            Some(oid)
                if args[1].as_int() == Some(-1)
                    && let Some(ty) = types::PgType::from_oid(oid as u32)
                    && *ty.innermost().0 == types::PgType::Bit(None) =>
            {
                Value::text(ty.in_sql())
            }
            // Without a length, `character` would be read as `character(1)`.
            Some(oid)
                if let Some(modifier @ ..0) = args[1].as_int()
                    && PgType::from_oid(oid as u32).is_some_and(|ty| matches!(ty.innermost().0, PgType::Bpchar(_))) =>
            {
                Value::text(catalogs.type_name(oid, modifier).as_str().replace("character", "bpchar"))
            }
            Some(oid) => catalogs.type_name(oid, args[1].as_int().unwrap_or(-1)),
            None => Value::Null,
        })
    }),
    ("pg_get_userbyid", |catalogs, args| {
        let name = catalogs.lookup_value("pg_authid", "oid", &args[0], "rolname");
        Ok(name.unwrap_or_else(|| Value::text(format!("unknown (OID={})", args[0].as_int().unwrap_or(0)))))
    }),
    ("pg_get_serial_sequence", |catalogs, args| {
        let text = args[0].as_str();
        let missing = || Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{text}\" does not exist"));
        let table = catalogs.find_class(text)?.and_then(|oid| u32::try_from(oid).ok()).ok_or_else(missing)?;
        let found = serial_sequence(catalogs.system(), TableId(table), args[1].as_str());
        Ok(found.map_or(Value::Null, Value::text))
    }),
    ("oidvectortypes", |catalogs, args| {
        let names = args[0]
            .elements()
            .iter()
            .map(|oid| catalogs.object_name(&types::PgType::Regtype, oid.as_int().unwrap_or(0)));
        Ok(Value::text(names.collect::<Vec<_>>().join(", ")))
    }),
    ("pg_sequence_last_value", |catalogs, args| {
        let sequences = lookups::by_oid(catalogs.system(), args[0].as_int().unwrap_or(0)).sequences(catalogs.system());
        let found = sequences.iter().find(|sequence| Some(i64::from(sequence.id.0)) == args[0].as_int());
        if let Some(denied) = found.filter(|own| !Viewer::of(catalogs.system()).may_read_sequence(own.id.0)) {
            let message = format!("permission denied for sequence {}", denied.name);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let position = found.and_then(|sequence| catalogs.system().positions(std::slice::from_ref(sequence)).pop());
        let last = position.filter(|position| position.is_called).map(|position| position.last);
        Ok(last.map_or(Value::Null, Value::Int))
    }),
    ("pg_get_replica_identity_index", |catalogs, args| {
        let table = catalogs.system().table(TableId(args[0].as_int().unwrap_or(0) as u32));
        Ok(table.and_then(|table| Some(Value::Int(table.identity_key()?.oid.into()))).unwrap_or(Value::Null))
    }),
    ("obj_description", |catalogs, args| {
        let class = args.get(1).map(|class| class.as_str().to_owned());
        description(catalogs, "pg_description", &args[0], class, 0)
    }),
    ("col_description", |catalogs, args| {
        description(catalogs, "pg_description", &args[0], Some("pg_class".to_owned()), args[1].as_int().unwrap_or(0))
    }),
    ("shobj_description", |catalogs, args| {
        let class = args[1].as_str().to_owned();
        let found = catalogs.lookup("pg_shdescription", "objoid", &args[0]);
        let class = schema::find(None, &class).map(|def| def.oid as i64);
        let row = found.into_iter().find(|row| row[1].as_int() == class);
        Ok(row.map_or(Value::Null, |row| row[2].clone()))
    }),
    ("pg_relation_is_publishable", |catalogs, args| {
        let system = catalogs.system();
        Ok(match system.state().zip(system.table(TableId(args[0].as_int().unwrap_or(0) as u32))) {
            Some((state, table)) => Value::Bool(state.is_publishable(&table)),
            None => {
                catalogs.lookup_value("pg_class", "oid", &args[0], "oid").map_or(Value::Null, |_| Value::Bool(false))
            }
        })
    }),
    ("pg_relation_is_updatable", |_, _| Ok(Value::Int(0))),
    ("pg_column_is_updatable", |_, _| Ok(Value::Bool(false))),
    ("pg_relation_filenode", |_, _| Ok(Value::Null)),
    ("pg_relation_filepath", |_, _| Ok(Value::Null)),
    ("pg_table_size", |catalogs, args| size(catalogs, &args[0], |bytes| bytes.table)),
    ("pg_relation_size", |catalogs, args| size(catalogs, &args[0], |bytes| bytes.table)),
    ("pg_indexes_size", |catalogs, args| size(catalogs, &args[0], |bytes| bytes.index)),
    ("pg_total_relation_size", |catalogs, args| size(catalogs, &args[0], Bytes::total)),
    ("pg_tablespace_location", |_, _| Ok(Value::text(""))),
    ("pg_tablespace_size", |_, _| Ok(Value::Null)),
    ("to_regclass", |catalogs, args| found(catalogs, &PgType::Regclass, &args[0])),
    ("to_regtype", |catalogs, args| found(catalogs, &PgType::Regtype, &args[0])),
    ("to_regproc", |catalogs, args| found(catalogs, &PgType::Regproc, &args[0])),
    ("to_regprocedure", |catalogs, args| found(catalogs, &PgType::Regprocedure, &args[0])),
    ("to_regnamespace", |catalogs, args| found(catalogs, &PgType::Regnamespace, &args[0])),
    ("to_regrole", |catalogs, args| found(catalogs, &PgType::Regrole, &args[0])),
    ("object_name", |catalogs, args| {
        each_element(&args[0], &args[1], &|ty, oid| {
            Ok(Value::text(catalogs.object_name(ty, oid.as_int().unwrap_or(0))))
        })
    }),
    ("object_oid", |catalogs, args| {
        each_element(&args[0], &args[1], &|ty, name| catalogs.object_oid(ty, name.as_str()).map(Value::Int))
    }),
    ("acldefault", |catalogs, args| {
        let owner = catalogs.lookup_value("pg_authid", "oid", &args[1], "rolname");
        let owner =
            owner.map_or_else(|| args[1].as_int().unwrap_or_default().to_string(), |name| name.as_str().to_owned());
        Ok(Value::texts(acl::default(args[0].as_str().chars().next().unwrap_or('c'), &owner)))
    }),
    ("pg_index_column_has_property", |_, args| Ok(Value::Bool(args[2].as_str() == "orderable"))),
    ("pg_stat_get_numscans", |_, _| Ok(Value::Null)),
    ("pg_stat_get_live_tuples", |catalogs, args| {
        let counts = catalogs.system().row_counts(&[args[0].as_int().unwrap_or_default() as u32]);
        Ok(counts.into_values().next().map_or(Value::Null, |rows| Value::Int(rows as i64)))
    }),
    ("pg_stat_get_dead_tuples", |_, _| Ok(Value::Null)),
    ("pg_stat_get_tuples_inserted", |_, _| Ok(Value::Null)),
    ("pg_stat_get_tuples_returned", |_, _| Ok(Value::Null)),
];

fn found(catalogs: &Catalogs, ty: &PgType, name: &Value) -> Result<Value> {
    Ok(catalogs.find_object(ty, name.as_str())?.map_or(Value::Null, Value::Int))
}

/// Converts a value, or each element of an array, to or from the object identifier type whose oid is `ty`.
fn each_element(value: &Value, ty: &Value, convert: &dyn Fn(&PgType, &Value) -> Result<Value>) -> Result<Value> {
    let object = ty.as_int().and_then(|oid| PgType::from_oid(u32::try_from(oid).ok()?)).filter(PgType::is_object);
    match (value, object) {
        (_, None) => Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "the type is not an object identifier type")),
        (Value::Null, _) => Ok(Value::Null),
        (Value::Array(elements), _) => {
            elements.iter().map(|element| each_element(element, ty, convert)).collect::<Result<_>>().map(Value::Array)
        }
        (value, Some(object)) => convert(&object, value),
    }
}

fn visible(catalogs: &Catalogs, relation: &str, name: &'static str, namespace: &str, oid: &Value) -> Result<Value> {
    Ok(catalogs
        .name_and_visibility(relation, name, namespace, oid)
        .map_or(Value::Null, |(_, is_visible)| Value::Bool(is_visible)))
}

/// Objects whose names may be overloaded: in the path is visible enough.
fn in_path(catalogs: &Catalogs, relation: &str, namespace: &str, oid: &Value) -> Result<Value> {
    let Some(schema) = catalogs.lookup_value(relation, "oid", oid, namespace) else {
        return Ok(Value::Null);
    };
    Ok(Value::Bool(catalogs.search_path_oids().iter().any(|path| Some(*path) == schema.as_int())))
}

fn description(catalogs: &Catalogs, relation: &str, oid: &Value, class: Option<String>, sub: i64) -> Result<Value> {
    let class = class.and_then(|class| schema::find(None, &class)).map(|def| def.oid as i64);
    let rows = catalogs.lookup(relation, "objoid", oid);
    let found = rows
        .into_iter()
        .find(|row| row[2].as_int() == Some(sub) && class.is_none_or(|class| row[1].as_int() == Some(class)));
    Ok(found.map_or(Value::Null, |row| row[3].clone()))
}

fn size(catalogs: &Catalogs, oid: &Value, part: fn(Bytes) -> u64) -> Result<Value> {
    let Some(oid) = oid.as_int() else {
        return Ok(Value::Null);
    };
    let selection = lookups::by_oid(catalogs.system(), oid);
    for table in tables_with_partials(&selection, catalogs.system()) {
        if table.id.0 as i64 == oid {
            return Ok(Value::Int(part(catalogs.system().table_bytes(table.id)) as i64));
        }
        let mut indexes = table.indexes.iter().map(|index| index.oid).chain(table.keys.iter().map(|key| key.oid));
        if let Some(index) = indexes.find(|index| i64::from(*index) == oid) {
            return Ok(Value::Int(
                part(Bytes { table: catalogs.system().index_bytes(table.id, index), index: 0 }) as i64
            ));
        }
        if let Some(chunk) =
            selection.chunks(catalogs.system(), table.id).iter().find(|chunk| oids::chunk(chunk.id) as i64 == oid)
        {
            return Ok(Value::Int(part(catalogs.system().chunk_bytes(chunk)) as i64));
        }
    }
    let known = !catalogs.lookup("pg_class", "oid", &Value::Int(oid)).is_empty();
    Ok(if known { Value::Int(0) } else { Value::Null })
}
