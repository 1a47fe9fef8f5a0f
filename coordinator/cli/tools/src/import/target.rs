//! The table as the importing role sees it: the types of its columns, its keys, and what the role may read.

use super::connection::{Connection, texts};
use super::input::Row;
use super::table::{Table, quoted};
use anyhow::Context;
use syntax::literal;

pub struct Target {
    /// As SQL reads it.
    pub name: String,
    /// Those that the file has, in its order.
    pub columns: Vec<TargetColumn>,
    pub has_other_columns: bool,
    /// The places of the columns of a unique key that the file has completely. The primary key is preferred.
    pub key: Option<Vec<usize>>,
    /// The place of the hypertable's time column, or else of the first column of times.
    pub time: Option<usize>,
    /// A unique key has an expression or one of the file's columns, and `ON CONFLICT` works with all keys.
    pub has_arbiters: bool,
    /// Row-level security applies to the role.
    pub has_policies: bool,
    /// A trigger can change rows before they are stored.
    pub has_trigger: bool,
    pub is_view: bool,
}

pub struct TargetColumn {
    pub name: String,
    /// A cast to it rounds as storing does. It has no limit of length, because a cast would cut what storing refuses.
    sql_type: String,
    pub class: Class,
    pub is_readable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Time,
    Integer,
    Float,
    Numeric,
    /// Text and the like, which may name a sensor.
    Label,
    Other,
}

impl Target {
    /// # Errors
    /// The server's, and if the table lacks one of the columns.
    pub async fn find(connection: &mut dyn Connection, table: &Table, names: &[String]) -> anyhow::Result<Target> {
        let oid = format!("pg_catalog.to_regclass({})", literal(&table.sql()));
        let all = texts::<5>(connection, &columns_query(&oid)).await?;
        let (mut columns, mut numbers) = (Vec::new(), Vec::new());
        for name in names {
            let found = all.iter().find(|[own, ..]| own == name);
            let [_, number, sql_type, category, is_readable] =
                found.with_context(|| format!("the table has no column \"{name}\""))?;
            columns.push(TargetColumn::new(name, sql_type, category, is_readable == "true"));
            numbers.push(number.as_str());
        }
        let keys = format!(
            "SELECT CASE WHEN indpred IS NULL THEN indkey::text END, indnkeyatts::text, indimmediate::text \
             FROM pg_catalog.pg_index WHERE indrelid = {oid} AND indisunique ORDER BY indisprimary DESC, indexrelid"
        );
        let keys = texts::<3>(connection, &keys).await?;
        let key = keys.iter().find_map(|[key, count, _]| {
            key.split(' ').take(count.parse().ok()?).map(|own| numbers.iter().position(|it| *it == own)).collect()
        });
        let [kind, has_policies, has_trigger, time] =
            texts(connection, &table_query(table, &oid)).await?.pop().context("the table is gone")?;
        let first_time = columns.iter().position(|column| column.class == Class::Time);
        Ok(Target {
            name: table.sql(),
            has_other_columns: all.len() > columns.len(),
            columns,
            key,
            time: names.iter().position(|name| *name == time).or(first_time),
            has_arbiters: keys.iter().any(|[key, ..]| key.split(' ').any(|own| own == "0" || numbers.contains(&own)))
                && keys.iter().all(|[.., is_immediate]| is_immediate == "true"),
            has_policies: has_policies == "true",
            has_trigger: has_trigger == "true",
            is_view: kind == "v",
        })
    }

    pub fn can_read(&self, places: &[usize]) -> bool {
        places.iter().all(|at| self.columns[*at].is_readable)
    }

    /// Whether the role finds each row that it has written, with the values that it wrote.
    pub fn shows_written_rows(&self) -> bool {
        !self.has_policies && !self.has_trigger && self.columns.iter().all(|column| column.is_readable)
    }

    /// Whether the table itself keeps out a second copy of a row, whatever the role sees of the first.
    pub fn enforces_key(&self) -> bool {
        self.key.is_some() && self.has_arbiters
    }

    /// Whether the role can see that the table has no rows.
    pub async fn is_empty(&self, connection: &mut dyn Connection) -> anyhow::Result<bool> {
        let can_tell = !self.has_policies && self.columns.iter().any(|column| column.is_readable);
        let query = format!("SELECT 1::text FROM {} LIMIT 1", self.name);
        Ok(can_tell && texts::<1>(connection, &query).await?.is_empty())
    }

    /// An item of `FROM` that is called `f` and has these rows, and its parameters. It needs no privilege. Its columns are
    /// `c0`, `c1` and so on, and `n` counts the rows from 1.
    pub fn relation_of(&self, rows: &[Row]) -> (String, Vec<String>) {
        let casts = self.list(|at, column| format!("c{at}::{} AS c{at}", column.sql_type));
        let (arrays, names) =
            (self.list(|at, _| format!("${}::text::text[]", at + 1)), self.list(|at, _| format!("c{at}")));
        let sql =
            format!("(SELECT {casts}, n FROM pg_catalog.unnest({arrays}) WITH ORDINALITY AS f ({names}, n)) AS f");
        (sql, (0..self.columns.len()).map(|at| array(rows, at)).collect())
    }

    /// Gives `reader` each of the rows, with the `comparable` form that its values would have in the table.
    pub async fn convert(
        &self,
        connection: &mut dyn Connection,
        rows: &[Row],
        mut reader: impl FnMut(&Row, &[Option<&str>]) -> anyhow::Result<()> + Send,
    ) -> anyhow::Result<()> {
        let (relation, parameters) = self.relation_of(rows);
        let values = self.list(|at, column| column.comparable(&format!("c{at}")));
        let mut numbered =
            |row: &[Option<&str>]| reader(&rows[row[0].unwrap_or_default().parse::<usize>()? - 1], &row[1..]);
        connection.read(&format!("SELECT n::text, {values} FROM {relation}"), parameters, &mut numbered).await
    }

    /// An item for each column, with commas between them.
    pub fn list(&self, item: impl Fn(usize, &TargetColumn) -> String) -> String {
        self.columns.iter().enumerate().map(|(at, column)| item(at, column)).collect::<Vec<_>>().join(", ")
    }
}

impl TargetColumn {
    fn new(name: &str, sql_type: &str, category: &str, is_readable: bool) -> TargetColumn {
        let (class, sql_type) = match (category, sql_type.split('(').next().unwrap_or_default()) {
            ("S", "character" | "bpchar") => (Class::Label, "bpchar"),
            ("S", _) => (Class::Label, "text"),
            ("A", "character" | "character varying") => (Class::Other, "text[]"),
            ("E", _) | (_, "uuid" | "inet" | "macaddr") => (Class::Label, sql_type),
            ("D", base) if base == "date" || base.starts_with("timestamp") => (Class::Time, sql_type),
            ("N", "smallint" | "integer" | "bigint") => (Class::Integer, sql_type),
            ("N", "real" | "double precision") => (Class::Float, sql_type),
            ("N", "numeric") => (Class::Numeric, sql_type),
            _ => (Class::Other, sql_type),
        };
        TargetColumn { name: name.to_owned(), sql_type: sql_type.to_owned(), class, is_readable }
    }

    /// Its value in the table, which is called `t`.
    pub fn stored(&self) -> String {
        format!("t.{}", quoted(&self.name))
    }

    /// One of its values as a text that is the same for equal values, such as 1.5 and 1.50, or 0 and -0.
    pub fn comparable(&self, value: &str) -> String {
        match self.class {
            Class::Numeric => format!("pg_catalog.trim_scale({value})::text"),
            Class::Float => format!("({value} + '0')::text"),
            _ => format!("{value}::text"),
        }
    }
}

/// A domain counts as its base type.
fn columns_query(oid: &str) -> String {
    format!(
        "SELECT a.attname::text, a.attnum::text, pg_catalog.format_type(base.oid, greatest(a.atttypmod, t.typtypmod)), \
             base.typcategory::text, pg_catalog.has_column_privilege(a.attrelid, a.attnum, 'SELECT')::text \
         FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid \
         JOIN pg_catalog.pg_type base ON base.oid = coalesce(nullif(t.typbasetype, 0), t.oid) \
         WHERE a.attrelid = {oid} AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated <> 's'"
    )
}

/// The lowest three bits of `tgtype` mean `BEFORE INSERT … FOR EACH ROW`.
fn table_query(table: &Table, oid: &str) -> String {
    format!(
        "SELECT relkind::text, pg_catalog.row_security_active(oid)::text, \
             EXISTS (SELECT 1 FROM pg_catalog.pg_trigger WHERE tgrelid = {oid} AND tgtype::integer & 7 = 7)::text, \
             (SELECT column_name::text FROM timescaledb_information.dimensions \
                 WHERE hypertable_schema = {} AND hypertable_name = {} AND dimension_number = 1) \
         FROM pg_catalog.pg_class WHERE oid = {oid}",
        literal(&table.schema),
        literal(&table.name)
    )
}

/// The text of an array with the values of one column.
fn array(rows: &[Row], at: usize) -> String {
    let mut text = String::from("{");
    for row in rows {
        text.push_str(if text.len() > 1 { "," } else { "" });
        match &row.values[at] {
            Some(value) => text.extend(["\"", &value.replace('\\', "\\\\").replace('"', "\\\""), "\""]),
            None => text.push_str("NULL"),
        }
    }
    text + "}"
}
