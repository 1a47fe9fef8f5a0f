//! Draws the tables of a seed, each with a sorted view, and defines the functions that statements call.

use dice::Dice;

/// The rows of the large table do not fit into one batch.
const LARGE_ROWS_COUNT: usize = 10_500;

const ROUTINES: [&str; 7] = [
    "CREATE TABLE log (v int)",
    "CREATE FUNCTION noted(int) RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES ($1) RETURNING v'",
    "CREATE FUNCTION noted_pl(x int) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (x); RETURN x; END'",
    "CREATE FUNCTION n_of(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT n FROM t0 WHERE k = $1'",
    "CREATE FUNCTION s_of(int) RETURNS text STABLE LANGUAGE sql AS 'SELECT s FROM t1 WHERE k = $1'",
    "CREATE FUNCTION n_of_pl(x int) RETURNS int STABLE LANGUAGE plpgsql \
     AS 'DECLARE v int; BEGIN SELECT n INTO v FROM t1 WHERE k = x; RETURN v; END'",
    "CREATE FUNCTION s_of_pl(x int) RETURNS text STABLE LANGUAGE plpgsql \
     AS 'DECLARE v text; BEGIN FOR v IN SELECT s FROM t0 WHERE k = x LOOP RETURN v; END LOOP; RETURN NULL; END'",
];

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
}

pub fn draw(dice: &Dice) -> (Vec<Table>, Vec<Definition>) {
    let count = if dice.one_in(3) { 4 } else { 3 };
    let tables = (0..count).map(|index| Table { name: format!("t{index}"), is_large: index == 3 }).collect::<Vec<_>>();
    let mut definitions = tables.iter().flat_map(|table| define(dice, table)).collect::<Vec<_>>();
    definitions.extend(ROUTINES.map(|sql| Definition { sql: sql.to_owned(), is_ours: false }));
    (tables, definitions)
}

/// Rows for `VALUES`, with distinct keys in no order.
pub fn rows(dice: &Dice, count: usize) -> Vec<String> {
    let mut keys = (0..14).collect::<Vec<usize>>();
    dice.shuffle(&mut keys);
    let row = |k: &usize| {
        let n = dice.pick(&["0", "1", "1", "2", "2", "3", "4", "7", "NULL::int"]);
        format!("({k}, {n}, {})", dice.pick(&["'a'", "'a'", "'b'", "'c'", "'ab'", "''", "NULL"]))
    };
    keys[..count].iter().map(row).collect()
}

fn define(dice: &Dice, Table { name, is_large }: &Table) -> Vec<Definition> {
    let (both, ours) = (|sql| Definition { sql, is_ours: false }, |sql| Definition { sql, is_ours: true });
    let (is_hypertable, rows) = (dice.percent(55), rows(dice, dice.between(6..13)));
    let key = if name == "t0" || dice.one_in(2) { "PRIMARY KEY" } else { "NOT NULL" };
    let mut script = vec![both(format!("CREATE TABLE {name} (k int {key}, n int, s text)"))];
    if is_hypertable {
        let width = if *is_large { 4000 } else { dice.pick(&[4, 7, 100]) };
        script.push(ours(format!("SELECT create_hypertable('{name}', 'k', chunk_time_interval => {width})")));
    }
    let (late, early) = rows.split_at(2);
    script.push(both(format!("INSERT INTO {name} VALUES {}", early.join(", "))));
    if *is_large {
        let values = "g, nullif(g * 7 % 11, 5), 'x' || g % 13";
        script.push(both(format!("INSERT INTO {name} SELECT {values} FROM generate_series(20, {LARGE_ROWS_COUNT}) g")));
    }
    if is_hypertable && dice.percent(60) {
        script.push(ours(format!("ALTER TABLE {name} SET (timescaledb.compress)")));
        script.push(ours(format!("SELECT compress_chunk(c) FROM show_chunks('{name}') c")));
    }
    script.push(both(format!("INSERT INTO {name} VALUES {}", late.join(", "))));
    let order = dice.pick(&["k DESC", "n, k DESC", "s DESC, k"]);
    script.push(both(format!("CREATE VIEW {name}_sorted AS SELECT * FROM {name} ORDER BY {order}")));
    script
}
