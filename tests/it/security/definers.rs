//! Functions with a role or a search path of their own, or with queries in their branches, do not cost a statement for each row.

use crate::http::started;

const SETUP: &str = "CREATE ROLE member;
    CREATE TABLE members AS SELECT n AS id, n % 2 = 0 AS is_active FROM generate_series(1, 100) n;
    ALTER TABLE members ADD PRIMARY KEY (id);
    CREATE TABLE docs AS SELECT generate_series(1, 100) AS author;
    GRANT SELECT ON docs TO member;
    CREATE FUNCTION in_sql(wanted int) RETURNS bool STABLE SECURITY DEFINER SET search_path = public LANGUAGE sql
        AS 'SELECT EXISTS (SELECT FROM members WHERE id = wanted AND is_active)';
    CREATE FUNCTION in_branches(wanted int) RETURNS bool STABLE SECURITY DEFINER LANGUAGE plpgsql
        AS 'DECLARE m members; BEGIN IF wanted < 0 THEN RETURN false; END IF;
            SELECT * INTO m FROM members WHERE id = wanted; RETURN m.is_active; END';
    CREATE FUNCTION as_rows(wanted int) RETURNS SETOF int STABLE SECURITY DEFINER LANGUAGE sql
        AS 'SELECT id FROM members WHERE id = wanted AND is_active'";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn lookups_with_the_rights_of_their_owner_read_for_many_rows_at_once() {
    let (_cluster, session, port) = started().await;
    session.run(SETUP).await;
    for role in ["postgres", "member"] {
        session.run(&format!("SET ROLE {role}")).await;
        for condition in ["in_sql(author)", "in_branches(author)", "author IN (SELECT as_rows(author))"] {
            let before = port.metric("seriatim_fragment_seconds_count");
            assert_eq!(session.number(&format!("SELECT count(*) FROM docs WHERE {condition}")).await, 50);
            let fragments_count = port.metric("seriatim_fragment_seconds_count") - before;
            assert!(fragments_count < 40, "{fragments_count} fragments for {condition} as {role}");
        }
    }
}
