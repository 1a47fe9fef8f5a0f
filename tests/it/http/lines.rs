//! Line protocol. Expected values follow InfluxDB's documentation of it.

use super::started;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn types_escapes_and_precisions_are_kept() {
    let (_cluster, session, port) = started().await;
    let line = r#"°C\ \,"x'),a\ b=c\,\=d,path=C:\tmp f=-1.5e3,i=-9223372036854775808i,u=18446744073709551615u,b=T,"s"="a, \"b\"=\\ \n
m v=1" -1"#;
    for _ in 0..2 {
        port.post("/write", &[], format!("\u{feff}# a comment\r\n\r\n  {line}\r\n")).is(204, "");
    }
    assert_eq!(
        session.value(r#"SELECT time, _nanos, "a b", path, f, i, u, b, """s""" FROM "°C ,""x')""#).await,
        "1969-12-31 23:59:59.999999+00|999|c,=d|C:\\tmp|-1500|-9223372036854775808|18446744073709551615|t|a, \"b\"=\\ \\n\nm v=1"
    );
    port.post("/write", &[], r#"q\"m,t\"=\" f\"=1"#).is(204, "");
    assert_eq!(session.value(r#"SELECT "t\""", "f""" FROM "q""m""#).await, r#"\"|1"#);
    for (precision, time) in
        [("h", 1_i64), ("m", 60), ("s", 3600), ("ms", 3_600_000), ("u", 3_600_000_000), ("ns", 3_600_000_000_000)]
    {
        port.post(&format!("/write?precision={precision}"), &[], format!("m,p={precision} v=1 {time}")).is(204, "");
    }
    assert_eq!(session.lines("SELECT time, count(*) FROM m GROUP BY 1").await, ["1970-01-01 01:00:00+00|6"]);
    port.post("/write?precision=d", &[], "m v=1").is(400, "invalid precision");
    port.post("/write", &[], "").is(204, "");

    // InfluxDB 3 guesses the precision unless it is told.
    let v3 = "/api/v3/write_lp?db=postgres";
    let times = ["", "000", "000000", "000000000"].map(|zeros| format!("v3,zeros=x{zeros} v=1 1700000000{zeros}\n"));
    port.post(v3, &[], times.concat()).is(204, "");
    port.post(&format!("{v3}&precision=millisecond"), &[], "v3 v=1 1000").is(204, "");
    port.post(&format!("{v3}&accept_partial=false"), &[], "v3 v=1 2\nv3 v=true 3").is(400, "nothing was written");
    assert_eq!(
        session.lines("SELECT time, count(*) FROM v3 GROUP BY 1 ORDER BY 1").await,
        ["1970-01-01 00:00:01+00|1", "2023-11-14 22:13:20+00|4"]
    );

    // As Telegraf's inputs timex and libvirt name their fields.
    port.post("/write", &[], "timex,status=ok status=0i,offset_ns=7i 0\nvcpu,id=0 state=1i,time=5i 0").is(204, "");
    assert_eq!(session.value("SELECT status, status_field, offset_ns FROM timex").await, "ok|0|7");
    assert_eq!(session.value("SELECT time, time_field FROM vcpu").await, "1970-01-01 00:00:00+00|5");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_point_that_comes_again_gets_the_later_values() {
    let (_cluster, session, port) = started().await;
    port.post("/write", &[], "m,a=1,b=2 x=1,y=1 5\nm,b=2,a=1 x=2 5\nm,a=1,b=2 x=7 6\nm,a=1\\,b\\=2 x=8 5").is(204, "");
    port.post("/write", &[], "m,a=1,b=2 y=3,z=4i 5\nm x=9 5").is(204, "");
    assert_eq!(session.lines("SELECT x, y, z FROM m ORDER BY x").await, ["2|3|4", "7||", "8||", "9||"]);

    session.run("CREATE TYPE mood AS ENUM ('good', 'bad'); ALTER TABLE m ADD COLUMN mood mood").await;
    port.post("/write", &[], "m mood=\"bad\" 5").is(204, "");
    port.post("/write", &[], "m mood=\"other\" 5").is(400, "invalid input value for enum");
    assert_eq!(session.value("SELECT mood FROM m WHERE x = 9").await, "bad");

    session.run("CREATE TABLE own (time timestamptz, id uuid, v real CHECK (v > 0), n smallint DEFAULT 4)").await;
    port.post("/write", &[], "own,id=C4CA4238A0B923820DCC509A6F75849B v=1.5 0").is(204, "");
    port.post("/write", &[], "m x=10 10\nown v=-1").is(400, "check constraint");
    assert_eq!(
        session.value("SELECT id, v, n, (SELECT max(x) FROM m) FROM own").await,
        "c4ca4238-a0b9-2382-0dcc-509a6f75849b|1.5|4|9"
    );
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn wrong_lines_are_named_and_the_others_stored() {
    let (_cluster, session, port) = started().await;
    let wrong: [(&[u8], &str); 15] = [
        (b"m", "missing fields"),
        (b"m,a= v=1", "missing tag value"),
        (b"m,a=1,a=2 v=1", "duplicate tags"),
        (b"m v=NaN", "invalid number"),
        (b"m v=1,5", "without a value"),
        (b"m v=1i", "field type conflict"),
        (b"m n=9223372036854775808i", "invalid integer"),
        (b"m v=1 1700000000000", "is the precision right"),
        (b"m v=1 1.5", "bad timestamp"),
        (b"m v=1 1 2", "behind the timestamp"),
        (b"m,time=1 v=1", "cannot be tags"),
        (b"m,v=1 v=1,v_field=1", "that name is taken"),
        (b"m s=\"open", "unbalanced quotes"),
        (b"m s=\"a\0\"", "NUL"),
        (b"m,a=\xff s=\"\nm v=100\n\"", "UTF-8"),
    ];
    let body =
        wrong.iter().enumerate().flat_map(|(n, (line, _))| [format!("m v=1 {n}\n").as_bytes(), line, b"\n"].concat());
    let answer = port.post("/write?precision=s", &[], body.collect::<Vec<_>>()).is(400, "partial write").json();
    for (n, (_, why)) in wrong.iter().enumerate() {
        let told = &answer["lines"][n];
        assert!(told["line"] == 2 * n + 2 && told["error"].as_str().unwrap().contains(why), "{told}: {why}");
    }
    assert_eq!(answer["dropped"], 15);
    port.post("/write", &[], "# not all a comment\rm v=1\r").is(400, "carriage return");
    session.run("CREATE VIEW total AS SELECT sum(v) FROM m").await;
    port.post("/write", &[], "total v=1\nm_pkey v=1\nm v=1").is(400, "dropped=2");
    assert_eq!(session.value("SELECT * FROM total").await, "16");
    session.run("CREATE TABLE g (time timestamptz, v float8, twice float8 GENERATED ALWAYS AS (v * 2) STORED)").await;
    port.post("/write", &[], "g twice=1").is(400, "is a generated column");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_large_request_can_be_repeated() {
    let (_cluster, session, port) = started().await;
    for value in [1, 2] {
        port.post(
            "/write?precision=s",
            &[],
            (0..20_000).map(|n| format!("m v={} {n}\n", n * value)).collect::<String>(),
        )
        .is(204, "");
    }
    assert_eq!(session.value("SELECT count(*), sum(v) FROM m").await, "20000|399980000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn retention_policies_with_a_trusted_schema_stay_apart() {
    let (_cluster, session, port) = started().await;
    session.run(r#"CREATE SCHEMA "k'W h"; CREATE ROLE guest LOGIN; CREATE SCHEMA autogen AUTHORIZATION guest"#).await;
    session.run("CREATE SCHEMA guests AUTHORIZATION guest").await;
    port.post("/write?db=postgres", &[], "m,h=a v=2 1").is(204, "");
    port.post("/write?db=postgres&rp=k'W+h", &[], "m,h=a v=99 1").is(204, "");
    port.post("/api/v2/write?bucket=postgres/k'W+h", &[], "m,h=a w=98 1").is(204, "");
    port.post("/write?rp=autogen", &[], "m,h=a v=1 2").is(204, "");
    for policy in ["absent", "guests", "pg_catalog", "pg_temp", "%00"] {
        port.post(&format!("/write?rp={policy}"), &[], "m,h=a v=50 1").is(400, "retention policy not found");
    }
    port.post("/write?extra_label=site=b", &[], "m,h=a v=50 1").is(400, "extra_label");
    port.post("/api/v2/write?db=postgres&bucket=other", &[], "m,h=a v=50 1").is(400, "different databases");
    port.post("/api/v2/write?bucket=postgres/a&rp=b", &[], "m,h=a v=50 1").is(400, "different retention policies");
    port.post("/api/v1/query?query=m_v&extra_label=h=b", &[], "").is(400, "extra_label");
    assert_eq!(session.value("SELECT count(*), max(v) FROM public.m").await, "2|2");
    assert_eq!(session.lines(r#"SELECT v, w FROM "k'W h".m"#).await, ["99|98"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_database_belongs_to_the_first_tenant_that_writes_to_it() {
    let (_cluster, session, port) = started().await;
    let ([north, south], query) = (["X-Scope-OrgID: north", "X-Scope-OrgID: south"], "/api/v1/query?query=m_v&time=2");
    session.run("CREATE ROLE guest LOGIN").await;
    port.post("/write?precision=s", &[], "m v=1 1").is(204, "");
    port.post(query, &[south], "").is(200, "");
    port.post("/write?db=postgres&u=guest&precision=s", &[south], "m v=2 1").is(403, "");
    port.post("/write?precision=s", &[north], "m v=11 1").is(204, "");
    port.post("/write?precision=s", &[south], "m v=22 1").is(403, "another tenant");
    for path in [query, "/api/v1/read", "/api/v1/write", "/v1/metrics"] {
        assert!(port.post(path, &[south], "").text().contains("another tenant"), "{path}");
    }
    port.post(query, &[north], "").is(200, r#""11""#);
    session.run("ALTER DATABASE postgres RESET http.tenant").await;
    port.post("/write?precision=s", &[south], "m v=22 2").is(204, "");
    assert_eq!(session.lines("SELECT v FROM m ORDER BY time").await, ["11", "22"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_header_of_thanos_names_a_tenant() {
    let (_cluster, session, port) = started().await;
    port.post("/write?precision=s", &["THANOS-TENANT: north"], "m v=1 1").is(204, "");
    port.post("/write?precision=s", &["THANOS-TENANT: south"], "m v=2 1").is(403, "another tenant");
    port.post("/write?precision=s", &["THANOS-TENANT: south", "X-Scope-OrgID: north"], "m v=3 1").is(400, "one tenant");
    port.post("/write?precision=s", &["X-Scope-OrgID: north"], "m v=4 2").is(204, "");
    assert_eq!(session.lines("SELECT v FROM m ORDER BY time").await, ["1", "4"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_second_organization_cannot_overwrite_the_first() {
    let (_cluster, session, port) = started().await;
    let path = |more: &str| format!("/api/v2/write?bucket=postgres&precision=s{more}");
    port.post(&path("&org="), &[], "m v=1 1").is(204, "");
    port.post(&path("&org=S%C3%BCd"), &[], "m v=2 2").is(204, "");
    for other in ["&org=north", "&orgID=0a1b", "&org=&orgID=0a1b"] {
        port.post(&path(other), &[], "m v=9 2").is(403, "another tenant");
    }
    port.post(&path("&org=S%C3%BCd"), &[], "m v=3 3").is(204, "");
    port.post(&path("&org="), &[], "m v=4 4").is(204, "");
    port.post(&path(""), &[], "m v=5 5").is(204, "");
    session.run("ALTER DATABASE postgres RESET http.tenant").await;
    port.post(&path("&org=any"), &["X-Scope-OrgID: north"], "m v=6 6").is(204, "");
    port.post(&path("&org=any"), &["X-Scope-OrgID: south"], "m v=9 6").is(403, "another tenant");
    assert_eq!(session.lines("SELECT v FROM m ORDER BY time").await, ["1", "2", "3", "4", "5", "6"]);
}
