//! PL/pgSQL changes its variables in place and catches errors over batches. Random bodies must give the same answers in each way to
//! run them, and growing values must still meet the limits of memory.

use crate::cluster::{Cluster, Session, Shape, connect, error_of, postgres, scratch_database};
use dice::Dice;

const BODIES_PER_SEED: usize = 3;

/// The values begin near the sizes from which they count as large. No array ever becomes empty.
const DECLARATIONS: &str = "
    a int[] := array_fill(n, ARRAY[{size}]); b int[] := '{1}'; t text[] := '{x,NULL}'; m numeric(4,1)[] := '{1.5}';
    f bool[] := '{t}'; s text := repeat('s', {size} * 16); x int := n; i int := 1; e text := '';
    j jsonb := jsonb_build_object('list', to_jsonb(array_fill(n, ARRAY[{size}])), 'k1', 1, 'k2', '{\"id\": \"7\"}'::jsonb);";

const RESULT: &str = "concat_ws(' ', md5(concat(a, b, t, m, f, s, j)), cardinality(a), x, e)";

/// Each can fail in only one way.
const STATEMENTS: &[&str] = &[
    "a[{place}] := {number}",
    "a[{place}] := 100 / (x % 3)",
    "a[nullif(i, n)] := i",
    "a := a || {number}",
    "a := array_append(a, {number}) || ARRAY[i, {number}]",
    "a := a || b[1:2]",
    "a := a[1:40]",
    "b := a",
    "b := a || i",
    "b[{place}] := {number}",
    "t[{place}] := left(concat(t[{place}], {number}), 20)",
    "t := t || ({number})::text",
    "m[{place}] := ({number}) * 33.33",
    "m := m || m[1]",
    "f[{place}] := {condition}",
    "s := s || i || ','",
    "s := s || t[1]",
    "j := jsonb_set(j, ARRAY['list', i::text], to_jsonb(i + n))",
    "j := j || jsonb_build_object('k' || i + 2, x)",
    "x := {number}",
    "x := (j ->> ('k' || i))::int",
    "x := t[{place}]::int2 * 0 + i",
    "x := 100 / (({number}) % 4)",
    "IF {condition} THEN RAISE 'no %', i USING ERRCODE = 'U000' || n % 2; END IF",
];

/// They stay small, and do not fail.
const NUMBERS: &[&str] = &[
    "i",
    "n",
    "x",
    "NULL::int",
    "a[{place}]",
    "a[i - 2]",
    "b[length(e)]",
    "cardinality(a) % 50",
    "array_length(t, 1) % 50",
    "(a[{place}] + b[{place}]) % 50",
    "coalesce(a[{place}], i)",
    "greatest(a[i], x, 2)",
    "least(abs(x - 9), b[i])",
    "CASE WHEN {condition} THEN a[i] ELSE n END",
    "coalesce(length(t[{place}]), 0)",
    "(j -> 'list' ->> (i - 3))::int",
    "(j #>> '{k2,id}')::int",
    "jsonb_array_length(j -> 'list') % 50",
];

const PLACES: &[&str] = &["1", "i", "i + 1", "n + 1", "1 + i * n % 5", "cardinality(a) % 300 + 1"];

const CONDITIONS: &[&str] =
    &["i % 3 = n % 3", "a[i] > 3", "f[i]", "x = ANY (a)", "j ? ('k' || i)", "s IS NULL", "t[i] IS NULL", "m[i] > 100"];

const CAUGHT: &[&str] = &["others", "others", "division_by_zero", "data_exception", "SQLSTATE 'U0001'"];

const HANDLERS: &[&str] = &[
    "e := right(e, 30) || SQLSTATE",
    "e := right(e, 30) || SQLSTATE; a := a || 0",
    "GET STACKED DIAGNOSTICS e = RETURNED_SQLSTATE",
    "IF i > 2 THEN RAISE; END IF",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_bodies_do_the_same_without_shortcuts() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (product, plain) = (cluster.connect().await, cluster.connect().await);
    plain.run("SET seriatim.disable_shortcuts = 'own_expressions,function_inlining'").await;
    compare(&product, &plain, 1).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_bodies_do_the_same_as_on_postgres() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let reference = connect(&scratch_database(&postgres()).await).await.unwrap();
    compare(&cluster.connect().await, &reference, 30).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn values_that_grow_in_place_meet_the_limit_of_memory() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--query-memory-mib", "64"]).await;
    let session = cluster.connect().await;
    for (step, turns_count, rows_count) in
        [("s := s || piece", 200, 1), ("a := a || piece", 200, 1), ("s := s || piece", 20, 8)]
    {
        let body = format!(
            "DECLARE s text := n; a text[] := '{{}}'; piece text := repeat('x', 500000);
             BEGIN FOR i IN 1..{turns_count} LOOP {step}; END LOOP; RETURN s; END"
        );
        session
            .run(&format!("CREATE OR REPLACE FUNCTION f(n int) RETURNS text LANGUAGE plpgsql AS $$ {body} $$"))
            .await;
        assert_eq!(
            session.code(&format!("SELECT max(length(f(g))) FROM generate_series(1, {rows_count}) g")).await,
            "53200"
        );
        assert!(cluster.peak_memory_mib() < 768, "{} MiB for {step}", cluster.peak_memory_mib());
    }
}

/// The product runs each body over a batch, and on its session, where a statement keeps it.
async fn compare(product: &Session, other: &Session, seeds_count: u64) {
    for seed in dice::seeds(seeds_count) {
        let dice = Dice::for_purpose(seed, "variables");
        for _ in 0..BODIES_PER_SEED {
            let declarations = DECLARATIONS.replace("{size}", dice.pick(&["2", "100", "250"]));
            let (turns_count, statements) = (dice.pick(&[3, 22]), statements(&dice, 2));
            let body = |first: &str| {
                format!(
                    "DECLARE {declarations} BEGIN {first} BEGIN WHILE i <= {turns_count} LOOP {statements} i := i + 1; END LOOP;
                     EXCEPTION WHEN others THEN e := e || ' ended by ' || SQLSTATE; END; RETURN {RESULT}; END"
                )
            };
            let expected = answer(other, &body("")).await;
            for first in ["", "PERFORM 1;"] {
                assert_eq!(answer(product, &body(first)).await, expected, "{}", body(first));
            }
        }
    }
}

async fn answer(session: &Session, body: &str) -> Vec<Vec<Option<String>>> {
    session.run(&format!("CREATE OR REPLACE FUNCTION f(n int) RETURNS text LANGUAGE plpgsql AS $$ {body} $$")).await;
    let rows = session.try_rows("SELECT f(g) FROM generate_series(0, 3) g ORDER BY g").await;
    rows.unwrap_or_else(|error| panic!("{}: {body}", error_of(&error)))
}

fn statements(dice: &Dice, depth: usize) -> String {
    let statement = |_| match dice.below(if depth == 0 { 1 } else { 5_u32 }) {
        3 => {
            let condition = filled(dice, "{condition}");
            format!("IF {condition} THEN {} ELSE {} END IF; ", statements(dice, 0), statements(dice, depth - 1))
        }
        4 => {
            let (caught, handler) = (dice.pick(CAUGHT), dice.pick(HANDLERS));
            format!("BEGIN {} EXCEPTION WHEN {caught} THEN {handler}; END; ", statements(dice, depth - 1))
        }
        _ => format!("{}; ", filled(dice, dice.pick(STATEMENTS))),
    };
    (0..dice.between(1..4_usize) + depth).map(statement).collect()
}

fn filled(dice: &Dice, template: &str) -> String {
    let mut text = template.to_owned();
    for (hole, choices) in [("{number}", NUMBERS), ("{condition}", CONDITIONS), ("{place}", PLACES)] {
        while text.contains(hole) {
            text = text.replacen(hole, dice.pick(choices), 1);
        }
    }
    text
}
