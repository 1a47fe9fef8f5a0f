//! Settings either have their effect or are refused.

use crate::cluster::{Cluster, Shape};

const RAISE: &str =
    "DO $$ BEGIN RAISE DEBUG 'm'; RAISE LOG 'm'; RAISE INFO 'm'; RAISE NOTICE 'm'; RAISE WARNING 'm'; END $$";

/// Expected values: PostgreSQL 15.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn client_min_messages_chooses_the_notices() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (least, expected) in [
        ("debug1", "DEBUG LOG INFO NOTICE WARNING"),
        ("log", "LOG INFO NOTICE WARNING"),
        ("notice", "INFO NOTICE WARNING"),
        ("warning", "INFO WARNING"),
        ("error", "INFO"),
    ] {
        session.run(&format!("SET client_min_messages = {least}; {RAISE}")).await;
        let notices = session.take_notices();
        assert_eq!(notices.iter().map(|notice| notice.severity()).collect::<Vec<_>>().join(" "), expected, "{least}");
    }
}
