//! The files of the console, which are part of the binary.

use axum::Router;
use axum::routing::get;

macro_rules! files {
    ($($name:literal,)*) => {
        &[$((concat!("/console/", $name), include_str!(concat!("../../../console/", $name)))),*]
    };
}

const PAGE: (&str, &str) = ("/", include_str!("../../../console/index.html"));
const FILES: &[(&str, &str)] = files![
    "charts/chart.js",
    "charts/gaps.js",
    "charts/labels.js",
    "charts/layers.js",
    "charts/map.js",
    "charts/plot.js",
    "charts/projection.js",
    "charts/series.js",
    "cluster/alerts.js",
    "cluster/chunks.js",
    "cluster/graphs.js",
    "cluster/overview.js",
    "cluster/statements.js",
    "cluster/status.js",
    "cluster/tier.js",
    "promql/api.js",
    "promql/metrics.js",
    "promql/tab.js",
    "commits.js",
    "dashboard.js",
    "editor.js",
    "elements.js",
    "history.js",
    "import.js",
    "links.js",
    "page.js",
    "plan.js",
    "range.js",
    "saved.js",
    "schema.js",
    "server.js",
    "shapes.js",
    "table.js",
    "values.js",
    "workbench.js",
    "style.css",
    "vendor/LICENSES.txt",
    "vendor/libraries.min.css",
    "vendor/libraries.min.js",
];
const POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub fn files() -> Router {
    FILES.iter().copied().chain([PAGE]).fold(Router::new(), |routes, (path, text)| {
        let kind = match path.rsplit('.').next() {
            Some("js") => "javascript",
            Some("css") => "css",
            Some("txt") => "plain",
            _ => "html",
        };
        let headers =
            [("content-security-policy", POLICY), ("x-content-type-options", "nosniff"), ("cache-control", "no-cache")];
        routes.route(path, get((headers, [("content-type", format!("text/{kind}; charset=utf-8"))], text)))
    })
}
