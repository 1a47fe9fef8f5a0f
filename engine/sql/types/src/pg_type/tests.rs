//! Names, oids and modifiers of types, as PostgreSQL 15 has them.

use super::*;

#[test]
fn every_type_survives_an_arrow_field_and_its_own_name() {
    let modified = [
        PgType::Varchar(Some(20)),
        PgType::Numeric(Some((10, 2))),
        PgType::Array(Box::new(PgType::Timestamptz)),
        PgType::Array(Box::new(PgType::Varchar(None))),
        PgType::Timestamptz.limited(TimeLimits::precision(0)),
        PgType::Array(Box::new(PgType::Time.limited(TimeLimits::precision(3)))),
        PgType::Interval.limited(TimeLimits { precision: Some(2), fields: Some(IntervalFields::DayToSecond) }),
        PgType::Interval.limited(TimeLimits { precision: None, fields: Some(IntervalFields::YearToMonth) }),
    ];
    for ty in PgType::all().chain(modified) {
        assert_eq!(PgType::parse(&ty.to_string()), Some(ty.clone()));
        assert_eq!(PgType::from_field(&ty.field("c", true)), Some(ty));
    }
}

/// As PostgreSQL 15 stores and names them.
#[test]
fn limits_of_times_show_in_names_and_modifiers() {
    for (text, name, typmod) in [
        ("interval(3)", "interval(3)", 2_147_418_115),
        ("interval day to hour", "interval day to hour", 67_698_687),
        ("INTERVAL SECOND(2)", "interval second(2)", 268_435_458),
        ("timestamp(3)", "timestamp(3) without time zone", 3),
        ("timestamptz(0)", "timestamp(0) with time zone", 0),
        ("timestamp (9) with time zone", "timestamp(6) with time zone", 6),
        ("time(1)", "time(1) without time zone", 1),
        ("timestamp", "timestamp without time zone", -1),
        ("timestamp(3)[]", "timestamp(3) without time zone[]", 3),
    ] {
        let ty = PgType::parse(text).unwrap();
        assert_eq!((ty.to_string().as_str(), ty.typmod()), (name, typmod));
    }
}

/// What older versions have stored, and what they had no word for.
#[test]
fn stored_types_are_read_as_they_were_written() {
    assert_eq!(serde_json::from_str::<PgType>("\"Timestamptz\"").unwrap(), PgType::Timestamptz);
    let limited = PgType::Timestamp.limited(TimeLimits::precision(3));
    let stored = serde_json::to_string(&limited).unwrap();
    assert_eq!(stored, "{\"Limited\":[\"Timestamp\",{\"precision\":3}]}");
    assert_eq!(serde_json::from_str::<PgType>(&stored).unwrap(), limited);
}

#[test]
fn oids_are_postgres_ones() {
    let int4_array = PgType::Array(Box::new(PgType::Int4));
    assert_eq!((PgType::Timestamptz.oid(), int4_array.oid()), (1184, 1007));
    assert_eq!(PgType::from_oid(1185), Some(PgType::Array(Box::new(PgType::Timestamptz))));
    assert_eq!(PgType::Varchar(Some(22)).typmod(), 26);
    assert_eq!(PgType::Numeric(Some((10, 2))).typmod(), 655_366);
}

#[test]
fn a_row_keeps_its_fields_in_arrow_and_is_a_record_outside() {
    let row = |name: &str, ty| PgType::Composite(vec![(name.to_owned(), ty), (name.to_owned(), PgType::Uuid)]);
    let rows = PgType::Array(Box::new(row("a", PgType::Varchar(Some(3)))));
    assert_eq!(PgType::from_field(&rows.field("c", true)).as_ref(), Some(&rows));
    assert_eq!((rows.oid(), rows.external()), (2287, PgType::Array(Box::new(PgType::Record))));
    assert!(row("a", PgType::Varchar(Some(3))).same_as(&row("b", PgType::Varchar(None))));
    assert!(!row("a", PgType::Varchar(None)).same_as(&row("a", PgType::Text)));
}

#[test]
fn a_state_is_a_bytea_outside() {
    let state = PgType::State(Box::new(AggregateState { aggregate: "max_n".to_owned(), value: Some(PgType::Int8) }));
    assert_eq!(state.field("c", true), PgType::Bytea.field("c", true));
    assert_eq!((state.oid(), state.to_string(), state.external()), (17, "bytea".to_owned(), PgType::Bytea));
    assert!(state.same_as(&PgType::Bytea));
}

/// Each case is an input and what PostgreSQL prints for it, or `None` if PostgreSQL refuses it.
pub(super) fn check_canonical_texts(cases: &[(PgType, &str, Option<&str>)]) {
    for (ty, text, expected) in cases {
        let (forms, limits) = (ty.canonical_text().unwrap(), TimeLimits::default());
        assert_eq!((forms.from_text)(text, &crate::TimeContext::UTC, limits).ok().as_deref(), *expected, "{ty} {text}");
        let Some(expected) = *expected else { continue };
        let mut bytes = Vec::new();
        (forms.write_binary)(expected, &mut bytes).unwrap();
        assert_eq!((forms.from_binary)(&bytes, limits).unwrap(), expected);
    }
}
