//! The spellings of types.

use ddl::type_of;
use proto::Result;
use types::PgType;

fn parsed(text: &str) -> Result<PgType> {
    type_of(&syntax::type_name(text).unwrap(), &|_, _| Ok(None))
}

/// What `\d` shows for a column declared so, on PostgreSQL 15.
#[test]
fn spellings_name_the_types_postgres_names() {
    for (text, shown) in [
        ("float", "double precision"),
        ("FLOAT(53)", "double precision"),
        ("float(24)", "real"),
        ("real", "real"),
        ("int", "integer"),
        ("INT8", "bigint"),
        ("bigint", "bigint"),
        ("timestamptz", "timestamp with time zone"),
        ("timestamptz(6)", "timestamp(6) with time zone"),
        ("TIMESTAMP WITH TIME ZONE", "timestamp with time zone"),
        ("timestamp(3) without time zone", "timestamp(3) without time zone"),
        ("time(0)", "time(0) without time zone"),
        ("interval(2)", "interval(2)"),
        ("interval day to second(3)", "interval day to second(3)"),
        ("INTERVAL YEAR", "interval year"),
        ("timestamp", "timestamp without time zone"),
        ("varchar(20)", "character varying(20)"),
        ("character varying", "character varying"),
        ("char(22)", "character(22)"),
        ("char", "character(1)"),
        ("decimal(10,2)", "numeric(10,2)"),
        ("numeric", "numeric"),
        ("numeric(1000,-2)", "numeric(1000,-2)"),
        ("boolean", "boolean"),
        ("bool", "boolean"),
        ("text[]", "text[]"),
        ("double precision[]", "double precision[]"),
        ("int[]", "integer[]"),
        ("int4 ARRAY", "integer[]"),
        ("text array[4]", "text[]"),
        ("jsonb", "jsonb"),
        ("bytea", "bytea"),
        ("uuid", "uuid"),
        ("interval", "interval"),
        ("time", "time without time zone"),
        ("date", "date"),
    ] {
        assert_eq!(parsed(text).map(|ty| ty.to_string()).as_deref(), Ok(shown), "{text}");
    }
    for (text, code) in [("numeric(1001,2)", "22023"), ("numeric(0)", "22023"), ("numeric(38,1001)", "22023")] {
        assert_eq!(parsed(text).unwrap_err().code.as_str(), code, "{text}");
    }
    assert_eq!(parsed("nosuch").unwrap_err().code.as_str(), "42704");
    // It is no type, but a way to write a column.
    assert_eq!(parsed("serial").unwrap_err().code.as_str(), "42704");
}
