//! The audit log has every statement about roles and rights, wherever it stands.

use crate::security::Secured;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn statements_in_a_block_are_audited_without_their_passwords() {
    let mut secured = Secured::new();
    let (own, audit) = (secured.path("certs/c.pem"), secured.path("audit"));
    let sql = secured.start("embedded", "c", &["--tls", &own, "--audit-log", &audit]).unwrap();
    secured.sql(
        sql,
        "DO $$ BEGIN CREATE ROLE unseen PASSWORD 'hush'; EXECUTE 'ALTER ROLE unseen ' || 'SUPERUSER'; END $$",
    );
    let lines = || std::fs::read_to_string(&audit).unwrap();
    secured.until(|| lines().contains("ALTER ROLE unseen SUPERUSER")).await;
    assert!(lines().contains("CREATE ROLE unseen") && !lines().contains("hush"), "{}", lines());
}
