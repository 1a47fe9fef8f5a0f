//! An error shows no value that the role could not select. Expected values: PostgreSQL 15.

use super::login;
use crate::cluster::{Cluster, Shape, error_of};

const TABLES: &str = "CREATE ROLE app LOGIN;
    CREATE TABLE people (id integer UNIQUE, grp integer, ssn text DEFAULT 'hidden', UNIQUE (grp, ssn));
    INSERT INTO people VALUES (1, 1, 'hidden'), (2, 2, 'hidden');
    GRANT SELECT (id, grp), INSERT (id, grp), UPDATE (id, grp) ON people TO app;
    CREATE TABLE parent (code text PRIMARY KEY, id integer);
    CREATE TABLE child (code text REFERENCES parent);
    INSERT INTO parent VALUES ('hidden', 1);
    INSERT INTO child VALUES ('hidden');
    GRANT SELECT (id), DELETE ON parent TO app;
    GRANT INSERT ON child TO app;
    CREATE TABLE notes (id integer PRIMARY KEY);
    INSERT INTO notes VALUES (1);
    ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
    CREATE POLICY everything ON notes USING (true);
    GRANT ALL ON notes TO app";

const CAUGHT: &str = "DO $$ DECLARE shown text; BEGIN UPDATE people SET grp = 2 WHERE id = 1;
    EXCEPTION WHEN unique_violation THEN GET STACKED DIAGNOSTICS shown = PG_EXCEPTION_DETAIL;
    RAISE EXCEPTION 'caught [%]', shown; END $$";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn violations_show_only_values_that_the_role_may_read() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let root = cluster.connect().await;
    root.run(TABLES).await;
    let app = login(&cluster, "app").await.unwrap();
    for (sql, code, detail) in [
        ("UPDATE people SET grp = 2 WHERE id = 1", "23505", None),
        ("INSERT INTO people (id, grp) VALUES (3, 1)", "23505", None),
        ("INSERT INTO notes VALUES (1)", "23505", None),
        ("UPDATE people SET id = 2 WHERE id = 1", "23505", Some("Key (id)=(2) already exists.")),
        ("DELETE FROM parent WHERE id = 1", "23503", Some("Key is still referenced from table \"child\".")),
        ("INSERT INTO child VALUES ('x')", "23503", Some("Key is not present in table \"parent\".")),
    ] {
        let error = app.error(sql).await;
        assert_eq!((error.code().code(), error.detail()), (code, detail), "{sql}");
    }
    assert_eq!(app.error(CAUGHT).await.message(), "caught []");

    let error = error_of(&app.copy_in("COPY people (id, grp) FROM STDIN", "3\t1\n").await.unwrap_err());
    assert_eq!((error.code().code(), error.detail()), ("23505", None));

    let error = root.error("UPDATE people SET grp = 2 WHERE id = 1").await;
    assert_eq!(error.detail(), Some("Key (grp, ssn)=(2, hidden) already exists."));
}
