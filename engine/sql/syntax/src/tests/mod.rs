//! The parser as a whole. Random statements are drawn from the rules of `grammar`, which share no code with the parser.

mod definitions;

use crate::ast::{DdlStmt, Statement};
use crate::grammar::lexemes::Class;
use crate::grammar::rules::{GRAMMAR, Pattern};
use crate::plpgsql::parse_block_at;
use crate::script::{parse_tokens, tokenize};
use crate::{parse, print, stored_statement};
use dice::Dice;
use proto::{Error, SqlState};

fn tree(sql: &str) -> Statement {
    parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).remove(0).statement
}

/// Draws statements that use no feature that is marked as missing.
struct Generator {
    dice: Dice,
    /// The fewest tokens that each rule can have.
    lengths: Vec<usize>,
    words: Vec<&'static str>,
}

impl Generator {
    const IMPOSSIBLE: usize = 1000;

    fn new(seed: u64) -> Generator {
        let lengths = vec![Self::IMPOSSIBLE; GRAMMAR.rules.len()];
        let mut generator = Generator { dice: Dice::new(seed), lengths, words: Vec::new() };
        loop {
            let shorter = GRAMMAR.rules.iter().map(|rule| generator.length(rule)).collect();
            if std::mem::replace(&mut generator.lengths, shorter) == generator.lengths {
                return generator;
            }
        }
    }

    fn length(&self, pattern: &Pattern) -> usize {
        match pattern {
            Pattern::Text(_) | Pattern::Class(_) => 1,
            Pattern::Feature(_) => Self::IMPOSSIBLE,
            Pattern::Rule(rule) => self.lengths[*rule],
            Pattern::Sequence(parts) => parts.iter().map(|part| self.length(part)).sum::<usize>().min(Self::IMPOSSIBLE),
            Pattern::Choice(choices) => choices.iter().map(|choice| self.length(choice)).min().unwrap(),
            Pattern::Repeat(_) => 0,
        }
    }

    fn statement(&mut self) -> String {
        self.draw(&GRAMMAR.rules[0], 0);
        std::mem::take(&mut self.words).join(" ")
    }

    /// The deeper a rule is, the more likely it takes its shortest form.
    fn draw(&mut self, pattern: &Pattern, depth: usize) {
        let is_free = self.words.len() < 100 && self.dice.below(16) >= depth;
        match pattern {
            Pattern::Text(text) => self.words.push(text),
            Pattern::Class(class) => self.words.push(self.dice.pick(examples(*class))),
            Pattern::Feature(_) => unreachable!(),
            Pattern::Rule(rule) => self.draw(&GRAMMAR.rules[*rule], depth + 1),
            Pattern::Sequence(parts) => parts.iter().for_each(|part| self.draw(part, depth)),
            Pattern::Choice(choices) => {
                let length_max = if is_free { Self::IMPOSSIBLE - 1 } else { self.length(pattern) };
                let fitting = choices.iter().filter(|choice| self.length(choice) <= length_max).collect::<Vec<_>>();
                let chosen = self.dice.pick(&fitting);
                self.draw(chosen, depth);
            }
            Pattern::Repeat(part) => {
                while is_free && self.length(part) < Self::IMPOSSIBLE && self.dice.one_in(3) {
                    self.draw(part, depth);
                }
            }
        }
    }
}

fn examples(class: Class) -> &'static [&'static str] {
    match class {
        Class::Name | Class::Function | Class::BareLabel | Class::Quoted => &["a", "B", "é", "\"a \"\"'\"", "\"from\""],
        Class::Label => &["a", "select", r#"U&"\0061""#, "\"*/\""],
        Class::String => &["''", "'it''s'", r"E'\\\''", "$$--'\n'$$"],
        Class::Bits => &["B'01'"],
        Class::Number => &["0", "1.5e-3"],
        Class::Integer => &["3"],
        Class::Parameter => &["$1"],
        Class::Operator | Class::LongOperator => &["||", "->>", "~~", "<=>"],
    }
}

#[test]
fn a_random_statement_is_no_syntax_error_and_prints_as_the_same_tree() {
    let seed = dice::number("SERIATIM_SEED").unwrap_or(1);
    println!("SERIATIM_SEED={seed}");
    let (mut generator, mut printed_counts) = (Generator::new(seed), [0, 0]);
    for _ in 0..4000 {
        let sql = generator.statement();
        match parse(&sql).map(|mut all| all.remove(0).statement) {
            Ok(statement) => {
                let definition = statement.as_ddl();
                let Some(printed) = print(&statement).or(definition.map(ToString::to_string)) else { continue };
                // Directly after SELECT, the word QUALIFY is a column.
                assert!(printed.contains("SELECT QUALIFY") || tree(&printed) == statement, "{sql}\n{printed}");
                printed_counts[usize::from(definition.is_some())] += 1;
            }
            Err(error) => assert!(!error.message.starts_with("syntax error"), "{sql}: {error}"),
        }
    }
    assert!(printed_counts.iter().all(|count| *count > 400), "{printed_counts:?} others and definitions were read");
}

/// PostgreSQL shows these parentheses in the definition of a view.
#[test]
fn operators_bind_as_in_postgres() {
    for grouped in [
        "a OR (b AND (NOT ((c = d) IS NULL)))",
        "a < (b LIKE (c || (d + (e * (f ^ (g AT TIME ZONE (h COLLATE ucs_basic)))))))",
        "(((((- (a::int)) ^ b) ^ c) - d) - e) BETWEEN (f | g) AND h",
        "((~ (a + b)) # c) IS DISTINCT FROM (d >= e)",
    ] {
        assert_eq!(tree(&format!("SELECT {}", grouped.replace(['(', ')'], ""))), tree(&format!("SELECT {grouped}")));
    }
    for (wrapped, grouped) in [
        ("a OPERATOR(pg_catalog.*) b + c & d", "(a OPERATOR(pg_catalog.*) (b + c)) & d"),
        ("a LIKE b OPERATOR(||) c", "a LIKE (b || c)"),
        ("a BETWEEN b OPERATOR(+) c AND d OPERATOR(+) e", "a BETWEEN (b + c) AND (d + e)"),
        ("a OPERATOR(=) b || c", "(a = b) || c"),
        ("a OPERATOR(=) b OPERATOR(||) c", "(a = b) || c"),
    ] {
        assert_eq!(tree(&format!("SELECT {wrapped}")), tree(&format!("SELECT {grouped}")), "{wrapped}");
    }
    assert_ne!(tree("SELECT a - b - c"), tree("SELECT a - (b - c)"));
}

#[test]
fn extensions_mean_what_they_meant_in_earlier_releases() {
    for (extension, standard) in [
        ("a%-1, 2^-1, a=~b, 1L", "a % -1, 2 ^ -1, a = ~b, 1"),
        ("a NOT NULL, [1], f(a)[1]", "a IS NOT NULL, ARRAY[1], (f(a))[1]"),
        ("{d '1'}, {fn f(a: 1)}, interval '2' weeks", "date '1', f(a => 1), interval '2 weeks'"),
        ("a::ARRAY<ARRAY<int>>, a LIKE ANY b, count((*))", "a::int[][], a LIKE ANY (b), count(*)"),
        ("offset, case, 1 'x', 2 on FROM 't'", "\"offset\", \"case\", 1 AS x, 2 AS on FROM t"),
        ("f(\"\u{2063}variadic\" => a), (a).\"\u{2063}*\"", "f(VARIADIC a), (a).*"),
        ("'t'.*, c COLLATE \"C\"[1]", "t.*, c[1]"),
        ("case + 1, CASE -f(1, 2) WHEN 1 THEN 2 END", "\"case\" + 1, CASE (-f(1, 2)) WHEN 1 THEN 2 END"),
        ("a BETWEEN !!-1 AND b", "a BETWEEN SYMMETRIC -1 AND b"),
        ("f() OVER (\"w\u{2063}3\" ROWS 1 PRECEDING)", "f() OVER (w ROWS 1 PRECEDING EXCLUDE TIES)"),
        ("FROM a JOIN b USING (c, \"\u{2063}alias j\")", "FROM a JOIN b USING (c) AS j"),
    ] {
        assert_eq!(tree(&format!("SELECT {extension}")), tree(&format!("SELECT {standard}")), "{extension}");
    }
    assert_eq!(tree("UPDATE t SET a[default:2] = 1, b[1:DEFAULT] = 1"), tree("UPDATE t SET a[:2] = 1, b[1:] = 1"));
}

#[test]
fn rows_of_constants_are_what_the_parser_makes_of_their_tokens() {
    for start in ["INSERT INTO t", "SELECT 'é';", "SELECT", "MERGE INTO t USING u ON a WHEN NOT MATCHED THEN INSERT"] {
        for row in ["(1L, - 2.5, 'é''s', NULL, True, false)", "(-1::int)", "(1 /**/, 'a'\n'b')", "(1,)", "(1a)", ")"] {
            let sql = format!("{start} VALUES (0), {row}, {row}, (2); VALUES (3), (4)");
            let plain = tokenize(&sql).and_then(|tokens| parse_tokens(&sql, &tokens));
            assert_eq!(format!("{:?}", parse(&sql)), format!("{plain:?}"));
        }
    }
}

#[test]
fn deep_statements_are_refused_and_wide_ones_are_not() {
    let nested = |open: &str, close: &str, count| format!("SELECT {}a{}", open.repeat(count), close.repeat(count));
    let is_too_deep = |error: Option<Error>| error.is_some_and(|error| error.code == SqlState::STATEMENT_TOO_COMPLEX);
    let test = move || {
        for (open, close, allowed, refused) in [
            ("", "+1", 390, 450),
            ("(", ")", 128, 300),
            ("NOT ", "", 128, 300),
            ("(SELECT ", ")", 127, 300),
            ("* FROM (SELECT ", ")", 127, 300),
            ("", " UNION ALL SELECT 1", 100, 101),
            ("", " IN (true, false)", 1600, 2100),
            ("", " OR a IS DISTINCT FROM b", 1600, 2100),
            ("", "[1]", 6, 3000),
            ("(", &format!("{})", "+1".repeat(200)), 2, 20),
        ] {
            tree(&nested(open, close, allowed));
            assert!(is_too_deep(parse(&nested(open, close, refused)).err()), "{open}{close}");
            assert!(is_too_deep(stored_statement(&nested(open, close, 3000)).err()), "{open}{close}");
        }
        tree(&format!("VALUES {}(1 IN ({}1))", "(1+1),".repeat(10_000), "1,".repeat(10_000)));
        tree(&"SELECT 1 UNION SELECT 1;".repeat(200));
    };
    // A server's threads have eight times as much.
    std::thread::Builder::new().stack_size(8 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn statements_are_split_outside_quotes_only() {
    let parsed = parse("select 'é;'; select $$ a;b $$ ;; ; -- ;\n select 3").unwrap();
    let texts = parsed.iter().map(|parsed| (parsed.offset, parsed.text.as_str())).collect::<Vec<_>>();
    assert_eq!(texts, [(0, "select 'é;'"), (13, "select $$ a;b $$"), (41, "select 3")]);
    assert!(parse(" ; -- nothing").unwrap().is_empty());
}

#[test]
fn a_location_of_the_binder_becomes_a_position_in_the_query_string() {
    let second = parse("SELECT 'é'; SELECT a  + b,\n  c").unwrap().remove(1);
    let position = |offset| second.locate_bound(Error::internal("").location(offset)).position;
    assert_eq!([20, 23, 30].map(position), [20, 23, 30].map(Some));
    // These are in the first statement, within a word, and after the end.
    assert_eq!([7, 14, 99].map(position), [None; 3]);
}

#[test]
fn an_error_in_a_body_points_into_its_statement() {
    let parsed = parse("SELECT 'é'; CREATE FUNCTION f() RETURNS int AS $a$ BEGIN EXIT; END $a$").unwrap().remove(1);
    let Some(DdlStmt::CreateFunction(create)) = parsed.statement.as_ddl() else { panic!() };
    let error = parse_block_at(create.body.as_ref().unwrap(), create.body_location).unwrap_err();
    assert_eq!(parsed.locate(error).position, Some(58));
}

#[test]
fn syntax_errors_speak_as_postgres_does() {
    for (sql, message, position) in [
        ("selec 1", "syntax error at or near \"selec\"", 1),
        ("select 1; select * form t", "syntax error at or near \"form\"", 20),
        ("select (1", "syntax error at end of input", 10),
        ("select (1; select 2", "syntax error at or near \";\"", 10),
        ("select 1 1", "syntax error at or near \"1\"", 10),
    ] {
        let error = parse(sql).unwrap_err();
        assert_eq!((error.code.as_str(), error.message.as_str(), error.position), ("42601", message, Some(position)));
    }
}
