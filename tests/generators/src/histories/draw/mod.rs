//! Turns a seed into the steps of a history, without asking any server.

mod define;
mod disable;
mod expression;
mod large;
mod publish;
mod query;
mod schema;
mod space;
mod template;
mod types;
mod view_triggers;
mod write;

use super::markup::{ours, theirs};
use super::step::{Format, Kind, Protocol, ROLE, SAVEPOINT, Step};
use dice::Dice;
use expression::{Allowed, Draw, Scope, listed};
use query::outputs;
use schema::{Column, Feature, Layout, Origin, Relation, Schema, Table};
use types::named;
use write::{RECENT_ROWS, Values, for_columns, names};

/// The seeds take these numbers of steps in turn. The tests of every commit run the first seeds, which are short.
const LENGTHS: [usize; 4] = [600, 300, 300, 800];
/// One of so many seeds ends with large tables. It is a prime, so that these meet every length, with the twin and without it.
const LARGE_EVERY: u64 = 13;
/// After about so many new or deleted rows, a table is brought back to its size.
const CHANGES_MAX: usize = 12;

pub fn history(seed: u64) -> Vec<Step> {
    let dice = &Dice::for_purpose(seed, "history");
    let (schema, steps) = (Schema::default(), define::PRELUDE.map(Step::command).to_vec());
    let mut history = History { dice, schema, steps, shapes: Vec::new(), pending: Vec::new(), agents: Vec::new() };
    history.change_setting();
    for index in 0..3 + dice.below(2) {
        let (table, statements) = history.draw().create_table();
        history.commands(statements);
        history.schema.tables.push(table);
        // A table without rules takes the most shortcuts.
        (0..dice.pick(&[0, 0, 1, 2, 4])).for_each(|_| history.add_rule(index));
        history.refill(index);
    }
    let length = LENGTHS[seed as usize % LENGTHS.len()];
    let mut space_at = Some(Dice::for_purpose(seed, "space columns").below(length));
    while history.steps.len() < length {
        if space_at.take_if(|at| *at <= history.steps.len()).is_some() {
            history.add_space_columns();
        }
        history.episode();
    }
    history.costly_queries();
    let contents = history.schema.tables.iter().map(|table| format!("SELECT * FROM {}", table.name));
    history.steps.extend(contents.map(|sql| Step::simple(Kind::Contents, sql)));
    if seed.is_multiple_of(LARGE_EVERY) {
        history.large_tables();
    }
    history.view_triggers();
    history.steps
}

struct History<'a> {
    dice: &'a Dice,
    schema: Schema,
    steps: Vec<Step>,
    /// The shapes of earlier statements, which come again after their tables have changed.
    shapes: Vec<u64>,
    /// Statements for later, which drop a rule or refresh a view.
    pending: Vec<String>,
    /// The tables that agents have created.
    agents: Vec<Table>,
}

/// What the session is in the middle of. Flight and HTTP have sessions of their own, which would not be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Within {
    Nothing,
    Transaction,
    Role,
}

impl History<'_> {
    fn draw(&self) -> Draw<'_> {
        Draw::new(&self.schema, self.dice.roll(), self.dice)
    }

    fn commands(&mut self, statements: impl IntoIterator<Item = impl Into<String>>) {
        self.steps.extend(statements.into_iter().map(Step::command));
    }

    fn new_name(&self, prefix: &str) -> String {
        format!("{prefix}{}", self.steps.len())
    }

    fn episode(&mut self) {
        let index = self.dice.below(self.schema.tables.len());
        match self.dice.below(100) {
            0..7 => self.transaction(index),
            7..13 if self.schema.tables.iter().any(|table| table.has(Feature::Policy)) => {
                self.commands([format!("SET ROLE {ROLE}")]);
                (0..4).for_each(|_| self.statements(Within::Role));
                self.commands(["RESET ROLE"]);
            }
            13..22 => self.change_table(index),
            22..32 => self.maintain(),
            32..35 => self.change_setting(),
            35..37 => self.create_view(),
            37..40 => self.create_aggregate(),
            40..43 => self.send_points(),
            43..46 => self.insert_serials(index),
            46 => self.copy_table(index),
            47..49 => self.fetch(index),
            49..51 => self.read_chunks(),
            51..57 => self.tier(),
            97..99 => self.disable_triggers(index),
            99 => self.publish(index),
            _ => self.statements(Within::Nothing),
        }
        for index in 0..self.schema.tables.len() {
            let table = &self.schema.tables[index];
            if table.changes.get() > CHANGES_MAX + table.base_rows / 50 {
                let end = table.next_row.get().saturating_sub(RECENT_ROWS);
                let sql = format!("DELETE FROM {} WHERE id >= {} AND id < {end}", table.name, table.base_rows);
                self.steps.push(Step::simple(Kind::Write, sql));
                self.refill(index);
            }
        }
    }

    /// One statement, perhaps several times with other constants. Plans are kept from the second or third time on.
    fn statements(&mut self, within: Within) {
        let known = self.dice.choose(self.shapes.iter().rev().take(20).copied()).filter(|_| self.dice.percent(25));
        let shape = known.unwrap_or(self.dice.roll());
        let next = || statement(&Draw::new(&self.schema, shape, self.dice), within, None);
        let (first, written) = next();
        // Nested queries cost ten times as much as others.
        let is_nested = first.sql.contains(" AS o1");
        let count = self.dice.pick(if is_nested { &[1, 1, 1, 1, 1, 1, 1, 4] } else { &[1, 1, 1, 2, 4, 5, 7, 10] });
        let mut steps = [first].into_iter().chain((1..count).map(|_| next().0)).collect::<Vec<_>>();
        if count > 2 {
            self.shapes.push(shape);
        }
        if steps[0].protocol == Protocol::Pipelined {
            let sql = steps.iter().map(|step| step.sql.as_str()).collect::<Vec<_>>().join("\n");
            steps = vec![Step { sql, ..steps[0] }];
        }
        self.steps.extend(steps);
        // A read sends a transaction's buffered rows to the nodes, which would hide the paths that keep them.
        if let Some(index) = written.filter(|_| within != Within::Transaction || self.dice.percent(30)) {
            self.read_back(index);
        }
    }

    fn read_back(&mut self, index: usize) {
        let table = &self.schema.tables[index];
        let Table { name, base_rows, .. } = table;
        let sql = match table.is_large() {
            true => format!("SELECT * FROM {name} WHERE id >= {base_rows} OR id % 97 = 0"),
            false => format!("SELECT * FROM {name}"),
        };
        self.steps.push(Step::simple(Kind::Contents, sql));
        if table.has(Feature::Trigger) {
            self.steps.push(Step::simple(Kind::Write, "DELETE FROM log RETURNING *"));
        }
        if table.has(Feature::Aggregate) && self.dice.percent(40) {
            self.steps.push(Step::simple(Kind::Query, format!("SELECT * FROM {name}_buckets")));
        }
    }

    fn refill(&mut self, index: usize) {
        let table = &self.schema.tables[index];
        table.changes.set(0);
        self.steps.push(Step::simple(Kind::Write, self.draw().refill(table)));
    }

    fn transaction(&mut self, index: usize) {
        let level = self.dice.pick(&["READ COMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]);
        self.commands([format!("BEGIN ISOLATION LEVEL {level}")]);
        let (before, has_savepoint) = (self.schema.clone(), self.dice.percent(60));
        // PostgreSQL refuses DDL while checks are pending, and a failed commit would undo it.
        let defers = self.schema.tables.iter().any(|table| table.has(Feature::Deferrable));
        self.commands((defers && self.dice.percent(70)).then_some("SET CONSTRAINTS ALL DEFERRED"));
        if has_savepoint {
            // The change comes before the savepoint, so that no error undoes it.
            if !defers && self.dice.percent(40) {
                self.alter_column(index);
            }
            self.commands([format!("SAVEPOINT {SAVEPOINT}")]);
        }
        for _ in 0..2 + self.dice.below(4) {
            self.statements(Within::Transaction);
            match self.dice.below(12) {
                0..2 if has_savepoint => self.commands([format!("ROLLBACK TO {SAVEPOINT}")]),
                2..5 if has_savepoint => self.commands([format!("SAVEPOINT {SAVEPOINT}")]),
                5..9 if defers => self.refill(0),
                5 if self.dice.percent(30) => self.truncate(index),
                _ => (),
            }
        }
        self.commands((defers && self.dice.percent(30)).then_some("SET CONSTRAINTS ALL IMMEDIATE"));
        let end = self.dice.pick(&["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"]);
        self.commands([end]);
        if end == "ROLLBACK" {
            self.schema.tables[index].columns.clone_from(&before.tables[index].columns);
        }
        (0..self.schema.tables.len()).for_each(|index| self.read_back(index));
    }

    fn change_table(&mut self, index: usize) {
        match self.dice.below(10) {
            0..3 => self.add_rule(index),
            3..5 if !self.pending.is_empty() => {
                let statement = self.pending.swap_remove(self.dice.below(self.pending.len()));
                self.commands([statement]);
            }
            5 => self.truncate(index),
            6 => self.reattach_partition(),
            _ => self.alter_column(index),
        }
    }

    fn add_rule(&mut self, index: usize) {
        let mut table = self.schema.tables[index].clone();
        let (statements, drop) = self.draw().rule(&mut table, &self.new_name("rule"));
        // A key may rewrite the table.
        if table.is_hypertable() && statements.iter().any(|sql| sql.contains("UNIQUE")) {
            self.untier(&table.name);
        }
        self.schema.tables[index] = table;
        self.commands(statements);
        self.pending.extend(drop);
    }

    fn alter_column(&mut self, index: usize) {
        let mut table = self.schema.tables[index].clone();
        self.commands([self.draw().alter_column(&mut table, self.new_name("added"))]);
        self.schema.tables[index] = table;
    }

    fn truncate(&mut self, index: usize) {
        let table = &self.schema.tables[index.max(1)];
        table.changes.set(CHANGES_MAX + table.base_rows / 50);
        self.commands([format!("TRUNCATE {}", table.name)]);
    }

    fn reattach_partition(&mut self) {
        let creations = self.steps.iter().filter_map(|step| step.sql.strip_prefix("CREATE TABLE "));
        let partitions = creations.filter_map(|rest| rest.split_once(" PARTITION OF "));
        let Some((partition, rest)) = self.dice.choose(partitions) else { return };
        let (table, bound) = rest.split_once(' ').expect("a partition has a bound");
        self.steps.extend([
            Step::command(format!("ALTER TABLE {table} DETACH PARTITION {partition}")),
            Step::simple(Kind::Contents, format!("SELECT * FROM {table}")),
            Step::command(format!("ALTER TABLE {table} ATTACH PARTITION {partition} {bound}")),
        ]);
    }

    fn maintain(&mut self) {
        let table = self.dice.choose(self.schema.tables.iter().filter(|table| table.is_hypertable()));
        let Some((name, sql)) = table.map(|table| (table.name.clone(), self.draw().maintain(table))) else { return };
        if sql.contains("split_chunk") || sql.contains("merge_chunks") {
            self.untier(&name);
        }
        self.commands([sql]);
    }

    /// Moves chunks in the product or in its twin, so that the other one shows what they must answer.
    fn tier(&mut self) {
        let Some(table) = self.dice.choose(self.schema.tables.iter().filter(|table| table.is_hypertable())) else {
            return;
        };
        let suffix = if table.has(Feature::Aggregate) && self.dice.percent(30) { "_buckets" } else { "" };
        let (name, side) = (format!("{}{suffix}", table.name), self.dice.pick(&["<>", "<>", "="]));
        if self.dice.percent(10) {
            return self.untier(&name);
        }
        let age = self.dice.pick(&["", "", ", older_than => timestamptz '2024-04-01 00:00+00'"]);
        let is_side = format!("current_setting('seriatim.disable_shortcuts') {side} 'all'");
        self.commands([ours(format!("SELECT tier_chunk(c, true) FROM show_chunks('{name}'{age}) c WHERE {is_side}"))]);
        // Otherwise a seed would not repeat.
        let queue = "TABLE timescaledb_osm.chunks_queued_for_tiering";
        self.commands([ours(format!(
            "DO $$BEGIN WHILE EXISTS ({queue}) LOOP PERFORM pg_sleep(0.01); END LOOP; END$$"
        ))]);
    }

    fn untier(&mut self, hypertable: &str) {
        self.commands([ours(format!("SELECT untier_chunk(c::text) FROM show_chunks('{hypertable}') c"))]);
    }

    fn change_setting(&mut self) {
        let pick = |values: &[&'static str]| self.dice.pick(values);
        let sql = match self.dice.below(8) {
            0..3 => format!("SET TIME ZONE '{}'", pick(&["UTC", "Europe/Warsaw", "America/New_York", "Asia/Kolkata"])),
            3..6 => ours(format!("SET seriatim.shuffle = {}", pick(&["on", "on", "auto"]))),
            6 => ours(format!("SET enable_partitionwise_aggregate = {}", pick(&["on", "on", "off"]))),
            _ => format!("SET synchronous_commit = {}", pick(&["on", "off"])),
        };
        let sessions = [Protocol::Simple, Protocol::FlightStatement];
        self.steps.extend(sessions.map(|protocol| Step { protocol, ..Step::command(&sql) }));
    }

    /// Rows that are read through Flight go back into a table, where they can be compared as text.
    fn fetch(&mut self, index: usize) {
        let (draw, scope) = (self.draw(), Scope::default());
        let query = match self.dice.percent(50) {
            true => format!("SELECT * FROM {}", self.schema.tables[index].name),
            false => draw.query(&draw.output_types(&scope), &scope),
        };
        self.steps.extend([
            Step::command(format!("CREATE TABLE fetched AS {query} WITH NO DATA")),
            Step { kind: Kind::Write, protocol: Protocol::FlightFetch, sql: format!("INSERT INTO fetched {query}") },
            Step::simple(Kind::Contents, "SELECT * FROM fetched"),
            Step::command("DROP TABLE fetched"),
        ]);
    }

    /// Reads the chunks of the first day by their names, unless they may have been merged with others.
    fn read_chunks(&mut self) {
        if self.steps.iter().any(|step| step.sql.contains("merge_chunks")) {
            return;
        }
        let end = "timestamptz '2024-03-30 00:00+00'";
        let chunks = format!(
            "SELECT coalesce(string_agg(c::text, ' UNION ALL TABLE '), 't1 LIMIT 0') FROM show_chunks('t1', {end}) c"
        );
        let part = ours(format!("(TABLE `{chunks}`)")) + &theirs(format!("(SELECT * FROM t1 WHERE time < {end})"));
        for _ in 0..4 {
            let sql = self.draw().report_on("twice", &self.schema.tables[1], &part);
            self.steps.extend(sql.map(|sql| Step::simple(Kind::Query, sql)));
        }
    }

    /// Every history has these, because its tables are mostly too small for the shortcuts that they take.
    fn costly_queries(&mut self) {
        for section in ["shared", "misjudged", "wide"].repeat(3) {
            let sql = self.draw().report_on(section, &self.schema.tables[1], "t1");
            self.steps.extend(sql.map(|sql| Step::simple(Kind::Query, sql)));
        }
    }

    fn create_view(&mut self) {
        let lasting = Schema { tables: self.schema.tables.iter().map(Table::lasting).collect(), views: Vec::new() };
        let (draw, name) = (Draw::new(&lasting, self.dice.roll(), self.dice), self.new_name("v"));
        let (types, kind) =
            (draw.output_types(&Scope::default()), self.dice.pick(&["VIEW", "VIEW", "MATERIALIZED VIEW", "TABLE"]));
        self.commands([format!("CREATE {kind} {name} AS {}", draw.query(&types, &Scope::default()))]);
        self.pending.extend((kind == "MATERIALIZED VIEW").then(|| format!("REFRESH {kind} {name}")));
        self.add_relation(Relation { has_subqueries: kind == "VIEW" && draw.has_nested(), ..outputs(&name, &types) });
    }

    fn add_relation(&mut self, relation: Relation) {
        self.commands([format!("GRANT SELECT ON {} TO {ROLE}", relation.name)]);
        self.schema.views.push(relation);
    }

    /// A continuous aggregate is always up to date, so PostgreSQL gets a view.
    fn create_aggregate(&mut self) {
        let is_fit =
            |table: &Table| table.is_hypertable() && !table.has(Feature::Aggregate) && !table.has(Feature::Policy);
        let Some(index) = self.schema.tables.iter().position(is_fit) else { return };
        let (table, draw) = (self.schema.tables[index].lasting(), self.draw());
        let (name, scope) = (format!("{}_buckets", table.name), Scope::of(&table, "a.", Allowed::Immutable));
        let series = named(if table.series == "k" { "int" } else { "text" });
        let types = [named("timestamptz"), series, draw.type_of("element", &scope), named("bigint")];
        let calls = listed(types[2..].iter().filter_map(|ty| draw.aggregate(ty, &scope)));
        let filter = draw.maybe(25, || draw.filter(&scope));
        let (materialized, continuous) = (ours("MATERIALIZED "), ours(" WITH (timescaledb.continuous)"));
        self.commands([format!(
            "CREATE {materialized}VIEW {name} (o1, o2, o3, o4, o5, o6, o7){continuous} AS \
             SELECT {}, a.{}, {calls}, count(*), sum(a.id), max(a.id) FROM {} a{filter} GROUP BY 1, 2",
            draw.bucket(),
            table.series,
            table.name
        )]);
        self.schema.tables[index].features.push(Feature::Aggregate);
        self.add_relation(outputs(&name, &types));
    }

    fn copy_table(&mut self, index: usize) {
        let original = &self.schema.tables[index];
        if original.is_large() {
            return;
        }
        let (name, columns) = (self.new_name("copy"), names(&original.writable().collect::<Vec<_>>()));
        let features =
            [Feature::Exclusion, Feature::Deferrable].into_iter().filter(|kept| original.has(*kept)).collect();
        let excluded = self.dice.pick(&["", " EXCLUDING DEFAULTS EXCLUDING CONSTRAINTS"]);
        let copy = Table { name: name.clone(), layout: Layout::Plain, features, ..original.clone() };
        self.commands([
            format!("CREATE TABLE {name} (LIKE {} INCLUDING ALL{excluded})", original.name),
            format!("INSERT INTO {name} ({columns}) SELECT {columns} FROM {}", original.name),
            format!("GRANT ALL ON {name} TO {ROLE}"),
        ]);
        self.schema.tables.push(copy);
    }

    /// Leaves a serial column to its sequence, which is set first because failed statements use up different numbers.
    fn insert_serials(&mut self, index: usize) {
        let table = &self.schema.tables[index];
        let (serials, columns): (Vec<_>, Vec<_>) = table.writable().partition(|column| column.origin == Origin::Serial);
        let (Some(serial), name) = (serials.first().filter(|_| !table.name.starts_with("copy")), &table.name) else {
            return;
        };
        let sql = format!(
            "INSERT INTO {name} ({}) {}",
            names(&columns),
            self.draw().rows(table, &columns, 0, Values::Constants)
        );
        let protocol = self.dice.pick(&[
            Protocol::Simple,
            Protocol::Prepared,
            Protocol::Copy(Format::Csv),
            Protocol::FlightIngest,
        ]);
        self.commands([format!("SELECT setval('{name}_{}_seq', {})", serial.name, self.steps.len())]);
        self.steps.push(Step { kind: Kind::Write, protocol, sql });
        self.read_back(index);
    }

    /// Agents create their own tables, and overwrite a point that comes again. PostgreSQL gets an upsert.
    fn send_points(&mut self) {
        let protocol = self.dice.pick(&[Protocol::Lines, Protocol::Lines, Protocol::RemoteWrite, Protocol::Otlp]);
        let (name, fields, tag): (_, &[_], _) = match protocol {
            Protocol::Lines => ("points", &[("value", "float"), ("n", "bigint"), ("note", "text")], String::new()),
            _ => ("prometheus", &[("value", "float")], ours("labels ->> 'tag' AS ")),
        };
        let known = self.agents.iter().position(|table| table.name == name);
        if known.is_none() {
            let mut table = Table::new(name.to_owned(), Layout::Plain, Vec::new(), "tag", 0);
            table.columns.drain(..2);
            table.columns.extend(fields.iter().map(|(name, ty)| Column::new(*name, named(ty), Origin::Fixed)));
            let columns = listed(table.columns.iter().map(|column| format!("{} {}", column.name, column.ty.sql)));
            self.commands([theirs(format!("CREATE TABLE {name} ({columns}, PRIMARY KEY (tag, time))"))]);
            self.agents.push(table);
        }
        let table = &self.agents[known.unwrap_or(self.agents.len() - 1)];
        let all = table.columns.iter().collect::<Vec<_>>();
        for columns in [&all[..3], &all, &all[..3 + self.dice.below(fields.len())]] {
            let rows = self.draw().rows(table, columns, 60, Values::Finite);
            let set = for_columns(&columns[2..], |column| format!("{0} = excluded.{0}", column.name));
            let sql =
                format!("INSERT INTO {name} ({}) {rows} ON CONFLICT (tag, time) DO UPDATE SET {set}", names(columns));
            self.steps.push(Step { kind: Kind::Write, protocol, sql });
        }
        self.steps.push(Step::simple(Kind::Contents, format!("SELECT {tag}{} FROM {name}", names(&all))));
        self.commands(
            self.dice.percent(50).then(|| ours(format!("SELECT reorder_chunk(c) FROM show_chunks('{name}') c"))),
        );
    }
}

/// A query, or a write and the position of its table, which is `target` if that is given.
fn statement(draw: &Draw, within: Within, target: Option<usize>) -> (Step, Option<usize>) {
    let in_sql = draw.shape.pick(&[Protocol::Simple, Protocol::Simple, Protocol::Prepared, Protocol::Unnamed]);
    let in_sql = if draw.shape.percent(8) { Protocol::Binary } else { in_sql };
    let index = target.unwrap_or_else(|| draw.shape.below(draw.schema.tables.len()));
    let table = &draw.schema.tables[index];
    let load = |columns: &[&Column], values| {
        format!("INSERT INTO {} ({}) {}", table.name, names(columns), draw.rows(table, columns, 2, values))
    };
    let mut columns = draw.inserted_columns(table);
    // PostgreSQL has no COPY under a policy, and Seriatim checks the foreign keys and exclusions of a COPY later.
    let can_copy = match within {
        Within::Nothing => true,
        Within::Transaction => !table.has(Feature::ForeignKey) && !table.has(Feature::Exclusion),
        Within::Role => !table.has(Feature::Policy),
    };
    let (protocol, sql) = match draw.shape.below(100) {
        choice @ 0..48 => {
            let (kind, sql) = if choice < 28 { draw.nested_query() } else { draw.report() };
            return (Step { kind, protocol: in_sql, sql }, None);
        }
        48..54 if can_copy => {
            let format = draw.shape.pick(&[Format::Text, Format::Csv, Format::Binary, Format::Parquet]);
            (Protocol::Copy(format), load(&columns, Values::Constants))
        }
        54..57 if within == Within::Nothing => (Protocol::FlightIngest, load(&columns, Values::Constants)),
        57..59 if within == Within::Nothing => (Protocol::FlightStatement, draw.write(table, Allowed::Subqueries)),
        59..62 if within == Within::Nothing => {
            columns.retain(|column| column.origin == Origin::Fixed || column.ty.is("field"));
            (Protocol::Lines, load(&columns, Values::Finite))
        }
        62..65 => (Protocol::Pipelined, load(&columns, Values::Constants)),
        65..70 => (Protocol::Pipelined, draw.write(table, Allowed::Subqueries)),
        _ => (in_sql, draw.write(table, Allowed::Subqueries)),
    };
    (Step { kind: Kind::Write, protocol, sql }, Some(index))
}
