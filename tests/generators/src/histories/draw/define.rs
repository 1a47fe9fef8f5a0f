//! Random tables, and the DDL and maintenance that they meet later.
//!
//! A statement that changes what the generator knows about columns must not fail. Others may, such as a check that stored rows violate.

use super::expression::{Allowed, Draw, Scope, listed};
use super::schema::{Column, FIXED_COLUMNS, Feature, Layout, Origin, Table};
use super::types::{TYPES, named};
use crate::histories::markup::{belonging, optional, ours, theirs};
use crate::histories::step::ROLE;

/// The first column after the fixed ones is never generated or unique, so every table has one that can be set freely.
const FREE_COLUMN: usize = FIXED_COLUMNS.len();

/// What tables and templates use.
pub const PRELUDE: [&str; 24] = [
    "CREATE EXTENSION citext",
    "CREATE EXTENSION cube",
    "CREATE EXTENSION pg_trgm",
    "CREATE TYPE level AS ENUM ('low', 'mid', 'high')",
    "CREATE DOMAIN small AS int DEFAULT 4 CHECK (VALUE NOT IN (6, 11, -2))",
    "CREATE DOMAIN word AS text NOT NULL DEFAULT 'w' CHECK (VALUE <> 'h2')",
    "CREATE TYPE entry AS (n numeric, rank int, note text, at timestamptz)",
    "CREATE TYPE span AS RANGE (subtype = float8)",
    "CREATE SEQUENCE counter",
    "CREATE TABLE log (event text, id int8, k int8)",
    "GRANT ALL ON counter, log TO PUBLIC",
    "CREATE FUNCTION twice(x int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT x % 1000 * 2'",
    "CREATE FUNCTION clamped(x int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN IF x > 3 THEN RETURN 3; END IF; RETURN x; END'",
    "CREATE FUNCTION plus(a int, b int) RETURNS int IMMUTABLE STRICT LANGUAGE sql AS 'SELECT (a % 997 + b % 997 + 1994) % 997'",
    "CREATE AGGREGATE checksum(int) (sfunc = plus, stype = int, combinefunc = plus, initcond = 0)",
    "CREATE OPERATOR +% (leftarg = int, rightarg = int, function = plus)",
    "CREATE FUNCTION older(a anyelement, b anyelement) RETURNS anyelement IMMUTABLE STRICT LANGUAGE plpgsql AS 'BEGIN RETURN a; END'",
    "CREATE AGGREGATE earliest(anyelement) (sfunc = older, stype = anyelement)",
    "CREATE CAST (level AS bytea) WITH INOUT",
    "CREATE FUNCTION tag_of(x int) RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT tag FROM t0 WHERE id = x); END'",
    // Only the owner of these functions may read the table.
    "CREATE TABLE barred AS SELECT generate_series(2, 40, 7) AS id",
    "CREATE FUNCTION is_barred(x int) RETURNS bool STABLE SECURITY DEFINER LANGUAGE sql AS 'SELECT EXISTS (SELECT FROM barred WHERE id = x)'",
    "CREATE FUNCTION all_barred() RETURNS SETOF int STABLE SECURITY DEFINER LANGUAGE sql AS 'SELECT id + 1 FROM barred'",
    "CREATE FUNCTION first_barred() RETURNS int STABLE SECURITY DEFINER LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT min(id) FROM barred); END'",
];

impl Draw<'_> {
    /// The first table has the key `id`, and the second is a hypertable.
    pub fn create_table(&self) -> (Table, Vec<String>) {
        let (index, series) = (self.schema.tables.len(), self.shape.pick(&["k", "tag"]));
        let hypertable = Layout::Hypertable { has_space: self.shape.percent(60) };
        let (layout, base_rows) = match index {
            0 => (self.shape.pick(&[Layout::Plain, Layout::Plain, Layout::Plain, Layout::Partitioned]), 7),
            1 => (hypertable, self.shape.pick(&[12, 12, 12, 300, 3000])),
            _ => (
                self.shape.pick(&[Layout::Plain, Layout::Plain, Layout::Partitioned, hypertable]),
                self.shape.pick(&[0, 5, 6, 7, 8, 9]),
            ),
        };
        let key = match self.shape.below(4) {
            0 if index > 0 => Vec::new(),
            choice if layout == hypertable || (choice == 1 && index > 0) => vec![series, "time"],
            _ => vec!["id"],
        };
        let mut table = Table::new(format!("t{index}"), layout, key, series, base_rows);
        let mut items = "id int NOT NULL, k int, tag text, time timestamptz NOT NULL".to_owned();
        for position in 0..2 + self.shape.below(4) {
            let (column, definition) = self.declared_column(&table, position);
            items += &belonging(&column.name, format!(", {} {definition}", column.name));
            table.columns.push(column);
        }
        if !table.key.is_empty() {
            items += &format!(", PRIMARY KEY ({})", table.key.join(", "));
        }
        let create = format!("CREATE TABLE {} ({items})", table.name);
        let mut statements = match layout {
            Layout::Plain => vec![create],
            Layout::Partitioned => self.partitions(&table, &create),
            Layout::Hypertable { has_space } => [vec![create], self.hypertable(&table, has_space)].concat(),
        };
        statements.push(format!("GRANT ALL ON {} TO {ROLE}", table.name));
        (table, statements)
    }

    fn new_column(&self, name: String, origin: Origin) -> (Column, String) {
        let common = named(self.shape.pick(&["int", "bigint", "float", "float", "text", "numeric", "jsonb", "level"]));
        let class = self.shape.pick(&["stored", "stored", "stored", "stored", "loose", "array"]);
        let ty = self.shape.choose(TYPES.iter().filter(|ty| ty.is(class))).filter(|_| self.shape.percent(65));
        let mut column = Column::new(name, ty.unwrap_or(common), origin);
        let default = format!(" DEFAULT {}", self.given(column.ty, Some(self.values.pick(&column.ty.values)), false));
        let definition = match (column.ty.name, self.shape.below(10)) {
            ("int", 0..5) => "small".to_owned(),
            ("text", 0..3) => "word".to_owned(),
            (_, 0) => format!("{}{default} NOT NULL", column.ty.sql),
            (_, 1..4) => column.ty.sql.to_owned() + &optional(default),
            _ => column.ty.sql.to_owned(),
        };
        column.has_domain = ["small", "word"].contains(&definition.as_str());
        column.is_required = definition == "word" || definition.ends_with("NOT NULL");
        (column, definition)
    }

    fn declared_column(&self, table: &Table, position: usize) -> (Column, String) {
        let name = format!("c{}{position}", self.schema.tables.len());
        match self.shape.below(12) {
            0 | 3 if position > 0 => {
                let scope = Self::input_scope(table, "");
                let ty = self.type_of("any", &scope);
                let value = self.template(&["generated"], ty, &scope, 0, &|_| None).expect("every type has one");
                let definition = format!("{} GENERATED ALWAYS AS ({value}) STORED", ty.sql);
                (Column::new(name, ty, Origin::Generated), definition)
            }
            1..3 if position == 1 => {
                let definition = self.shape.pick(&["serial", "int GENERATED BY DEFAULT AS IDENTITY"]);
                (Column { is_required: true, ..Column::new(name, named("int"), Origin::Serial) }, definition.to_owned())
            }
            _ => self.new_column(name, Origin::Declared),
        }
    }

    /// The lasting columns that have their values before generated ones are computed.
    fn input_scope(table: &Table, prefix: &str) -> Scope {
        let columns = table.lasting().writable().cloned().collect();
        Scope::of(&Table { columns, ..table.clone() }, prefix, Allowed::Immutable)
    }

    fn partitions(&self, table: &Table, create: &str) -> Vec<String> {
        let column = self.shape.pick(if table.key.is_empty() { &["id", "k", "tag", "time"] } else { &table.key[..] });
        let (method, bounds) = match column {
            _ if self.shape.percent(25) => ("HASH", ["WITH (MODULUS 2, REMAINDER 0)", "WITH (MODULUS 2, REMAINDER 1)"]),
            "id" => ("RANGE", ["FROM (MINVALUE) TO (3)", "FROM (3) TO (20)"]),
            "k" => ("LIST", ["IN (0, 3)", "IN (1, NULL)"]),
            "tag" => ("LIST", ["IN ('h0')", "IN ('h1', 'a')"]),
            _ => {
                ("RANGE", ["FROM (MINVALUE) TO ('2024-03-30 00:00+00')", "FROM ('2024-03-31 01:00+00') TO (MAXVALUE)"])
            }
        };
        let bounds = bounds
            .map(|bound| format!("FOR VALUES {bound}"))
            .into_iter()
            .chain((method != "HASH").then(|| "DEFAULT".into()));
        let name = &table.name;
        let partitions =
            bounds.enumerate().map(|(n, bound)| format!("CREATE TABLE {name}_p{n} PARTITION OF {name} {bound}"));
        [create.to_owned() + &optional(format!(" PARTITION BY {method} ({column})"))]
            .into_iter()
            .chain(partitions)
            .collect()
    }

    fn hypertable(&self, table: &Table, has_space: bool) -> Vec<String> {
        let Table { name, series, .. } = table;
        let space = if has_space { format!(", '{series}'") } else { String::new() };
        let (days, replicas) = (self.shape.pick(&[1, 2, 2]), self.shape.pick(&[1, 1, 2]));
        let options = format!("chunk_time_interval => interval '{days} days', replication_factor => {replicas}");
        let segments = self.maybe(70, || format!(", timescaledb.compress_segmentby = '{series}'"));
        vec![
            ours(format!("SELECT create_distributed_hypertable('{name}', 'time'{space}, {options})")),
            ours(format!("ALTER TABLE {name} SET (timescaledb.compress{segments})")),
        ]
    }

    /// Statements that give the table a rule called `name`, and one that takes it away. Most rules spare most rows.
    pub fn rule(&self, table: &mut Table, name: &str) -> (Vec<String>, Option<String>) {
        let (on, scope) = (table.name.clone(), Scope::of(&table.lasting(), "", Allowed::Immutable));
        let spared = format!("id < {} OR id % 5 <> {}", table.base_rows, self.shape.below(5));
        let constraint = |body: String| {
            (
                vec![format!("ALTER TABLE {on} ADD CONSTRAINT {name} {body}")],
                Some(format!("ALTER TABLE {on} DROP CONSTRAINT IF EXISTS {name}")),
            )
        };
        let index = |unique: &str, body: String| {
            (vec![format!("CREATE {unique}INDEX {name} ON {on} {body}")], Some(format!("DROP INDEX IF EXISTS {name}")))
        };
        let is_key = |column: &Column| column.origin == Origin::Declared && column.ty.is("key");
        let key = self.shape.choose((FREE_COLUMN + 1..table.columns.len()).filter(|at| is_key(&table.columns[*at])));
        match (self.shape.below(18), key) {
            (0..3, Some(at)) if table.layout == Layout::Plain => {
                // With a key of two columns, `refill` needs `ON CONFLICT`, which refuses deferrable constraints.
                let timing = if table.key.len() > 1 { "" } else { self.timing(table) };
                table.columns[at].is_unique = true;
                let (Column { name: key, ty, .. }, rows) = (&table.columns[at], format!("WHERE (NOT ({spared}))"));
                table.features.extend((ty.is("range") || !timing.is_empty()).then_some(Feature::Exclusion));
                match self.shape.below(3) {
                    0 => constraint(format!("UNIQUE ({key}, time){timing}")),
                    _ if ty.is("range") => constraint(format!("EXCLUDE USING gist ({key} WITH &&) {rows}{timing}")),
                    _ if !timing.is_empty() => constraint(format!("EXCLUDE ({key} WITH =) {rows}{timing}")),
                    1 => index("UNIQUE ", format!("({key}, upper(tag)) {rows}")),
                    _ if self.shape.percent(40) => index("UNIQUE ", format!("({key}, tag) NULLS NOT DISTINCT {rows}")),
                    _ => index("UNIQUE ", format!("({key}) {rows}")),
                }
            }
            (3, _) if self.shape.percent(20) => index("", "USING gin (to_tsvector('simple', tag))".to_owned()),
            (3, _) if self.shape.percent(40) => index("", "USING gin (tag gin_trgm_ops)".to_owned()),
            (3, key) => index("", format!("({})", key.map_or("id", |at| &table.columns[at].name))),
            (4..7, _) if on != "t0" && !table.has(Feature::ForeignKey) => {
                table.features.push(Feature::ForeignKey);
                let timing = self.timing(table);
                let nulling =
                    if table.key.contains(&"k") { "CASCADE" } else { self.shape.pick(&["SET NULL", "SET DEFAULT"]) };
                let action = || self.shape.pick(&["CASCADE", "CASCADE", nulling, "RESTRICT", "NO ACTION", "NO ACTION"]);
                constraint(format!(
                    "FOREIGN KEY (k) REFERENCES t0 ON DELETE {} ON UPDATE {}{timing}",
                    action(),
                    action()
                ))
            }
            (7..11, _) if table.base_rows < 1000 => {
                table.features.push(Feature::Trigger);
                (self.trigger(table, name), Some(format!("DROP TRIGGER IF EXISTS {name} ON {on}")))
            }
            (11..13, _) if !table.has(Feature::Aggregate) => {
                let barred = self.shape.pick(&["is_barred(id)", "id IN (SELECT all_barred())", "id = first_barred()"]);
                let barred = self.maybe(40, || format!("NOT {barred} AND "));
                let condition = format!("{barred}id % 4 <> 1 OR {}", self.condition(&scope));
                if table.has(Feature::Policy) {
                    let kind = self.shape.pick(&["PERMISSIVE", "RESTRICTIVE"]);
                    let command =
                        self.shape.pick(&["SELECT USING", "UPDATE USING", "DELETE USING", "INSERT WITH CHECK"]);
                    let create = format!("CREATE POLICY {name} ON {on} AS {kind} FOR {command} ({condition})");
                    return (vec![create], Some(format!("DROP POLICY IF EXISTS {name} ON {on}")));
                }
                table.features.push(Feature::Policy);
                let check = self.maybe(50, || format!(" WITH CHECK ({spared} OR {})", self.condition(&scope)));
                let create = format!("CREATE POLICY {name} ON {on} USING ({condition}){check}");
                (vec![create, format!("ALTER TABLE {on} ENABLE ROW LEVEL SECURITY")], None)
            }
            (13..17, _) => {
                table.features.push(Feature::View);
                let columns = listed(table.lasting().columns.iter().map(|column| &column.name));
                let check = self.maybe(70, || " WITH CHECK OPTION".to_owned());
                let query =
                    format!("SELECT {columns} FROM {on} WHERE id % 3 <> 2 OR {}{check}", self.condition(&scope));
                (
                    vec![
                        format!("CREATE OR REPLACE VIEW {on}_view AS {query}"),
                        format!("GRANT ALL ON {on}_view TO {ROLE}"),
                    ],
                    None,
                )
            }
            (17, _) if table.columns.iter().any(|column| column.has_domain) && self.shape.percent(50) => (
                vec![format!("ALTER DOMAIN small ADD CONSTRAINT {name} CHECK (VALUE NOT IN (7, 8, -3))")],
                Some(format!("ALTER DOMAIN small DROP CONSTRAINT IF EXISTS {name}")),
            ),
            _ => constraint(format!(
                "CHECK ({spared} OR {}){}",
                self.condition(&scope),
                self.maybe(30, || " NOT VALID".into())
            )),
        }
    }

    /// When a new constraint of the table is checked.
    fn timing(&self, table: &mut Table) -> &'static str {
        let timing = self.shape.pick(&["", "", " DEFERRABLE", " INITIALLY DEFERRED"]);
        table.features.extend((!timing.is_empty()).then_some(Feature::Deferrable));
        timing
    }

    fn trigger(&self, table: &Table, name: &str) -> Vec<String> {
        let (on, new) = (&table.name, Self::input_scope(table, "NEW."));
        let generated = table.columns.iter().find(|column| column.origin == Origin::Generated).cloned();
        let watched = format!("UPDATE OF {}", generated.unwrap_or(self.shape.pick(&table.lasting().columns[3..])).name);
        let events = self.shape.pick(&["INSERT", "UPDATE", "INSERT OR UPDATE", &watched, &watched]);
        let rows =
            format!("{events} ON {on} FOR EACH ROW{}", self.maybe(30, || format!(" WHEN ({})", self.condition(&new))));
        let log = |values: &str| format!("INSERT INTO log SELECT '{name} ' || TG_OP, {values}");
        let is_hit = format!("NEW.id >= {} AND NEW.id % 5 = 0 AND {}", table.base_rows, self.condition(&new));
        let (firing, body) = match self.shape.below(9) {
            0 if table.layout != Layout::Partitioned => {
                (format!("BEFORE {rows}"), format!("IF ({is_hit}) THEN RETURN NULL; END IF"))
            }
            1 => (format!("BEFORE {rows}"), format!("IF ({is_hit}) THEN RAISE 'rejected'; END IF")),
            2..4 => (format!("AFTER {rows}"), log("NEW.id, NEW.k")),
            4 => (
                format!("{} DELETE ON {on} FOR EACH ROW", self.shape.pick(&["BEFORE", "AFTER"])),
                log("OLD.id, OLD.k") + "; RETURN OLD",
            ),
            5 => {
                let (event, rows) =
                    self.shape.pick(&[("INSERT", "NEW"), ("UPDATE", "NEW"), ("UPDATE", "OLD"), ("DELETE", "OLD")]);
                (
                    format!("AFTER {event} ON {on} REFERENCING {rows} TABLE changed FOR EACH STATEMENT"),
                    log("id, k FROM changed"),
                )
            }
            _ => {
                let Column { name, ty, .. } = &table.columns[FREE_COLUMN];
                let value = format!("coalesce({}, NEW.{name})", self.value(ty, &new, 2));
                (
                    format!("BEFORE {rows}"),
                    format!("IF NEW.id >= {} THEN NEW.{name} := {value}; END IF", table.base_rows),
                )
            }
        };
        vec![
            format!("CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body}; RETURN NEW; END$$"),
            format!("CREATE TRIGGER {name} {firing} EXECUTE FUNCTION {name}()"),
        ]
    }

    /// Adds a column called `name`, or changes one that was added.
    pub fn alter_column(&self, table: &mut Table, name: String) -> String {
        let added =
            self.shape.choose((0..table.columns.len()).filter(|index| table.columns[*index].origin == Origin::Added));
        let action = match (added, self.shape.below(8)) {
            (Some(index), 0..2) => format!("DROP {}", table.columns.remove(index).name),
            (Some(index), 2) => {
                format!("RENAME {} TO {name}", std::mem::replace(&mut table.columns[index].name, name.clone()))
            }
            // The stored values stay, so even a compressed hypertable allows it.
            (Some(index), 3..6) if ["decimal", "varchar"].contains(&table.columns[index].ty.name) => {
                let Column { name, ty, .. } = &mut table.columns[index];
                *ty = named(if ty.name == "decimal" { "loose_numeric" } else { "text" });
                let using = self.maybe(50, || format!(" USING {name}::{}", ty.sql));
                format!("ALTER {name} DROP DEFAULT, ALTER {name} TYPE {}{using}", ty.sql)
            }
            (Some(index), 3..6) if !table.is_hypertable() => {
                let Column { name, ty, .. } = &mut table.columns[index];
                *ty = named(if ty.is("integer") { "bigint" } else { "text" });
                format!("ALTER {name} DROP DEFAULT, ALTER {name} TYPE {}", ty.sql)
            }
            (_, 6) => {
                let Column { name, ty, has_new_default, .. } = &mut table.columns[added.unwrap_or(FREE_COLUMN)];
                let default = format!("SET DEFAULT {}", self.constant(ty, true));
                let change = self.shape.pick(&[&default, &default, "DROP DEFAULT", "DROP NOT NULL"]);
                *has_new_default |= change == default;
                format!("ALTER {name} {change}")
            }
            _ => {
                let (column, definition) = self.new_column(name.clone(), Origin::Added);
                table.columns.push(column);
                format!("ADD {name} {definition}")
            }
        };
        format!("ALTER TABLE {} {action}", table.name)
    }

    /// Seals, compacts, splits or drops chunks, or refreshes the hypertable's aggregate.
    pub fn maintain(&self, table: &Table) -> String {
        let name = &table.name;
        // Chunks of one and of two days both end there.
        let time = self.shape.pick(&["timestamptz '2024-03-30 00:00+00'", "timestamptz '2024-04-01 00:00+00'"]);
        let age = self.maybe(40, || format!(", {}_than => {time}", self.shape.pick(&["older", "newer"])));
        let each = |call: &str| ours(format!("SELECT {call} FROM show_chunks('{name}'{age}) c"));
        let has_space = table.layout == Layout::Hypertable { has_space: true };
        match self.shape.below(12) {
            0..5 if table.has(Feature::Aggregate) => {
                let (start, end) = self.shape.pick(&[("NULL", "NULL"), (time, "NULL"), ("NULL", time)]);
                ours(format!("CALL refresh_continuous_aggregate('{name}_buckets', {start}, {end})"))
            }
            0 if has_space && !table.has(Feature::Trigger) => {
                table.changes.update(|changes| changes + 10);
                drop_chunks(name, time)
            }
            0..2 if !has_space => {
                let call = self.shape.pick(&["split_chunk(chunks[1])", "merge_chunks(chunks)"]);
                let chunks = format!("chunks regclass[] := ARRAY(SELECT show_chunks('{name}'))");
                ours(format!("DO $$DECLARE {chunks}; BEGIN IF cardinality(chunks) > 1 THEN CALL {call}; END IF; END$$"))
            }
            5 => each("decompress_chunk(c, true)"),
            6 => each("reorder_chunk(c)"),
            7..9 => each("compress_chunk(c, recompress => true)"),
            _ => each("compress_chunk(c)"),
        }
    }
}

/// PostgreSQL deletes the rows instead, so no chunk may reach across the time.
pub fn drop_chunks(name: &str, time: &str) -> String {
    ours(format!("SELECT drop_chunks('{name}', {time})")) + &theirs(format!("DELETE FROM {name} WHERE time < {time}"))
}
