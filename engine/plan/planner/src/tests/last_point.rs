//! Which statements need last rows only.

use super::cluster::{Cluster, sent_scans};
use std::sync::Arc;

/// For each scan that travels, how many columns tell its series apart, if only their last rows are wanted.
async fn last_point(cluster: &Arc<Cluster>, sql: &str) -> Vec<Option<usize>> {
    sent_scans(cluster, sql)
        .await
        .into_iter()
        .map(|scan| scan.last_point.map(|last_point| last_point.of.len()))
        .collect()
}

#[tokio::test]
async fn scans_under_last_points_are_told_and_no_others() {
    let cluster = Cluster::new(&["dn1", "dn2"]);
    for (sql, expected) in [
        ("SELECT DISTINCT ON (device) * FROM conditions ORDER BY device, time DESC", Some(1)),
        ("SELECT device, last(temp, time) FROM conditions GROUP BY device", Some(1)),
        ("SELECT device, max(time) FROM conditions WHERE host = 'a' GROUP BY device", Some(2)),
        ("SELECT max(time) FROM conditions", Some(0)),
        ("SELECT device, last(temp, time) FROM conditions WHERE time > '2019-01-03' GROUP BY device", Some(1)),
        // The node finds that no series is told apart by `temp`, and gives all rows.
        ("SELECT device, last(temp, time) FROM conditions WHERE temp > 3 GROUP BY device", Some(2)),
        ("SELECT device, last(temp, time) FROM conditions WHERE time < '2019-01-03' GROUP BY device", Some(1)),
        ("SELECT device, last(temp, time) FROM conditions WHERE time <> '2019-01-03' GROUP BY device", None),
        ("SELECT device, last(temp, time), count(*) FROM conditions GROUP BY device", None),
        ("SELECT device, first(temp, time) FROM conditions GROUP BY device", Some(1)),
        ("SELECT device, first(temp, time), max(time) FROM conditions GROUP BY device", None),
        ("SELECT device, first(temp, time) FROM conditions WHERE time > '2019-01-03' GROUP BY device", Some(1)),
        ("SELECT device, last(time, temp) FROM conditions GROUP BY device", None),
        ("SELECT device, last(temp, time) FILTER (WHERE temp > 3) FROM conditions GROUP BY device", None),
        ("SELECT DISTINCT ON (device) * FROM conditions ORDER BY device, time", Some(1)),
        ("SELECT DISTINCT ON (device) * FROM conditions ORDER BY device, time DESC, temp", Some(1)),
        ("SELECT DISTINCT ON (device) * FROM conditions ORDER BY device, temp, time DESC", None),
        ("SELECT device % 2, max(time) FROM conditions GROUP BY 1", None),
        ("SELECT * FROM conditions ORDER BY time DESC LIMIT 1", None),
        // Which rows of a series pass is not told by its last one.
        ("SELECT device, last(temp, time) FROM conditions WHERE random() < 0.5 GROUP BY device", None),
    ] {
        assert_eq!(last_point(&cluster, sql).await, [expected], "{sql}");
    }
}

#[tokio::test]
async fn scans_below_joins_by_their_series_are_told_and_no_others() {
    let cluster = Cluster::new(&["dn1", "dn2"]);
    for (call, on, expected) in [
        ("last(c.temp, c.time)", "c.device = m.device", true),
        ("last(c.temp, c.time)", "c.device = m.device AND c.time < m.time", false),
        ("last(c.temp, c.time)", "c.device = m.device AND c.temp + m.temp < random()", false),
        ("last(c.temp, c.time), count(*)", "c.device = m.device", false),
        ("last(c.temp, c.time), last(m.temp, m.time)", "c.device = m.device", false),
    ] {
        let sql = format!("SELECT m.host, {call} FROM conditions c JOIN metrics m ON {on} GROUP BY 1");
        assert_eq!(last_point(&cluster, &sql).await.iter().any(Option::is_some), expected, "{sql}");
    }
}

#[tokio::test]
async fn scans_joined_to_last_times_are_told_and_no_others() {
    let cluster = Cluster::new(&["dn1", "dn2"]);
    let last = "SELECT device, max(time) AS t FROM conditions GROUP BY device";
    for (sql, expected) in [
        (format!("SELECT * FROM conditions WHERE (device, time) IN ({last})"), true),
        (format!("SELECT c.* FROM conditions c JOIN ({last}) l ON c.device = l.device AND c.time = l.t"), true),
        (format!("SELECT c.* FROM ({last}) l LEFT JOIN conditions c ON c.device = l.device AND c.time = l.t"), true),
        ("SELECT * FROM conditions x WHERE time = (SELECT max(time) FROM conditions y WHERE y.device = x.device)".into(), true),
        (format!("SELECT * FROM conditions WHERE temp > 3 AND (device, time) IN ({last} HAVING max(time) > '2019-01-03')"), true),
        // Of the rows with the last time of a device, those of one host alone may be what is left.
        ("SELECT * FROM conditions WHERE (device, time) IN (SELECT device, max(time) FROM conditions WHERE host = 'a' GROUP BY device)".into(), false),
        ("SELECT * FROM conditions WHERE (device, time) IN (SELECT device, min(time) FROM conditions GROUP BY device)".into(), false),
        ("SELECT * FROM conditions WHERE (device, time) IN (SELECT device, max(time) FROM conditions WHERE time < '2019-01-03' GROUP BY device)".into(), false),
        // A time may be the last one of another device.
        (format!("SELECT * FROM conditions WHERE time IN (SELECT t FROM ({last}) l)"), false),
        (format!("SELECT * FROM conditions WHERE (device, time) NOT IN ({last})"), false),
        (format!("SELECT * FROM conditions c LEFT JOIN ({last}) l ON c.device = l.device AND c.time = l.t"), false),
    ] {
        let told = sent_scans(&cluster, &sql).await.into_iter().filter_map(|scan| scan.last_point).any(|it| it.ties);
assert_eq!(told, expected, "{sql}");
    }
}
