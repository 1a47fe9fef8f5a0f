//! The table can be read, and resolution makes the choices of PostgreSQL 15.

use super::*;
use std::collections::HashSet;
use types::{AggregateState, UserType};

fn ty(name: &str) -> PgType {
    let enumeration = |oid, labels: &[&str]| {
        let labels = labels.iter().map(|label| (*label).to_owned()).collect();
        PgType::Enum(Box::new(UserType {
            oid,
            array_oid: oid + 1,
            name: name.to_owned(),
            labels,
            ..UserType::default()
        }))
    };
    match name {
        "mood" => enumeration(16_400, &["sad", "ok"]),
        "size" => enumeration(16_402, &["s", "m"]),
        name => PgType::parse(name).unwrap(),
    }
}

fn name(ty: &PgType) -> String {
    let (element, dimensions) = ty.innermost();
    let modifiers = element.to_string().find('(').map_or(String::new(), |at| element.to_string()[at..].to_owned());
    format!("{}{modifiers}{}", element.internal_name(), "[]".repeat(dimensions))
}

fn shown(resolved: Result<Resolved, Unresolved>) -> String {
    match resolved {
        Ok(resolved) => {
            let arguments: Vec<_> = resolved.arguments.iter().map(|(_, ty)| name(ty)).collect();
            format!("{} -> {}", arguments.join(" "), name(&resolved.result))
        }
        Err(error) => format!("{error:?}"),
    }
}

/// Each case is `left symbol right` or `symbol right`, and the operands' and the result's types.
fn check_operators(cases: &[(&str, &str)]) {
    for (written, expected) in cases {
        let mut words: Vec<_> = written.split(' ').collect();
        let symbol = words.remove(words.len() - 2);
        let types: Vec<_> = words.into_iter().map(ty).collect();
        assert_eq!(shown(resolve_operator(symbol, &types.iter().collect::<Vec<_>>())), *expected, "{written}");
    }
}

/// Resolves `name argument …`, where an argument is `type` or `name:type`.
fn call(written: &str, form: CallForm) -> Result<Resolved, Unresolved> {
    let mut words = written.split(' ');
    let function = words.next().unwrap();
    let given: Vec<_> = words
        .map(|word| word.split_once(':').map_or_else(|| (None, ty(word)), |(name, own)| (Some(name), ty(own))))
        .collect();
    let arguments: Vec<_> = given.iter().map(|(name, ty)| Argument { name: *name, ty }).collect();
    resolve_function(function, &arguments, form)
}

#[test]
fn every_line_can_be_read() {
    let is_read = |line| table::signature(line).is_some() || casts::Casts::default().read(line).is_some();
    let malformed: Vec<_> = table::lines(table::FILES).filter(|line| !is_read(*line)).collect();
    assert!(malformed.is_empty(), "{malformed:#?}");
}

#[test]
fn each_signature_is_stored_under_a_name_of_its_own() {
    let mut seen = HashSet::new();
    for builtin in all() {
        let stored = builtin.to_string();
        let reader = serde::de::value::StrDeserializer::<serde::de::value::Error>::new(&stored);
        assert!(seen.insert(stored.clone()), "{stored} is listed twice");
        assert_eq!(Builtin::deserialize(reader), Ok(builtin));
    }
}

#[test]
fn operators_are_chosen_as_in_postgresql() {
    check_operators(&[
        ("int2 + int8", "int8 int8 -> int8"),
        ("int4 + unknown", "int4 int4 -> int4"),
        ("int4 * numeric(5,2)", "numeric numeric(5,2) -> numeric"),
        ("int4 + float4", "float8 float4 -> float8"),
        ("numeric / float8", "float8 float8 -> float8"),
        ("int4 ^ int4", "float8 float8 -> float8"),
        ("int4 ^ numeric", "numeric numeric -> numeric"),
        ("float8 % int4", "NoMatch"),
        ("unknown + unknown", "Ambiguous"),
        ("- unknown", "Ambiguous"),
        ("@ unknown", "float8 -> float8"),
        ("date + unknown", "Ambiguous"),
        ("date - unknown", "date date -> int4"),
        ("date - timestamptz", "timestamptz timestamptz -> interval"),
        ("timestamptz + unknown", "timestamptz interval -> timestamptz"),
        ("time + unknown", "time interval -> time"),
        ("int4 * interval", "float8 interval -> interval"),
        ("money * numeric", "money float8 -> money"),
        ("unknown = unknown", "text text -> bool"),
        ("varchar(3) = unknown", "text text -> bool"),
        ("bpchar(3) = varchar", "bpchar(3) bpchar -> bool"),
        ("bpchar(3) = text", "text text -> bool"),
        ("cidr = unknown", "inet inet -> bool"),
        ("regclass = int4", "oid oid -> bool"),
        ("mood = unknown", "mood mood -> bool"),
        ("unknown || unknown", "text text -> text"),
        ("unknown || int4", "text int4 -> text"),
        ("int4 || int4", "NoMatch"),
        ("int4[] || unknown", "int4[] int4[] -> int4[]"),
        ("int4[] || numeric", "numeric[] numeric -> numeric[]"),
        ("int4[][] || int4[]", "int4[][] int4[] -> int4[][]"),
        ("text[] || int4", "NoMatch"),
        ("numeric(5,2)[] @> unknown", "numeric(5,2)[] numeric[] -> bool"),
        ("jsonb - unknown", "jsonb text -> jsonb"),
        ("json -> int2", "json int4 -> json"),
    ]);
}

#[test]
fn the_lenient_pass_takes_what_has_one_meaning_and_nothing_else() {
    check_operators(&[
        ("uuid = text", "uuid uuid -> bool"),
        ("varchar = mood", "mood mood -> bool"),
        ("uuid ~~ unknown", "text text -> bool"),
        ("date + int8", "date int4 -> date"),
        ("int4[] @> int8[]", "int8[] int8[] -> bool"),
        ("int4 << int8", "int8 int8 -> int8"),
        ("jsonb #> int4[]", "jsonb int4[] -> jsonb"),
        ("mood = size", "NoMatch"),
        ("uuid = inet", "NoMatch"),
        ("text = int4", "NoMatch"),
        ("text - int4", "NoMatch"),
        ("int4 * text", "NoMatch"),
        ("money = int4", "NoMatch"),
        ("timetz - timetz", "NoMatch"),
    ]);
    for (written, expected) in [
        ("left text int8", "text int4 -> text"),
        ("lower uuid", "text -> text"),
        ("jsonb_typeof text", "jsonb -> text"),
        ("left text numeric", "NoMatch"),
        ("round float8 int4", "NoMatch"),
        ("host text", "NoMatch"),
        ("sum text", "NoMatch"),
    ] {
        assert_eq!(shown(call(written, CallForm::default())), expected, "{written}");
    }
}

#[test]
fn functions_are_chosen_as_in_postgresql() {
    for (written, expected) in [
        ("round int4", "float8 -> float8"),
        ("round int4 int4", "numeric int4 -> numeric"),
        ("substr varchar int2", "text int4 -> text"),
        ("length unknown", "text -> int4"),
        ("upper int4", "NoMatch"),
        ("coalesce int4 unknown numeric(5,2)", "numeric numeric numeric(5,2) -> numeric"),
        ("coalesce unknown unknown", "text text -> text"),
        ("concat int4 unknown", "int4 text -> text"),
        ("unnest int4[][]", "int4[][] -> int4"),
        ("array_agg int4[]", "int4[] -> int4[][]"),
        ("array_agg bpchar(3)", "bpchar(3) -> bpchar(3)[]"),
        ("generate_series unknown unknown", "Ambiguous"),
        ("no_such_function int4", "NoMatch"),
    ] {
        assert_eq!(shown(call(written, CallForm::default())), expected, "{written}");
    }
}

#[test]
fn named_arguments_and_defaults_follow_the_signature() {
    let resolved = call("make_interval int4 days:int2", CallForm::default()).unwrap();
    let passed: Vec<_> = resolved.arguments.iter().map(|(passed, _)| *passed).take(4).collect();
    assert_eq!(passed, [Passed::Given(0), Passed::Default(Some("0")), Passed::Default(Some("0")), Passed::Given(1)]);
    for written in ["make_interval int4 years:int4", "make_interval nights:int4", "make_interval days:int4 days:int4"] {
        assert_eq!(call(written, CallForm::default()), Err(Unresolved::NoMatch), "{written}");
    }
}

#[test]
fn the_form_of_a_call_chooses_the_kind_of_function() {
    let kind = |written, form| call(written, form).map(|resolved| resolved.function.kind);
    let (plain, over) = (CallForm::default(), CallForm { over: true, ..CallForm::default() });
    assert_eq!(kind("first_value int4", over), Ok(Kind::Window));
    assert_eq!(kind("sum int4", over), Ok(Kind::Aggregate));
    assert_eq!(kind("lower text", over), Ok(Kind::Scalar));
    assert_eq!(kind("row_number", plain), Ok(Kind::Window));
    assert_eq!(kind("mode int4", CallForm { ordered_count: 1, ..plain }), Ok(Kind::OrderedSet));
    assert_eq!(kind("sum int4", CallForm { ordered_count: 1, ..plain }), Err(Unresolved::NoMatch));
    assert_eq!(shown(call("concat int4[]", CallForm { variadic: true, ..plain })), "int4[] -> text");
}

#[test]
fn a_state_parameter_refuses_the_state_of_another_aggregate() {
    let state =
        |aggregate: &str| PgType::State(Box::new(AggregateState { aggregate: aggregate.to_owned(), value: None }));
    let pattern = Pattern::parse("state(max_n/min_n)").unwrap();
    assert!(pattern.is_exact(&state("min_n")));
    assert!(pattern.takes(&PgType::Bytea) && !pattern.is_exact(&PgType::Bytea));
    assert!(!pattern.takes(&state("stats_agg")));
}

#[test]
fn common_types_are_those_of_postgresql() {
    for (written, expected) in [
        ("unknown unknown", "text"),
        ("int4 unknown int8", "int8"),
        ("numeric float4", "float4"),
        ("date timestamptz timestamp", "timestamptz"),
        ("varchar(3) varchar(3)", "varchar(3)"),
        ("varchar(3) unknown", "varchar"),
        ("varchar text", "varchar"),
        ("int4[] numeric[]", "numeric[]"),
        ("text uuid", "uuid"),
        ("text int4", "text and int4"),
        ("date time", "date and time"),
        ("mood size", "mood and size"),
    ] {
        let types: Vec<_> = written.split(' ').map(ty).collect();
        let common = common_type(&types.iter().collect::<Vec<_>>());
        let shown = common.map_or_else(|(left, right)| format!("{} and {}", name(&left), name(&right)), |ty| name(&ty));
        assert_eq!(shown, expected, "{written}");
    }
}

#[test]
fn casts_have_the_contexts_of_postgresql() {
    use Coercion::{Assignment, Explicit, Implicit};
    for (from, to, expected) in [
        ("int4", "numeric(5,2)", Some(Implicit)),
        ("float8", "int4", Some(Assignment)),
        ("int4", "bool", Some(Explicit)),
        ("uuid", "varchar(3)", Some(Assignment)),
        ("text", "mood", Some(Explicit)),
        ("int8[]", "int4[]", Some(Assignment)),
        ("text", "int4[]", Some(Explicit)),
        ("int4", "date", None),
        ("float8", "money", None),
        ("mood", "size", None),
    ] {
        assert_eq!(cast_context(&ty(from), &ty(to)), expected, "{from} to {to}");
    }
}
