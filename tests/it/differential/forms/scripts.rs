//! The SQL around the generated text: the tables, and the forms in which an expression is defined and used.
//!
//! A script may contain these placeholders:
//! - `{columns}` and `{names}`: the columns with and without their types. `{rows}`: their values, as VALUES has them.
//! - `{expression}` and its `{type}`. `{of_new}` reads the columns from `NEW`, and `{constant}` has the first row's values.
//! - `{column}`: a column that the expression reads.
//! - `{expected}`: an expression of `id` that gives the values of PostgreSQL's view.

/// Every table has these after `id`. The rule `value_NAME` gives a column's values.
pub const COLUMNS: [(&str, &str); 9] = [
    ("i", "integer"),
    ("b", "bigint"),
    ("n", "numeric"),
    ("r", "real"),
    ("f", "float8"),
    ("s", "text"),
    ("ts", "timestamptz"),
    ("d", "date"),
    ("iv", "interval"),
];

/// Runs once in each database. The schema `other` has objects of the same names that give other answers.
pub const DATABASE: &[&str] = &[
    "CREATE TABLE series (id integer NOT NULL, {columns})",
    "CREATE TABLE scratch (id integer, {columns})",
    "CREATE TABLE lookup (v integer)",
    "INSERT INTO lookup VALUES (1), (2)",
    "CREATE FUNCTION shifted(x integer) RETURNS integer IMMUTABLE LANGUAGE sql AS 'SELECT x + 1'",
    "CREATE SCHEMA other",
    "CREATE TABLE other.item (id integer, {columns})",
    "CREATE TABLE other.lookup (v integer)",
    "INSERT INTO other.lookup VALUES (3), (5), (8)",
    "CREATE FUNCTION other.shifted(x integer) RETURNS integer IMMUTABLE LANGUAGE sql AS 'SELECT x + 100'",
];

/// Runs only on Seriatim, before `series` gets its rows.
pub const DISTRIBUTE: &[&str] = &[
    "CREATE EXTENSION IF NOT EXISTS timescaledb",
    "SELECT create_distributed_hypertable('series', 'id', chunk_time_interval => 5)",
];

/// Runs before an expression's definitions.
pub const BEFORE: &[&str] = &[
    "CREATE SCHEMA home",
    "SET search_path = home, public",
    "CREATE TABLE item (id integer, {columns})",
    "INSERT INTO item VALUES {rows}",
    "CREATE TABLE source (id integer, {columns})",
    "INSERT INTO source VALUES {rows}",
];

/// Runs between the definitions and the uses, as does a change of the time zone.
pub const BETWEEN: &[&str] = &["SET search_path = other, home, public"];

pub const AFTER: &[&str] = &["SET search_path = public", "DROP SCHEMA home CASCADE"];

pub struct Form {
    pub name: &'static str,
    /// The first error among these statements counts as the answer of every use.
    pub definition: &'static [&'static str],
    pub uses: &'static [&'static str],
}

/// The form whose answer on PostgreSQL is `{expected}`. It comes before the forms that need that answer.
pub const VIEW: &str = "view";

pub const FORMS: &[Form] = &[
    Form { name: "query", definition: &[], uses: &["SELECT id, {expression} FROM source"] },
    Form {
        name: "view",
        definition: &[
            "CREATE VIEW shown AS SELECT id, {expression} AS result FROM item",
            "ALTER TABLE item RENAME COLUMN {column} TO renamed",
            "ALTER TABLE item RENAME TO former_item",
        ],
        uses: &["SELECT id, result FROM shown"],
    },
    Form {
        name: "default",
        definition: &[
            "CREATE TABLE filled (id integer, result {type} DEFAULT ({constant}))",
            "ALTER TABLE filled RENAME COLUMN result TO renamed",
        ],
        uses: &["INSERT INTO filled (id) VALUES (1) RETURNING renamed"],
    },
    Form {
        name: "check",
        definition: &[
            "CREATE TABLE checked (id integer, {columns}, result {type}, CHECK (({expression}) IS NOT DISTINCT FROM result))",
            "ALTER TABLE checked RENAME COLUMN {column} TO renamed",
        ],
        uses: &[
            "INSERT INTO checked SELECT *, {expected} FROM source RETURNING id",
            "INSERT INTO checked SELECT *, NULL::{type} FROM source RETURNING id",
        ],
    },
    Form {
        name: "sql function",
        definition: &["CREATE FUNCTION in_sql({columns}) RETURNS {type} LANGUAGE sql AS $$ SELECT {expression} $$"],
        uses: &["SELECT id, in_sql({names}) FROM source"],
    },
    Form {
        name: "plpgsql function",
        definition: &[
            "CREATE FUNCTION in_plpgsql({columns}) RETURNS {type} LANGUAGE plpgsql AS $$ DECLARE result {type}; BEGIN result := {expression}; RETURN result; END $$",
        ],
        uses: &["SELECT id, in_plpgsql({names}) FROM source"],
    },
    Form {
        name: "trigger",
        definition: &[
            "CREATE TABLE watched (id integer, {columns}, result {type})",
            "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.result := {of_new}; RETURN NEW; END $$",
            "CREATE TRIGGER fill BEFORE INSERT ON watched FOR EACH ROW EXECUTE FUNCTION fill()",
            "ALTER TABLE watched RENAME TO former_watched",
        ],
        uses: &["INSERT INTO former_watched (id, {names}) SELECT * FROM source RETURNING id, result"],
    },
    Form {
        name: "catalog query",
        definition: &[],
        uses: &["SELECT {constant} FROM pg_namespace WHERE nspname = 'home'"],
    },
    Form {
        name: "catalog join",
        definition: &[],
        uses: &["SELECT id, {expression} FROM source, pg_namespace WHERE nspname = 'home'"],
    },
];
