//! A table as each engine is told to make it.

use super::Dialect;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Type {
    Time,
    Date,
    Text,
    /// Text of few values.
    Word,
    BigInt,
    Int,
    Float,
    Bool,
    /// Two decimal places.
    Money,
    /// A `numeric` without limits. The peers have none, and keep three decimal places.
    Number,
    Uuid,
    Json,
}

pub struct Column {
    pub name: &'static str,
    pub ty: Type,
    pub nullable: bool,
}

/// With the CSV files (without header) that hold its rows.
pub struct Table {
    pub name: &'static str,
    pub columns: Vec<Column>,
    /// Of a hypertable: the time column, and whose hash chooses the node.
    pub hypertable: Option<(&'static str, &'static str)>,
    /// Whether users name the space column when they compress: `timescaledb.compress_segmentby`.
    pub segment_by: bool,
    /// Width of a time slice.
    pub chunk: String,
    /// Whether DuckDB's rows are sorted after the load as ours are.
    pub sorted: bool,
    pub rows: u64,
    pub bytes: u64,
    pub parts: Vec<PathBuf>,
}

impl Table {
    /// Statements that make it, empty.
    pub fn create(&self, dialect: Dialect) -> Vec<String> {
        let columns = self.columns.iter().map(|column| column.definition(dialect)).collect::<Vec<_>>().join(", ");
        let table = format!("CREATE TABLE {} ({columns})", self.name);
        match (dialect, self.hypertable) {
            (Dialect::Timescale, Some((time, space))) => {
                let Table { name, chunk, .. } = self;
                let distribute = format!(
                    "SELECT create_distributed_hypertable('{name}', '{time}', '{space}', chunk_time_interval => INTERVAL '{chunk}')"
                );
                // The peers get no index: it would slow their load, and their users seldom have one.
                let ids = self.columns.iter().filter(|column| column.ty == Type::Uuid);
                let indexes = ids.map(|column| format!("CREATE INDEX ON {name} ({})", column.name));
                [table, distribute].into_iter().chain(indexes).collect()
            }
            (Dialect::ClickHouse, Some((time, space))) => {
                vec![format!("{table} ENGINE = MergeTree PARTITION BY toYYYYMMDD({time}) ORDER BY ({space}, {time})")]
            }
            (Dialect::ClickHouse, None) => {
                vec![format!("{table} ENGINE = MergeTree ORDER BY {}", self.columns[0].name)]
            }
            _ => vec![table],
        }
    }

    /// Statements of a peer that read the files one by one, or all at once.
    pub fn load(&self, dialect: Dialect, one_by_one: bool) -> Vec<String> {
        match self.parts.first().and_then(|part| part.parent()).filter(|_| !one_by_one) {
            Some(dir) => vec![self.read(dialect, &dir.join(format!("{}_*.csv", self.name)))],
            None => self.parts.iter().map(|part| self.read(dialect, part)).collect(),
        }
    }

    fn read(&self, dialect: Dialect, files: &Path) -> String {
        let (name, files) = (self.name, files.display());
        match dialect {
            Dialect::ClickHouse => {
                let columns = self.columns.iter().map(|column| column.definition(Dialect::ClickHouse));
                let plain = columns.map(|column| match column.split_once(" CODEC") {
                    Some((plain, _)) => plain.to_owned(),
                    None => column,
                });
                let plain = plain.collect::<Vec<_>>().join(", ").replace('\'', "\\'");
                format!("INSERT INTO {name} SELECT * FROM file('{files}', CSV, '{plain}')")
            }
            _ => format!("COPY {name} FROM '{files}' (FORMAT csv, HEADER false, AUTO_DETECT false)"),
        }
    }

    /// Statements of a peer after the load; not part of its time.
    pub fn statements_after_load(&self, dialect: Dialect) -> Vec<String> {
        let name = self.name;
        match (dialect, self.hypertable) {
            (Dialect::ClickHouse, _) => vec![format!("OPTIMIZE TABLE {name} FINAL")],
            (Dialect::DuckDb, Some((time, space))) if self.sorted => vec![
                format!("CREATE TABLE sorted AS SELECT * FROM {name} ORDER BY {space}, {time}"),
                format!("DROP TABLE {name}"),
                format!("ALTER TABLE sorted RENAME TO {name}"),
                "CHECKPOINT".to_owned(),
            ],
            (Dialect::DuckDb, _) => vec!["CHECKPOINT".to_owned()],
            _ => Vec::new(),
        }
    }
}

impl Column {
    pub fn new(name: &'static str, ty: Type) -> Column {
        Column { name, ty, nullable: false }
    }

    pub fn nullable(name: &'static str, ty: Type) -> Column {
        Column { name, ty, nullable: true }
    }

    fn definition(&self, dialect: Dialect) -> String {
        let Column { name, ty, nullable } = self;
        if dialect == Dialect::ClickHouse {
            let ty = match ty {
                Type::Time => "DateTime64(6, 'UTC')",
                Type::Date => "Date",
                Type::Text | Type::Word | Type::Json => "String",
                Type::Number => "Decimal(18, 3)",
                Type::Uuid => "UUID",
                Type::BigInt => "Int64",
                Type::Int => "Int32",
                Type::Float => "Float64",
                Type::Bool => "Bool",
                Type::Money => "Decimal(12, 2)",
            };
            let ty = if *nullable { format!("Nullable({ty})") } else { ty.to_owned() };
            return match self.ty {
                Type::Word => format!("{name} LowCardinality({ty})"),
                Type::Time => format!("{name} {ty} CODEC(DoubleDelta, LZ4)"),
                Type::Float => format!("{name} {ty} CODEC(Gorilla, LZ4)"),
                _ => format!("{name} {ty}"),
            };
        }
        let ty = match ty {
            Type::Time => "timestamptz",
            Type::Date => "date",
            Type::Text | Type::Word => "text",
            Type::BigInt => "bigint",
            Type::Int => "integer",
            Type::Float => "double precision",
            Type::Bool => "boolean",
            Type::Money => "numeric(12, 2)",
            Type::Number => "numeric",
            Type::Uuid => "uuid",
            Type::Json if dialect == Dialect::DuckDb => "json",
            Type::Json => "jsonb",
        };
        format!("{name} {ty}{}", if *nullable { "" } else { " NOT NULL" })
    }
}
