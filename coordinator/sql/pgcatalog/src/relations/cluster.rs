//! What belongs to the cluster rather than to one table: roles, databases, servers, extensions, settings, backends.

use super::cells::{int, relation_oid};
use super::model::{role_oid, schema_oid};
use super::{Maker, oids};
use crate::extensions::{available, timescaledb_version};
use crate::schema::Filler;
use crate::selection::Selection;
use crate::system::{ListedLock, SystemCatalog};
use crate::value::{Row, Value};
use cluster::locks::{AdvisoryKey, Object};
use service::statistics::query_id;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_authid" | "pg_roles" => roles,
        "pg_user" | "pg_shadow" => users,
        "pg_db_role_setting" => role_settings,
        "pg_auth_members" => members,
        "pg_database" => databases,
        "pg_shdescription" => descriptions,
        "pg_extension" => extensions,
        "pg_foreign_server" => servers,
        "pg_foreign_data_wrapper" => wrappers,
        "pg_settings" => settings,
        "pg_prepared_statements" => prepared_statements,
        "pg_cursors" => cursors,
        "pg_stat_activity" => activity,
        "pg_stat_statements" => super::statements::statements,
        "pg_stat_statements_info" => |_, catalog| super::statements::info(catalog),
        "pg_default_acl" => default_acls,
        "pg_stat_ssl" => encryption,
        "pg_hba_file_rules" => access_rules,
        "pg_locks" => locks,
        "pg_stat_database" => databases_statistics,
        "pg_stat_archiver" | "pg_stat_bgwriter" | "pg_stat_checkpointer" => idle_process,
        "pg_timezone_names" => |_, catalog| crate::functions::time_zones(catalog.now_us()),
        "pg_available_extensions" => |fill, catalog| available_extensions(fill, catalog, false),
        "pg_available_extension_versions" => |fill, catalog| available_extensions(fill, catalog, true),
        _ => return None,
    })
}

fn roles(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let relation = fill.def.name.as_str();
    let roles = fill.selection.roles(catalog).into_iter().map(|role| {
        let config = config(&role);
        let mut row = fill.row([
            ("oid", int(role.oid)),
            ("rolname", Value::text(role.name)),
            ("rolsuper", Value::Bool(role.superuser)),
            ("rolinherit", Value::Bool(role.inherit)),
            ("rolcreaterole", Value::Bool(role.create_role)),
            ("rolcreatedb", Value::Bool(role.create_db)),
            ("rolcanlogin", Value::Bool(role.login)),
            ("rolconnlimit", int(role.connection_limit)),
            ("rolvaliduntil", role.valid_until_us.map_or(Value::Null, Value::Timestamp)),
        ]);
        fill.set(&mut row, "rolreplication", Value::Bool(role.replication));
        fill.set(&mut row, "rolbypassrls", Value::Bool(role.bypass_rls));
        // Verifiers are never shown, not even to superusers.
        let password = if relation == "pg_roles" { Value::text("********") } else { Value::Null };
        fill.set(&mut row, "rolpassword", password);
        if relation == "pg_roles" {
            fill.set(&mut row, "rolconfig", config);
        }
        row
    });
    let has_owner = catalog.role_name(6171).is_some();
    let owner = (!has_owner).then(|| {
        fill.row([
            ("oid", int(6171)),
            ("rolname", Value::text("pg_database_owner")),
            ("rolinherit", Value::Bool(true)),
            ("rolconnlimit", int(-1)),
        ])
    });
    roles.chain(owner).collect()
}

/// Its settings for all databases.
fn config(role: &crate::system::Role) -> Value {
    role.settings
        .iter()
        .find(|(database, _)| *database == 0)
        .map_or(Value::Null, |(_, settings)| Value::texts(settings))
}

fn role_settings(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let of_databases = catalog.databases().into_iter().map(|database| (database.oid, 0, database.settings));
    let of_roles = fill
        .selection
        .roles(catalog)
        .into_iter()
        .flat_map(|role| role.settings.into_iter().map(move |(database, settings)| (database, role.oid, settings)));
    let rows = of_databases.chain(of_roles).filter(|(_, _, settings)| !settings.is_empty()).map(
        |(database, role, settings)| {
            fill.row([("setdatabase", int(database)), ("setrole", int(role)), ("setconfig", Value::texts(settings))])
        },
    );
    rows.collect()
}

fn descriptions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(state) = catalog.state() else { return Vec::new() };
    let databases = state.databases().map(|database| ("pg_database", database.oid, &database.comment));
    let roles = fill.selection.roles(catalog).into_iter().filter_map(|role| state.role_by_oid(role.oid));
    let objects = databases.chain(roles.map(|role| ("pg_authid", role.oid, &role.comment)));
    let comments = objects.filter_map(|(class, oid, comment)| Some((class, oid, comment.clone()?)));
    let rows = comments.map(|(class, oid, text)| {
        fill.row([("objoid", int(oid)), ("classoid", relation_oid(class)), ("description", Value::text(text))])
    });
    rows.collect()
}

fn users(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let users = fill.selection.roles(catalog).into_iter().filter(|role| role.login).map(|role| {
        fill.row([
            ("useconfig", config(&role)),
            ("usename", Value::text(role.name)),
            ("usesysid", int(role.oid)),
            ("usecreatedb", Value::Bool(role.create_db)),
            ("usesuper", Value::Bool(role.superuser)),
            ("userepl", Value::Bool(role.replication)),
            ("usebypassrls", Value::Bool(role.bypass_rls)),
            ("passwd", Value::text("********")),
            ("valuntil", role.valid_until_us.map_or(Value::Null, Value::Timestamp)),
        ])
    });
    users.collect()
}

fn members(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for role in fill.selection.roles(catalog) {
        rows.extend(role.member_of.iter().map(|group| {
            fill.row([
                ("roleid", Value::Int(role_oid(catalog, group))),
                ("member", int(role.oid)),
                ("grantor", int(10)),
                ("oid", int(oids::membership(role_oid(catalog, group) as u32, role.oid))),
                ("inherit_option", Value::Bool(role.inherit)),
                ("set_option", Value::Bool(true)),
                ("admin_option", Value::Bool(role.admin_of.contains(group))),
            ])
        }));
    }
    rows
}

fn databases(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.databases().into_iter().map(|database| {
        let template = matches!(database.name.as_str(), "template0" | "template1");
        let acl = template.then(|| {
            let owner = &database.owner;
            Value::texts([format!("=c/{owner}"), format!("{owner}=CTc/{owner}")])
        });
        fill.row([
            ("oid", int(database.oid)),
            ("datdba", Value::Int(role_oid(catalog, &database.owner))),
            ("encoding", int(6)),
            ("datlocprovider", Value::text("c")),
            ("datistemplate", Value::Bool(template)),
            ("datallowconn", Value::Bool(database.name != "template0")),
            ("datconnlimit", int(-1)),
            ("datfrozenxid", int(1)),
            ("datminmxid", int(1)),
            ("dattablespace", int(oids::DEFAULT_TABLESPACE)),
            ("datcollate", Value::text("C.UTF-8")),
            ("datctype", Value::text("C.UTF-8")),
            ("datacl", acl.or(database.acl.map(Value::texts)).unwrap_or(Value::Null)),
            ("datname", Value::text(database.name)),
        ])
    });
    rows.collect()
}

fn databases_statistics(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let backends = catalog.activity();
    let rows = catalog.databases().into_iter().map(|database| {
        let count = backends.iter().filter(|backend| backend.database == database.name).count();
        let counters = catalog.database_statistics().into_iter().flat_map(|all| all.columns(database.oid));
        fill.row(counters.map(|(name, count)| (name, Value::Int(count as i64))).chain([
            ("datid", int(database.oid)),
            ("numbackends", Value::Int(count as i64)),
            ("datname", Value::text(database.name)),
            ("stats_reset", Value::Timestamp(catalog.started_us())),
        ]))
    });
    rows.collect()
}

/// The statistics of a process that only PostgreSQL has. Exporters expect one row.
fn idle_process(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    vec![fill.row([("stats_reset", Value::Timestamp(catalog.started_us()))])]
}

fn extensions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let extension = |oid: u32, name: &str, schema: &str, version: &str| {
        // A dump has the coordinate systems that users have added.
        let tables = if name == "postgis" { Selection::ALL.tables(catalog) } else { Vec::new() };
        let systems =
            tables.iter().find(|table| table.schema == schema && table.name == crate::extensions::SPATIAL_REF_SYS);
        fill.row([
            ("extconfig", systems.map_or(Value::Null, |table| Value::array([int(table.id.0)]))),
            (
                "extcondition",
                systems.map_or(Value::Null, |_| Value::array([Value::text("WHERE srid NOT IN (3857, 4326)")])),
            ),
            ("oid", int(oid)),
            ("extname", Value::text(name)),
            ("extowner", catalog.extension_owner(name).map_or(int(10), |owner| Value::Int(role_oid(catalog, &owner)))),
            ("extnamespace", Value::Int(schema_oid(catalog, schema))),
            ("extrelocatable", Value::Bool(false)),
            ("extversion", Value::text(version)),
        ])
    };
    let plpgsql = extension(oids::PLPGSQL_EXTENSION, "plpgsql", "pg_catalog", "1.0");
    let timescaledb = extension(oids::TIMESCALEDB_EXTENSION, "timescaledb", "public", &timescaledb_version(catalog));
    let others = catalog.other_extensions().into_iter();
    let others = others.map(|(name, oid, schema, version)| extension(oid, &name, &schema, &version));
    [plpgsql].into_iter().chain(catalog.timescaledb().then_some(timescaledb)).chain(others).collect()
}

fn available_extensions(fill: &Filler, catalog: &dyn SystemCatalog, by_version: bool) -> Vec<Row> {
    let others = catalog.other_extensions();
    let installed = |name: &str| match name {
        "plpgsql" => true,
        "timescaledb" => catalog.timescaledb(),
        name => others.iter().any(|(other, ..)| other == name),
    };
    let rows = available(catalog).map(|(name, version, comment)| {
        let own = match by_version {
            true => [("version", Value::text(&version)), ("installed", Value::Bool(installed(name)))],
            false => [
                ("default_version", Value::text(&version)),
                ("installed_version", Value::opt_text(installed(name).then_some(&version))),
            ],
        };
        fill.row(own.into_iter().chain([("name", Value::text(name)), ("comment", Value::text(comment))]))
    });
    rows.collect()
}

fn wrappers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    if !catalog.timescaledb() && catalog.data_nodes().is_empty() {
        return Vec::new();
    }
    vec![fill.row([
        ("oid", int(oids::TIMESCALEDB_FDW)),
        ("fdwname", Value::text("timescaledb_fdw")),
        ("fdwowner", int(10)),
    ])]
}

fn servers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.data_nodes().into_iter().map(|server| {
        fill.row([
            ("oid", int(server.oid)),
            ("srvowner", Value::Int(role_oid(catalog, &server.owner))),
            ("srvfdw", int(oids::TIMESCALEDB_FDW)),
            ("srvoptions", super::timescale::options(&server)),
            ("srvacl", server.acl.as_ref().map_or(Value::Null, Value::texts)),
            ("srvname", Value::text(server.name)),
        ])
    });
    rows.collect()
}

fn settings(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut settings = catalog.settings();
    settings.sort_by_key(|setting| setting.name.to_lowercase());
    let some = |text: &str| {
        if text.is_empty() { Value::Null } else { Value::text(text) }
    };
    let rows = settings.into_iter().map(|setting| {
        fill.row([
            ("name", Value::text(&setting.name)),
            ("setting", Value::text(setting.value)),
            ("unit", some(setting.unit)),
            ("category", Value::text(setting.category)),
            ("short_desc", Value::text(setting.description)),
            ("context", Value::text(setting.context)),
            ("vartype", Value::text(setting.vartype)),
            ("source", Value::text(setting.source)),
            ("min_val", some(&setting.min)),
            ("max_val", some(&setting.max)),
            ("enumvals", if setting.choices.is_empty() { Value::Null } else { Value::texts(setting.choices) }),
            ("boot_val", Value::text(&setting.default)),
            ("reset_val", Value::text(setting.reset)),
            ("pending_restart", Value::Bool(false)),
        ])
    });
    rows.collect()
}

fn prepared_statements(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let is_prepare = |text: &str| text.get(..7).is_some_and(|word| word.eq_ignore_ascii_case("prepare"));
    let mut all = catalog.prepared_statements().into_iter().flat_map(|all| all.iter()).collect::<Vec<_>>();
    all.sort_by_key(|(name, _)| *name);
    let rows = all.into_iter().map(|(name, prepared)| {
        fill.row([
            ("name", Value::text(name)),
            ("statement", Value::text(&prepared.statement.text)),
            ("prepare_time", Value::Timestamp(prepared.made_us)),
            ("parameter_types", Value::array(prepared.parameter_oids().iter().map(|oid| int(*oid)))),
            ("from_sql", Value::Bool(is_prepare(&prepared.statement.text))),
            ("generic_plans", int(0)),
            ("custom_plans", int(0)),
        ])
    });
    rows.collect()
}

fn cursors(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.cursors().into_iter().map(|cursor| {
        fill.row([
            ("name", Value::text(cursor.name)),
            ("statement", Value::text(cursor.text)),
            ("is_holdable", Value::Bool(cursor.holdable)),
            ("is_binary", Value::Bool(false)),
            ("is_scrollable", Value::Bool(cursor.scrollable)),
            ("creation_time", Value::Timestamp(cursor.made_us)),
        ])
    });
    rows.collect()
}

fn locks(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let databases = catalog.databases();
    let rows = catalog.locks().into_iter().map(|ListedLock { wanted, granted, database }| {
        let database = databases.iter().find(|other| Some(&other.name) == database.as_ref());
        let mut row = fill.row([
            ("database", database.map_or(Value::Null, |database| int(database.oid))),
            ("pid", wanted.owner.pid().map_or(Value::Null, int)),
            ("mode", Value::text(wanted.mode.name())),
            ("granted", Value::Bool(granted)),
            ("locktype", Value::text(wanted.object.kind())),
            ("fastpath", Value::Bool(false)),
        ]);
        let half = |key: i64| Value::Int(key & 0xffff_ffff);
        let about = match wanted.object {
            Object::Transaction(number) => {
                vec![("transactionid", Value::Int(number as i64 & 0xffff_ffff))]
            }
            Object::Row(_) | Object::RowQueue(..) => Vec::new(),
            Object::Job(job) => vec![("objid", int(job))],
            Object::Table(table) => {
                vec![("relation", int(table.0))]
            }
            Object::Advisory { key, .. } => {
                let (first, second, kind) = match key {
                    AdvisoryKey::Whole(key) => (half(key >> 32), half(key), 1),
                    AdvisoryKey::Pair(first, second) => (half(first.into()), half(second.into()), 2),
                };
                let kind = ("objsubid", int(kind));
                vec![("classid", first), ("objid", second), kind]
            }
        };
        about.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        row
    });
    // Schedulers read this row to tell their transactions apart.
    let own_id = Value::text(format!("{}/{}", catalog.backend_pid(), catalog.now_us() & 0xffff_ffff));
    let own = fill.row([
        ("locktype", Value::text("virtualxid")),
        ("virtualxid", own_id.clone()),
        ("virtualtransaction", own_id),
        ("pid", int(catalog.backend_pid())),
        ("mode", Value::text("ExclusiveLock")),
        ("granted", Value::Bool(true)),
        ("fastpath", Value::Bool(true)),
    ]);
    rows.chain([own]).collect()
}

fn default_acls(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let database = catalog.state().and_then(|state| state.database(&catalog.current_database()).ok());
    let Some(database) = database else { return Vec::new() };
    let rows = (1..).zip(crate::privileges::default_acls(database)).map(|(number, (role, schema, kind, acl))| {
        fill.row([
            ("oid", int(oids::DEFAULT_ACLS + number)),
            ("defaclrole", Value::Int(role_oid(catalog, &role))),
            ("defaclnamespace", schema.map_or(int(0), |schema| Value::Int(schema_oid(catalog, &schema)))),
            ("defaclobjtype", Value::text(kind.to_string())),
            ("defaclacl", Value::texts(acl)),
        ])
    });
    rows.collect()
}

fn encryption(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.activity().into_iter().filter_map(|backend| {
        // Others' are not shown.
        let tls = backend.details?.tls;
        let mut row = fill.row([("pid", int(backend.pid)), ("ssl", Value::Bool(tls.is_some()))]);
        if let Some(tls) = tls {
            let name = tls.client.as_ref().map(|name| format!("/CN={name}"));
            let known = [
                ("version", Value::text(&tls.version)),
                ("cipher", Value::text(tls.cipher.clone())),
                ("bits", int(tls.bits)),
                ("client_dn", Value::opt_text(name)),
            ];
            known.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        }
        Some(row)
    });
    rows.collect()
}

fn access_rules(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let texts = |texts: Vec<String>| match texts.is_empty() {
        true => Value::Null,
        false => Value::array(texts.into_iter().map(Value::text)),
    };
    let rows = catalog.access_lines().into_iter().map(|line| {
        let number = ("line_number", Value::Int(line.number as i64));
        match line.rule {
            Err(error) => fill.row([number, ("error", Value::text(error))]),
            Ok(_) => fill.row([
                number,
                ("type", Value::text(line.shown.kind)),
                ("database", texts(line.shown.databases)),
                ("user_name", texts(line.shown.users)),
                ("address", Value::opt_text(line.shown.address)),
                ("netmask", Value::opt_text(line.shown.netmask)),
                ("auth_method", Value::text(line.shown.method)),
                ("options", texts(line.shown.options)),
            ]),
        }
    });
    rows.collect()
}

fn activity(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let databases = catalog.databases();
    let rows = catalog.activity().into_iter().map(|backend| {
        let database = databases.iter().find(|database| database.name == backend.database);
        let mut row = fill.row([
            ("datid", database.map_or(Value::Null, |database| int(database.oid))),
            ("datname", Value::text(backend.database)),
            ("pid", int(backend.pid)),
            ("usesysid", Value::Int(role_oid(catalog, &backend.user))),
            ("usename", Value::text(backend.user)),
            ("application_name", Value::text(backend.application)),
            ("query", Value::text("<insufficient privilege>")),
        ]);
        let Some(details) = backend.details else {
            return row;
        };
        let (wait_type, wait_event) = details.wait.unzip();
        let known = [
            ("client_addr", Value::opt_text(details.client_addr)),
            ("client_port", details.client_port.map_or(Value::Null, int)),
            ("backend_start", Value::Timestamp(details.backend_start_us)),
            ("xact_start", details.xact_start_us.map_or(Value::Null, Value::Timestamp)),
            ("query_start", details.query_start_us.map_or(Value::Null, Value::Timestamp)),
            ("state_change", Value::Timestamp(details.state_change_us)),
            ("wait_event_type", Value::opt_text(wait_type)),
            ("wait_event", Value::opt_text(wait_event)),
            ("query_id", if details.query.is_empty() { Value::Null } else { Value::Int(query_id(&details.query)) }),
            ("state", Value::text(details.state)),
            ("query", Value::text(details.query)),
            ("backend_type", Value::text("client backend")),
        ];
        known.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        row
    });
    rows.collect()
}
