//! Draws the tables of a seed, each with a sorted view, and defines the domains and functions that statements use.

use super::types::{TYPES, Type};
use dice::Dice;

/// The rows of the large table do not fit into one batch.
const LARGE_ROWS_COUNT: usize = 10_500;

const ROUTINES: [&str; 9] = [
    "CREATE TABLE log (v int)",
    "CREATE FUNCTION noted(int) RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES ($1) RETURNING v'",
    "CREATE FUNCTION noted_pl(x int) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (x); RETURN x; END'",
    "CREATE FUNCTION n_of(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT n FROM t0 WHERE k = $1'",
    "CREATE FUNCTION s_of(int) RETURNS text STABLE LANGUAGE sql AS 'SELECT s FROM t1 WHERE k = $1'",
    "CREATE FUNCTION n_of_pl(x int) RETURNS int STABLE LANGUAGE plpgsql \
     AS 'DECLARE v int; BEGIN SELECT n INTO v FROM t1 WHERE k = x; RETURN v; END'",
    "CREATE FUNCTION n_of_owner(int) RETURNS int STABLE SECURITY DEFINER SET search_path = public LANGUAGE sql \
     AS 'SELECT n FROM t1 WHERE k = $1'",
    "CREATE FUNCTION n_of_row(x int) RETURNS int STABLE LANGUAGE plpgsql \
     AS 'DECLARE r record; BEGIN SELECT n, s INTO r FROM t0 WHERE k = x; IF NOT FOUND THEN RETURN 0; END IF; \
     IF r.s IS NULL THEN RETURN r.n; END IF; RETURN (SELECT count(*) FROM t1 WHERE n = r.n); END'",
    "CREATE FUNCTION s_of_pl(x int) RETURNS text STABLE LANGUAGE plpgsql \
     AS 'DECLARE v text; BEGIN FOR v IN SELECT s FROM t0 WHERE k = x LOOP RETURN v; END LOOP; RETURN NULL; END'",
];

/// A routine must apply the modifier of a domain to its arguments and to its result. A check would make it run row by row.
const DOMAINS: [&str; 3] = [
    "CREATE DOMAIN amount AS numeric(8,2)",
    "CREATE DOMAIN code AS varchar(3)",
    "CREATE DOMAIN instant AS timestamptz(0)",
];

/// The name, argument, result and expression of functions that exist in `sql`, and with the suffix `_pl` in `plpgsql`.
const DOMAIN_FUNCTIONS: [[&str; 4]; 5] = [
    ["taxed", "numeric", "amount", "$1 * 0.19"],
    ["coded", "text", "code", "$1"],
    ["rounded", "timestamptz", "instant", "$1"],
    ["shown_amount", "amount", "text", "$1::text"],
    ["shown_code", "code", "text", "$1 || '.'"],
];

/// Functions with the names of built-in ones, and two whose bodies call such a name.
const NAMESAKES: [&str; 10] = [
    "CREATE SCHEMA own",
    "CREATE FUNCTION own.length(text) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT octet_length($1) + 3'",
    "CREATE FUNCTION own.upper(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 || 1; END'",
    "CREATE FUNCTION own.reverse(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1 || 2'",
    "CREATE FUNCTION own.round(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 / 2'",
    "CREATE FUNCTION own.now() RETURNS timestamptz STABLE LANGUAGE sql AS 'SELECT to_timestamp(0)'",
    "CREATE FUNCTION reverse(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1 || 3'",
    "CREATE FUNCTION substr(text, bigint) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1 || $2'",
    "CREATE FUNCTION measured(text) RETURNS int STABLE LANGUAGE sql AS 'SELECT length($1)'",
    "CREATE FUNCTION measured_own(text) RETURNS int STABLE LANGUAGE sql SET search_path = own, pg_catalog \
     AS 'SELECT length($1)'",
];

/// A path that does not name `pg_catalog` has it first.
pub const SEARCH_PATHS: [&str; 5] =
    ["public", "own, public", "own, pg_catalog, public", "public, pg_catalog, own", "own, public, pg_catalog"];

/// A statement of the set-up script.
#[derive(Clone)]
pub struct Definition {
    pub sql: String,
    /// PostgreSQL does not get the statements that make and seal hypertables.
    pub is_ours: bool,
}

/// Its column `k` is unique.
pub struct Table {
    pub name: String,
    pub is_large: bool,
    pub is_hypertable: bool,
}

pub fn draw(dice: &Dice) -> (Vec<Table>, Vec<Definition>) {
    let count = if dice.one_in(3) { 4 } else { 3 };
    let table = |index| Table { name: format!("t{index}"), is_large: index == 3, is_hypertable: dice.percent(55) };
    let tables = (0..count).map(table).collect::<Vec<_>>();
    let mut definitions = tables.iter().flat_map(|table| define(dice, table)).collect::<Vec<_>>();
    let fixed = ROUTINES.into_iter().chain(DOMAINS).chain(NAMESAKES).map(str::to_owned);
    let functions = DOMAIN_FUNCTIONS.into_iter().flat_map(|[name, argument, result, value]| {
        let rest = format!("({argument}) RETURNS {result} IMMUTABLE LANGUAGE");
        [
            format!("CREATE FUNCTION {name}{rest} sql AS $$SELECT {value}$$"),
            format!("CREATE FUNCTION {name}_pl{rest} plpgsql AS $$BEGIN RETURN {value}; END$$"),
        ]
    });
    let target = format!("CREATE TABLE target (k int, {}, seen text)", other_columns());
    definitions.extend(fixed.chain(functions).chain([target]).map(|sql| Definition { sql, is_ours: false }));
    (tables, definitions)
}

/// Rows for `VALUES`, with distinct keys in no order. After `k`, `n` and `s`, they have a value of each type.
pub fn rows(dice: &Dice, count: usize, types: &[Type]) -> Vec<String> {
    let mut keys = (0..14).collect::<Vec<usize>>();
    dice.shuffle(&mut keys);
    let row = |k: &usize| {
        let n = dice.pick(&["0", "1", "1", "2", "2", "3", "4", "7", "NULL::int"]);
        let s = dice.pick(&["'a'", "'a'", "'b'", "'c'", "'ab'", "''", "NULL"]);
        let values = types.iter().map(|ty| ty.constant(dice)).collect::<Vec<_>>();
        format!("({k}, {n}, {s}, {})", values.join(", "))
    };
    keys[..count].iter().map(row).collect()
}

/// The definitions of the columns after `k`.
fn other_columns() -> String {
    format!("n int, s text, {}", TYPES.map(|ty| format!("{} {}", ty.name, ty.sql)).join(", "))
}

fn define(dice: &Dice, Table { name, is_large, is_hypertable }: &Table) -> Vec<Definition> {
    let (both, ours) = (|sql| Definition { sql, is_ours: false }, |sql| Definition { sql, is_ours: true });
    let rows = rows(dice, dice.between(6..13), &TYPES);
    let key = if name == "t0" || dice.one_in(2) { "PRIMARY KEY" } else { "NOT NULL" };
    let mut script = vec![both(format!("CREATE TABLE {name} (k int {key}, {})", other_columns()))];
    if *is_hypertable {
        // Some plans are chosen only from 128 chunks on.
        let width = dice.pick(if *is_large { &[80, 4000, 4000] } else { &[4, 7, 100] });
        script.push(ours(format!("SELECT create_hypertable('{name}', 'k', chunk_time_interval => {width})")));
    }
    let (late, early) = rows.split_at(2);
    script.push(both(format!("INSERT INTO {name} VALUES {}", early.join(", "))));
    if *is_large {
        let others = TYPES.map(|ty| ty.chosen_by(dice, "g")).join(", ");
        let values = format!("g, nullif(g * 7 % 11, 5), 'x' || g % 13, {others}");
        script.push(both(format!("INSERT INTO {name} SELECT {values} FROM generate_series(20, {LARGE_ROWS_COUNT}) g")));
    }
    if *is_hypertable && dice.percent(60) {
        script.push(ours(format!("ALTER TABLE {name} SET (timescaledb.compress)")));
        script.push(ours(format!("SELECT compress_chunk(c) FROM show_chunks('{name}') c")));
    }
    script.push(both(format!("INSERT INTO {name} VALUES {}", late.join(", "))));
    let order = dice.pick(&["k DESC", "n, k DESC", "s DESC, k"]);
    script.push(both(format!("CREATE VIEW {name}_sorted AS SELECT * FROM {name} ORDER BY {order}")));
    script
}
