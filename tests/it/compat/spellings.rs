//! Definitions that an earlier release has stored with spellings that are refused now.

use super::{PASSWORD, PREVIOUS_RELEASE, unpack};
use crate::cluster::{Cluster, Member, Session, Shape};

/// `spellings.sql` has the definitions. The answers are those of the release that has stored them.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn definitions_with_spellings_that_are_refused_now_still_work() {
    const ANSWERS: [(&str, &[&str]); 3] = [
        ("TABLE spelled", &["7|4|1|t"]),
        ("SELECT in_sql(5, 1), standard(1), in_block(4), by_types('7', 2)", &["7 0 1 t 2|t|41|8 t {1,2}"]),
        ("BEGIN; CALL add_bits(3); SET LOCAL ROLE reader; SELECT count(*), min(u) FROM bits; ROLLBACK", &["1|5"]),
    ];
    let check = async |session: &Session| {
        for (query, expected) in ANSWERS {
            assert_eq!(session.lines(query).await, expected, "{query}");
        }
    };
    let mut cluster = Cluster::adopt(Shape::Embedded, unpack(PREVIOUS_RELEASE, "spellings"), &[], &[], PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    check(&session).await;
    // Until the upgrade is finalized, a new body means what it would mean on a server of the previous release.
    session.run("CREATE FUNCTION meanwhile() RETURNS boolean LANGUAGE sql AS 'SELECT 1 == 1'").await;
    session.run("ALTER FUNCTION meanwhile STABLE; SELECT seriatim.finalize_upgrade()").await;
    assert_eq!(session.code("CREATE FUNCTION later() RETURNS boolean LANGUAGE sql AS 'SELECT 1 == 1'").await, "42883");
    drop(session);
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    check(&session).await;
    assert_eq!(session.lines("SELECT meanwhile()").await, ["t"]);

    // A dump has these texts.
    let printed = "SELECT pg_get_functiondef(oid) FROM pg_proc
            WHERE proname IN ('in_sql', 'standard', 'add_bits', 'in_block', 'by_types')
        UNION ALL SELECT 'CREATE OR REPLACE VIEW spelled AS ' || pg_get_viewdef('spelled')
        UNION ALL SELECT 'ALTER POLICY odd ON bits USING (' || qual || ')' FROM pg_policies
        UNION ALL SELECT 'ALTER TABLE bits ALTER u SET DEFAULT ' || pg_get_expr(adbin, adrelid) FROM pg_attrdef
            WHERE adrelid = 'bits'::regclass";
    let definitions = session.lines(printed).await;
    assert_eq!(definitions.len(), 8);
    for definition in definitions {
        session.run(&definition).await;
    }
    check(&session).await;
}
