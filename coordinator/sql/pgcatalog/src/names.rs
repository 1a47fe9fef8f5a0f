//! Oids to names and back: the input and output of `regclass`, `regtype` and their kin.

use super::catalogs::Catalogs;
use super::schema::column_of;
use super::selection::Selection;
use super::value::{Row, Value};
use super::{lookups, oids};
use functions::{quote_ident, split_ident};
use proto::{Error, Result, SqlState};
use types::{PgType, TimeLimits};

/// What `format_type` says of an oid that no type has.
const UNKNOWN_TYPE: &str = "???";

impl Catalogs {
    /// How a value of the object identifier type `ty` prints: `-` for zero, and the number when nothing has that oid.
    pub(crate) fn object_name(&self, ty: &PgType, oid: i64) -> String {
        let key = Value::Int(oid);
        let plain = |relation, column| Some(quote_ident(self.lookup_value(relation, "oid", &key, column)?.as_str()));
        let name = match ty {
            _ if oid == 0 => Some("-".to_owned()),
            PgType::Regclass => self.class_name(oid),
            PgType::Regtype => Some(self.type_name(oid, -1).as_str().to_owned()).filter(|name| name != UNKNOWN_TYPE),
            PgType::Regproc => self.function_name(&key),
            PgType::Regprocedure => self.function_name(&key).map(|name| {
                let types = self.lookup_value("pg_proc", "oid", &key, "proargtypes").unwrap_or(Value::Null);
                let types = types.elements().iter().filter_map(Value::as_int);
                let types = types.map(|oid| self.object_name(&PgType::Regtype, oid)).collect::<Vec<_>>();
                format!("{name}({})", types.join(","))
            }),
            PgType::Regnamespace => plain("pg_namespace", "nspname"),
            _ => plain("pg_authid", "rolname"),
        };
        name.unwrap_or_else(|| oid.to_string())
    }

    /// At least the oids for which `object_name` gives this text. `None` if they cannot be looked up.
    pub(crate) fn oids_printed_as(&self, ty: &PgType, text: &str) -> Option<Vec<i64>> {
        let (relation, column) = match ty {
            _ if text == "-" => return Some(vec![0]),
            _ if let Ok(oid) = text.parse::<i64>() => return Some(vec![oid]),
            PgType::Regclass => ("pg_class", "relname"),
            PgType::Regnamespace => ("pg_namespace", "nspname"),
            PgType::Regrole => ("pg_authid", "rolname"),
            _ => return None,
        };
        let (name, oid_at) = (split_ident(text, true).ok()?.pop()?, column_of(relation, "oid"));
        let unlisted = self.unlisted_classes(lookups::by_name(self.system(), &name)).map(|(oid, ..)| i64::from(oid));
        Some(
            self.find(relation, column, &Value::text(&name), |row| row[oid_at].as_int())
                .flatten()
                .chain(unlisted)
                .collect(),
        )
    }

    /// It is qualified unless the search path finds it.
    fn class_name(&self, oid: i64) -> Option<String> {
        let key = Value::Int(oid);
        match self.name_and_visibility("pg_class", "relname", "relnamespace", &key) {
            Some((name, true)) => Some(quote_ident(name.as_str())),
            Some((name, false)) => self.qualified(&self.lookup_value("pg_class", "oid", &key, "relnamespace")?, &name),
            None => {
                let (_, schema, name) = self
                    .unlisted_classes(lookups::by_oid(self.system(), oid))
                    .find(|(own, ..)| i64::from(*own) == oid)?;
                Some(format!("{}.{}", quote_ident(&schema), quote_ident(&name)))
            }
        }
    }

    /// The oid, schema and name of the tables that hold the partials of continuous aggregates, and of their chunks. They are not
    /// in `pg_class`, but TimescaleDB's functions and views name them.
    fn unlisted_classes(&self, among: Selection) -> impl Iterator<Item = (u32, String, String)> {
        among.views(self.system()).into_iter().filter_map(|view| view.continuous).flat_map(move |(_, table)| {
            let chunks = among.chunks(self.system(), table.id).into_iter().filter_map(|chunk| {
                let hypertable = table.hypertable.as_ref()?;
                Some((oids::chunk(chunk.id), hypertable.chunk_schema.clone(), chunk.name(hypertable)))
            });
            chunks.chain([(table.id.0, table.schema.clone(), table.name.clone())]).collect::<Vec<_>>()
        })
    }

    fn function_name(&self, oid: &Value) -> Option<String> {
        if let Some(name) = oid.as_int().and_then(oids::support_name) {
            return Some(quote_ident(name));
        }
        let name = self.lookup_value("pg_proc", "oid", oid, "proname")?;
        let schema = self.lookup_value("pg_proc", "oid", oid, "pronamespace")?;
        match self.search_path_oids().contains(&schema.as_int()?) {
            true => Some(quote_ident(name.as_str())),
            false => self.qualified(&schema, &name),
        }
    }

    fn qualified(&self, schema_oid: &Value, name: &Value) -> Option<String> {
        let schema = self.lookup_value("pg_namespace", "oid", schema_oid, "nspname")?;
        Some(format!("{}.{}", quote_ident(schema.as_str()), quote_ident(name.as_str())))
    }

    /// The namespaces a bare name is looked for in, first one first.
    pub(crate) fn search_path_oids(&self) -> Vec<i64> {
        let path = self.system().search_path();
        let implicit = (!path.iter().any(|name| name == "pg_catalog")).then(|| "pg_catalog".to_owned());
        let names = implicit.into_iter().chain(path);
        names
            .filter_map(|name| self.lookup_value("pg_namespace", "nspname", &Value::text(name), "oid")?.as_int())
            .collect()
    }

    /// The name of an object, and whether that name alone finds it and not another one in an earlier schema.
    pub(super) fn name_and_visibility(
        &self,
        relation: &str,
        name: &'static str,
        namespace: &str,
        oid: &Value,
    ) -> Option<(Value, bool)> {
        let (name_at, namespace_at) = (column_of(relation, name), column_of(relation, namespace));
        let read = |row: &Row| (row[name_at].clone(), row[namespace_at].as_int());
        let ((own_name, own_schema), path) = (self.find(relation, "oid", oid, read).next()?, self.search_path_oids());
        let rank = |schema: Option<i64>| path.iter().position(|oid| Some(*oid) == schema);
        let is_first = |own: usize| {
            own == 0
                || self
                    .find(relation, name, &own_name, read)
                    .all(|(_, other)| rank(other).is_none_or(|other| other >= own))
        };
        let is_visible = rank(own_schema).is_some_and(is_first);
        Some((own_name, is_visible))
    }

    /// `format_type`.
    pub(crate) fn type_name(&self, oid: i64, typmod: i64) -> Value {
        if let Some(ty) = u32::try_from(oid).ok().and_then(PgType::from_oid) {
            // As `PgType::typmod` counts the dimensions of an array.
            let further = if matches!(ty, PgType::Array(_)) { usize::try_from(-1 - typmod).unwrap_or(0) } else { 0 };
            let further = "[]".repeat(further.min(types::DIMENSIONS_MAX));
            let (extension, name) = (ty.extension(), format!("{}{further}", with_typmod(ty, typmod)));
            return Value::text(crate::extensions::qualified(extension, name, self.system()));
        }
        let Some(row) = self.lookup("pg_type", "oid", &Value::Int(oid)).into_iter().next() else {
            if let Some(name) = u32::try_from(oid)
                .ok()
                .and_then(types::element_of_derived)
                .and_then(|table| self.class_name(table.into()))
            {
                return Value::text(name + "[]");
            }
            // `pg_type` lacks the row types of chunks and of the system's relations.
            return Value::text(self.class_name(oid).as_deref().unwrap_or(UNKNOWN_TYPE));
        };
        let name = row[column_of("pg_type", "typname")].as_str();
        let element = row[column_of("pg_type", "typelem")].as_int().unwrap_or(0);
        if let (Some(_), true) = (name.strip_prefix('_'), element != 0) {
            let brackets = "[]".repeat(usize::try_from(-typmod).unwrap_or(1).clamp(1, types::DIMENSIONS_MAX));
            return Value::text(format!("{}{brackets}", self.type_name(element, -1).as_str()));
        }
        let namespace = row[column_of("pg_type", "typnamespace")].clone();
        let schema = self.lookup_value("pg_namespace", "oid", &namespace, "nspname");
        match schema.as_ref().map(Value::as_str) {
            Some("information_schema") => Value::text(format!("information_schema.{name}")),
            Some("pg_catalog") | None => Value::text(name),
            Some(schema) => match self.name_and_visibility("pg_type", "typname", "typnamespace", &Value::Int(oid)) {
                Some((_, true)) => Value::text(quote_ident(name)),
                _ => Value::text(format!("{}.{}", quote_ident(schema), quote_ident(name))),
            },
        }
    }

    /// The value of the object identifier type `ty` that `text` spells.
    ///
    /// # Errors
    /// `42P01`, `42704`, `42883` or `3F000` when there is no such object.
    pub fn object_oid(&self, ty: &PgType, text: &str) -> Result<i64> {
        let text = text.trim();
        let found = match text.parse::<u32>() {
            Ok(oid) => Some(oid.into()),
            Err(_) if text == "-" => Some(0),
            Err(_) => self.find_object(ty, text)?,
        };
        let (code, kind) = match ty {
            PgType::Regclass => (SqlState::UNDEFINED_TABLE, "relation"),
            PgType::Regtype => (SqlState::UNDEFINED_OBJECT, "type"),
            PgType::Regproc | PgType::Regprocedure => (SqlState::UNDEFINED_FUNCTION, "function"),
            PgType::Regnamespace => (SqlState::INVALID_SCHEMA_NAME, "schema"),
            _ => (SqlState::UNDEFINED_OBJECT, "role"),
        };
        found.ok_or_else(|| Error::new(code, format!("{kind} \"{text}\" does not exist")))
    }

    /// `to_regclass` and its kin.
    pub(super) fn find_object(&self, ty: &PgType, text: &str) -> Result<Option<i64>> {
        let plain = |relation, column| {
            let name = Value::text(name_parts(text)?.pop().unwrap_or_default());
            Ok(self.lookup_value(relation, column, &name, "oid").and_then(|oid| oid.as_int()))
        };
        match ty {
            PgType::Regclass => self.find_class(text),
            PgType::Regtype => self.find_type(text),
            PgType::Regproc | PgType::Regprocedure => self.find_function(text),
            PgType::Regnamespace => plain("pg_namespace", "nspname"),
            _ => plain("pg_authid", "rolname"),
        }
    }

    pub(super) fn find_class(&self, text: &str) -> Result<Option<i64>> {
        let (schema, name) = self.schema_and_name(text)?;
        let listed = self.find_in_path("pg_class", ["relname", "relnamespace"], schema.as_deref(), &name, |_| true);
        Ok(listed.or_else(|| {
            let schema = schema?;
            let (oid, ..) = self
                .unlisted_classes(lookups::by_name(self.system(), &name))
                .find(|(_, own_schema, own)| *own_schema == schema && *own == name)?;
            Some(oid.into())
        }))
    }

    fn find_type(&self, text: &str) -> Result<Option<i64>> {
        let text = text.trim();
        if let Some(ty) = PgType::parse(text.strip_prefix("pg_catalog.").unwrap_or(text)).filter(|ty| !ty.yields_name())
        {
            return Ok(Some(i64::from(ty.oid())).filter(|oid| *oid != 0));
        }
        if let Some(element) = text.strip_suffix("[]") {
            let array = |oid: i64| match self.lookup_value("pg_type", "oid", &Value::Int(oid), "typarray") {
                Some(listed) => listed.as_int(),
                None => u32::try_from(oid).ok().map(|table| i64::from(types::derived_array_oid(table))),
            };
            return Ok(self.find_type(element)?.and_then(array).filter(|oid| *oid != 0));
        }
        let (schema, name) = self.schema_and_name(text)?;
        let found = self.find_in_path("pg_type", ["typname", "typnamespace"], schema.as_deref(), &name, |_| true);
        found.map_or_else(|| self.find_class(text), |oid| Ok(Some(oid)))
    }

    /// A name alone, or `name(type, …)`.
    fn find_function(&self, text: &str) -> Result<Option<i64>> {
        let (name, types) = match text.trim_end().strip_suffix(')').and_then(|call| call.split_once('(')) {
            Some((name, types)) => {
                let types = types.split(',').map(str::trim).filter(|ty| !ty.is_empty());
                (name, Some(types.map(|ty| self.find_type(ty)).collect::<Result<Vec<_>>>()?))
            }
            None => (text, None),
        };
        let ((schema, name), arguments) = (self.schema_and_name(name)?, column_of("pg_proc", "proargtypes"));
        let takes = |row: &Row| {
            types
                .as_ref()
                .is_none_or(|types| row[arguments].elements().iter().map(Value::as_int).eq(types.iter().copied()))
        };
        let first = |fits: &dyn Fn(&Row) -> bool| {
            self.find_in_path("pg_proc", ["proname", "pronamespace"], schema.as_deref(), &name, fits)
        };
        let (found, oid) = (first(&takes), column_of("pg_proc", "oid"));
        if types.is_none() && first(&|row| row[oid].as_int() != found).is_some() {
            return Err(Error::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\"")));
        }
        Ok(found)
    }

    fn schema_and_name(&self, text: &str) -> Result<(Option<String>, String)> {
        let (mut parts, system) = (name_parts(text)?, self.system());
        let name = parts.pop().unwrap_or_default();
        match parts.pop() {
            Some(schema) if !system.has_privilege(&system.current_user(), "schema", &schema, "USAGE", false) => {
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for schema {schema}")))
            }
            schema => Ok((schema, name)),
        }
    }

    /// The oid of the first object of this name that `fits`, in `schema` or else along the search path.
    fn find_in_path(
        &self,
        relation: &str,
        [name_column, schema_column]: [&'static str; 2],
        schema: Option<&str>,
        name: &str,
        fits: impl Fn(&Row) -> bool,
    ) -> Option<i64> {
        let schemas = match schema {
            Some(schema) => {
                let temporary = self.system().temporary_schema().filter(|_| schema == "pg_temp");
                let schema = Value::text(temporary.as_deref().unwrap_or(schema));
                vec![self.lookup_value("pg_namespace", "nspname", &schema, "oid")?.as_int()?]
            }
            None => self.search_path_oids(),
        };
        let (oid_at, schema_at, name) =
            (column_of(relation, "oid"), column_of(relation, schema_column), Value::text(name));
        schemas.into_iter().find_map(|schema| {
            let read =
                |row: &Row| row[oid_at].as_int().filter(|_| row[schema_at].as_int() == Some(schema) && fits(row));
            self.find(relation, name_column, &name, read).flatten().next()
        })
    }
}

fn with_typmod(ty: PgType, typmod: i64) -> PgType {
    let size = typmod - 4;
    match ty {
        PgType::Varchar(_) if size >= 0 => PgType::Varchar(Some(size as u32)),
        PgType::Bpchar(_) if size >= 0 => PgType::Bpchar(Some(size as u32)),
        PgType::Bit(_) if typmod > 0 => PgType::Bit(Some(typmod as u32)),
        PgType::Varbit(_) if typmod > 0 => PgType::Varbit(Some(typmod as u32)),
        // The scale has eleven bits, with its sign.
        PgType::Numeric(_) if size >= 0 => PgType::Numeric(Some(((size >> 16) as u16, (size << 5) as i16 >> 5))),
        PgType::Array(inner) => PgType::Array(Box::new(with_typmod(*inner, typmod))),
        ty if ty.has_precision() => {
            let limits = TimeLimits::of_modifier(&ty, typmod as i32);
            ty.limited(limits)
        }
        other => other.with_own_modifier(u32::try_from(typmod).ok()),
    }
}

/// The parts of a dotted name, each cut to 63 bytes as it would be in a statement.
fn name_parts(text: &str) -> Result<Vec<String>> {
    Ok(split_ident(text, true)?.iter().map(|part| part[..part.floor_char_boundary(63)].to_owned()).collect())
}
