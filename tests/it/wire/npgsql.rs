//! What Npgsql needs of a server before its first statement, asked the way it asks: one query of several statements that loads
//! all types, and the batch that resets a pooled connection. The statements have the joins and conditions of its own.

use crate::cluster::Server;
use std::collections::BTreeMap;
use tokio_postgres::SimpleQueryMessage;

const TYPES: &str = "
SELECT version();
SELECT space.nspname, kinds.oid, kinds.typname, kinds.kind, kinds.typnotnull, kinds.part FROM (
    SELECT whole.*, inner_type.typname AS part_name, inner_class.relkind AS part_relkind,
        CASE WHEN inner_reader.proname = 'array_recv' THEN 'a' ELSE inner_type.typtype END AS part_kind
    FROM (
        SELECT own.oid, typnamespace, typname, typnotnull, relkind,
            CASE WHEN reader.proname = 'array_recv' THEN 'a' ELSE own.typtype END AS kind,
            CASE WHEN reader.proname = 'array_recv' THEN own.typelem WHEN own.typtype = 'r' THEN rngsubtype
                WHEN own.typtype = 'm' THEN (SELECT rngtypid FROM pg_range WHERE rngmultitypid = own.oid)
                WHEN own.typtype = 'd' THEN own.typbasetype END AS part
        FROM pg_type own LEFT JOIN pg_class ON pg_class.oid = own.typrelid LEFT JOIN pg_proc reader ON reader.oid = own.typreceive
            LEFT JOIN pg_range ON pg_range.rngtypid = own.oid
    ) whole LEFT JOIN pg_type inner_type ON inner_type.oid = part LEFT JOIN pg_class inner_class ON inner_class.oid = inner_type.typrelid
        LEFT JOIN pg_proc inner_reader ON inner_reader.oid = inner_type.typreceive
) kinds JOIN pg_namespace space ON space.oid = typnamespace
WHERE kind IN ('b', 'r', 'm', 'e', 'd') OR kind = 'c' AND relkind = 'c' OR kind = 'p' AND typname IN ('record', 'void')
    OR kind = 'a' AND (part_kind IN ('b', 'r', 'm', 'e', 'd') OR part_kind = 'p' AND part_name = 'record' OR part_relkind = 'c')
ORDER BY CASE WHEN kind IN ('b', 'e', 'p') THEN 0 WHEN kind = 'r' THEN 1 WHEN kind = 'm' THEN 2 WHEN kind = 'c' THEN 3
    WHEN kind = 'd' AND part_kind <> 'a' THEN 4 WHEN kind = 'a' THEN 5 ELSE 6 END;
-- Fields of composite types
SELECT t.oid, attname, atttypid FROM pg_type t JOIN pg_class c ON c.oid = typrelid JOIN pg_attribute ON attrelid = typrelid
WHERE typtype = 'c' AND relkind = 'c' AND attnum > 0 AND NOT attisdropped ORDER BY t.oid, attnum;
SELECT pg_type.oid, enumlabel FROM pg_enum JOIN pg_type ON pg_type.oid = enumtypid ORDER BY oid, enumsortorder;";

const RESET: &str = "SET SESSION AUTHORIZATION DEFAULT;RESET ALL;CLOSE ALL;UNLISTEN *;SELECT pg_advisory_unlock_all();DISCARD SEQUENCES;DISCARD TEMP";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn all_types_load_each_behind_its_parts() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("CREATE TYPE mood AS ENUM ('low', 'high'); CREATE DOMAIN share AS integer NOT NULL").await;
    let mut results = vec![Vec::new()];
    for message in session.client.simple_query(TYPES).await.unwrap() {
        match message {
            SimpleQueryMessage::Row(row) => results.last_mut().unwrap().push(row),
            SimpleQueryMessage::CommandComplete(_) => results.push(Vec::new()),
            _ => {}
        }
    }
    let [version, types, composites, labels, _] = &results[..] else { panic!("four results") };
    assert!(version[0].get(0).unwrap().starts_with("PostgreSQL 18.") && composites.is_empty());
    let (mut names, mut found) = (BTreeMap::new(), Vec::new());
    for row in types {
        let [oid, name, kind, not_null] = [1, 2, 3, 4].map(|at| row.get(at).unwrap());
        let part = row
            .get(5)
            .map_or("", |part| names.get(part).copied().unwrap_or_else(|| panic!("{name} comes before its part")));
        names.insert(oid, name);
        found.push(format!("{name} {kind} {not_null} {part}"));
    }
    for expected in
        ["timestamptz b f ", "_int4 a f int4", "record p f ", "mood e f ", "_mood a f mood", "share d t int4"]
    {
        assert!(found.iter().any(|line| line == expected), "{expected}");
    }
    assert_eq!(
        labels.iter().map(|row| (names[row.get(0).unwrap()], row.get(1).unwrap())).collect::<Vec<_>>(),
        [("mood", "low"), ("mood", "high")]
    );
    session.run(RESET).await;
}
