//! The tutorial's cluster as a `SystemCatalog`, with one plain table and one view besides.

use super::super::*;
use catalog::TypeDef;
use definitions::{ChunkDef, ColumnDef, Hypertable, SpaceDimension, TableDef};
use proto::{ChunkId, ColumnId, NodeName, SlotSet, TableId, TimeRange, TimeSlicing};
use std::sync::Arc;
use tree::{Constant, Expr, Stored};
use types::PgType;

pub(crate) const CONDITIONS: u32 = 16433;
pub(crate) const DEVICES: u32 = 16449;
pub(crate) const WARM: u32 = 16456;
const WEEK_US: i64 = 7 * 86_400_000_000;
/// 2018-12-27, the Thursday before the tutorial's first row.
const FIRST_SLICE_US: i64 = 1_545_868_800_000_000;

#[derive(Clone)]
pub(crate) struct Tutorial {
    /// `CREATE EXTENSION timescaledb` was run; without it the schemas are plain ones, as in the recording server.
    pub timescaledb: bool,
    /// `(number, slice, hash slice, node)`.
    pub chunks: Vec<(u32, i64, usize, &'static str)>,
}

impl Tutorial {
    /// As the recording server was set up: a PostgreSQL 15 without the extension.
    pub(crate) fn recorded() -> Tutorial {
        Tutorial { timescaledb: false, chunks: vec![(1, 0, 0, "dn1"), (2, 0, 1, "dn2"), (10, 4, 1, "dn2")] }
    }

    /// As TimescaleDB 2.13.1 left it.
    pub(crate) fn finished() -> Tutorial {
        let nodes = ["dn1", "dn2", "dn1", "dn2", "dn2", "dn1", "dn2", "dn1", "dn1", "dn2", "dn1", "dn2"];
        let chunks = nodes.iter().zip(1..).map(|(node, id)| {
            let slice = (id as i64 - 1) / 2;
            (id, slice, if *node == "dn1" { 0 } else { 1 }, *node)
        });
        Tutorial { timescaledb: true, chunks: chunks.collect() }
    }
}

fn column(id: u32, name: &str, ty: PgType, nullable: bool) -> ColumnDef {
    ColumnDef { nullable, ..ColumnDef::new(ColumnId(id), name, ty) }
}

fn table(id: u32, name: &str, columns: Vec<ColumnDef>) -> TableDef {
    TableDef {
        next_column: ColumnId(columns.len() as u32 + 1),
        columns,
        ..TableDef::new(TableId(id), "multinode", "public", name, "testuser")
    }
}

impl SystemCatalog for Tutorial {
    fn tables(&self) -> Vec<Arc<TableDef>> {
        let mut conditions = table(
            CONDITIONS,
            "conditions",
            vec![
                column(1, "time", PgType::Timestamptz, false),
                column(2, "device", PgType::Int4, true),
                column(3, "temp", PgType::Float8, true),
            ],
        );
        conditions.hypertable = Some(Hypertable {
            space: Some(SpaceDimension::new(ColumnId(2), 2)),
            ..Hypertable::new(
                1,
                ColumnId(1),
                TimeSlicing::new(WEEK_US).unwrap(),
                vec![NodeName::from("dn1"), NodeName::from("dn2")],
            )
        });
        let mut id = column(1, "id", PgType::Int4, false);
        id.default = Some(Stored::new(Expr::integer(PgType::Int4, 7), &[]).unwrap());
        let mut label = column(2, "label", PgType::Varchar(Some(20)), false);
        label.default = Some(Stored::new(Expr::constant(PgType::Varchar(None), "x"), &[]).unwrap());
        label.comment = Some("painted on it".to_owned());
        let price = column(3, "price", PgType::Numeric(Some((10, 2))), true);
        let tags = column(4, "tags", PgType::Array(Box::new(PgType::Text)), true);
        let mut devices = table(DEVICES, "devices", vec![id, label, price, tags]);
        devices.comment = Some("what measures".to_owned());
        vec![Arc::new(conditions), Arc::new(devices)]
    }

    fn expression_text(&self, expr: &Stored, _: Option<&TableDef>, _: bool) -> String {
        let expr = expr.expr().unwrap();
        match expr.as_constant() {
            Some(Constant::Integer(number)) => number.to_string(),
            Some(Constant::Text(text)) => format!("'{text}'::{}", expr.ty),
            _ => panic!("the tutorial has only constant defaults"),
        }
    }

    fn trigger_condition_text(&self, _: &Stored, _: &TableDef, _: bool) -> String {
        panic!("the tutorial has no triggers")
    }

    fn query_text(&self, relation: TableId, _: bool) -> Option<String> {
        (relation.0 == WARM).then(|| "SELECT time, device FROM conditions WHERE temp > 30".to_owned())
    }

    fn body_text(&self, _: &catalog::FunctionDef) -> Option<String> {
        None
    }

    fn updatable_columns(&self, _: TableId) -> Vec<String> {
        Vec::new()
    }

    fn views(&self) -> Vec<View> {
        vec![View {
            options: Vec::new(),
            check_option: None,
            continuous: None,
            dependencies: tree::Dependencies::default(),
            reads: Vec::new(),
            oid: WARM,
            schema: "public".to_owned(),
            name: "warm".to_owned(),
            owner: "testuser".to_owned(),
            columns: vec![
                ColumnDef::new(ColumnId(1), "time", PgType::Timestamptz),
                ColumnDef::new(ColumnId(2), "device", PgType::Int4),
            ],
        }]
    }

    fn schemas(&self) -> Vec<Schema> {
        let own = |oid, name: &str, acl: &[&str]| Schema {
            oid,
            name: name.to_owned(),
            owner: "postgres".to_owned(),
            acl: (!acl.is_empty()).then(|| acl.iter().map(|item| item.to_string()).collect()),
        };
        let shared = ["postgres=UC/postgres", "testuser=UC/postgres"];
        let public = ["pg_database_owner=UC/pg_database_owner", "=U/pg_database_owner", "testuser=C/pg_database_owner"];
        let mut schemas = vec![own(2200, "public", &public)];
        schemas[0].owner = "pg_database_owner".to_owned();
        if !self.timescaledb {
            schemas.push(own(16390, "_timescaledb_internal", &shared));
            schemas.push(own(16391, "_timescaledb_functions", &shared));
            schemas.push(own(16392, "timescaledb_information", &[]));
        }
        schemas
    }

    fn roles(&self) -> Vec<Role> {
        let role = |oid, name: &str, all| Role {
            oid,
            name: name.to_owned(),
            superuser: all,
            inherit: true,
            create_role: all,
            create_db: all,
            login: true,
            connection_limit: -1,
            settings: Vec::new(),
            valid_until_us: None,
            member_of: Vec::new(),
            admin_of: Vec::new(),
            bypass_rls: all,
            replication: all,
        };
        vec![role(10, "postgres", true), role(16384, "testuser", false)]
    }

    fn databases(&self) -> Vec<Database> {
        let database = |oid, name: &str| Database {
            oid,
            name: name.to_owned(),
            owner: "postgres".to_owned(),
            settings: Vec::new(),
            acl: None,
        };
        vec![database(5, "postgres"), database(16385, "multinode"), database(1, "template1"), database(4, "template0")]
    }

    fn data_nodes(&self) -> Vec<DataNodeServer> {
        let node = |oid, name: &str, port| DataNodeServer {
            oid,
            name: name.to_owned(),
            owner: "postgres".to_owned(),
            host: "127.0.0.1".to_owned(),
            port,
            dbname: "multinode".to_owned(),
            available: true,
            up: true,
            acl: Some(vec!["postgres=U/postgres".to_owned(), "testuser=U/postgres".to_owned()]),
        };
        vec![node(16394, "dn1", 5501), node(16395, "dn2", 5502)]
    }

    fn schema_oid(&self, name: &str) -> Option<u32> {
        self.schemas().into_iter().find(|schema| schema.name == name).map(|schema| schema.oid)
    }

    fn chunk_schemas(&self) -> Vec<(String, TableId)> {
        vec![("_timescaledb_internal".to_owned(), TableId(CONDITIONS))]
    }

    fn role_oid(&self, name: &str) -> Option<u32> {
        self.roles().into_iter().find(|role| role.name == name).map(|role| role.oid)
    }

    fn role_name(&self, oid: u32) -> Option<String> {
        self.roles().into_iter().find(|role| role.oid == oid).map(|role| role.name)
    }

    fn chunks_count(&self, table: TableId) -> usize {
        self.chunks(table).len()
    }

    fn jobs(&self, _: Option<&std::collections::BTreeSet<u32>>) -> Vec<(Arc<catalog::Job>, Option<jobs::History>)> {
        Vec::new()
    }

    fn chunks(&self, table: TableId) -> Vec<Arc<ChunkDef>> {
        let own = self.chunks.iter().filter(|_| table.0 == CONDITIONS);
        let chunks = own.map(|(id, slice, hash_slice, node)| {
            let start = FIRST_SLICE_US + slice * WEEK_US;
            Arc::new(ChunkDef {
                id: ChunkId(*id),
                table,
                time: TimeRange::new(start, start + WEEK_US).unwrap(),
                slots: SlotSet::hash_slice(*hash_slice, 2),
                replicas: vec![definitions::Replica::new(NodeName::from(*node), proto::ReplicaId(*id))],
                created_us: 0,
                compressed: false,
                tier: None,
            })
        });
        chunks.collect()
    }

    fn timescaledb(&self) -> bool {
        self.timescaledb
    }

    fn user_types(&self) -> Vec<Arc<TypeDef>> {
        Vec::new()
    }

    fn other_extensions(&self) -> Vec<(String, u32, String, String)> {
        Vec::new()
    }

    fn session_user(&self) -> String {
        "postgres".to_owned()
    }

    fn current_user(&self) -> String {
        "postgres".to_owned()
    }

    fn current_database(&self) -> String {
        "multinode".to_owned()
    }

    fn search_path(&self) -> Vec<String> {
        vec!["postgres".to_owned(), "public".to_owned()]
    }

    fn temporary_schema(&self) -> Option<String> {
        None
    }

    fn settings(&self) -> Vec<settings::Shown> {
        let setting = |name: &str, value: &str, vartype: &'static str, context: &'static str| settings::Shown {
            name: name.to_owned(),
            value: value.to_owned(),
            default: value.to_owned(),
            reset: value.to_owned(),
            source: "default",
            vartype,
            context,
            ..Default::default()
        };
        vec![
            setting("max_index_keys", "32", "integer", "internal"),
            setting("search_path", "\"$user\", public", "string", "user"),
            setting("server_version_num", "150018", "integer", "internal"),
            setting("TimeZone", "UTC", "string", "user"),
        ]
    }

    fn setting(&self, name: &str) -> Option<String> {
        let settings = self.settings().into_iter();
        settings.filter(|setting| setting.name.to_lowercase() == name).map(|setting| setting.value).next()
    }

    fn backend_pid(&self) -> i32 {
        42
    }

    fn server_version(&self) -> String {
        "15.18 (Seriatim 0.1.0)".to_owned()
    }

    /// 2019-02-01 00:00 UTC.
    fn now_us(&self) -> i64 {
        1_548_979_200_000_000
    }

    fn started_us(&self) -> i64 {
        1_548_892_800_000_000
    }

    fn table_bytes(&self, table: TableId) -> Bytes {
        Bytes { table: if table.0 == DEVICES { 8192 } else { 0 }, index: 16384 }
    }

    fn chunk_bytes(&self, chunk: &ChunkDef) -> Bytes {
        Bytes { table: 8192 * chunk.id.0 as u64, index: 0 }
    }

    fn database_bytes(&self, _: &str) -> u64 {
        1 << 20
    }

    fn client_address(&self) -> Option<std::net::SocketAddr> {
        Some(([127, 0, 0, 1], 50000).into())
    }

    fn activity(&self) -> Vec<Activity> {
        vec![Activity {
            pid: 42,
            user: "postgres".to_owned(),
            database: "multinode".to_owned(),
            application: "psql".to_owned(),
            details: Some(ActivityDetails {
                tls: None,
                client_addr: Some("127.0.0.1".to_owned()),
                client_port: Some(50000),
                backend_start_us: self.started_us(),
                xact_start_us: Some(self.now_us()),
                query_start_us: Some(self.now_us()),
                state: "active".to_owned(),
                state_change_us: self.now_us(),
                wait: None,
                query: "SELECT 1".to_owned(),
            }),
        }]
    }
}
