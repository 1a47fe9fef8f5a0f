//! Lookups against whole catalogs: each column that can be looked up, and random plans between random changes.

use super::{FAST, PLAIN, filled, sorted};
use crate::cluster::Session;
use dice::Dice;
use generators::budget::Budget;
use std::collections::BTreeMap;

const LOOKUPS: &str = include_str!("../../../../coordinator/sql/pgcatalog/src/data/lookups.tsv");

/// Each query has the oids `a` and `b`, and the name `n`.
const LEAVES: &[&str] = &[
    "SELECT oid a, relowner b, relname n FROM pg_class WHERE oid > 16000",
    "SELECT attrelid a, atttypid b, attname n FROM pg_attribute WHERE attnum = 1 AND attrelid > 16000",
    "SELECT indrelid a, indexrelid b, indexrelid::regclass::name n FROM pg_index",
    "SELECT conrelid a, confrelid b, conname n FROM pg_constraint",
    "SELECT conindid a, oid b, conname n FROM pg_constraint",
    "SELECT inhparent a, inhrelid b, NULL::name n FROM pg_inherits",
    "SELECT refobjid a, objid b, deptype::text::name n FROM pg_depend WHERE deptype <> 'e'",
    "SELECT relid a, indexrelid b, relname n FROM pg_stat_user_indexes",
    "SELECT oid a, oid b, rolname n FROM pg_roles",
    "SELECT oid a, nspowner b, nspname n FROM pg_namespace",
    "SELECT relnamespace a, oid b, relname n FROM pg_class WHERE oid > 16000",
    "SELECT relid a, relid b, schemaname n FROM pg_stat_user_tables",
    "SELECT oid a, typnamespace b, typname n FROM pg_type WHERE oid > 16000",
    "SELECT pronamespace a, prorettype b, proname n FROM pg_proc WHERE oid > 16000",
    "SELECT * FROM (VALUES (%o, %o, %n), (NULL, %o, NULL)) v(a, b, n)",
];

const QUERIES: &[&str] = &[
    "SELECT * FROM (%q) x WHERE %w",
    "SELECT * FROM (%q) x WHERE %w",
    "SELECT x.%c a, y.%c b, y.n FROM (%q) x %j JOIN (%q) y ON x.%c = y.%c",
    "SELECT y.%c a, x.%c b, x.n FROM (%q) x %k JOIN (%q) y ON x.%c = y.%c AND %w",
    // The condition of a full join cannot have a subquery.
    "SELECT y.%c a, x.%c b, x.n FROM (%q) x FULL JOIN (%q) y ON x.%c = y.%c AND x.%c %! IN (%o, %o, %o)",
    "SELECT x.a, y.b, y.n FROM (%q) y LEFT JOIN (%q) x ON %e",
    "SELECT * FROM (%q) x WHERE %! EXISTS (SELECT FROM (%q) y WHERE %e)",
    "SELECT * FROM (%q) x WHERE %c %! IN (SELECT %c FROM (%q) y)",
    "SELECT * FROM (%q) x WHERE (%c IN (SELECT %c FROM (%q) y)) IS NOT FALSE OR %w",
    "SELECT * FROM (%q) x WHERE %c = coalesce((SELECT %c FROM (%q) y ORDER BY 1 LIMIT 1), %o)",
    "SELECT a, (SELECT y.%c FROM (%q) y WHERE %e ORDER BY 1 LIMIT 1) b, n FROM (%q) x WHERE %w",
    "SELECT x.a, z.b, z.n FROM (%q) x LEFT JOIN LATERAL (SELECT * FROM (%q) y WHERE %e ORDER BY a, b, n LIMIT 2) z ON true WHERE %w",
    "SELECT a, max(b) b, count(*)::text::name n FROM (%q) x GROUP BY a",
    "SELECT a, b, count(*)::text::name n FROM (%q) x GROUP BY ROLLUP (a, b)",
    "SELECT a, b, (count(*) OVER (PARTITION BY %c))::text::name n FROM (%q) x",
    "SELECT DISTINCT ON (a) * FROM (%q) x ORDER BY a, b, n",
    "SELECT * FROM (%q) x ORDER BY a, b, n LIMIT 9 OFFSET 1",
    "SELECT coalesce(b, %o) a, nullif(a, %o) b, n FROM (%q) x",
    "SELECT unnest(ARRAY[a, b]) a, b, n FROM (%q) x",
    "SELECT a, b, quote_ident(n) n FROM (%q) x",
    "(%q) %s (%q)",
    "WITH w AS MATERIALIZED (%q) SELECT x.a, y.b, y.n FROM w x JOIN w y ON %e WHERE %w",
];

const CONDITIONS: &[&str] = &[
    "x.%c = %o",
    "x.%c %! IN (%o, %o, %o, %o, %o)",
    "x.%c::bigint IN (%o::bigint, %o::bigint, NULL)",
    "x.n IN (%n, %n, %n)",
    "x.n %! LIKE %n",
    "x.n LIKE overlay(%n PLACING '__' FROM 2)",
    "x.n ~ ('^(' || %n || '%r)$')",
    "quote_ident(x.n) %! IN (quote_ident(%n), %n)",
    "x.n LIKE left(%n, %l) || chr(37) || right(%n, %l / 9)",
    "x.n ~ ('^' || left(%n, %l) || '%r')",
    "x.%c::%t::text %! IN (%o::%t::text, %o::regclass::text, %n)",
    "x.n NOT IN (SELECT %v)",
    "coalesce(x.n, %n) > %n",
    "%! pg_table_is_visible(x.%c)",
    "CASE WHEN %w THEN %w ELSE %w END",
    "(%w OR %w)",
    "(%w OR %w AND %w)",
    "x.%c IS %! NULL",
];

const LINKS: &[&str] = &[
    "x.%c = y.%c",
    "x.n = y.n",
    "x.n LIKE y.n",
    "(x.a = y.%c OR x.b = y.%c)",
    "x.%c IS NOT DISTINCT FROM y.%c",
    "y.%c = ANY (ARRAY[x.a] || x.b)",
    "x.%c = coalesce(y.%c, %o)",
];

/// Any of them can be made, in this order.
const CHANGES: &[&str] = &[
    "INSERT INTO readings VALUES ('2023-01-01', 3)",
    "ALTER TABLE events RENAME COLUMN time TO at",
    "ALTER TABLE events RENAME TO happenings",
    "ALTER TABLE parts DETACH PARTITION part_1",
    "ALTER INDEX by_site RENAME TO by_place",
    "CREATE TABLE alike (LIKE t_main INCLUDING ALL)",
    "ALTER TABLE t_main DROP CONSTRAINT t_main_site_fkey",
    "ALTER SEQUENCE tickets OWNED BY t_main.n",
    "ALTER TABLE sites SET SCHEMA other",
    "DROP VIEW placed CASCADE",
    "CREATE PROCEDURE work(id int, config jsonb) LANGUAGE sql AS 'SELECT 1'; SELECT add_job('work', '1 day')",
    "SELECT add_dimension('readings', 'value', 2)",
    "CREATE ROLE cy IN ROLE readers",
    "CREATE TEMPORARY TABLE t_main (id serial PRIMARY KEY)",
];

struct Grammar {
    dice: Dice,
    oids: Vec<String>,
    names: Vec<String>,
}

impl Grammar {
    fn expanded(&self, rules: &[&str], depth: usize) -> String {
        let mut pieces = self.dice.pick(rules).split('%');
        let mut text = pieces.next().unwrap().to_owned();
        for (symbol, rest) in pieces.map(|piece| piece.split_at(1)) {
            let word = |words: &[&str]| self.dice.pick(words).to_owned();
            text += &match symbol {
                "q" if depth == 0 || self.dice.percent(20) => self.expanded(LEAVES, 0),
                "q" => self.expanded(QUERIES, depth - 1),
                "w" => self.expanded(CONDITIONS, 0),
                "e" => self.expanded(LINKS, 0),
                "o" => format!("'{}'::oid", self.dice.pick(&self.oids)),
                "n" => format!("'{}'::name", self.dice.pick(&self.names)),
                "c" => word(&["a", "a", "b"]),
                "j" => word(&["INNER", "LEFT", "RIGHT", "FULL"]),
                "k" => word(&["INNER", "LEFT", "RIGHT"]),
                "s" => word(&["UNION ALL", "UNION", "INTERSECT", "EXCEPT"]),
                "r" => word(&["", "", ".*", "|sites", ".....", "z?", "z*.", "[a-z_]+"]),
                "l" => word(&["1", "3", "5", "9", "11"]),
                "t" => word(&["regclass", "regclass", "regnamespace", "regrole"]),
                "v" => word(&["tablename FROM pg_tables", "hypertable_name FROM timescaledb_information.jobs"]),
                "!" => word(&["", "", "NOT"]),
                other => panic!("no rule for {other}"),
            };
            text += rest;
        }
        text
    }
}

/// The model groups all rows by the column. `percent` of the values are tried.
async fn check_columns(session: &Session, dice: &Dice, percent: usize) {
    for line in LOOKUPS.lines() {
        let [schema, relations, columns] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let relation = dice.choose(relations.split(' ')).unwrap();
        for column in columns.split(' ').map(|column| column.split(':').next().unwrap()) {
            let (column, is_nullable) = (column.trim_end_matches('?'), column.ends_with('?'));
            // Sizes change in the background.
            let shown = match (schema, relation) {
                (_, "replicas") => "table_name, chunk_name",
                ("timescaledb_information", "hypertable") => "num_chunks",
                _ => "*",
            };
            // PostgreSQL's own objects are many, and are not looked up.
            let is_made = match relation {
                "pg_class" | "pg_type" | "pg_proc" => "oid > 15000",
                "pg_attribute" => "attrelid > 15000",
                _ => "true",
            };
            let sql = format!("SELECT {column}, {shown} FROM {schema}.{relation} WHERE {is_made}");
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for row in sorted(session, &sql).await {
                match row[0].clone() {
                    Some(value) => groups.entry(value).or_default().push(row),
                    None => assert!(is_nullable, "{sql}"),
                }
            }
            let cast = if ["hypertable", "chunk", "relid"].contains(&column) { "::regclass" } else { "" };
            for (value, expected) in groups.iter().filter(|_| dice.percent(percent)) {
                let equal = format!("{sql} AND {column} = '{value}'{cast}");
                assert_eq!(sorted(session, &equal).await, *expected, "{equal}");
                if column.ends_with("name") || column.ends_with("schema") {
                    let start = format!("left('{value}', {}) || '%'", 1 + dice.below(value.len()));
                    for pattern in [format!("overlay('{value}' PLACING '_' FROM 2)"), start] {
                        let like = format!("{sql} AND {column} LIKE {pattern}");
                        let found = sorted(session, &like).await;
                        assert!(expected.iter().all(|row| found.contains(row)), "{like}");
                    }
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: a query for each value of each column"]
async fn each_value_finds_all_its_rows() {
    let (_cluster, session, _) = filled().await;
    check_columns(&session, &Dice::for_purpose(1, "columns"), 100).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn random_queries_answer_as_without_lookups() {
    let (_cluster, session, _) = filled().await;
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let dice = Dice::for_purpose(seed, "catalogs");
        session.run("BEGIN").await;
        for change in CHANGES.iter().filter(|_| dice.percent(40)) {
            session.run(change).await;
        }
        check_columns(&session, &dice, 5).await;
        let oids = "SELECT indrelid FROM pg_index UNION ALL SELECT confrelid FROM pg_constraint UNION ALL SELECT inhrelid FROM pg_inherits";
        let oids = session.lines(&format!("{oids} ORDER BY 1")).await;
        let names =
            "SELECT relname FROM pg_class WHERE oid > 16000 UNION ALL SELECT nspname FROM pg_namespace ORDER BY 1";
        let names = session.lines(names).await;
        let grammar = Grammar { dice, oids, names };
        for _ in 0..40 {
            let sql = grammar.expanded(&["%q", "SELECT * FROM (%q) x WHERE %w"], 2);
            session.run(PLAIN).await;
            let expected = sorted(&session, &sql).await;
            session.run(FAST).await;
            assert_eq!(sorted(&session, &sql).await, expected, "{sql}");
        }
        session.run("ROLLBACK").await;
    }
}
