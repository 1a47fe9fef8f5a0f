//! The aggregates of earlier releases show the same after an upgrade, and follow today's rule from then on.

use crate::cluster::{Cluster, Session, Shape};
use crate::compat::{PASSWORD, unpack};

const LATE_READING: &str = "INSERT INTO power VALUES ('2024-05-01 10:01+00', 1, 99)";

/// Each with changes that must not show: late rows of dropped periods, and new prices.
const DIRECTORIES: [(&str, &str); 3] = [
    ("7984474", "UPDATE tariff SET price = price + 1; INSERT INTO heat VALUES ('2024-01-01 12:00+00', 5)"),
    ("aa2d92c", LATE_READING),
    ("0a517079", LATE_READING),
];

async fn shown(session: &Session) -> Vec<String> {
    let names =
        "SELECT format('%I.%I', view_schema, view_name) FROM timescaledb_information.continuous_aggregates ORDER BY 1";
    let mut all = Vec::new();
    for name in session.lines(names).await {
        // Sums of floats in a summary depend on the order of merging, so only plain values are compared.
        let plain = format!(
            "SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute WHERE attrelid = '{name}'::regclass AND attnum > 0
             AND atttypid::regtype::text IN ('timestamp with time zone', 'timestamp without time zone', 'integer', 'bigint', 'numeric', 'text')"
        );
        let columns = session.lines(&plain).await.remove(0);
        all.extend(session.lines(&format!("SELECT '{name}', {columns} FROM {name}")).await);
    }
    all.sort();
    all
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_upgrade_changes_no_aggregate_and_protects_its_history() {
    for (release, changes) in DIRECTORIES {
        let dir = unpack(release, "embedded");
        let tier = dir.path().join("tier");
        let flag = tier.exists().then(|| format!("--tier-dir={}", tier.display()));
        let cluster = Cluster::adopt(Shape::Embedded, dir, &[], flag.as_deref().as_slice(), PASSWORD).await;
        let session = cluster.connect_after_recovery().await;
        let before = shown(&session).await;
        assert!(before.len() > 10, "{release}: {before:?}");
        session.run("SELECT seriatim.finalize_upgrade()").await;
        assert_eq!(shown(&session).await, before, "{release}");
        session.run(changes).await;
        assert_eq!(shown(&session).await, before, "{release}");
    }
}
