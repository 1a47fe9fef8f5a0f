//! Stored definitions as a session shows them: with today's names, qualified where its search path needs that.

use crate::relation_exists;
use catalog::search_path::{find, may_hide_builtin};
use catalog::{CatalogState, ColumnNames, Relation};
use definitions::TableDef;
use proto::TableId;
use tree::Stored;
use tree::print::{self, NamedRelation, Names, Owner, quote_ident};
use types::{PgType, UserType};

/// The text of a table's expression that is to be bound again. A call of a built-in function is qualified if a role that the
/// table's owner does not trust has an overload of it.
pub fn text_to_rebind(
    catalog: &CatalogState,
    path: &[String],
    expr: &Stored,
    table: &TableDef,
    is_of_trigger: bool,
) -> String {
    let columns = column_names(table);
    let owner = match is_of_trigger {
        true => Owner::Trigger { columns: &columns },
        false => Owner::Table { name: &table.name, columns: &columns },
    };
    let names = PathNames { catalog, database: &table.database, path, rebound_for: Some(&table.owner) };
    print::expression(expr, owner, &names, false)
}

fn column_names(table: &TableDef) -> ColumnNames {
    table.columns.iter().map(|column| (column.id, column.name.clone())).collect()
}

/// Names objects as a session with this search path must write them.
pub struct PathNames<'a> {
    catalog: &'a CatalogState,
    database: &'a str,
    path: &'a [String],
    /// The owner of a definition whose text is to be bound again.
    rebound_for: Option<&'a str>,
}

impl<'a> PathNames<'a> {
    pub fn new(catalog: &'a CatalogState, database: &'a str, path: &'a [String]) -> PathNames<'a> {
        PathNames { catalog, database, path, rebound_for: None }
    }

    /// As `pg_get_expr`. Without a table, it is an expression of a domain.
    pub fn expression_text(&self, expr: &Stored, table: Option<&TableDef>, pretty: bool) -> String {
        let columns = table.map(column_names).unwrap_or_default();
        let owner = table.map_or(Owner::Domain, |table| Owner::Table { name: &table.name, columns: &columns });
        print::expression(expr, owner, self, pretty)
    }

    pub fn trigger_condition_text(&self, expr: &Stored, table: &TableDef, pretty: bool) -> String {
        print::expression(expr, Owner::Trigger { columns: &column_names(table) }, self, pretty)
    }

    /// The query of a view, a materialized view or a continuous aggregate.
    pub fn query_text(&self, relation: TableId, pretty: bool) -> Option<String> {
        let (query, columns) = match self.catalog.relation_by_id(relation)? {
            Relation::View(view) => (&view.query, &view.columns),
            Relation::Table(table) => (&table.query.as_ref()?.query, &table.columns),
            Relation::Sequence(_) => return None,
        };
        let Ok(stored) = query.bound() else { return Some(UserType::shown(&query.unbound()?.sql).into_owned()) };
        // The columns of a materialized view are renamed as those of any table.
        let names = columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>();
        Some(print::query(stored, &names, self, pretty))
    }

    /// As `pg_get_function_sqlbody`.
    pub fn body_text(&self, def: &catalog::FunctionDef) -> Option<String> {
        let arguments = def.arguments.iter().map(|argument| argument.name.as_str()).collect::<Vec<_>>();
        print::body(def.stored.as_ref()?, &def.name, &arguments, self).ok()
    }

    /// `has` tells whether a schema has an object of this kind and name.
    fn qualified(&self, schema: &str, name: &str, has: impl Fn(&str) -> bool) -> String {
        let is_first = self.path.iter().find(|other| has(other)).is_some_and(|first| first == schema);
        in_schema(schema, name, is_first)
    }

    fn type_name(&self, oid: u32) -> Option<String> {
        let element = types::element_of_derived(oid).unwrap_or(oid);
        let own =
            self.catalog.any_type(element).or_else(|| self.catalog.types_with(catalog::Tag::Oid(oid)).next().cloned());
        let found = own.as_ref().map(|own| (own.ty.oid, &own.database, &own.schema, &own.ty.name));
        let found =
            found.or_else(|| self.catalog.domain(element).map(|own| (own.oid, &own.database, &own.schema, &own.name)));
        let Some((element, _, schema, name)) = found.filter(|(_, database, ..)| *database == self.database) else {
            return PgType::from_oid(oid).map(|ty| ty.to_string());
        };
        let brackets = if oid == element { "" } else { "[]" };
        let has = |schema: &str| {
            self.catalog.find_user_type(self.database, schema, name).is_some()
                || self.catalog.find_domain(self.database, schema, name).is_some()
                || self.catalog.relation(self.database, schema, name).is_some()
        };
        let is_built_in = types::pg_type::is_name_in_pg_catalog(name);
        Some(self.qualified(schema, name, |schema| !is_built_in && has(schema)) + brackets)
    }

    /// With `with_arguments`, as a `regprocedure`.
    fn function_name(&self, oid: u32, with_arguments: bool) -> Option<String> {
        let function = self.catalog.function(oid)?;
        let has = |schema: &str| {
            self.catalog.functions(self.database).any(|other| other.schema == schema && other.name == function.name)
        };
        let is_built_in =
            !tree::signatures::functions(&function.name).is_empty() && !tree::signatures::yields_name(&function.name);
        let name = self.qualified(&function.schema, &function.name, |schema| !is_built_in && has(schema));
        let oids = function.arguments.iter().map(|own| own.domain.map_or(own.ty.oid(), tree::DomainRef::type_oid));
        let types = oids.filter_map(|oid| self.type_name(oid));
        Some(if with_arguments { format!("{name}({})", types.collect::<Vec<_>>().join(",")) } else { name })
    }
}

impl Names for PathNames<'_> {
    fn relation(&self, id: TableId) -> Option<NamedRelation> {
        let found = self.catalog.relation_by_id(id)?;
        let (_, schema, name) = found.place();
        let is_visible = !relation_exists(None, name)
            && find(self.catalog, self.database, self.path, None, name).is_some_and(|other| other.id() == id);
        Some(NamedRelation {
            sql: in_schema(schema, name, is_visible),
            name: name.to_owned(),
            columns: found.column_names(),
        })
    }

    fn extension_schema(&self, extension: types::Extension) -> Option<String> {
        let home = self.catalog.home_of(self.database, extension)?;
        self.path.iter().all(|schema| schema != home).then(|| quote_ident(home))
    }

    fn operator(&self, oid: u32) -> Option<String> {
        let own = self.catalog.function(oid)?;
        let has = |schema: &&String| {
            self.catalog.routines_of_class(own.class(), self.database, schema, &own.name).next().is_some()
        };
        let types = own.arguments.iter().map(|argument| &argument.ty).collect::<Vec<_>>();
        let is_hidden =
            self.path.iter().find(has) != Some(&own.schema) || tree::signatures::is_exact_operator(&own.name, &types);
        is_hidden.then(|| format!("OPERATOR({}.{})", quote_ident(&own.schema), own.name))
    }

    fn builtin(&self, name: &str) -> Option<String> {
        // Such a name has its schema, and must not be quoted as a whole.
        if name.contains('.') {
            return Some(name.to_owned());
        }
        if let Some(role) = self.rebound_for
            && self
                .catalog
                .functions(self.database)
                .any(|own| own.name == name && !self.catalog.trusts(role, &own.owner))
        {
            return Some(in_schema("pg_catalog", name, false));
        }
        if may_hide_builtin(self.catalog, self.database, self.path, name)
            || (tree::signatures::yields_name(name)
                && self.catalog.functions(self.database).any(|own| own.name == name))
        {
            return Some(in_schema("pg_catalog", name, false));
        }
        tree::signatures::is_of_extension(name).then(|| {
            match self.catalog.functions(self.database).any(|own| own.name == name) {
                true => in_schema("pg_catalog", name, false),
                false => self.qualified("public", name, |schema| schema == "public"),
            }
        })
    }

    fn object(&self, ty: &PgType, oid: u32) -> Option<String> {
        match ty {
            PgType::Regclass => {
                let system = || crate::system_relation_name(oid);
                self.relation(TableId(oid)).map(|relation| relation.sql).or_else(system)
            }
            PgType::Regtype => self.type_name(oid),
            PgType::Regproc | PgType::Regprocedure => self.function_name(oid, *ty == PgType::Regprocedure),
            PgType::Regnamespace => {
                let mut schemas = self.catalog.database(self.database).ok()?.schemas.iter();
                schemas.find(|(_, schema)| schema.oid == oid).map(|(name, _)| quote_ident(name))
            }
            _ => self.catalog.role_by_oid(oid).map(|role| quote_ident(&role.name)),
        }
    }
}

fn in_schema(schema: &str, name: &str, is_visible: bool) -> String {
    if is_visible { quote_ident(name) } else { format!("{}.{}", quote_ident(schema), quote_ident(name)) }
}
