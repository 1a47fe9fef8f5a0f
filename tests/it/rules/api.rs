//! `/api/v1/rules` and `/api/v1/alerts`. The fields are those of Prometheus, and `warning`.

use super::{group, load};
use crate::http::started;
use crate::replicas::until;
use serde_json::{Value, json};

/// Checks and removes the fields that differ from run to run.
fn without_times(mut value: Value) -> Value {
    match &mut value {
        Value::Array(all) => all.iter_mut().for_each(|one| *one = without_times(one.take())),
        Value::Object(fields) => {
            for time in ["activeAt", "lastEvaluation"].into_iter().filter_map(|name| fields.remove(name)) {
                humantime::parse_rfc3339(&time.as_str().unwrap().replace("+00:00", "Z")).unwrap();
            }
            assert!(fields.remove("evaluationTime").is_none_or(|seconds| seconds.as_f64() > Some(0.0)));
            fields.values_mut().for_each(|one| *one = without_times(one.take()));
        }
        _ => {}
    }
    value
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_endpoints_list_and_filter_what_the_role_may_see() {
    let (_cluster, session, port) = started().await;
    let ask = |path: &str| port.post(&format!("/db/postgres/api/v1/{path}"), &[], "");
    let data = |path: &str| ask(path).is(200, "success").json()["data"].take();
    assert_eq!(data("alerts"), json!({"alerts": []}));
    let hot = "{ alert: Hot, expr: 'vector(35.5)', for: 1h, labels: { team: a }, annotations: { is: '{{ $value }}' } }";
    session.run(&load("a.yml", &group("interval: 500ms, limit: 9", &[hot, "{ record: copy, expr: temp }"]))).await;
    session
        .run(&load("b.yml", &group("type: sql, interval: 500ms", &["{ alert: Bad, expr: 'SELECT 1 / 0 AS value' }"])))
        .await;
    until(&session, "SELECT health FROM seriatim_information.rules ORDER BY file", &["ok", "ok", "err"]).await;

    let alerts = json!([
        {"labels": {"alertname": "Hot", "team": "a"}, "annotations": {"is": "35.5"}, "state": "pending", "value": "35.5"},
    ]);
    assert_eq!(without_times(data("alerts"))["alerts"], alerts);
    let rules = json!([
        {
            "type": "alerting", "name": "Hot", "query": "vector(35.5)", "duration": 3600, "keepFiringFor": 0, "health": "ok",
            "labels": {"team": "a"}, "annotations": {"is": "{{ $value }}"}, "state": "pending", "alerts": alerts,
        },
        {
            "type": "recording", "name": "copy", "query": "temp", "labels": {}, "health": "ok",
            "warning": "no series has ever matched temp",
        },
    ]);
    let groups = without_times(data("rules"))["groups"].take();
    assert_eq!(groups[0], json!({"name": "g", "file": "a.yml", "interval": 0.5, "limit": 9, "rules": rules}));
    assert_eq!(groups[1]["rules"][0]["lastError"], "division by zero");
    assert_eq!(data("rules?exclude_alerts=true")["groups"][0]["rules"][0]["alerts"], json!([]));

    session.run("CREATE ROLE viewer LOGIN; GRANT SELECT ON prometheus TO viewer; CREATE ROLE stranger LOGIN").await;
    let token = data("rules?group_limit=1")["groupNextToken"].take();
    let second_page = format!("group_limit=1&group_next_token={}", token.as_str().unwrap());
    for (parameters, expected) in [
        ("type=alert", "Hot Bad"),
        ("type=record", "copy"),
        ("rule_name[]=copy&rule_name[]=Bad", "copy Bad"),
        ("file[]=b.yml&rule_group[]=g", "Bad"),
        ("rule_group[]=other", ""),
        ("match[]=%7Bteam=%22a%22%7D", "Hot"),
        ("group_limit=1", "Hot copy"),
        (second_page.as_str(), "Bad"),
        ("u=viewer", "Hot copy"),
        ("u=stranger", ""),
    ] {
        let found = data(&format!("rules?{parameters}"));
        let rules = found["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap());
        let names = rules.map(|rule| rule["name"].as_str().unwrap()).collect::<Vec<_>>();
        assert_eq!(names.join(" "), expected, "{parameters}");
    }
    assert_eq!(data("alerts?u=stranger"), json!({"alerts": []}));
    for wrong in ["type=both", "exclude_alerts=maybe", "group_limit=0", "group_next_token=x"] {
        ask(&format!("rules?{wrong}")).is(400, "bad_data");
    }
}
